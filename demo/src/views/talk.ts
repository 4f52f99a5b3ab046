// The talk with one contact.

import { fingerprint, type Key } from '../../../sdk/js/src/index.js';
import type { App } from '../app.js';
import type { Entry } from '../book.js';
import { announce, button, coalesced, copyButton, h, muteButton, submitOnEnter } from '../dom.js';
import { nameOf } from '../names.js';
import { cutName, messageOf, shortKey, size, time } from '../text.js';
import { avatar, suggestionFor } from './contact.js';
import { filePicker, FileView, said } from './parts.js';
import { lastOf, Position } from './position.js';

const words: Record<Entry['progress'], string> = {
  sending: 'waiting to be sent…', queued: 'waiting for the relay…', written: 'sent', stored: '✓ stored by the relay', handed: '✓ delivered',
  read: '✓✓ received', received: '', offered: 'offered to you', running: 'in progress', done: '', failed: 'failed',
};

export class TalkView {
  readonly element: HTMLElement;
  private readonly rows = new Map<Entry, Row>();
  private readonly start = h('li', { class: 'note small muted' });
  private readonly list = h('ol', {}, this.start);
  private readonly scroll = h('div', { class: 'messages', role: 'log', 'aria-label': 'Messages', tabindex: 0 }, this.list);
  readonly position: Position = new Position(this.scroll, {
    list: () => lastOf(this.app.book.talk(this.who).filter((e) => !e.mine), this.app.book.get(this.who)?.unread ?? 0).map((e) => ({ element: this.rows.get(e)?.element, at: e.at })),
    seen: (left) => void this.app.book.seen(this.who, left),
  });
  private readonly head = h('div', { class: 'talk-head' });
  private readonly details = h('div', { class: 'banner stack small', id: 'details', hidden: true });
  private readonly opener = button('Details', () => this.toggleDetails(), { class: 'quiet', 'aria-expanded': 'false', 'aria-controls': 'details' });
  private readonly actions = h('p', { class: 'actions' });
  private readonly muter = muteButton(() => this.app.book.get(this.who)?.muted, (muted) => this.app.book.mute(this.who, muted));
  private readonly text = h('textarea', { id: 'say', rows: 1, 'aria-label': 'Message', placeholder: 'Message', keydown: submitOnEnter });
  private readonly asJSON = h('input', { type: 'checkbox', id: 'as-json' });
  private readonly signed = h('input', { type: 'checkbox', id: 'signed' });
  private readonly unsealed = h('p', { class: 'small bad', hidden: true }, '“Signed only” is on: what you send is not encrypted.');
  private readonly problem = h('p', { class: 'problem', role: 'alert' });
  private readonly unwatch: () => void;

  constructor(private readonly app: App, readonly who: Key) {
    const fingerprintWords = h('strong', { class: 'words' }, '…');
    void fingerprint(who).then((w) => (fingerprintWords.textContent = w));
    this.details.append(
      this.actions,
      h('p', {}, 'Fingerprint, to compare with theirs under “Me”: ', fingerprintWords),
      h('p', { class: 'copy-row' }, h('span', { class: 'mono' }, who), copyButton('key', () => who)),
      h('details', { change: () => (this.unsealed.hidden = !this.signed.checked) },
        h('summary', {}, 'Developer options'),
        h('p', { class: 'composer-row' },
          this.asJSON, h('label', { for: 'as-json' }, 'as JSON'),
          this.signed, h('label', { for: 'signed', title: 'For MERK-BREP users. Relays can read such messages.' }, 'signed only (not encrypted)'))),
    );
    this.element = h('section', { class: 'talk card', 'aria-label': 'Conversation' }, this.head, this.details, this.scroll, this.position.element);
    this.element.append(h('form', { class: 'composer', submit: (e: Event) => this.say(e) }, this.problem, this.unsealed,
      h('div', { class: 'composer-row' }, ...filePicker(this.element, (file) => this.sendFile(file)), this.text, h('button', { class: 'primary' }, 'Send'))));
    const redraw = coalesced(() => this.draw());
    this.unwatch = app.watch({ talk: (key) => key === who && redraw(), groups: () => this.drawHead() });
    this.draw();
  }

  /** The talk is to be seen. */
  shown(): void {
    this.position.open();
    this.position.keep();
    if (matchMedia('(hover: hover)').matches) this.text.focus();
  }

  close(): void {
    this.unwatch();
    for (const row of this.rows.values()) row.close();
  }

  private draw(): void {
    const { book } = this.app;
    this.drawHead();
    this.muter[1]();
    const dropped = book.get(this.who)?.dropped;
    const start = dropped ? `To save space, this browser has deleted the oldest messages or files: ${dropped} so far.` : '';
    if (this.start.textContent !== start) this.start.textContent = start;
    const entries = new Set(book.talk(this.who));
    for (const [e, row] of this.rows) if (!entries.has(e) && this.rows.delete(e)) row.close();
    const arrived = [...entries].filter((e) => !e.mine && !this.rows.has(e));
    this.position.arrange(this.start, [...entries].map((e) => {
      const row = this.rows.get(e) ?? new Row(this.app, this.who, e);
      this.rows.set(e, row);
      row.draw();
      return row.element;
    }));
    for (const e of arrived) this.position.include(this.rows.get(e)!.element); // a file can come before earlier text
    this.position.keep();
  }

