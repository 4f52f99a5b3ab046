// The talk with one contact.

import { fingerprint, type Key } from '../../../sdk/js/src/index.js';
import type { App } from '../app.js';
import { isFormer } from '../direct/book.js';
import { announce, button, coalesced, copyButton, h } from '../util/dom.js';
import type { Drafts } from '../util/drafts.js';
import { type Entry, unsignedChat } from '../direct/entry.js';
import { icon } from '../util/icons.js';
import type { Person } from '../people/names.js';
import { because, PlainError, plainly, type Problem } from '../util/problems.js';
import { cutName, shortKey } from '../util/text.js';
import { Composer } from './composer.js';
import { avatar, backLink } from './contact.js';
import type { Actions } from './menu.js';
import { lastOf } from './position.js';
import { TalkRow } from './talkrow.js';
import { Timeline } from './timeline.js';

export class TalkView {
  readonly element: HTMLElement;
  private readonly start = h('li', { class: 'note small muted' });
  private readonly timeline: Timeline<Entry>;
  private readonly composer: Composer;
  private readonly head = h('div', { class: 'talk-head' });
  private readonly stranger = h('div', { class: 'banner composer-row small', 'data-banner': 'chat' });
  private readonly details = h('div', { class: 'banner stack small', id: 'details', hidden: true });
  private readonly opener = h('button', {
    type: 'button', class: 'tool', 'aria-label': 'Details', 'aria-expanded': 'false', 'aria-controls': 'details',
    click: () => this.toggleDetails(),
  }, icon('info'));
  private readonly actions = h('p', { class: 'actions' });
  private readonly muter = button('Mute', () => this.toggleMute(), { class: 'quiet' });
  private readonly asJSON = h('input', { type: 'checkbox', id: 'as-json' });
  private readonly signed = h('input', { type: 'checkbox', id: 'signed' });
  private readonly unsealed = h('p', { class: 'small bad', hidden: true }, '“Signed only” is on: what you send is not encrypted.');
  /** The ids of the entries when they were last drawn. */
  private known: Set<string> | undefined;
  private accepting = Promise.resolve();
  private readonly unwatch: () => void;

  constructor(private readonly app: App, drafts: Drafts, private readonly who: Key) {
    this.details.append(this.actions);
    if (who !== unsignedChat) this.addDetailsOfPerson();
    this.timeline = new Timeline({
      label: 'Messages',
      head: this.start,
      drawHead: () => this.drawStart(),
      items: () => app.book.pages(who)?.latest ?? [],
      unread: () => lastOf(app.book.talk(who).filter((e) => !e.mine), app.book.get(who)?.unread ?? 0),
      authorOf: (e) => (e.mine ? app.key : who),
      newRow: (e) => new TalkRow(app, who, e, (action) => this.composer.attempt(action)),
      seen: (left) => void app.book.seen(who, left),
      nearStart: () => this.loadEarlier(),
    });
    app.book.setView({ key: who, isScrolledUp: () => !this.timeline.position.atEnd });
    this.element = h('section', { class: 'talk', 'aria-label': 'Conversation' },
      this.head, this.stranger, this.details, this.timeline.scroll, this.timeline.position.element);
    this.composer = new Composer(app, drafts, {
      id: who, area: this.element, say: (text) => this.say(text), sendFile: (file) => this.sendFile(file), explain,
    });
    this.composer.element.prepend(this.unsealed);
    this.composer.element.hidden = who === unsignedChat;
    this.element.append(this.composer.element);
    const redraw = coalesced(() => this.element.isConnected && this.draw());
    this.unwatch = app.watch({ talk: (key) => key === who && redraw() });
  }

  get id(): string {
    return this.who;
  }

  show(): void {
    this.known = undefined;
    this.timeline.position.open();
    this.refresh();
    this.draw();
    this.composer.focus();
  }

  /** Draws what depends on other chats, or on the user's name. */
  refresh(): void {
    this.drawHead();
    this.composer.draw();
  }

  close(): void {
    this.unwatch();
    this.app.book.setView(undefined);
    this.timeline.close();
  }

