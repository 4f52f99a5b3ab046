// The messages of a group.

import type { Key } from '../../../sdk/js/src/index.js';
import type { App } from '../app.js';
import { button, h } from '../util/dom.js';
import type { Drafts } from '../util/drafts.js';
import type { GroupChat } from '../groups/groupchat.js';
import { hasOnlyFile, type Line } from '../groups/grouprecord.js';
import { apartFromUser } from '../people/names.js';
import { seemsPhoto } from '../util/photos.js';
import { aboutGroup, type Problem } from '../util/problems.js';
import { clock, size } from '../util/text.js';
import { Bubble, copyText } from './bubble.js';
import { Composer } from './composer.js';
import { author, namesakes } from './contact.js';
import type { Actions } from './menu.js';
import { FileView, said, save } from './parts.js';
import { lastOf } from './position.js';
import { showProblem } from './problem.js';
import { Timeline } from './timeline.js';

/** What a row needs from the view. */
interface Surroundings {
  chat: GroupChat;
  /** Watches the rows of files. */
  sight: IntersectionObserver;
  /** Returns a member's name, and whether it could be mistaken for another. */
  nameOf(key: Key): { name: string; withKey: boolean };
  /** Returns the label of an author who cannot write now, even if that began after the line was read, or else ''. */
  labelOf(line: Line): string;
  attempt(action: () => unknown): unknown;
}

export class MessagesView {
  readonly element: HTMLElement;
  private readonly status = h('span');
  private readonly retry = button('Try again', () => this.chat.loadEarlier(), { class: 'quiet' });
  private readonly timeline: Timeline<Line>;
  private readonly composer: Composer;
  private readonly namesakes: () => Set<Key>;
  /** The results of `nameOf` since the view was last drawn. */
  private readonly names = new Map<Key, { name: string; withKey: boolean }>();
  private readonly rows = new WeakMap<Element, Row>();
  private members = new Set<Key>(); // empty while they are not known

  constructor(app: App, drafts: Drafts, private readonly chat: GroupChat) {
    this.namesakes = namesakes(app, chat);
    this.timeline = new Timeline({
      label: 'Group messages',
      head: h('li', { class: 'note small muted' }, this.status, ' ', this.retry),
      drawHead: () => this.drawHead(),
      items: () => [...chat.record.lines, ...chat.record.unsent],
      unread: () => lastOf(chat.record.lines.filter(({ from }) => from !== '' && from !== app.key), chat.record.unread),
      authorOf: (line) => line.from,
      newRow: (line) => {
        if (line.from === '') return gapRow(line);
        const row = new Row(surroundings, line);
        this.rows.set(row.element, row);
        return row;
      },
      seen: (left) => chat.seen(left),
      nearStart: () => chat.pageProblem === undefined && void chat.loadEarlier(),
    });
    const { scroll, position } = this.timeline;
    const surroundings: Surroundings = {
      chat,
      sight: new IntersectionObserver((changes) => this.fetchPhotos(changes), { root: scroll, rootMargin: '200px' }),
      nameOf: (key) => this.nameOf(key),
      labelOf: (line) => this.labelOf(line),
      attempt: (action) => this.composer.attempt(action),
    };
    this.element = h('div', { class: 'pane' }, scroll, position.element);
    this.composer = new Composer(app, drafts, {
      id: chat.id, area: this.element, explain: aboutGroup, isReader: () => chat.isReader,
      say: (text) => {
        chat.say(text);
        position.toEnd();
      },
      sendFile: (file) => {
        chat.outgoing.addFile(app.key, file);
        position.toEnd();
      },
    });
    this.element.append(this.composer.element);
  }

  close(): void {
    this.timeline.close();
  }

  shown(): void {
    this.timeline.position.open();
    this.draw();
    this.composer.focus();
  }

  draw(): void {
    this.composer.element.hidden = this.chat.record.removed === true && this.composer.isEmpty;
    this.composer.draw();
    this.names.clear();
    this.members = new Set(this.chat.members);
    this.timeline.draw();
  }

