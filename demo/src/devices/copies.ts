// Keeps the chats between two whole on every device of a shared identity, and deletes messages on all of them.

import { DeviceLog } from '../../../sdk/js/src/devices/index.js';
import { eraseFile } from '../../../sdk/js/src/files/index.js';
import type { Client, Key, Storage } from '../../../sdk/js/src/index.js';
import type { Book } from '../direct/book.js';
import { copyLogs, encodeItem, type Item } from './copyformat.js';
import { CopyReader } from './copyreader.js';
import { type CopyLogs, CopyWriter } from './copywriter.js';
import { DeletedMessages } from '../direct/deletedmessages.js';
import type { Entry } from '../direct/entry.js';
import { retractedBy } from '../direct/letters.js';
import { because, isUnsupported, type Problem } from '../util/problems.js';
import { messageOf } from '../util/text.js';

export interface CopiesOptions {
  storage: Storage;
  self: Key;
  book: Book;
  /** Another device has deleted these entries. */
  onRemove(chat: Key, entries: Entry[]): void;
  alert(problem: Problem): void;
}

/** What a deletion has yet to do at the relay. It is stored until then. */
interface Deletion {
  version: 1;
  /** What tells the other devices. */
  item?: Item;
  /** The logs that get the item. Default: both. */
  logs?: string[];
  /** The copies to delete, each as the name of its log, a slash and its id. */
  places: string[];
  files: string[];
}

const logNames = ['contacts', 'strangers'] as const;

export class Copies {
  /** Undefined while the identity is not shared. */
  private current: { client: Client; logs: CopyLogs; writer: CopyWriter } | undefined;
  private readonly deleted: DeletedMessages;
  private finishing = Promise.resolve();
  private readonly reported = new Set<string>();
  private hasErased = false; // a gap in the logs is no news then

  constructor(private readonly options: CopiesOptions) {
    this.deleted = new DeletedMessages(options.storage, options.self, options.book);
  }

  /** Must be called before the client connects. */
  load(): Promise<void> {
    return this.deleted.load();
  }

  /** Begins with a new client of a shared identity. */
  listen(client: Client): void {
    const { book, onRemove, alert } = this.options;
    const onProblem = (err: unknown): void => this.report(err);
    const logs = { contacts: new DeviceLog(client, copyLogs.contacts), strangers: new DeviceLog(client, copyLogs.strangers) };
    const writer = new CopyWriter(client, logs, book, onProblem);
    const reader = new CopyReader({
      client, book, deleted: this.deleted, onRemove, onProblem,
      onLeftover: (place, file, item) => {
        this.queue({ version: 1, item, logs: [logOf(place)], places: [place], files: file ? [file] : [] }).catch(onProblem);
      },
      onMessage: (chat, message) => this.actOnText(chat, message),
    });
    this.current = { client, logs, writer };
    book.isCopied = true;
    for (const name of logNames) {
      logs[name].follow(async (entries, hasGap) => {
        if (hasGap && name === 'contacts' && !this.hasErased) {
          // An expired log does not show whether anything was added after this device had read it.
          alert({
            text: 'Messages from your other devices may be missing here.',
            details: 'If you have used another device since this one was last open, the relay no longer has all of its messages.',
          });
        }
        await reader.take(name, entries);
      });
    }
    client.on('connected', () => {
      for (const { key } of book.list()) writer.look(key);
      reader.fetchFiles();
      void this.finishDeletions();
    });
  }

  /** Must be called when a conversation has changed. */
  look(chat: Key): void {
    if (this.current?.client.connected) this.current.writer.look(chat);
  }

  /** Must be called with what comes in, before the book gets it. */
  arrived(entry: Entry): void {
    this.current?.writer.arrived(entry);
  }

  /** Resolves when the other devices can get a message that has come in. If it rejects, the letter must not be acknowledged. */
  async secure(chat: Key, id: string): Promise<void> {
    const entry = this.options.book.talk(chat).findLast((other) => other.id === id);
    if (entry === undefined) return;
    await this.deleted.showRefusal(chat, id);
    await this.current?.writer.copy(chat, entry).catch((err: unknown) => {
      this.report(err);
      // At a relay without logs, the letter would otherwise never be acknowledged.
      if (!isUnsupported(err)) throw err;
    });
  }

  /** Deletes entries on the other devices and at the relay. With `isAll`, that includes earlier ones that this device lacks. */
  async delete(chat: Key, entries: Entry[], isAll: boolean): Promise<void> {
    if (this.current === undefined || entries.length === 0) return;
    for (const { id } of entries) this.deleted.add(id);
    const until = entries.reduce((latest, { at }) => Math.max(latest, at), 0);
    await this.queue({
      version: 1,
      item: isAll ? { type: 'clear', chat, until } : { type: 'delete', chat, id: entries[0]!.id },
      places: entries.flatMap(({ copyPlaces }) => copyPlaces?.split(' ') ?? []),
      files: entries.flatMap(({ copyFiles }) => copyFiles ?? []),
    });
  }