  private drawHead(): void {
    const { name = '', known = false } = this.app.book.get(this.who) ?? {};
    const suggestion = suggestionFor(this.app, this.who);
    const c = { key: this.who, name: name || (suggestion?.name ?? ''), known };
    const state = JSON.stringify([c, suggestion]);
    if (this.head.dataset.state === state) return;
    this.head.dataset.state = state;
    this.head.replaceChildren(
      h('a', { href: '#/chats', class: 'button quiet back', 'aria-label': 'Back to the list' }, '‹'),
      avatar(c), h('h2', { class: 'grow clip' }, nameOf(c)), this.opener,
      c.known ? '' : h('span', {}, button('Add', () => this.add(c.name), { class: 'primary' }), ' ', button('Block', () => this.block(), { class: 'quiet' })),
      suggestion ? h('p', { class: 'source muted small' }, `${shortKey(c.key)} has chosen this name in the group “${suggestion.group}”.`) : '',
    );
    this.actions.replaceChildren(...(c.known ? [button('Rename', () => this.rename(), { class: 'quiet' }), button('Remove', () => this.remove(), { class: 'quiet' })] : []), this.muter[0]);
  }

  private toggleDetails(): void {
    this.details.hidden = !this.details.hidden;
    this.opener.ariaExpanded = String(!this.details.hidden);
  }

  private async add(suggestion: string): Promise<void> {
    const name = prompt('What do you want to call this contact?', suggestion);
    if (name !== null) await this.app.book.add(this.who, cutName(name) || suggestion).catch((err: unknown) => (this.problem.textContent = messageOf(err)));
  }

  private async rename(): Promise<void> {
    const name = cutName(prompt('What do you want to call this contact?', this.app.book.get(this.who)?.name) ?? '');
    if (name === '') return;
    await this.app.book.add(this.who, name).catch((err: unknown) => (this.problem.textContent = messageOf(err)));
    this.actions.querySelector('button')?.focus(); // it was drawn again
  }

  private async remove(): Promise<void> {
    if (!confirm('Remove this contact and delete the conversation?')) return;
    this.app.chat.endAll(this.who);
    await this.app.book.remove(this.who);
    location.hash = '#/chats';
  }

  private async block(): Promise<void> {
    if (this.app.link !== 'connected') this.problem.textContent = 'There is no connection: the sender will be blocked once it is back.';
    try {
      await this.app.blocks.block(this.who);
      this.app.chat.endAll(this.who);
      await this.app.book.remove(this.who);
      this.app.log.add(`blocked ${shortKey(this.who)}; you can undo this under “Chats”`);
      location.hash = '#/chats';
    } catch (err) {
      this.problem.textContent = messageOf(err);
    }
  }

  private async say(e: Event): Promise<void> {
    e.preventDefault();
    const text = this.text.value.trim();
    if (text === '') return;
    this.text.value = ''; // and not later, when there may be something else
    try {
      await this.app.chat.say(this.who, this.asJSON.checked ? 'json' : 'text', text, this.signed.checked);
      this.problem.textContent = '';
      this.position.toEnd();
    } catch (err) {
      this.text.value ||= text;
      this.problem.textContent = err instanceof SyntaxError ? `Invalid JSON: ${err.message}` : messageOf(err);
    }
  }

  private sendFile(file: File): void {
    this.app.chat.sendFile(this.who, file, this.signed.checked).catch((err: unknown) => (this.problem.textContent = messageOf(err)));
    announce(`Offered ${file.name}`);
    this.position.toEnd();
  }
}

/** One message or file. It stays the same element, so that screen readers read it once. */
class Row {
  readonly element: HTMLElement;
  private readonly state = h('span', { class: 'state' });
  private readonly actions = h('span', { class: 'actions' });
  private readonly file: FileView | undefined;
  private drawn = '';

  constructor(private readonly app: App, private readonly who: Key, private readonly entry: Entry) {
    const { kind, text } = entry;
    this.file = kind === 'file' ? new FileView(text) : undefined;
    this.element = h('li', { class: entry.mine ? 'mine' : 'theirs' },
      h('span', { class: 'unseen' }, entry.mine ? 'You: ' : 'Received: '),
      this.file?.element ?? (kind === 'json' ? h('pre', { tabindex: 0 }, text) : said(text)), this.actions,
      h('p', { class: 'meta small' }, h('time', { datetime: new Date(entry.at).toISOString() }, time(entry.at)), this.state),
    );
  }

  draw(): void {
    const { progress, note, done = 0, size: total = 0, id, mine } = this.entry;
    void this.file?.show(mine || progress === 'done' ? this.app.book.files.get(id) : undefined);
    this.file?.progress(progress === 'running' ? done / total : undefined);
    const amount = this.file && (progress === 'running' ? `${size(done)} of ${size(total)}` : size(total));
    const state = [amount, words[progress], note].filter(Boolean).map((part) => ` · ${part}`).join('');
    if (this.state.textContent !== state) this.state.textContent = state;
    if (progress === this.drawn) return;
    this.drawn = progress;
    this.state.classList.toggle('bad', progress === 'failed');
    this.actions.replaceChildren(...this.actionsOf(this.entry));
  }

  close(): void {
    this.element.remove();
    void this.file?.show(undefined);
  }

  private actionsOf(e: Entry): HTMLElement[] {
    const { chat, book } = this.app;
    const action = (label: string, click: () => unknown, how = 'quiet') =>
      button(label, click, { class: how, 'aria-label': this.file && `${label} ${e.text}` });
    if (e.progress === 'offered') return [action('Accept', () => chat.answer(e.id, true), 'primary'), action('Refuse', () => chat.answer(e.id, false))];
    if (chat.canCancel(e)) return [action('Cancel', () => chat.cancel(this.who, e))];
    if (chat.canRetry(e)) return [action('Send again', () => chat.retry(this.who, e))];
    if (e.progress !== 'done' || book.files.has(e.id)) return [];
    return [h('span', { class: 'small muted' }, 'This file is not stored in this browser; ask the sender to send it again.')];
  }
}