  private drawHead(): void {
    showProblem(this.status, this.describeStart());
    this.retry.hidden = this.chat.pageProblem === undefined || !this.chat.isCurrent;
  }

  private nameOf(key: Key): { name: string; withKey: boolean } {
    let known = this.names.get(key);
    if (known === undefined) {
      const name = apartFromUser(this.chat.record.names[key] ?? '', this.chat.groups.name);
      known = { name, withKey: name === '' || this.namesakes().has(key) };
      this.names.set(key, known);
    }
    return known;
  }

  private labelOf({ from, former }: Line): string {
    const { chat, members } = this;
    if (!members.has(chat.groups.options.self)) {
      if (!former) return '';
      return chat.isReadOnly ? 'not a writer' : 'no longer a member';
    }
    if (!members.has(from)) return 'no longer a member';
    return chat.isReadOnly && from !== chat.owner && !chat.group!.admins.includes(from) ? 'not a writer' : '';
  }

  /** Fetches the photos that have come into sight, the latest first. */
  private fetchPhotos(changes: IntersectionObserverEntry[]): void {
    const seen = changes.filter((c) => c.isIntersecting).toSorted((a, b) => b.boundingClientRect.top - a.boundingClientRect.top);
    for (const { target } of seen) {
      const { file } = this.rows.get(target)!.line;
      if (file?.ref) void this.chat.files.fetch(file, false);
    }
  }

  /** Says what comes before the first line. */
  private describeStart(): Problem | string {
    const { record, problem, pageProblem, isCurrent } = this.chat;
    if (this.chat.waiting) return '';
    if (!record.shortened && record.lines[0]?.from === '') return ''; // the row of that gap says it
    if (!record.shortened && record.expired) return 'Any earlier messages have expired, or the relay has lost them.';
    if (!record.shortened && (isCurrent || record.cursor !== '')) return 'This is the start of the history.';
    if (this.chat.beginsElsewhere) return 'Earlier messages are at a relay that the group has left.';
    if (record.removed || problem !== undefined) return 'Earlier messages cannot be loaded.';
    if (!isCurrent) return 'Waiting for the relay…';
    if (pageProblem === undefined) return 'Loading earlier messages…';
    return { ...pageProblem, text: `Earlier messages could not be loaded. ${pageProblem.text}` };
  }
}

function errorOf({ error, errorDetails }: Line): Problem | undefined {
  if (error === undefined) return undefined;
  if (errorDetails === undefined) return { text: 'The relay did not take it.', details: error };
  return { text: error, details: errorDetails };
}

function gapRow(line: Line): { element: HTMLElement; draw(): void; close(): void } {
  const text = line.formerRelay === undefined
    ? 'Some messages may be missing here: they have expired, or the relay has lost them.'
    : 'The group moved to another relay. Any messages that you had not received stayed behind.';
  return { element: h('li', { class: 'note small muted' }, text), draw: () => undefined, close: () => undefined };
}

/** A message or a file. */
class Row {
  readonly element: HTMLElement;
  private readonly chat: GroupChat;
  private readonly file: FileView | undefined;
  private readonly who = h('p', { class: 'author' });
  private readonly state = h('p', { class: 'meta' });
  private readonly problem = h('div', { class: 'problem calm small' });
  private readonly actions = h('span', { class: 'actions' });
  private readonly mine: boolean;
  private name: string | undefined;
  private labels = '';
  private sent: string | undefined; // the time, which is slow to format

  constructor(private readonly view: Surroundings, public line: Line) {
    this.chat = view.chat;
    this.mine = line.from === this.chat.groups.options.self;
    this.file = line.file && new FileView(line.file.name);
    this.element = new Bubble({
      mine: this.mine, author: this.who, file: this.file?.element, text: hasOnlyFile(line) ? undefined : said(line.text),
      buttons: this.actions, meta: this.state, menu: () => this.menu(),
    }).element;
    this.actions.before(this.problem);
    if (this.file !== undefined) view.sight.observe(this.element);
  }

