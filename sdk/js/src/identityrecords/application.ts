// The application's part of an identity's records.

import { type Bytes, utf8 } from '../util/bytes.js';
import { aFunction, aSignal, check, checkOptions, copyBytes, type Rule } from '../util/check.js';
import { isWellFormed } from '../crypto/content.js';
import { SottoError } from '../errors.js';
import { Emitter, type Off } from '../util/events.js';
import { maxData } from './seal.js';
import type { RecordTable } from './table.js';

const prefix = 'app/';
const maxRecords = 32;
const maxTotal = 128_000;

const aName: Rule = {
  wanted: 'a well-formed string of 1 to 128 bytes',
  test: (value) => typeof value === 'string' && value !== '' && isWellFormed(value) && utf8(value).length <= 128,
};

export interface RecordEvents {
  /** This device or another has created, changed or deleted a record. `data` is undefined after a deletion. */
  change: { name: string; data: Bytes | undefined };
  /** A listener has failed. It is also an `error` event of the client. */
  error: Error;
}

export interface RecordOptions {
  signal?: AbortSignal;
}

/** Returns a record's new data. Empty data and undefined delete it. */
export type RecordChange = (old: Bytes | undefined) => Uint8Array | undefined;

const copyOf = (data: Bytes): Bytes | undefined => (data.length > 0 ? data.slice() : undefined);

/**
 * Small named values that all devices of an identity share, such as a list of contacts. The relay keeps them for a year after
 * the identity's last login, and can read neither names nor data. In a legacy session, or one that only a pass has admitted,
 * the methods that wait for the relay reject with `unsupported-version`.
 */
export class IdentityRecords extends Emitter<RecordEvents> {
  /** @internal */
  constructor(private readonly table: RecordTable, onError: (err: Error) => void) {
    super();
    this.on('error', onError);
    table.onChange((name) => {
      if (name.startsWith(prefix)) this.emit('change', { name: name.slice(prefix.length), data: copyOf(table.cached(name)) });
    });
  }

  override on<K extends keyof RecordEvents>(name: K, f: (value: RecordEvents[K]) => unknown): Off {
    const off = super.on(name, f);
    if (name === 'change') this.table.use();
    return off;
  }

  /** Returns this device's copies by their names, without waiting for the relay. */
  async cached(): Promise<Map<string, Bytes>> {
    await this.table.load();
    return new Map(this.table.allCached(prefix).map(({ name, data }) => [name.slice(prefix.length), data.slice()]));
  }

  /** Returns a record's current data, or undefined if there is none. It waits for the relay. */
  async read(name: string, options: RecordOptions = {}): Promise<Bytes | undefined> {
    check('the name', name, aName);
    checkOptions(options, { signal: aSignal });
    return copyOf(await this.table.read(prefix + name, options.signal));
  }

  /**
   * Replaces a record's data with the result of `change`, and resolves when the relay has stored that. If another device writes
   * first, `change` is called again with the newer data. After a lost connection, that may include its own earlier result, so
   * it should be idempotent.
   *
   * It rejects with `too-large` beyond 40,000 bytes, with `quota` beyond 32 records or 128,000 bytes in all, and with
   * `storage-full` if the relay has no room.
   */
  async update(name: string, change: RecordChange, options: RecordOptions = {}): Promise<void> {
    check('the name', name, aName);
    check('the change', change, aFunction);
    checkOptions(options, { signal: aSignal });
    await this.table.update(prefix + name, (old) => {
      const data = copyBytes('the result of the change', change(copyOf(old)) ?? new Uint8Array(0));
      if (data.length > old.length && data.length <= maxData) this.checkRoom(prefix + name, data.length);
      return data;
    }, options.signal);
  }

  /** Deletes a record on all devices, if there is one. It waits for the relay. */
  delete(name: string, options: RecordOptions = {}): Promise<void> {
    return this.update(name, () => undefined, options);
  }

  private checkRoom(name: string, size: number): void {
    const others = this.table.allCached(prefix).filter((copy) => copy.name !== name);
    if (others.length >= maxRecords || others.reduce((total, { data }) => total + data.length, size) > maxTotal) {
      const limits = `an identity can have ${maxRecords} records with ${maxTotal} bytes in all`;
      throw new SottoError('quota', `${limits}; delete or shorten one`);
    }
  }
}
