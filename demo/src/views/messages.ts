// The messages of a group.

import type { Key } from '../../../sdk/js/src/index.js';
import type { App } from '../app.js';
import { button, h, submitOnEnter } from '../dom.js';
import { explain, type GroupChat } from '../groupchat.js';
import { hasOnlyFile, type Line } from '../grouprecord.js';
import { apartFromUser } from '../names.js';
import { size, time } from '../text.js';
import { author, namesakes } from './contact.js';
import { filePicker, FileView, said, save } from './parts.js';
import { lastOf, Position } from './position.js';

export class MessagesView {
  readonly element: HTMLElement;
  /** By the id of their line. A row stays the same element, so that screen readers read it once. */
  private rows = new Map<string, Row>();
  private readonly status = h('span');
  private readonly retry = button('Try again', () => this.chat.loadEarlier(), { class: 'quiet' });
  private readonly head = h('li', { class: 'note small muted' }, this.status, ' ', this.retry);
  private readonly list = h('ol', {}, this.head);
  private readonly scroll = h('div', { class: 'messages', role: 'log', 'aria-label': 'Group messages', tabindex: 0, scroll: () => this.loadNearTop() }, this.list);
  private readonly text = h('textarea', { id: 'say', rows: 1, 'aria-label': 'Message', placeholder: 'Message', keydown: submitOnEnter });
  private readonly problem = h('p', { class: 'problem', role: 'alert' });
  private readonly form = h('form', { class: 'composer', submit: (e: Event) => this.say(e) }, this.problem);
  private readonly position: Position = new Position(this.scroll, {
    list: () => {
      const { record: { lines, unread }, groups } = this.chat;
      return lastOf(lines.filter(({ from }) => from !== '' && from !== groups.options.self), unread).map(({ id, at }) => ({ element: this.rows.get(id)?.element, at }));
    },
    seen: (left) => this.chat.seen(left),
  });
  private readonly namesakes: () => Set<Key>;
  /** Fetches photos when they come into sight. */
  private readonly sight = new IntersectionObserver((changes) => {
    const seen = new Set(changes.filter((c) => c.isIntersecting).map((c) => c.target));
    for (const { element, line: { file } } of [...this.rows.values()].toReversed()) if (file?.ref && seen.has(element)) void this.chat.files.fetch(file, false);
  }, { root: this.scroll, rootMargin: '200px' });

  constructor(app: App, private readonly chat: GroupChat) {
    this.namesakes = namesakes(app, chat);
    this.element = h('div', { class: 'pane' }, this.scroll, this.position.element, this.form);
    const picker = filePicker(this.element, (file) => this.attempt(() => {
      chat.outgoing.addFile(app.key, file);
      this.position.toEnd();
    }));
    this.form.append(h('div', { class: 'composer-row' }, ...picker, this.text, h('button', { class: 'primary' }, 'Send')));
  }

  close(): void {
    for (const row of this.rows.values()) this.drop(row);
  }

  shown(): void {
    this.position.open();
    this.draw();
    if (matchMedia('(hover: hover)').matches) this.text.focus();
  }

  draw(): void {
    const { lines, unsent, removed } = this.chat.record;
    const alike = this.namesakes();
    this.position.look();
    this.form.hidden = removed === true && this.text.value === '';
    const rows = new Map<string, Row>();
    const all = [...lines, ...unsent];
    // Browsers do not keep their place at the very top, and some never do.
    const edge = this.scroll.getBoundingClientRect().top;
    const anchor = all.map((line) => this.rows.get(line.id)?.element).find((e) => e !== undefined && e.getBoundingClientRect().bottom > edge);
    const top = anchor?.getBoundingClientRect().top ?? 0;
    const status = this.describeStart();
    if (this.status.textContent !== status) this.status.textContent = status;
    this.retry.hidden = this.chat.pageProblem === '' || !this.chat.isCurrent;
    for (const [i, line] of all.entries()) {
      const row = this.rows.get(line.id) ?? new Row(this.chat, line, (action) => this.attempt(action));
      if (line.file !== undefined) this.sight.observe(row.element);
      row.draw(line, i < lines.length, alike.has(line.from));
      rows.set(line.id, row);
    }
    for (const [id, row] of this.rows) if (!rows.has(id)) this.drop(row);
    this.rows = rows;
    this.position.arrange(this.head, [...rows.values()].map((row) => row.element));
    const moved = (anchor?.getBoundingClientRect().top ?? 0) - top;
    if (!this.position.atEnd && Math.abs(moved) >= 1) this.scroll.scrollTop += moved;
    this.position.keep();
    this.loadNearTop();
  }

