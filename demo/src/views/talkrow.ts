// One message or file in a chat between two.

import type { Key } from '../../../sdk/js/src/index.js';
import type { App } from '../app.js';
import { mostFileBytes } from '../direct/book.js';
import { button, h } from '../util/dom.js';
import { type Entry, isFetchable, isLarge, isPhoto } from '../direct/entry.js';
import { availabilityOf, explanationOf, isDeclined, losses, stateWord, tooLargeFile } from '../direct/entrywords.js';
import type { Problem } from '../util/problems.js';
import { clock, size } from '../util/text.js';
import { Bubble, copyText } from './bubble.js';
import type { Actions } from './menu.js';
import { FileView, said, save } from './parts.js';
import { problemView } from './problem.js';

const anywayQuestion = 'Send with weaker encryption until this contact is back?\n\n' +
  'The relay still cannot read your messages. But a copy of them could be read later by somebody who steals the contact’s ' +
  'device or recovery key, or who has a quantum computer.\n\n' +
  'Cancel if you know that the contact has been online lately: the relay may then be hiding their keys.';

export class TalkRow {
  readonly element: HTMLElement;
  private readonly state = h('span', { class: 'state' });
  /** Says in words what two ticks mean. */
  private readonly receipt = h('span', { class: 'unseen' });
  private readonly actions = h('div', { class: 'actions' });
  private readonly file: FileView | undefined;
  private drawn = '';

  constructor(
    private readonly app: App, private readonly who: Key, private entry: Entry,
    private readonly attempt: (action: () => unknown) => unknown,
  ) {
    const { kind, text, mine, at } = entry;
    if (mine) app.chat.retractions.prepare(who);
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
    const { progress, size: total = 0, id, mine } = entry;
    const blob = mine || progress === 'done' ? this.app.book.files.get(id) : undefined;
    const done = this.transferred(entry);
    void this.file?.show(blob);
    this.file?.progress(done === undefined ? undefined : done / total);
    const parts = done === undefined
      ? [this.file && !isPhoto(entry) && size(total), this.expiry(entry), stateWord(entry)]
      : [`${size(done)} of ${size(total)}`];
    const state = parts.filter(Boolean).map((part) => ` · ${part}`).join('');
    if (this.state.textContent !== state) this.state.textContent = state;
    this.state.classList.toggle('bad', progress === 'failed' && !isDeclined(entry));
    const explanation = this.explanationOf(entry);
    const actions = this.actionsOf(entry);
    const stage = JSON.stringify([progress === 'read', explanation, Object.keys(actions)]);
    if (stage === this.drawn) return;
    this.drawn = stage;
    this.receipt.textContent = progress === 'read' ? ' received' : '';
    const buttons = Object.entries(actions).map(([label, action]) => button(label, () => this.attempt(action), {
      class: label === 'Accept' ? 'primary' : 'quiet', 'aria-label': this.file && `${label} ${entry.text}`,
    }));
    this.actions.replaceChildren(...buttons);
    if (explanation !== undefined) this.actions.prepend(h('div', { class: 'why small muted' }, problemView(explanation)));
  }

  close(): void {
    void this.file?.show(undefined);
  }

  private menu(): Actions {
    const { kind, text } = this.entry;
    const canRetract = this.app.chat.retractions.isPossible(this.who, this.entry);
    return {
      [kind === 'file' ? 'Copy file name' : 'Copy text']: () => this.attempt(() => copyText(text)),
      'Delete for me': () => this.attempt(() => this.delete()),
      ...(canRetract && { 'Delete for both': () => this.attempt(() => this.retract()) }),
    };
  }

  private async delete(): Promise<void> {
    if (!confirm(`Delete this message from your devices? ${fateOf(this.entry)}`)) return;
    await this.app.chat.delete(this.who, this.entry);
  }

  private async retract(): Promise<void> {
    if (!confirm('Delete this message for both of you? They may have seen or saved it already.')) return;
    await this.app.chat.retractions.retract(this.who, this.entry);
  }

  private async sendAnyway(): Promise<void> {
    if (confirm(anywayQuestion)) await this.app.chat.retry(this.who, this.entry, true);
  }

  private async download(): Promise<void> {
    const { entry, app: { book, chat } } = this;
    await chat.downloads.fetch(this.who, entry);
    const blob = book.files.get(entry.id);
    if (blob !== undefined && !isPhoto(entry)) await save(blob, entry.text);
  }

  /** Returns how many bytes of a file have been transferred, while it is on its way. */
  private transferred(e: Entry): number | undefined {
    if (e.progress === 'running') return e.done ?? 0;
    if (e.progress === 'sending') return e.done || undefined;
    return this.app.chat.downloads.progressOf(e);
  }

  /** A photo that is here is kept, so its expiry does not matter. */
  private expiry(e: Entry): string | undefined {
    const isKept = this.app.book.files.has(e.id) && (isPhoto(e) || !e.mine);
    return isFetchable(e) && !isKept ? availabilityOf(e.ref!) : undefined;
  }

  private actionsOf(e: Entry): Actions {
    const { who, app: { chat } } = this;
    const { offers, downloads } = chat;
    if (offers.canAnswer(e)) return { Accept: () => offers.answer(e.id, true), Refuse: () => offers.answer(e.id, false) };
    if (chat.canCancel(e)) return { Cancel: () => chat.cancel(who, this.entry) };
    const again = { 'Send again': () => chat.retry(who, this.entry) };
    if (chat.canSendAnyway(e)) return { ...again, 'Send anyway': () => this.sendAnyway() };
    if (chat.canRetry(e)) return again;
    return downloads.canFetch(e) ? { Download: () => this.download() } : {};
  }

  private explanationOf(e: Entry): Problem | string | undefined {
    if (e.mine && e.progress === 'running' && isLarge(e)) return 'Keep this page open until it has arrived.';
    const isMissing = e.kind === 'file' && e.progress !== 'failed' && !this.app.book.files.has(e.id);
    return (isMissing ? this.whereIsFile(e) : undefined) ?? explanationOf(e);
  }

  private whereIsFile(e: Entry): Problem | string | undefined {
    const { book, chat, isShared } = this.app;
    if (e.loss !== undefined) return losses[e.loss];
    if (e.ref !== undefined) return e.size! > mostFileBytes ? tooLargeFile : chat.downloads.problemOf(e);
    if (chat.offers.canAnswer(e)) return undefined;
    if (e.progress === 'offered' && isShared) return 'This was offered to your other device. Tap the chat to answer here.';
    if (book.awaitsFile(e)) return 'This file has not come from your other device yet.';
    if (e.progress !== 'done') return undefined;
    return isShared ? 'This file is only on the device that has received it.' : 'This file is no longer here. Ask for it again.';
  }
}

/** Says whether the other person gets or keeps a message that the user deletes. */
function fateOf({ mine, progress }: Entry): string {
  if (mine && progress === 'sending') return 'It will not be sent.';
  if (progress === 'queued' || progress === 'written') return 'It is on its way, and cannot be stopped.';
  return 'The other person keeps their copy.';
}
