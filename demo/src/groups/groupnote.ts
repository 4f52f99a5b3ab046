// Loads a group's note, and decides when it is connected. Yjs is loaded with the first note.

import type { Client, Group } from '../../../sdk/js/src/index.js';
import type { GroupRecord } from './grouprecord.js';
import type { Note, NoteOptions } from './note.js';

export const noteLog = 'notes';

export interface GroupNoteHost extends Omit<NoteOptions, 'onUnsent'> {
  client(): Client;
  /** Returns the group once its chat has caught up. */
  group(): Group | undefined;
  /** Shows and stores the record. */
  changed(): void;
}

export class GroupNote {
  private note: Promise<Note> | undefined;

  constructor(private readonly record: GroupRecord, private readonly host: GroupNoteHost) {}

  /** Returns the note. From then on it is kept in sync with the group, unless it has refused edits. */
  async open(): Promise<Note> {
    const { record, host } = this;
    this.note ??= import('./note.js').then(({ Note }) => Note.load({ ...host, onUnsent: (unsent) => this.setUnsent(unsent) }));
    const note = await this.note;
    const group = host.group();
    if (group !== undefined && !record.noteRefused) note.connect(host.client(), group, noteLog);
    return note;
  }

  /** Connects a note that is open, or that has edits to send. */
  resume(): void {
    if (this.note !== undefined || this.record.noteUnsent) this.open().catch(() => undefined); // its view shows the error
  }

  disconnect(): void {
    this.note?.then((note) => note.disconnect(), () => undefined);
  }

  /**
   * Keeps the unsent edits from being sent. A provider would not know of the edits that were made while no provider was running.
   */
  refuse(): void {
    if (this.record.noteUnsent) this.record.noteRefused = true;
  }

  async sendAgain(): Promise<void> {
    this.record.noteRefused = false;
    this.host.changed();
    const note = await this.open();
    await note.sendAgain();
  }

  /** Gives up the refused edits. The next `open` returns another note, which starts from the group's text. */
  async discard(group: Group): Promise<void> {
    const note = await this.open();
    try {
      await note.discard(this.host.client(), group, noteLog);
      this.setUnsent(false);
    } finally {
      this.note = undefined;
    }
  }

  private setUnsent(unsent: boolean): void {
    const { record } = this;
    if (unsent === record.noteUnsent) return;
    record.noteUnsent = unsent;
    record.noteRefused &&= unsent;
    this.host.changed();
  }
}
