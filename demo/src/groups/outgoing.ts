// The user's messages and files on their way to a group, and the erasing of those files.

import type { Chat } from '../../../sdk/js/src/chat/index.js';
import { parseRef } from '../../../sdk/js/src/files/index.js';
import type { Key, SottoError } from '../../../sdk/js/src/index.js';
import { mostFileBytes } from '../direct/book.js';
import type { GroupFiles } from './groupfiles.js';
import { type GroupRecord, type Line, textOfFile } from './grouprecord.js';
import { mostPhotoBytes } from '../util/photos.js';
import { aboutGroup } from '../util/problems.js';
import { serial } from '../util/serial.js';
import { plainName, size } from '../util/text.js';

const mostUnsent = 100;

/**
 * How many of the user's latest uploads are remembered. If an admin deletes a message but cannot erase its file, this page erases
 * it.
 */
const mostUploads = 1000;

export interface OutgoingHost {
  /** Returns the chat once the reader has caught up. */
  chat(): Chat | undefined;
  changed(): void;
}

export class Outgoing {
  private readonly sending = new Set<Line>();
  private refusing: Chat | undefined; // it is at a relay that does not have the group, so lines wait for the next one

  private readonly erase = serial(async () => {
    const { record } = this;
    for (const ref of record.toErase ?? []) {
      if (await this.files.erase(ref)) record.toErase = record.toErase!.filter((other) => other !== ref);
      this.host.changed();
    }
  });

  constructor(private readonly record: GroupRecord, private readonly files: GroupFiles, private readonly host: OutgoingHost) {}

  add(from: Key, text: string, file?: File): void {
    const { record } = this;
    if (record.unsent.length >= mostUnsent) throw new Error('Too many messages are not sent yet. Wait for the relay, or discard those that failed.');
    record.last = Date.now();
    const line: Line = { id: crypto.randomUUID(), from, at: record.last, text };
    if (file !== undefined) {
      line.file = { ref: '', name: plainName(file.name), size: file.size, type: file.type };
      void this.files.keep(line.id, file);
    }
    record.unsent.push(line);
    this.flush();
  }

  addFile(from: Key, file: File): void {
    if (file.size > mostFileBytes) throw new Error(`A file in a group can have ${size(mostFileBytes)}, and ${file.name} has ${size(file.size)}.`);
    this.add(from, textOfFile(plainName(file.name)), file);
  }

  /** Sends what waits, in order, if the reader has caught up. Only the upload of a large file lets later lines pass. */
  flush(): void {
    this.host.changed();
    const chat = this.host.chat();
    if (chat === undefined) return;
    this.erase();
    if (chat === this.refusing) return;
    for (const line of this.record.unsent.filter((l) => l.error === undefined)) {
      if (!this.sending.has(line)) void this.send(chat, line);
      if (line.file?.ref === '' && line.file.size <= mostPhotoBytes) return;
    }
  }

  /** Fails the lines that wait, so that they are sent only if the user asks for that. */
  refuse(error: string): void {
    for (const line of this.record.unsent) {
      if (line.error === undefined) Object.assign(line, { error, errorDetails: '' });
    }
  }

  /** Erases all of the user's files whose tokens this browser has, and reports whether none is left. */
  async eraseUploads(): Promise<boolean> {
    const { unsent, uploads = {}, toErase = [] } = this.record;
    let isComplete = true;
    for (const ref of [...unsent.flatMap((line) => line.upload ?? []), ...Object.values(uploads), ...toErase]) {
      if (!(await this.files.erase(ref))) isComplete = false;
    }
    return isComplete;
  }

  retry(line: Line): void {
    delete line.error;
    delete line.errorDetails;
    this.flush();
  }

  discard(line: Line): void {
    this.remove(line);
    this.giveUp(line.upload);
  }

  /** Takes the news that an unsent line is in the log. */
  arrived(line: Line, entry: string): void {
    this.remove(line);
    if (line.upload === undefined) return;
    const latest = Object.entries({ ...this.record.uploads, [entry]: line.upload }).slice(-mostUploads);
    this.record.uploads = Object.fromEntries(latest);
  }

  /** Takes the news that somebody has deleted an entry. */
  deleted(entry: string): void {
    const { unsent, uploads = {} } = this.record;
    const line = unsent.find((l) => l.entry === entry);
    if (line !== undefined) this.discard(line);
    if (!Object.hasOwn(uploads, entry)) return;
    const upload = uploads[entry];
    delete uploads[entry];
    this.giveUp(upload);
  }

  private async send(chat: Chat, line: Line): Promise<void> {
    this.sending.add(line);
    delete line.entry;
    try {
      this.dropStrandedUpload(line);
      if (line.file?.ref === '') {
        Object.assign(line, await this.files.upload(chat, line.id, line.file));
        this.sending.delete(line);
        return this.record.unsent.includes(line) ? this.flush() : this.giveUp(line.upload);
      }
      const { id, stored } = await chat.queue(line.text, line.file && { ...line.file, erase: line.erase });
      line.entry = id;
      this.host.changed();
      await stored;
    } catch (err) {
      this.sending.delete(line);
      const { text, details } = aboutGroup(err);
      if ((err as Partial<SottoError>).code === 'not-here') this.refusing = chat;
      else Object.assign(line, { error: text, errorDetails: details });
      this.flush();
    }
  }

  /** Has a file uploaded again if the group has moved before it was posted, because members could not fetch it. */
  private dropStrandedUpload(line: Line): void {
    const { record } = this;
    if (!line.file?.ref || parseRef(line.file.ref).relay === record.relay?.key) return;
    if (line.upload !== undefined) record.toErase = [...(record.toErase ?? []), line.upload];
    line.file.ref = '';
    delete line.upload;
  }

  private remove(line: Line): void {
    this.record.unsent = this.record.unsent.filter((other) => other !== line);
    this.sending.delete(line);
  }

  /** Erases a file, given a reference with its token, as soon as the relay can be reached. */
  private giveUp(upload: string | undefined): void {
    if (upload !== undefined) this.record.toErase = [...(this.record.toErase ?? []), upload];
    this.flush();
  }
}