  close(): void {
    this.view.sight.unobserve(this.element);
    void this.file?.show(undefined);
  }

  draw(line: Line): void {
    const { chat } = this;
    this.line = line;
    const { isStored } = this;
    this.drawAuthor();
    const error = isStored ? undefined : chat.record.removed ? 'You are no longer a member.' : errorOf(line);
    const actions: Record<string, () => void> = {};
    if (error !== undefined && !chat.record.removed) {
      if (!chat.isReader) actions['Send again'] = () => chat.outgoing.retry(line);
      actions.Discard = () => chat.outgoing.discard(line);
    }
    const waiting = chat.isElsewhere ? 'will be sent at the group’s relay' : 'waiting for the relay…';
    const state = isStored ? (this.sent ??= clock(line.at)) : error === undefined ? waiting : 'not sent';
    const text = line.file === undefined ? state : this.drawFile(state, actions);
    if (this.state.textContent !== text) this.state.textContent = text;
    showProblem(this.problem, error ?? (line.file && chat.files.state(line.file.ref || line.id).problem));
    this.problem.classList.toggle('calm', error === undefined);
    this.element.classList.toggle('unsent', !isStored);
    if (Object.keys(actions).join() === this.labels) return;
    this.labels = Object.keys(actions).join();
    this.actions.replaceChildren(...Object.entries(actions).map(([label, click]) => button(label, click, { class: 'quiet' })));
  }

  private drawAuthor(): void {
    const { line, view } = this;
    const { name, withKey } = view.nameOf(line.from);
    const label = view.labelOf(line);
    const drawn = `${label} ${withKey} ${name}`;
    if (drawn === this.name) return;
    this.name = drawn;
    const shown = author(line.from, name, this.mine, withKey);
    // The menu has this for the keyboard, since the name is out of sight on all but the first of somebody's messages.
    this.who.replaceChildren(this.mine ? shown : h('a', { href: `#/chats/${line.from}`, class: 'person', tabindex: -1 }, shown));
    if (label !== '') this.who.append(h('span', { class: 'muted small' }, ` · ${label}`));
  }

  private get isStored(): boolean {
    return !this.chat.record.unsent.includes(this.line);
  }

  private menu(): Actions {
    const { chat, line, view } = this;
    const actions: Actions = {};
    if (hasOnlyFile(line)) actions['Copy file name'] = () => view.attempt(() => copyText(line.file!.name));
    else actions['Copy text'] = () => view.attempt(() => copyText(line.text));
    if (!this.mine) actions['Write privately'] = () => location.assign(`#/chats/${line.from}`);
    if (this.isStored && chat.canDelete(line)) actions.Delete = () => view.attempt(() => this.delete());
    return actions;
  }

  /** Adds what can be done with the file, and returns what is to be said about it. */
  private drawFile(state: string, actions: Record<string, () => void>): string {
    const { chat, line } = this;
    const file = line.file!;
    const { blob, done, lost } = chat.files.state(file.ref || line.id);
    void this.file!.show(blob);
    this.file!.progress(done && done / file.size);
    if (file.ref === '' && actions.Discard === undefined) actions.Cancel = () => chat.outgoing.discard(line);
    if (file.ref !== '' && blob === undefined && done === undefined && !lost) actions.Download = () => this.view.attempt(() => this.download());
    if (done && file.ref === '') return `${size(done)} of ${size(file.size)} uploaded`;
    return seemsPhoto(file) ? state : `${size(file.size)} · ${state}`;
  }

  private async download(): Promise<void> {
    const file = this.line.file!;
    const state = this.chat.files.state(file.ref);
    await this.chat.files.fetch(file, true);
    if (state.blob !== undefined) await save(state.blob, file.name);
  }

  private async delete(): Promise<void> {
    const { chat, line } = this;
    const count = chat.record.lines.filter((other) => other.entry === line.entry).length;
    if (confirm(count > 1 ? `Delete the ${count} messages that were posted together, for everybody?` : 'Delete this message for everybody?')) await chat.delete(line);
  }
}
