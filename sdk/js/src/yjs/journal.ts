import * as Y from 'yjs';
import { hex, random } from '../util/bytes.js';
import type { Key } from '../crypto/identity.js';
import { asError, SottoError } from '../errors.js';
import { refusedNames } from '../store/refused.js';
import type { Storage } from '../store/storage.js';
import { Burst, type Edit } from './burst.js';
import { MiB } from './limits.js';

// The document's state replaces the records when their weight exceeds twice that of the last state by maxWeight.
const recordWeight = 128 << 10;
const maxWeight = 32 * MiB;

/** The prefixes of the journals that have refused an edit of a document. Yjs cannot take an edit out again. */
const refusals = new WeakMap<Y.Doc, Set<string>>();

/** The prefixes of the journals that hold back a document's edits. */
const holds = new WeakMap<Y.Doc, Set<string>>();

export interface StoredEdits {
  name: string;
  update: Uint8Array;
  /** The Yjs clients that have made unsaved edits in it, as opposed to content that was loaded from a copy. */
  authors: number[];
  /** The document's unsaved edits were refused, and are sent only if the application asks for that. */
  refused?: boolean;
}

interface Stored {
  name: string;
  /** The position of its last edit. */
  position: number;
  weight: number;
}

/**
 * Counts a document's edits, and keeps them in the client's storage until the relay has them. A record is never changed,
 * so a provider in another tab can send and delete it at any time.
 */
export class Journal {
  /** The number of the last edit. */
  position = 0;
  /** Whether the storage has refused some of the unsaved edits. */
  failed = false;
  /** For each author of adopted records, the clock of its first edit in them. */
  readonly unsentFrom = new Map<number, number>();
  private saved = 0; // the relay has the edits up to this position
  private written = 0; // likewise, the storage
  private edited = 0; // the position of the last edit, not counting content that was loaded from a local copy
  private isHoldDue = false; // no record says yet that the edits are held
  private stateDue = 0; // the position of content that is in no record, and needs one with the whole state
  private stateWeight = 0;
  private readonly id = hex(random(8));
  private count = 0; // of the records that it has written
  private unwritten = new Burst();
  private records: Stored[] = [];
  private readonly writes = new Set<Promise<void>>();

  constructor(
    private readonly storage: Storage, private readonly self: Key, readonly prefix: string, private readonly doc: Y.Doc,
    private readonly onChange: () => void, private readonly onError: (err: SottoError) => void,
  ) {}

  /** Whether there are edits that the relay may lack. */
  get unsaved(): boolean {
    return this.saved < this.position;
  }

  /**
   * Whether some unsaved edits were made or adopted here. Content from a local copy does not count, since the relay may have it
   * all.
   */
  get hasEdits(): boolean {
    return this.saved < this.edited;
  }

  /** Whether the unsaved edits were refused. They are stored, and so are later ones, but none is sent until `endHold`. */
  get isHeld(): boolean {
    return holds.get(this.doc)?.has(this.prefix) === true;
  }

  /** Holds the unsaved edits back, if there are any, and tells later providers to do so too. */
  hold(): void {
    if (!this.unsaved || this.isHeld || this.hasRefused) return;
    this.markHeld();
    this.isHoldDue = true;
    this.write();
    this.onChange();
  }

  /** Like `hold`, for edits whose records already say that they are held. */
  markHeld(): void {
    holds.set(this.doc, (holds.get(this.doc) ?? new Set<string>()).add(this.prefix));
  }

  endHold(): void {
    if (holds.get(this.doc)?.delete(this.prefix)) this.onChange();
  }

  /** Whether the document has an edit that must never be stored or sent. All later ones may depend on it. */
  get hasRefused(): boolean {
    return refusals.get(this.doc)?.has(this.prefix) === true;
  }

  refuse(): void {
    refusals.set(this.doc, (refusals.get(this.doc) ?? new Set<string>()).add(this.prefix));
  }

  /** Reports whether there are edits that would be lost with the program. Another provider may have sent them. */
  async isAtRisk(): Promise<boolean> {
    return this.unsaved && (this.failed || (!this.storage.persistent && (await this.storage.list(this.prefix)).length > 0));
  }

  /** Starts to write an edit as soon as the running task has made all of its own. */
  add(edit: Edit): void {
    this.edited = ++this.position;
    const wasDue = this.isDue;
    if (!this.hasRefused) this.unwritten.add(edit);
    if (this.isDue && !wasDue) queueMicrotask(() => this.writes.size === 0 && this.write());
    this.onChange();
  }

