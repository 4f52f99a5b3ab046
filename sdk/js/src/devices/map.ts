// A map that all devices of an identity share, and that each can change while it is offline.

import { utf8 } from '../util/bytes.js';
import { aString, check, checkSignal, withMethod } from '../util/check.js';
import type { Client } from '../client.js';
import { asError, malformed, SottoError } from '../errors.js';
import { Turns } from '../util/turns.js';
import { Emitter } from '../util/events.js';
import { sleep } from '../util/timers.js';
import {
  decodePart, encodePart, maxPartBytes, mergeParts, type Part, partCount, partOf, replaces, type Stamped,
} from './mapformat.js';

/** The pause after an upload, in which further changes collect, and the one after a failure, in ms. */
const collectPause = 500;
const failurePause = 60_000;

const opened = new WeakMap<Client, Map<string, Promise<SharedMap>>>();

export interface SharedMapEvents {
  /** Another device has changed or deleted the values of these keys. */
  change: { keys: string[] };
  /** Changes could not be sent or read. They stay on this device, and are sent again later. */
  error: Error;
}

/**
 * Small JSON values by key, such as settings and contacts, with about 120,000 bytes in all. Of two changes of one key, the later
 * one wins, and changes of different keys never conflict. It is kept in the identity's records and in the client's storage.
 */
export class SharedMap extends Emitter<SharedMapEvents> {
  readonly #parts: Part[] = Array.from({ length: partCount }, () => new Map());
  /** The stored changes that the relay may lack. */
  readonly #unsent: Part = new Map();
  readonly #writes = new Set<Promise<void>>();
  readonly #turns = new Turns(); // runs the storage operations for each key one at a time
  readonly #client: Client;
  readonly #name: string;
  #isUploading = false;
  #pause = new AbortController();

  private constructor(client: Client, name: string) {
    super();
    this.#client = client;
    this.#name = name;
  }

