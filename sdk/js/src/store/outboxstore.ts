// The stored copies of the messages in the outbox. A record holds one message, or a batch that was written at once.

import { type Bytes, hex } from '../util/bytes.js';
import type { Storage } from './storage.js';

const maxBatchMessages = 256;
const maxBatchBytes = 1 << 20;

/** So many ms after a part of a batch has ended, the rest is written again. Usually all of it has ended by then. */
const rewriteTime = 1000;

/** The delay before another attempt to remove a message from the storage, in ms. */
const retryTime = 10_000;

export interface StoredMessage {
  /** Its place in the order of sending. */
  number: number;
  frame: Bytes;
  made: number;
  reported: boolean;
  resealedTo?: string;
  deadline?: number;
}

/**
 * A record of the first format has one message without a deadline, and the message's number is in the record's name. That format
 * is read, but no longer written.
 */
type Value = Omit<StoredMessage, 'number' | 'deadline'> | { version: 2; messages: StoredMessage[] };

interface StoredRecord<T> {
  name: string;
  messages: Set<T>;
  /** The latest write. Each waits for the one before it, since a storage may complete calls in any order. */
  written?: Promise<void>;
  timer?: ReturnType<typeof setTimeout>; // of a rewrite
}

export class OutboxStore<T extends { frame: { id: Bytes; payload: Bytes } }> {
  private readonly records = new Map<string, StoredRecord<T>>(); // by name
  private readonly recordOf = new Map<T, StoredRecord<T>>();
  private next = 0;
  private isClosed = false;

  constructor(
    private readonly storage: Storage, private readonly prefix: string, private readonly encode: (message: T) => StoredMessage,
  ) {}

  nextNumber(): number {
    return this.next++;
  }

  has(message: T): boolean {
    return this.recordOf.has(message);
  }

  /** Offers the messages of the records that are not known yet to `restore`, oldest first. */
  async read(restore: (stored: StoredMessage) => T | undefined): Promise<void> {
    const listed = (await this.storage.list(this.prefix)) as [string, Value][];
    const found = listed.filter(([name]) => !this.records.has(name)).flatMap(([name, value]) => {
      const number = parseInt(name.slice(this.prefix.length), 10) || 0;
      const messages = 'version' in value ? value.messages : [{ ...value, number }];
      return messages.map((stored) => ({ name, stored }));
    });
    found.sort((a, b) => a.stored.number - b.stored.number);
    for (const { name, stored } of found) {
      this.next = Math.max(this.next, stored.number + 1);
      const message = restore(stored);
      if (message !== undefined) this.assign(message, name);
    }
  }

  /** Writes the messages that have no record yet, in as few records as possible, and waits until all are stored. */
  async save(messages: T[]): Promise<void> {
    let batch: T[] = [];
    let bytes = 0;
    for (const message of new Set(messages)) {
      if (this.recordOf.has(message)) continue;
      batch.push(message);
      bytes += message.frame.payload.length;
      if (batch.length < maxBatchMessages && bytes < maxBatchBytes) continue;
      this.create(batch);
      batch = [];
      bytes = 0;
    }
    if (batch.length > 0) this.create(batch);
    await Promise.all(messages.map((message) => this.recordOf.get(message)!.written));
  }

  remove(message: T): void {
    const record = this.recordOf.get(message);
    if (record === undefined) return;
    this.recordOf.delete(message);
    record.messages.delete(message);
    if (record.messages.size === 0) this.update(record);
    else record.timer ??= setTimeout(() => this.update(record), rewriteTime);
  }

  /** Leaves the remaining messages to the next client, and resolves when the others have been removed from their batches. */
  async close(): Promise<void> {
    this.isClosed = true;
    this.recordOf.clear();
    const outdated = [...this.records.values()].filter((record) => record.timer !== undefined);
    for (const record of outdated) this.update(record);
    await Promise.all(outdated.map((record) => record.written));
  }

  private create(batch: T[]): void {
    const messages = batch.map(this.encode);
    const { number } = messages[0]!;
    // Another page may be taking over, and count as we do.
    const name = `${this.prefix}${String(number).padStart(12, '0')}-${hex(batch[0]!.frame.id.subarray(0, 4))}`;
    for (const message of batch) this.assign(message, name);
    this.records.get(name)!.written = this.storage.set(name, { version: 2, messages });
  }

  private assign(message: T, name: string): void {
    const record = this.records.get(name) ?? { name, messages: new Set() };
    record.messages.add(message);
    this.records.set(name, record);
    this.recordOf.set(message, record);
  }

  /** Removes the messages that have ended from the storage. Until that succeeds, the next client would send them once more. */
  private update(record: StoredRecord<T>): void {
    clearTimeout(record.timer);
    delete record.timer;
    const { name } = record;
    const messages = [...record.messages].map(this.encode);
    const write = async (): Promise<void> => {
      if (messages.length > 0) return this.storage.set(name, { version: 2, messages });
      await this.storage.delete(name);
      this.records.delete(name);
    };
    record.written = Promise.resolve(record.written).then(write, write).catch(() => {
      if (!this.isClosed) record.timer ??= setTimeout(() => this.update(record), retryTime);
    });
  }
}