  /** Counts the content that the document has now as an edit. It is written only with the next one, or by `flush`. */
  addState(): void {
    this.stateDue = ++this.position;
    this.onChange();
  }

  /** Returns the stored edits of other providers that it has not adopted. */
  async list(): Promise<StoredEdits[]> {
    const names = this.records.map(({ name }) => name); // they may be deleted meanwhile
    const found = await this.storage.list(this.prefix);
    const marked = await refusedNames(this.storage, this.self);
    const known = new Set([...names, ...this.records.map(({ name }) => name)]);
    const others = found.filter(([name]) => !known.has(name) && !name.startsWith(this.ownPrefix));
    return others.map(([name, record]) => ({ refused: marked.has(name), ...(record as StoredEdits), name }));
  }

  /** Counts stored edits that have been applied to the document as its own. */
  adopt(found: StoredEdits[]): void {
    for (const { name, update, authors } of found) {
      this.edited = ++this.position;
      this.records.push({ name, position: this.position, weight: recordWeight + update.length });
      for (const [client, clock] of Y.parseUpdateMeta(update).from) {
        if (authors.includes(client)) this.unsentFrom.set(client, Math.min(clock, this.unsentFrom.get(client) ?? clock));
      }
    }
    this.onChange();
  }

  /** Forgets the edits up to a position, which the relay has stored. */
  release(position: number): void {
    this.saved = Math.max(this.saved, position);
    if (!this.unsaved) this.unwritten = new Burst();
    this.remove((record) => record.position <= this.saved);
    this.onChange();
  }

  /** Forgets all edits, including those that other providers have stored. */
  async discard(): Promise<void> {
    this.release(this.position);
    await this.flush();
    for (const [name] of await this.storage.list(this.prefix)) await this.storage.delete(name);
  }

  /** Writes at once what is waiting for its turn, and resolves when the storage is idle. */
  async flush(): Promise<void> {
    this.write();
    while (this.writes.size > 0) await Promise.all(this.writes);
  }

  /** A storage in memory only passes edits on to the next provider, so there is no hurry. */
  private get isDue(): boolean {
    return this.unwritten.bytes > (this.storage.persistent ? 0 : 4 * MiB);
  }

  private get ownPrefix(): string {
    return `${this.prefix}${this.id}-`;
  }

  private get needsState(): boolean {
    return this.stateDue > Math.max(this.saved, this.written);
  }

  private write(): void {
    if (this.hasRefused || (this.unwritten.isEmpty && !this.needsState && !this.isHoldDue)) return;
    this.isHoldDue = false;
    const isState = this.needsState || this.records.reduce((sum, { weight }) => sum + weight, 0) > maxWeight + 2 * this.stateWeight;
    const update = isState ? Y.encodeStateAsUpdate(this.doc) : this.unwritten.encode();
    const record = { name: this.ownPrefix + String(this.count++), position: this.position, weight: recordWeight + update.length };
    const replaced = new Set(isState ? this.records : []);
    [this.unwritten, this.written] = [new Burst(), this.position];
    const authors = [this.doc.clientID, ...(isState ? this.unsentFrom.keys() : [])];
    const value = this.isHeld ? { version: 2, update, authors, refused: true } : { version: 1, update, authors };
    this.track(this.storage.set(record.name, value).then(() => {
      if (isState) this.stateWeight = record.weight;
      this.failed &&= this.needsState;
      this.records.push(record);
      this.remove((r) => r.position <= this.saved || replaced.has(r));
    }, (err: unknown) => {
      [this.stateDue, this.written] = [this.position, 0]; // later edits depend on this one
      if (!this.failed) this.onError(new SottoError(asError(err).code, `the storage cannot keep unsaved edits (${asError(err).message})`));
      this.failed = true;
    }));
  }

  private remove(isObsolete: (record: Stored) => boolean): void {
    // A record that stays only causes a comparison with the log.
    for (const { name } of this.records.filter(isObsolete)) this.track(this.storage.delete(name).catch(() => undefined));
    this.records = this.records.filter((record) => !isObsolete(record));
  }

  private track(write: Promise<void>): void {
    this.writes.add(write);
    void write.finally(() => {
      this.writes.delete(write);
      if (this.writes.size === 0 && this.isDue) this.write();
    });
  }
}