  private addDetailsOfPerson(): void {
    const { who } = this;
    const fingerprintWords = h('strong', { class: 'words' }, '…');
    void fingerprint(who).then((w) => (fingerprintWords.textContent = w));
    const title = 'For MERK-BREP users. Relays can read such messages.';
    this.details.append(
      h('p', {}, 'Fingerprint, to compare with theirs under “Me”: ', fingerprintWords),
      h('p', { class: 'copy-row' }, h('span', { class: 'mono' }, who), copyButton('key', () => who)),
      h('details', { change: () => (this.unsealed.hidden = !this.signed.checked) },
        h('summary', {}, 'Developer options'),
        h('p', { class: 'composer-row' },
          this.asJSON, h('label', { for: 'as-json' }, 'as JSON'),
          this.signed, h('label', { for: 'signed', title }, 'signed only (not encrypted)'))),
    );
  }

  private draw(): void {
    const { timeline, known } = this;
    const { muted, unread = 0 } = this.app.book.get(this.who) ?? {};
    const entries = this.app.book.talk(this.who);
    this.muter.textContent = muted ? 'Unmute' : 'Mute';
    this.known = new Set(entries.map(({ id }) => id));
    timeline.draw();
    if (known === undefined || unread === 0) return;
    const added = lastOf(this.app.book.incoming(this.who), unread).filter(({ id }) => !known.has(id));
    for (const e of added) timeline.include(e); // a file can come before earlier text
    timeline.position.keep();
  }

  private loadEarlier(): void {
    const { book } = this.app;
    if (book.pages(this.who)?.hasEarlier) void this.composer.attempt(() => book.loadEarlier(this.who));
  }

  private describeStart(): string {
    const pages = this.app.book.pages(this.who);
    if (pages?.hasEarlier) return 'Loading earlier messages…';
    if (pages?.isDamaged) return 'Some earlier messages are damaged in this browser.';
    const dropped = this.app.book.get(this.who)?.dropped;
    return dropped ? `This browser has not kept the oldest messages or files: ${dropped} in all.` : '';
  }

  private drawStart(): void {
    const start = this.describeStart();
    if (this.start.textContent !== start) this.start.textContent = start;
  }

  private drawHead(): void {
    const person = this.app.people.get(this.who);
    const { known, label } = person;
    const hasWritten = this.app.book.talk(this.who).some((e) => !e.mine);
    const state = JSON.stringify([person, !known && hasWritten]);
    if (this.head.dataset.state === state) return;
    this.head.dataset.state = state;
    this.head.replaceChildren(backLink(), avatar(person), h('h2', { class: 'grow clip', dir: 'auto' }, label), this.opener);
    this.stranger.hidden = known;
    this.stranger.replaceChildren(...this.introduction(person, hasWritten));
    const actions: Actions = known ? { Rename: () => this.rename(), Remove: () => this.remove(), Block: () => this.block() } : {};
    const buttons = Object.entries(actions).map(([text, action]) => button(text, action, { class: 'quiet' }));
    this.actions.replaceChildren(...buttons, this.muter);
  }

  /** Says who somebody is that is not a contact yet. */
  private introduction({ name, label, group }: Person, hasWritten: boolean): HTMLElement[] {
    const about = (text: string): HTMLElement => h('p', { class: 'grow muted' }, text);
    const block = button('Block', () => this.block(), { class: 'quiet' });
    if (this.who === unsignedChat) {
      const warning = 'Nothing shows who has written these messages. A relay can make them up in anybody’s name.';
      return [about(warning), button('Delete chat', () => this.remove(), { class: 'quiet' })];
    }
    if (isFormer(this.app.book.get(this.who))) {
      const unblock = button('Unblock', () => this.unblock(), { class: 'quiet' });
      return [about('You have blocked this contact.'), unblock, button('Delete chat', () => this.remove(), { class: 'quiet' })];
    }
    if (group === undefined) {
      const add = button('Add', () => this.add(name), { class: 'primary' });
      return [about('This is not one of your contacts. Writing adds them.'), add, block];
    }
    const member = `${label} is in “${group}” with you.`;
    if (!hasWritten) return [about(`${member} Writing adds them to your contacts.`)];
    const accept = button('Accept', () => this.composer.attempt(() => this.accept()), { class: 'primary' });
    return [about(`${member} Accept or reply to add them to your contacts.`), accept, block];
  }

