// Applies the device logs to this device's chats between two, and fetches the files that they name.

import type { DeviceLogEntry } from '../../../sdk/js/src/devices/index.js';
import { openFile } from '../../../sdk/js/src/files/index.js';
import type { Client, Key } from '../../../sdk/js/src/index.js';
import type { Book } from '../direct/book.js';
import { decodeItem, entryOf, type Item, rankOf, stateOf } from './copyformat.js';
import type { CopyLogs } from './copywriter.js';
import type { DeletedMessages } from '../direct/deletedmessages.js';
import type { Entry, State } from '../direct/entry.js';
import { serial } from '../util/serial.js';

export interface CopyReaderOptions {
  client: Client;
  book: Book;
  deleted: DeletedMessages;
  /** A copy has turned up of a message that is deleted. */
  onLeftover(place: string, file: string | undefined, item: Item): void;
  /** The copy of a message has been applied. */
  onMessage(chat: Key, message: Entry): Promise<void>;
  /** The conversation is about to lose these entries. */
  onRemove(chat: Key, entries: Entry[]): void;
  onProblem(err: unknown): void;
}

export class CopyReader {
  /** Fetches the files that this browser lacks, the latest first. */
  readonly fetchFiles = serial(async () => {
    const { book, onProblem } = this.options;
    const missing = book.list().flatMap(({ key }) =>
      book.talk(key).filter((entry) => book.awaitsFile(entry)).map((entry) => ({ key, entry })));
    missing.sort((a, b) => b.entry.at - a.entry.at);
    for (const { key, entry } of missing) await this.fetch(key, entry).catch(onProblem);
  });

  constructor(private readonly options: CopyReaderOptions) {}

  /** Applies entries of a log, and resolves when the browser has stored the result. */
  async take(log: keyof CopyLogs, entries: DeviceLogEntry[]): Promise<void> {
    const { book, deleted, onMessage, onProblem } = this.options;
    const changed = new Set<Key>();
    let hasFile = false;
    for (const { id, data } of entries) {
      const item = decodeItem(data);
      if (item === undefined) onProblem(new Error('a message is from a newer version of this page; reload it'));
      if (item === undefined || book.unreadable.has(item.chat)) continue;
      await this.loadFor(item);
      this.apply(item, log, `${log}/${id}`);
      if (item.type === 'message') await onMessage(item.chat, item.message);
      if (item.type !== 'clear') await deleted.showRefusal(item.chat, item.type === 'message' ? item.message.id : item.id);
      changed.add(item.chat);
      hasFile ||= item.type === 'message' && item.file !== undefined;
    }
    await Promise.all([...changed].map((chat) => book.save(chat)));
    if (hasFile) this.fetchFiles();
  }

  /** Loads the entries that an item concerns. */
  private async loadFor(item: Item): Promise<void> {
    const { book } = this.options;
    if (item.type === 'clear') await book.all(item.chat);
    else if (item.type !== 'message') await book.find(item.chat, item.id);
    else await book.pages(item.chat)?.loadAround([item.message.id, item.after ?? item.message.id], item.message.at);
  }

  private apply(item: Item, log: keyof CopyLogs, place: string): void {
    const { book, deleted } = this.options;
    const talk = book.talk(item.chat);
    switch (item.type) {
      case 'message':
        return this.applyMessage(item, log, place);
      case 'state': {
        const entry = talk.findLast(({ id }) => id === item.id);
        if (entry?.copiedRank !== undefined) advance(entry, item.state);
        return;
      }
      case 'delete':
        deleted.add(item.id, item.asked); // its letter may still come
        return this.remove(item.chat, talk.filter((entry) => entry.id === item.id && deleted.has(entry)));
      case 'clear':
        return this.remove(item.chat, talk.filter(({ at }) => at <= item.until));
    }
  }

  private applyMessage(item: Item & { type: 'message' }, log: keyof CopyLogs, place: string): void {
    const { chat, message, after, file } = item;
    const { book, deleted, onLeftover } = this.options;
    if (deleted.has(message)) {
      return onLeftover(place, file, { type: 'delete', chat, id: message.id, asked: deleted.askedAt(message.id) });
    }
    const copy = entryOf(item);
    let entry = book.talk(chat).findLast(({ id }) => id === message.id);
    if (entry === undefined) {
      if (!book.hasPlaceFor(chat, log === 'contacts')) return;
      entry = copy;
      book.insertCopy(chat, entry, after, log === 'contacts');
    }
    entry.copyPlaces = [...new Set(entry.copyPlaces?.split(' ')).add(place)].join(' ');
    if (file !== undefined && !entry.copyFiles?.includes(file)) (entry.copyFiles ??= []).push(file);
    const isResent = copy.ref !== undefined && (copy.attempt ?? 0) > (entry.attempt ?? 0);
    if (isResent) Object.assign(entry, { ref: copy.ref, loss: undefined });
    advance(entry, message);
  }

  private remove(chat: Key, entries: Entry[]): void {
    if (entries.length === 0) return;
    this.options.onRemove(chat, entries);
    this.options.book.drop(chat, entries);
  }

  private async fetch(chat: Key, entry: Entry): Promise<void> {
    const { client, book } = this.options;
    while (book.awaitsFile(entry) && book.talk(chat).includes(entry)) {
      const files = entry.copyFiles!;
      try {
        const blob = await (await openFile(client, files[0]!)).blob();
        if (book.talk(chat).includes(entry)) await book.putFile(chat, entry, blob);
      } catch (err) {
        if ((err as { code?: string }).code !== 'not-found') throw err;
        files.shift(); // it has expired
        await book.save(chat);
      }
    }
  }
}

/** Takes the state that a copy has, unless the entry's own is later. */
function advance(entry: Entry, state: State): void {
  const rank = rankOf(entry.mine, state);
  entry.copiedRank = Math.max(entry.copiedRank ?? 0, rank);
  if (rank > rankOf(entry.mine, entry)) Object.assign(entry, stateOf(state));
}
