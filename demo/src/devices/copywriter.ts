// Copies this device's part of the chats between two into the device logs.

import type { DeviceLog } from '../../../sdk/js/src/devices/index.js';
import { eraseFile, putFile } from '../../../sdk/js/src/files/index.js';
import type { Client, Key } from '../../../sdk/js/src/index.js';
import { type Book, isFormer } from '../direct/book.js';
import { copyOf, encodeItem, isBehind, isCopyable, isNewAttempt, rankOf, stateOf } from './copyformat.js';
import type { Entry } from '../direct/entry.js';
import { mostPhotoBytes } from '../util/photos.js';
import { serial } from '../util/serial.js';
import { isRefusal } from '../util/storedfiles.js';
import { messageOf } from '../util/text.js';

/** Strangers have a log of their own, so that they cannot push the contacts' messages out. */
export interface CopyLogs {
  contacts: DeviceLog;
  strangers: DeviceLog;
}

/** So many messages are on their way to the relay at a time. */
const mostAtOnce = 64;

/** A letter that is older on its arrival has waited at the relay. In ms, with room for a clock that is off. */
const liveTime = 60_000;

/** How many characters are copied of a text that is too large for the relay's logs. */
const excerptLength = 300;

export class CopyWriter {
  private readonly live = new WeakSet<Entry>();
  private readonly running = new Map<Entry, Promise<void>>();
  /** The chats that may have something to copy. Files have their own turn, so that an upload delays no text. */
  private readonly due = { texts: new Set<Key>(), files: new Set<Key>() };

  private readonly copyTexts = serial(() => this.drain(this.due.texts, async (chat) => {
    for (;;) {
      const block = (await this.book.pages(chat)?.loadUncopied()) ?? [];
      if (block.length === 0) return this.copyWithoutFiles(chat, this.book.talk(chat));
      await this.copyWithoutFiles(chat, block);
      this.look(chat); // for its files
    }
  }));

  private readonly copyFiles = serial(() => this.drain(this.due.files, async (chat) => {
    const entries = this.book.talk(chat).filter((entry) => isBehind(entry) && this.needsUpload(entry));
    for (const entry of entries.reverse()) await this.copy(chat, entry);
  }));

  constructor(
    private readonly client: Client,
    private readonly logs: CopyLogs,
    private readonly book: Book,
    private readonly onProblem: (err: unknown) => void,
  ) {}

  /** Copies, in the background, whatever a chat has that the other devices lack. */
  look(chat: Key): void {
    // What has just been written does not wait for a history that is still being copied.
    const recent = this.book.talk(chat).slice(-mostAtOnce).filter(({ at }) => Date.now() - at < liveTime);
    for (const entry of recent) if (isBehind(entry)) this.copy(chat, entry).catch(this.onProblem);
    this.due.texts.add(chat);
    this.due.files.add(chat);
    this.copyTexts();
    this.copyFiles();
  }

  /** Notes that an entry has just come in. */
  arrived(entry: Entry): void {
    if (Date.now() - entry.at < liveTime) this.live.add(entry);
  }

  /** Resolves when the relay has an entry in its present state, unless it has been deleted. */
  async copy(chat: Key, entry: Entry): Promise<void> {
    while (isBehind(entry) && this.book.talk(chat).includes(entry)) {
      if (!this.running.has(entry)) this.running.set(entry, this.write(chat, entry).finally(() => this.running.delete(entry)));
      await this.running.get(entry);
    }
  }

  private async copyWithoutFiles(chat: Key, candidates: Entry[]): Promise<void> {
    const entries = candidates.filter((entry) => isBehind(entry) && !this.needsUpload(entry));
    for (let i = 0; i < entries.length; i += mostAtOnce) {
      await Promise.all(entries.slice(i, i + mostAtOnce).map((entry) => this.copy(chat, entry)));
    }
  }

  /** A chat that fails is tried again when it next changes, and after the next login. */
  private async drain(due: Set<Key>, copy: (chat: Key) => Promise<void>): Promise<void> {
    for (const chat of due) {
      due.delete(chat);
      await copy(chat).catch(this.onProblem);
    }
  }

  private async write(chat: Key, entry: Entry): Promise<void> {
    const file = this.needsUpload(entry) ? await this.upload(entry) : undefined;
    const talk = this.book.talk(chat);
    if (!talk.includes(entry)) return file === undefined ? undefined : eraseFile(this.client, file);
    if (!isCopyable(entry) && file === undefined) return; // it is being sent again
    const contact = this.book.get(chat);
    const log = contact?.known || isFormer(contact) ? this.logs.contacts : this.logs.strangers;
    const state = stateOf(isCopyable(entry) ? entry : { ...entry, progress: 'written' });
    const attachment = entry.ref;
    const mayHaveNewFile = attachment !== undefined && isNewAttempt(entry);
    if (entry.copiedRank === undefined || mayHaveNewFile || !entry.mine) { // the content of a file follows its offer
      const message = { ...copyOf(entry), ...state };
      const after = talk[talk.indexOf(entry) - 1]?.id;
      const notify = entry.copiedRank === undefined && this.isNews(chat, entry);
      const append = (text: string): Promise<string> =>
        log.append(encodeItem({ type: 'message', chat, message: { ...message, text }, after, file, attachment }), { notify });
      await append(message.text).catch((err: unknown) => {
        if ((err as { code?: string }).code !== 'too-large') throw err;
        return append(`${message.text.slice(0, excerptLength)}… (too long to copy; another device has the rest)`);
      });
    } else {
      await log.append(encodeItem({ type: 'state', chat, id: entry.id, state }));
    }
    // The entry is stored with its places when this device reads the copy, as any other does.
    entry.copiedRank = Math.max(entry.copiedRank ?? 0, rankOf(entry.mine, state));
  }

  /**
   * The relay pushes no letter that a device has taken, although nobody may be looking at that one. So its copy notifies instead,
   * unless the user has seen it, or it has waited at the relay and was pushed then.
   */
  private isNews(chat: Key, entry: Entry): boolean {
    const contact = this.book.get(chat)!;
    return this.live.has(entry) && contact.unread > 0 && !contact.muted;
  }

  /** An attachment is at the relay already. Of another file that is larger than a photo, the other devices get only the name. */
  private needsUpload(entry: Entry): boolean {
    const blob = this.book.files.get(entry.id);
    const isDue = entry.mine ? entry.copiedRank === undefined : entry.progress === 'done';
    return isDue && entry.ref === undefined && blob !== undefined && blob.size <= mostPhotoBytes;
  }

  /** Returns a reference that also erases the file, or undefined if the relay does not take it. */
  private async upload(entry: Entry): Promise<string | undefined> {
    try {
      const ref = await putFile(this.client, this.book.files.get(entry.id)!, { name: '', type: '' });
      return ref.toStringWithToken();
    } catch (err) {
      if (!isLasting(err)) throw err;
      this.onProblem(new Error(`the relay does not store ${entry.text} (${messageOf(err)})`));
      return undefined;
    }
  }
}

/** Reports whether an upload has failed for a reason that another attempt would meet too. */
function isLasting(err: unknown): boolean {
  const isUnreadable = err instanceof DOMException; // the browser has lost the file
  return isUnreadable || isRefusal(err);
}
