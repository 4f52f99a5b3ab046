// A device's copies of its identity's records.

import { type Bytes, equal } from '../util/bytes.js';
import type { Storage } from '../store/storage.js';
import type { Copy, RecordSealer } from './seal.js';

/** What the storage has of a copy, under `record/KEY/ID`. */
interface StoredCopy {
  version: 1;
  recordVersion: string;
  sealed: Bytes;
}

/** Holds the copies in memory, and writes them to the storage. Its calls that change them must not overlap. */
export class Copies {
  /** These are called with the name of each record whose data has changed. They must not throw. */
  readonly listeners = new Set<(name: string) => void>();
  private readonly byID = new Map<string, Copy>();

  constructor(
    private readonly storage: Storage,
    private readonly prefix: string,
    private readonly report: (err: unknown) => void,
  ) {}

  async load(sealer: RecordSealer): Promise<void> {
    for (const [place, stored] of (await this.storage.list(this.prefix)) as [string, StoredCopy][]) {
      const copy = await sealer.open(place.slice(this.prefix.length), stored.recordVersion, stored.sealed).catch(this.report);
      if (copy) this.byID.set(copy.id, copy);
    }
  }

  get(id: string): Copy | undefined {
    return this.byID.get(id);
  }

  all(): Copy[] {
    return [...this.byID.values()];
  }

  async keep(copy: Copy): Promise<void> {
    const old = this.byID.get(copy.id);
    if (old === copy) return;
    const stored: StoredCopy = { version: 1, recordVersion: copy.version, sealed: copy.sealed };
    await this.storage.set(this.prefix + copy.id, stored).catch(this.report);
    this.byID.set(copy.id, copy);
    if (equal(copy.data, old?.data ?? new Uint8Array(0))) return;
    for (const listener of this.listeners) listener(copy.name);
  }

  /** Drops the copy of a deleted record. */
  async forget(id: string): Promise<void> {
    this.byID.delete(id);
    await this.storage.delete(this.prefix + id).catch(this.report);
  }
}
