// One message or file in a chat between two.

import type { Key } from '../../../sdk/js/src/index.js';
import type { App } from '../app.js';
import { button, h } from '../dom.js';
import type { Entry } from '../entry.js';
import { clock, size } from '../text.js';
import { Bubble, copyText } from './bubble.js';
import type { Actions } from './menu.js';
import { FileView, said } from './parts.js';

const words: Record<Entry['progress'], string> = {
  sending: 'waiting to be sent…', queued: 'waiting for the relay…', written: 'sent', stored: '✓ stored by the relay', handed: '✓ delivered',
  read: '✓✓', received: '', offered: 'offered to you', running: 'in progress', done: '', failed: 'failed',
};

const anywayQuestion = 'Send with weaker encryption until this contact is back?\n\n' +
  'The relay still cannot read your messages. But a copy of them could be read later by somebody who steals the contact’s ' +
  'device or recovery key, or who has a quantum computer.\n\n' +
  'Cancel if you know that the contact has been online lately: the relay may then be hiding their keys.';

export class TalkRow {
  readonly element: HTMLElement;
  private readonly state = h('span', { class: 'state' });
  /** Says in words what two ticks mean. */
  private readonly receipt = h('span', { class: 'unseen' });
  private readonly actions = h('span', { class: 'actions' });
  private readonly file: FileView | undefined;
  private drawn = '';

  constructor(
    private readonly app: App, private readonly who: Key, private entry: Entry,
    private readonly attempt: (action: () => unknown) => unknown,
  ) {
    const { kind, text, mine, at } = entry;
    this.file = kind === 'file' ? new FileView(text) : undefined;
    this.element = new Bubble({
      mine,
      author: h('span', { class: 'unseen' }, mine ? 'You: ' : 'Received: '),
      file: this.file?.element,
      text: kind === 'file' ? undefined : kind === 'json' ? h('pre', { tabindex: 0 }, text) : said(text),
      buttons: this.actions,
      meta: h('p', { class: 'meta' }, h('time', { datetime: new Date(at).toISOString() }, clock(at)), this.state, this.receipt),
      menu: () => this.menu(),
    }).element;
  }

  draw(entry: Entry): void {
    this.entry = entry;
    const { progress, note, done = 0, size: total = 0, id, mine } = entry;
    const blob = mine || progress === 'done' ? this.app.book.files.get(id) : undefined;
    void this.file?.show(blob);
    this.file?.progress(progress === 'running' ? done / total : undefined);
    const amount = this.file && (progress === 'running' ? `${size(done)} of ${size(total)}` : size(total));
    const word = mine && progress === 'failed' ? 'not delivered' : words[progress];
    const state = [amount, word, note].filter(Boolean).map((part) => ` · ${part}`).join('');
    if (this.state.textContent !== state) this.state.textContent = state;
    const { book, chat } = this.app;
    const stage = [progress, blob !== undefined, book.awaitsFile(entry), chat.canAnswer(entry), chat.canSendAnyway(entry)].join();
    if (stage === this.drawn) return;
    this.drawn = stage;
    this.receipt.textContent = progress === 'read' ? ' received' : '';
    this.state.classList.toggle('bad', progress === 'failed');
    this.actions.replaceChildren(...this.actionsOf(entry));
  }

  close(): void {
    void this.file?.show(undefined);
  }

  private menu(): Actions {
    const { kind, text } = this.entry;
    return {
      [kind === 'file' ? 'Copy name' : 'Copy text']: () => this.attempt(() => copyText(text)),
      Delete: () => this.attempt(() => this.delete()),
    };
  }

  private async delete(): Promise<void> {
    if (!confirm('Delete this message from your devices? The other person keeps their copy.')) return;
    await this.app.chat.delete(this.who, this.entry);
  }

  private async sendAnyway(): Promise<void> {
    if (confirm(anywayQuestion)) await this.app.chat.retry(this.who, this.entry, true);
  }

  private actionsOf(e: Entry): HTMLElement[] {
    const { chat } = this.app;
    const action = (label: string, click: () => unknown, how = 'quiet') =>
      button(label, click, { class: how, 'aria-label': this.file && `${label} ${e.text}` });
    if (chat.canAnswer(e)) return [action('Accept', () => chat.answer(e.id, true), 'primary'), action('Refuse', () => chat.answer(e.id, false))];
    if (chat.canCancel(e)) return [action('Cancel', () => chat.cancel(this.who, e))];
    if (chat.canRetry(e)) {
      const again = action('Send again', () => chat.retry(this.who, e));
      return chat.canSendAnyway(e) ? [again, action('Send anyway', () => this.sendAnyway())] : [again];
    }
    const hint = this.whereIsFile(e);
    return hint === undefined ? [] : [h('span', { class: 'small muted' }, hint)];
  }

  private whereIsFile(e: Entry): string | undefined {
    const { book, isShared } = this.app;
    if (e.progress === 'offered' && isShared) return 'This was offered to your other device. Tap the chat to answer here.';
    if (book.awaitsFile(e)) return 'This file has not come from your other device yet.';
    if (e.progress !== 'done' || book.files.has(e.id)) return undefined;
    if (isShared) return 'This file is only on the device that has received it.';
    return 'This file is not stored in this browser; ask the sender to send it again.';
  }
}
