// The author's part of deleting a message for both sides (spec messenger.md, "Deleting for both sides").

import type { Client, Key, Receipt, Storage } from '../../../sdk/js/src/index.js';
import { type Entry, lettersOf } from './entry.js';
import type { FileTokens } from './filetokens.js';
import { isInTime, retractionLetter } from './letters.js';
import { serial } from '../util/serial.js';
import { hasCode } from '../util/storedfiles.js';

/** How long a deletion is repeated for a recipient who does not confirm it, in ms. */
const patience = 365 * 86_400_000;

/** How long the relay's answer about a recipient's flag is used before it is asked again, in ms. */
const flagLifetime = 60_000;

/** There is one for each attempt of a message. It is stored until the recipient has confirmed it. */
interface Retraction {
  version: 1;
  chat: Key;
  id: string;
  sentAs: string;
  erasesFile: boolean;
  at: number;
  /** The letter that the relay has taken last. */
  letter?: { id: string; at: number };
  /** The user has been told that the deletion was refused. */
  isReported?: boolean;
}

export interface RetractionsOptions {
  storage: Storage;
  self: Key;
  tokens: FileTokens;
  client(): Client;
  /** Deletes a message on the user's own devices, if it is still there. */
  deleteOwn(chat: Key, id: string): Promise<void>;
  /** The other person still has a message, because the relay or their device has refused its deletion. */
  onRefused(chat: Key, err: unknown): void;
  onError(err: unknown): void;
}

export class Retractions {
  /** Whether a recipient's page understands deletions. That is stored too, for when there is no connection. */
  private readonly flags = new Map<Key, boolean>();
  private readonly askedAt = new Map<Key, number>();
  /** The places of the records, by the ids of their letters. */
  private readonly unconfirmed = new Map<string, string>();

  /** Must be called after each login. */
  readonly resume = serial(async () => {
    const stored = await this.records().catch(() => []);
    await Promise.all(stored.map(([place, record]) => this.send(place, record).catch(this.options.onError)));
  });

  constructor(private readonly options: RetractionsOptions) {}

  /** Must be called before the client connects, since receipts may wait at the relay. */
  async load(): Promise<void> {
    for (const [place, { letter }] of await this.records()) if (letter !== undefined) this.unconfirmed.set(letter.id, place);
  }

  /** Finds out, in the background, what `isPossible` needs to know about a chat. */
  prepare(chat: Key): void {
    if (Date.now() - (this.askedAt.get(chat) ?? 0) < flagLifetime) return;
    this.askedAt.set(chat, Date.now());
    this.learnFlag(chat).catch(() => this.askedAt.delete(chat));
  }

  isPossible(chat: Key, e: Entry): boolean {
    const isSent = e.mine && e.progress !== 'sending' && lettersOf(e).length > 0;
    const isRecent = isInTime(Date.now(), Math.max(e.at, e.storedAt ?? 0));
    return isSent && isRecent && (e.ref !== undefined || this.flags.get(chat) === true);
  }

  /** Resolves when the message is gone from this device. The rest is done when there is a connection, also after a reload. */
  async retract(chat: Key, e: Entry): Promise<void> {
    const { storage, deleteOwn } = this.options;
    for (const [i, sentAs] of lettersOf(e).entries()) {
      const erasesFile = e.kind === 'file' && i === 0;
      const record: Retraction = { version: 1, chat, id: e.id, sentAs, erasesFile, at: Date.now() };
      await storage.set(this.place('retraction', `${chat}/${sentAs}`), record);
    }
    await deleteOwn(chat, e.id);
    this.resume();
  }

  async receipt({ id, status }: Receipt): Promise<void> {
    const place = this.unconfirmed.get(id);
    if (place === undefined || status !== 'read') return;
    this.unconfirmed.delete(id);
    await this.options.storage.delete(place);
  }

  /** Handles a refusal that has come after the relay accepted the letter, and returns whether the letter was a deletion. */
  async refused({ id, error }: Receipt & { error: Error }): Promise<boolean> {
    const place = this.unconfirmed.get(id);
    if (place === undefined) return false;
    await this.report(place, error);
    return true;
  }

  /** Tells the user of a refusal only once, although the deletion is sent repeatedly. */
  private async report(place: string, err: unknown): Promise<void> {
    const { storage, onRefused } = this.options;
    const record = (await storage.get(place)) as Retraction | undefined;
    if (record === undefined || record.isReported || hasCode(err, 'closed')) return;
    onRefused(record.chat, err);
    await storage.set(place, { ...record, isReported: true });
  }

  private async send(place: string, record: Retraction): Promise<void> {
    const { storage, tokens, deleteOwn } = this.options;
    const { chat, id, sentAs, letter } = record;
    const client = this.options.client();
    const wasTried = letter !== undefined || record.isReported;
    if (wasTried && Date.now() - record.at > patience) return storage.delete(place);
    if (letter === undefined) {
      await deleteOwn(chat, id);
      if (record.erasesFile) await tokens.erase(id).catch(this.options.onError); // a full log must not keep the letter back
    } else if (Date.now() - letter.at < (await client.lifetimes()).letters) {
      return;
    }
    const options = { quiet: true, idempotencyKey: `delete ${sentAs}` };
    const receipt = await client.send(chat, retractionLetter(sentAs), options).catch(async (err: unknown) => {
      await this.report(place, err);
      throw err;
    });
    this.unconfirmed.set(receipt.id, place);
    await storage.set(place, { ...record, letter: { id: receipt.id, at: Date.now() } });
    await this.receipt(receipt);
  }

  private async learnFlag(chat: Key): Promise<void> {
    const { storage, client } = this.options;
    const place = this.place('fetches-files-v1', chat);
    const wasSet = (await storage.get(place)) === true;
    this.flags.set(chat, wasSet);
    const isSet = await client().fetchesFiles(chat);
    this.flags.set(chat, isSet);
    if (isSet !== wasSet) await (isSet ? storage.set(place, true) : storage.delete(place));
  }

  private async records(): Promise<[string, Retraction][]> {
    const stored = (await this.options.storage.list(this.place('retraction', ''))) as [string, Retraction][];
    return stored.filter(([, record]) => record?.version === 1);
  }

  private place(what: string, id: string): string {
    return `demo/${what}/${this.options.self}/${id}`;
  }
}
