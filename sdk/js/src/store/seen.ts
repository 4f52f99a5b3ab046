// The letters that have been handled, so that their repeats are dropped (spec native.md, "Delivery").

import { asError, type SottoError } from '../errors.js';
import { Changes } from '../util/changes.js';
import type { Storage } from './storage.js';

/**
 * How many letters are remembered. There is no limit on their age, because a relay keeps a letter whose ACK was lost until the
 * client returns.
 */
const rememberMost = 50_000;

/** The longest that a key waits for others to share its write, in ms. */
const batchTime = 100;

interface Entry {
  /** The record to delete when the key is forgotten. Of a batch, only the last key has it. */
  record?: string;
}

interface Batch {
  version: 1;
  at: number;
  keys: string[];
}

export interface SeenOptions {
  storage: Storage;
  /** The start of the names of records with one key, and of those with a batch. */
  prefix: string;
  batchPrefix: string;
  /** See ClientOptions. With 0, no batches are written. */
  mayRepeat: number;
  onError(err: SottoError): void;
}

export class Seen {
  private readonly entries = new Map<string, Entry>(); // oldest first
  /** This iterator is kept, because a new iterator would first have to skip all deleted entries. */
  private readonly oldest = this.entries.entries();
  private batch: string[] = [];
  private timer: ReturnType<typeof setTimeout> | undefined;
  private writing: Promise<unknown> | undefined; // ends when all the writes of batches so far have
  private unwritten = 0; // keys in the batch, or in a write that has not finished
  private running = 0; // letters between `begin` and `end`
  private readonly changes = new Changes();

  constructor(private readonly options: SeenOptions) {}

  get writesBatches(): boolean {
    return this.options.mayRepeat > 0;
  }

  get hasUnwritten(): boolean {
    return this.unwritten > 0;
  }

  /** Reads what earlier clients have handled. */
  async load(): Promise<void> {
    const { storage, prefix, batchPrefix } = this.options;
    const [singles, batches] = await Promise.all([storage.list(prefix), storage.list(batchPrefix)]);
    const records = [
      ...singles.map(([name, at]) => ({ name, at: at as number, keys: [name.slice(prefix.length)] })),
      ...batches.map(([name, batch]) => ({ name, ...(batch as Batch) })),
    ];
    records.sort((a, b) => a.at - b.at);
    for (const { name, keys } of records) this.remember(keys, name);
    this.forget();
  }

  /** Reads the record of one key, which another tab may have written. */
  async reload(key: string): Promise<void> {
    const name = this.options.prefix + key;
    const at = await this.options.storage.get(name).catch(() => undefined); // a failing storage must not stop the mail
    if (typeof at === 'number') this.remember([key], name);
  }

  has(key: string): boolean {
    return this.entries.has(key);
  }

  /** Remembers a key, and resolves when it is in the storage. */
  add(key: string): Promise<void> {
    const name = this.options.prefix + key;
    this.remember([key], name);
    return this.write(name, Date.now());
  }

  /** Waits until a crash would repeat fewer letters than allowed, and then counts one as running until `end`. */
  async begin(): Promise<void> {
    while (this.unwritten + this.running >= this.options.mayRepeat) {
      void this.flush();
      await this.changes.next();
    }
    this.running++;
  }

  end(): void {
    this.running--;
    this.changes.notify();
  }

  /** Remembers the key of a running letter, and writes it later. */
  addToBatch(key: string): void {
    this.entries.set(key, {});
    this.batch.push(key);
    this.unwritten++;
    // One half is written while the other is being handled.
    if (2 * this.batch.length >= this.options.mayRepeat) void this.flush();
    else this.timer ??= setTimeout(() => void this.flush(), batchTime);
  }

  /** Writes the batch, and waits for the earlier ones too. */
  async flush(): Promise<void> {
    clearTimeout(this.timer);
    this.timer = undefined;
    if (this.batch.length > 0) {
      const earlier = this.writing;
      this.writing = this.writeBatch(this.batch.splice(0)).then(() => earlier);
    }
    await this.writing;
  }

  private async writeBatch(keys: string[]): Promise<void> {
    const name = this.options.batchPrefix + keys.at(-1);
    this.remember(keys, name);
    await this.write(name, { version: 1, at: Date.now(), keys });
    this.unwritten -= keys.length;
    this.changes.notify();
  }

  private async write(name: string, value: number | Batch): Promise<void> {
    this.forget();
    await this.options.storage.set(name, value).catch((err: unknown) => {
      this.options.onError(asError(err)); // the keys are still remembered while this client runs
    });
  }

  private remember(keys: string[], record: string): void {
    for (const key of keys) this.entries.set(key, key === keys.at(-1) ? { record } : {});
  }

  private forget(): void {
    while (this.entries.size > rememberMost) {
      const [key, { record }] = this.oldest.next().value!;
      this.entries.delete(key);
      if (record !== undefined) this.options.storage.delete(record).catch(() => undefined); // the next client tries again
    }
  }
}