  /**
   * Returns the map with a name of 1 to 100 bytes, as this device knows it. It does not wait for the relay. Calls with the same
   * client and name return the same map.
   */
  static async open(client: Client, name: string): Promise<SharedMap> {
    check('the client', client?.logPort, withMethod('retry', 'a Client'));
    check('the name', name, aString);
    if (name === '' || name.includes('/') || utf8(name).length > 100) {
      throw malformed('the name of a shared map must have 1 to 100 bytes, and no slash');
    }
    const maps = opened.get(client) ?? new Map<string, Promise<SharedMap>>();
    opened.set(client, maps);
    if (!maps.has(name)) {
      const map = new SharedMap(client, name);
      maps.set(name, map.#load().then(() => map, (err: unknown) => {
        maps.delete(name); // the storage may work at the next call
        throw err;
      }));
    }
    return maps.get(name)!;
  }

  /** Returns a copy of a key's value, or undefined if it has none. */
  get(key: string): unknown {
    check('the key', key, aString);
    const text = this.#parts[partOf(key)]!.get(key)?.text;
    return text ? JSON.parse(text) : undefined;
  }

  /** Reports whether a key was deleted, rather than never set. A map that is nearly full forgets its oldest deletions. */
  isDeleted(key: string): boolean {
    check('the key', key, aString);
    return this.#parts[partOf(key)]!.get(key)?.text === '';
  }

  /** Returns the keys that have a value, in no particular order. */
  keys(): string[] {
    return this.#parts.flatMap((part) => [...part.keys()].filter((key) => part.get(key)!.text !== ''));
  }

  /**
   * Changes a value at once, and resolves when the client's storage has it. The other devices get it as soon as there is a
   * connection. The value undefined deletes the key. It rejects with `quota` if the map is full. If the storage
   * fails, it rejects too, and the key has its earlier value again.
   */
  async set(key: string, value: unknown): Promise<void> {
    check('the key', key, aString);
    const old = this.#parts[partOf(key)]!.get(key);
    const text = textOf(value);
    if (text !== old?.text) await this.#write(key, { time: Math.max(Date.now(), (old?.time ?? 0) + 1), text });
  }

  /**
   * Like `set`, but loses against every `set` of any device, earlier or later. It is for what a device had before it was
   * linked.
   */
  async setDefault(key: string, value: unknown): Promise<void> {
    check('the key', key, aString);
    if (!this.#parts[partOf(key)]!.has(key)) await this.#write(key, { time: 0, text: textOf(value) });
  }

  /**
   * Resolves when the relay has this device's changes so far. It waits for a connection, and rejects as `records.update` does.
   */
  async flush(signal?: AbortSignal): Promise<void> {
    checkSignal(signal);
    await Promise.allSettled(this.#writes);
    const failures: unknown[] = [];
    for (const index of new Set([...this.#unsent.keys()].map(partOf))) {
      await this.#upload(index, signal).catch((err: unknown) => failures.push(err));
    }
    if (failures.length > 0) throw failures[0];
  }

  async #load(): Promise<void> {
    const { recordTable, logPort } = this.#client;
    await recordTable.load();
    for (const [name, stored] of await logPort.storage.list(this.#storageName(''))) {
      const { time, text } = stored as Stamped;
      const key = name.slice(this.#storageName('').length);
      this.#unsent.set(key, { time, text });
      this.#parts[partOf(key)]!.set(key, { time, text });
    }
    for (let index = 0; index < partCount; index++) {
      const record = `app/${this.#recordName(index)}`;
      recordTable.merges.set(record, (own, theirs) => encodePart(mergeParts(decodePart(own), decodePart(theirs))));
      recordTable.onChange((name) => name === record && this.#read(index));
      this.#read(index);
    }
    recordTable.use();
    this.#client.on('connected', () => this.#pause.abort());
    void this.#keepUploading();
  }

  /** Takes what is new in the device's copy of a record. */
  #read(index: number): void {
    const part = this.#parts[index]!;
    const keys: string[] = [];
    try {
      for (const [key, value] of decodePart(this.#client.recordTable.cached(`app/${this.#recordName(index)}`))) {
        const old = part.get(key);
        if (!replaces(value, old)) continue;
        part.set(key, value);
        if (value.text !== old?.text) keys.push(key);
      }
    } catch (err) {
      this.#report(err);
    }
    if (keys.length > 0) this.emit('change', { keys });
  }

  async #write(key: string, value: Stamped): Promise<void> {
    const part = this.#parts[partOf(key)]!;
    const grows = value.text.length > (part.get(key)?.text.length ?? 0);
    if (grows && encodePart(new Map(part).set(key, value)).length > maxPartBytes) {
      throw new SottoError('quota', 'the shared map has no room for this value; delete or shorten some');
    }
    part.set(key, value);
    const stored = this.#turns.run(key, async () => {
      await this.#client.logPort.storage.set(this.#storageName(key), { version: 1, ...value });
      this.#unsent.set(key, value);
    });
    this.#writes.add(stored);
    try {
      await stored;
    } catch (err) {
      if (part.get(key) === value) this.#revert(key);
      throw err;
    } finally {
      this.#writes.delete(stored);
    }
    void this.#keepUploading();
  }

  /** Gives a key the latest value that the storage or the relay has. */
  #revert(key: string): void {
    const part = this.#parts[partOf(key)]!;
    const unsent = this.#unsent.get(key);
    if (unsent === undefined) part.delete(key);
    else part.set(key, unsent);
    this.#read(partOf(key));
  }

  async #keepUploading(): Promise<void> {
    if (this.#isUploading) return;
    this.#isUploading = true;
    while (this.#unsent.size > 0 && this.#client.logPort.stopped() === undefined) {
      const pause = await this.flush().then(() => collectPause, (err: unknown) => {
        this.#report(err);
        return failurePause;
      });
      if (this.#client.logPort.stopped() !== undefined) break;
      this.#pause = new AbortController();
      const off = this.#client.on('disconnected', () => this.#pause.abort()); // no timer outlasts the client
      await sleep(pause, this.#pause.signal).catch(() => undefined);
      off();
    }
    this.#isUploading = false;
  }

  async #upload(index: number, signal: AbortSignal | undefined): Promise<void> {
    let sent: Part = new Map();
    await this.#client.records.update(this.#recordName(index), (old) => {
      sent = new Map([...this.#unsent].filter(([key]) => partOf(key) === index));
      return encodePart(mergeParts(decodePart(old ?? new Uint8Array(0)), sent));
    }, signal === undefined ? {} : { signal });
    await Promise.all([...sent].map(([key, value]) => this.#turns.run(key, async () => {
      if (this.#unsent.get(key) !== value) return;
      this.#unsent.delete(key);
      await this.#client.logPort.storage.delete(this.#storageName(key));
    })));
  }

  #report(err: unknown): void {
    if (this.#client.logPort.stopped() !== undefined) return;
    if (this.listenersOf('error').length > 0) this.emit('error', asError(err));
    else this.#client.logPort.onError(asError(err));
  }

  #recordName(index: number): string {
    return `map/${this.#name}/${index}`;
  }

  #storageName(key: string): string {
    return `mapchange/${this.#client.key}/${this.#name}/${key}`;
  }
}

function textOf(value: unknown): string {
  if (value === undefined) return '';
  try {
    const text = JSON.stringify(value) as string | undefined;
    if (text !== undefined) return text;
  } catch {
    // It is reported below.
  }
  throw malformed('a value of a shared map must be representable as JSON');
}