  /** Says what comes before the first line. */
  private describeStart(): string {
    const { record, problem, pageProblem, isCurrent } = this.chat;
    if (this.chat.waiting) return '';
    if (!record.shortened && record.expired) return 'Any earlier messages have expired, or the relay has lost them.';
    if (!record.shortened && (isCurrent || record.cursor !== '')) return 'This is the start of the history.';
    if (record.removed || problem !== '') return 'Earlier messages cannot be loaded.';
    if (!isCurrent) return 'Waiting for the relay…';
    return pageProblem === '' ? 'Loading earlier messages…' : `Earlier messages could not be loaded: ${pageProblem}`;
  }

  private loadNearTop(): void {
    const { scrollTop, clientHeight } = this.scroll;
    if (scrollTop < clientHeight && this.chat.pageProblem === '') void this.chat.loadEarlier();
  }

  private say(e: Event): void {
    e.preventDefault();
    const text = this.text.value.trim();
    if (text === '') return;
    void this.attempt(() => {
      this.chat.say(text);
      this.text.value = '';
      this.position.toEnd();
    });
  }

  private async attempt(action: () => unknown): Promise<void> {
    this.problem.textContent = '';
    try {
      await action();
    } catch (err) {
      this.problem.textContent = explain(err);
    }
  }

  private drop(row: Row): void {
    this.sight.unobserve(row.element);
    row.element.remove();
    void row.file?.show(undefined);
  }
}

/** A message, a file or a gap. */
class Row {
  readonly element: HTMLElement;
  readonly file: FileView | undefined;
  private readonly who = h('p');
  private readonly state = h('span');
  private readonly deleter = button('Delete', () => this.attempt(() => this.delete()), { class: 'plain delete' });
  private readonly actions = h('span', { class: 'actions' });
  private readonly mine: boolean;
  private name: string | undefined;
  private labels = '';
  private sent: string | undefined; // the time, which is slow to format

  constructor(private readonly chat: GroupChat, public line: Line, private readonly attempt: (action: () => unknown) => unknown) {
    this.mine = line.from === chat.groups.options.self;
    this.file = line.file && new FileView(line.file.name);
    this.element = line.from === ''
      ? h('li', { class: 'note small muted' }, 'Some messages may be missing here: they have expired, or the relay has lost them.')
      : h('li', { class: this.mine ? 'mine' : 'theirs' },
        this.who, !hasOnlyFile(line) && said(line.text), this.file?.element, this.actions,
        h('p', { class: 'meta small' }, this.state, ' ', this.deleter));
  }

  draw(line: Line, isStored: boolean, hasNamesake: boolean): void {
    const { chat } = this;
    this.line = line;
    const name = apartFromUser(chat.record.names[line.from] ?? '', chat.groups.name);
    if (`${hasNamesake}${name}` !== this.name) this.who.replaceChildren(author(line.from, name, this.mine, hasNamesake || name === ''));
    this.name = `${hasNamesake}${name}`;
    const error = isStored ? undefined : chat.record.removed ? 'you are no longer a member' : line.error;
    const actions: Record<string, () => void> = {};
    if (error !== undefined && !chat.record.removed) {
      Object.assign(actions, { 'Send again': () => chat.outgoing.retry(line), Discard: () => chat.outgoing.discard(line) });
    }
    const state = isStored ? (this.sent ??= time(line.at)) : error === undefined ? 'waiting for the relay…' : `not sent: ${error}`;
    const text = line.file === undefined ? state : this.drawFile(state, actions);
    if (this.state.textContent !== text) this.state.textContent = text;
    this.state.classList.toggle('bad', error !== undefined);
    this.element.classList.toggle('unsent', !isStored);
    this.deleter.hidden = !isStored || !chat.canDelete(line);
    if (Object.keys(actions).join() === this.labels) return;
    this.labels = Object.keys(actions).join();
    this.actions.replaceChildren(...Object.entries(actions).map(([label, click]) => button(label, click, { class: 'quiet' })));
  }

  /** Adds what can be done with the file, and returns what is to be said about it. */
  private drawFile(state: string, actions: Record<string, () => void>): string {
    const { chat, line } = this;
    const file = line.file!;
    const { blob, done, problem, lost } = chat.files.state(file.ref || line.id);
    void this.file!.show(blob);
    this.file!.progress(done && done / file.size);
    if (file.ref === '' && actions.Discard === undefined) actions.Cancel = () => chat.outgoing.discard(line);
    if (file.ref !== '' && blob === undefined && done === undefined && !lost) actions.Download = () => this.attempt(() => this.download());
    if (done && file.ref === '') return `${size(done)} of ${size(file.size)} uploaded`;
    return [size(file.size), problem, state].filter(Boolean).join(' · ');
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