  isDeleted(entry: Entry): boolean {
    return this.deleted.has(entry);
  }

  /**
   * Deletes a message that its author has taken back: here, on the other devices, and if it arrives later. `asked` is when the
   * relay accepted the other person's request. Each device compares it with the message's time, since this one may lack that.
   */
  async withdraw(chat: Key, id: string, asked = 0): Promise<void> {
    const { deleted, options: { book, onRemove } } = this;
    const entry = await book.find(chat, id);
    if (entry === undefined && deleted.isStored(id, asked)) return;
    deleted.add(id, asked);
    if (entry !== undefined && !deleted.has(entry)) return deleted.showRefusal(chat, id);
    if (this.current !== undefined) {
      const places = entry?.copyPlaces?.split(' ') ?? [];
      // A stranger must not be able to fill the contacts' log.
      const logs = [book.get(chat)?.known ? 'contacts' : 'strangers', ...places.map(logOf)];
      await this.queue({ version: 1, item: { type: 'delete', chat, id, asked }, logs, places, files: entry?.copyFiles ?? [] });
    }
    await deleted.store(id, asked);
    const loaded = await book.find(chat, id);
    if (loaded === undefined || !deleted.has(loaded)) return;
    onRemove(chat, [loaded]);
    book.drop(chat, [loaded]);
    await book.save(chat);
  }

  /** Carries out a request for a deletion that has been stored or copied as an ordinary text. It ignores other entries. */
  async actOnText(chat: Key, entry: Entry): Promise<void> {
    const id = retractedBy(chat, entry);
    if (id === undefined) return;
    await this.withdraw(chat, id, entry.at);
    await this.withdraw(chat, entry.id);
  }

  /** Resolves when the deletions so far have been tried at the relay. Those that fail are tried again later. */
  finishDeletions(): Promise<void> {
    this.finishing = this.finishing.then(() => this.finishStored());
    return this.finishing;
  }

  private async finishStored(): Promise<void> {
    const { current, options: { storage } } = this;
    if (current === undefined) return;
    const stored = await storage.list(this.place('')).catch(() => []);
    for (const [name, deletion] of stored as [string, Deletion | null][]) {
      if (deletion?.version !== 1) continue;
      try {
        await finish(current.client, current.logs, deletion);
        await storage.delete(name);
      } catch (err) {
        this.report(err);
      }
    }
  }

  /** Erases all copies at the relay. The devices keep their chats, and copy only what is new. */
  async erase(): Promise<void> {
    const { current, options: { book } } = this;
    if (current === undefined) return;
    this.hasErased = true;
    for (const name of logNames) await current.logs[name].erase().catch(ignore('unsupported-version')); // a relay without logs
    const entries = (await Promise.all(book.list().map(({ key }) => book.all(key)))).flat();
    await eraseFiles(current.client, entries.flatMap(({ copyFiles }) => copyFiles ?? []));
  }

  private async queue(deletion: Deletion): Promise<void> {
    await this.options.storage.set(this.place(`${Date.now()}-${crypto.randomUUID()}`), deletion);
    void this.finishDeletions();
  }

  /** Tells the user of each problem once, unless it is only that the client has stopped. */
  private report(err: unknown): void {
    const text = messageOf(err);
    if ((err as { code?: string }).code === 'closed' || this.reported.has(text) || !this.current?.client.connected) return;
    this.reported.add(text);
    this.options.alert(because('Your chats may not be the same on all your devices.', err));
  }

  private place(id: string): string {
    return `demo/deletion/${this.options.self}/${id}`;
  }
}

function logOf(place: string): string {
  return place.split('/')[0]!;
}

async function finish(client: Client, logs: CopyLogs, { item, logs: told, places, files }: Deletion): Promise<void> {
  for (const name of logNames) {
    // A chat can have copies in both logs, and a device reads each at its own pace.
    if (item !== undefined && (told?.includes(name) ?? true)) await logs[name].append(encodeItem(item));
    await logs[name].delete(places.filter((place) => place.startsWith(`${name}/`)).map((place) => place.slice(name.length + 1)));
  }
  await eraseFiles(client, files);
}

async function eraseFiles(client: Client, files: string[]): Promise<void> {
  for (const file of files) await eraseFile(client, file).catch(ignore('not-found'));
}

/** Returns a handler that throws every error but those with a code. */
function ignore(code: string): (err: unknown) => void {
  return (err) => {
    if ((err as { code?: string }).code !== code) throw err;
  };
}
