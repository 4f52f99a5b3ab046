// A textarea that edits a group's note.

import * as Y from 'yjs';
import { button, h } from '../util/dom.js';
import type { GroupChat } from '../groups/groupchat.js';
import type { Note } from '../groups/note.js';
import { aboutGroup } from '../util/problems.js';
import { showProblem } from './problem.js';

const mostText = 100_000;
const limit = `${mostText.toLocaleString('en')} characters`;

export class NoteView {
  readonly element: HTMLElement;
  /** What the textarea shows. It lags behind the note while an input method is composing, which a new value would cancel. */
  private readonly shown = new Y.Doc();
  private readonly text = this.shown.getText();
  private readonly area: HTMLTextAreaElement;
  private readonly state = h('p', { class: 'small muted' });
  private readonly problem = h('p', { class: 'problem', role: 'alert' });
  private readonly excess = h('p', { class: 'problem calm' },
    `The note is longer than ${limit}. The rest appears when this part is shortened.`);
  private readonly reading = h('p', { class: 'small' }, 'Only admins can edit this note.');
  private readonly sendAgain = button('Send again', () => void this.chat.note.sendAgain(), { class: 'quiet' });
  private readonly discard = button('Discard', () => this.onDiscard(), { class: 'quiet' });
  private readonly choice = h('p', {}, this.sendAgain, ' ', this.discard);
  private value = ''; // of the textarea, before the edit that is being reported
  private composing = false;
  private wasTooLong = false; // whether the user's last edit was too long
  private timer: number | undefined;

  constructor(private readonly chat: GroupChat, private readonly note: Note, private readonly onDiscard: () => void) {
    this.area = h('textarea', {
      'aria-label': 'Shared note', placeholder: `Everybody in the group can read ${chat.isReadOnly ? '' : 'and edit '}this note.`,
      input: () => this.edit(),
      compositionstart: () => (this.composing = true),
      compositionend: () => {
        this.composing = false;
        this.pullSoon();
      },
    });
    this.element = h('div', { class: 'pane stack' }, this.problem, this.excess, this.area, this.reading, this.state, this.choice);
    this.shown.on('update', (update, origin) => origin !== note && Y.applyUpdate(note.doc, update, this));
    note.doc.on('update', this.onUpdate);
    this.pull();
  }

  close(): void {
    this.note.doc.off('update', this.onUpdate);
    clearTimeout(this.timer);
  }

  draw(): void {
    const { record, isReader } = this.chat;
    const { synced } = this.note;
    const isRefused = record.noteRefused === true || this.note.refused;
    const problem = this.note.problem === undefined || isRefused ? '' : aboutGroup(this.note.problem);
    this.excess.hidden = this.text.length <= mostText;
    this.reading.hidden = !isReader || problem !== '';
    this.area.readOnly = record.removed === true || isReader || isRefused;
    this.choice.hidden = !isRefused || !this.chat.isCurrent;
    this.sendAgain.hidden = isReader;
    showProblem(this.problem, this.wasTooLong ? `That was not added, because the note can have only ${limit}.` : problem);
    if (isRefused) this.state.textContent = 'Your last edits were not sent. The group may have a newer note.';
    else if (synced) this.state.textContent = record.noteUnsent ? 'Saving…' : '✓ Shared with the group';
    else this.state.textContent = record.noteUnsent ? 'Your edits are only in this browser so far.' : 'This is your copy; the group may have a newer one.';
  }

  private readonly onUpdate = (_update: Uint8Array, origin: unknown): void => {
    if (origin !== this) this.pullSoon();
  };

  private pullSoon(): void {
    this.timer ??= setTimeout(() => {
      this.timer = undefined;
      if (!this.composing) this.pull();
    }, 20);
  }

  /** Shows the edits of others. The selection stays with its characters. */
  private pull(): void {
    const { area, shown, text, note } = this;
    const { selectionStart: start, selectionEnd: end, selectionDirection, scrollTop } = area;
    const ends = [Y.createRelativePositionFromTypeIndex(text, start, start === end ? -1 : 0), Y.createRelativePositionFromTypeIndex(text, end, -1)];
    Y.applyUpdate(shown, Y.encodeStateAsUpdate(note.doc, Y.encodeStateVector(shown)), note);
    this.value = plain(text).slice(0, mostText).replace(/[\ud800-\udbff]$/, '');
    if (area.value !== this.value) {
      area.value = this.value;
      const [from = 0, to = 0] = ends.map((position) => Y.createAbsolutePositionFromRelativePosition(position, shown)?.index);
      area.setSelectionRange(from, to, selectionDirection);
      area.scrollTop = scrollTop;
    }
    this.draw();
  }

  /** Applies the difference between the textarea's old and new value. The caret tells which of several equal characters is new. */
  private edit(): void {
    const [old, now] = [this.value, this.area.value];
    const shorter = Math.min(old.length, now.length);
    let [head, tail] = [0, 0];
    while (tail < Math.min(shorter, now.length - this.area.selectionEnd) && old.at(-1 - tail) === now.at(-1 - tail)) tail++;
    while (head < shorter - tail && old[head] === now[head]) head++;
    while (tail < shorter - head && old.at(-1 - tail) === now.at(-1 - tail)) tail++;
    // Yjs replaces the halves of a split surrogate pair.
    if (/[\ud800-\udbff]/.test(old.charAt(head - 1))) head--;
    if (/[\udc00-\udfff]/.test(old.charAt(old.length - tail))) tail--;
    const growth = now.length - old.length;
    this.wasTooLong = growth > 0 && this.text.length + growth > mostText;
    if (this.wasTooLong) {
      this.area.value = old;
      this.area.setSelectionRange(head, old.length - tail);
      return this.draw();
    }
    this.value = now;
    this.shown.transact(() => {
      this.text.delete(head, old.length - head - tail);
      this.text.insert(head, now.slice(head, now.length - tail));
    });
    // The note has more text than is shown, and there may now be room to show it.
    if (this.text.length > now.length) this.pullSoon();
    this.draw();
  }
}

/** Returns a text with one character for each position. Other programs may insert objects, or the CR that a textarea drops. */
function plain(text: Y.Text): string {
  const parts = text.toDelta() as { insert: unknown }[];
  return parts.map(({ insert }) => (typeof insert === 'string' ? insert : '\ufffc')).join('').replaceAll('\r', ' ');
}