  private toggleDetails(): void {
    this.details.hidden = !this.details.hidden;
    this.opener.ariaExpanded = String(!this.details.hidden);
  }

  private toggleMute(): void {
    const { book } = this.app;
    void this.composer.attempt(() => book.mute(this.who, !book.get(this.who)?.muted));
  }

  private async add(suggestion: string): Promise<void> {
    const name = prompt('What do you want to call this contact?', suggestion);
    if (name !== null) await this.composer.attempt(() => this.accept(cutName(name)));
  }

  private async rename(): Promise<void> {
    const name = cutName(prompt('What do you want to call this contact?', this.app.book.get(this.who)?.name) ?? '');
    if (name === '') return;
    await this.composer.attempt(() => this.app.book.add(this.who, name));
    this.actions.querySelector('button')?.focus(); // it was drawn again
  }

  private async remove(): Promise<void> {
    const question = this.who === unsignedChat ? 'Delete these messages?' : 'Remove this contact and delete the conversation?';
    if (!confirm(question)) return;
    this.app.chat.endAll(this.who);
    if (await this.composer.attempt(() => this.app.book.remove(this.who))) this.returnToList();
  }

  /** Does nothing if the user has opened another chat meanwhile. */
  private returnToList(): void {
    if (location.hash.startsWith(`#/chats/${this.who}`)) location.hash = '#/chats';
  }

  private async block(): Promise<void> {
    const { book, blocks, chat } = this.app;
    const keepsChat = book.hasHistory(this.who);
    const question = keepsChat
      ? 'Block this contact? You keep the conversation.'
      : 'Block this person, and delete the conversation?';
    if (!confirm(question)) return;
    try {
      await blocks.block(this.who);
      if (keepsChat) {
        await Promise.all([book.retire(this.who), chat.cancelTransfers(this.who)]);
      } else {
        chat.endAll(this.who);
        await book.remove(this.who);
      }
      for (const { id, inviter } of this.app.requests.list()) if (inviter === this.who) await this.app.requests.decline(id);
      this.app.log.add(`blocked ${shortKey(this.who)}; you can undo this under “More”`);
      this.returnToList();
    } catch (err) {
      this.composer.report(plainly(err));
    }
  }

  private async unblock(): Promise<void> {
    await this.composer.attempt(() => this.app.people.unblock(this.who));
  }

  private async say(text: string): Promise<void> {
    await this.acceptRecipient();
    await this.app.chat.say(this.who, this.asJSON.checked ? 'json' : 'text', text, this.signed.checked);
    this.timeline.position.toEnd();
  }

  /** Writing makes anybody a contact. It throws at once for a blocked contact, whose key may have been stolen. */
  private acceptRecipient(): Promise<void> {
    if (this.who === unsignedChat) throw new PlainError('You cannot answer here.');
    const contact = this.app.book.get(this.who);
    if (isFormer(contact)) throw new PlainError('You have blocked this contact. Unblock them before you write.');
    if (contact?.known) return this.accepting.catch(() => undefined); // so that the second message cannot overtake the first
    this.accepting = this.accept();
    return this.accepting;
  }

  /** Without a common group, the new contact may have asked for the user's name while it was a stranger, and got no answer. */
  private async accept(name = ''): Promise<void> {
    const { people, introductions } = this.app;
    const hasCommonGroup = people.get(this.who).group !== undefined;
    await people.accept(this.who, name);
    if (!hasCommonGroup) await introductions.owe(this.who);
  }

  private async sendFile(file: File): Promise<void> {
    const accepted = this.acceptRecipient(); // waiting for it would let the next file overtake this one
    const stored = this.app.chat.sendFile(this.who, file, this.signed.checked);
    this.timeline.position.toEnd();
    await Promise.all([accepted, stored]);
    announce(`Attached ${file.name}`);
  }
}

function explain(err: unknown): Problem {
  return err instanceof SyntaxError ? because('Invalid JSON.', err) : plainly(err);
}
