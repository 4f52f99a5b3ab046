// When a reader gives up on a relay (spec logs.md, "Reading").

import { malformed } from '../errors.js';
import { windowEntries } from './progress.js';
import type { LogRecord } from './record.js';

/**
 * These are all above what a log holds by default: 100,000 entries and 64 MiB. Only repeats need not come near that, since
 * an honest relay stores a frame once. A member's copies of an entry are other frames, so they cannot stop a reader.
 */
export const limits = {
  entries: 1 << 20, // that one walk passes
  bytes: 1 << 30, // in those entries
  held: 1 << 17, // records that a page or a search keeps
  repeats: 16 * windowEntries, // frames in a row that the relay has sent before
};

const maxRemembered = 1 << 14; // entries whose copies a walk recognizes

const endless = (detail: string): Error => malformed(`the relay sends entries without end: ${detail}`);

/** Throws if a reader keeps too many records. */
export function checkHeld(n: number): void {
  if (n > limits.held) throw endless(`over ${limits.held} were deleted, empty, invalid or copies`);
}

/** Counts the entries that a reader passes on its way to a result. It does no I/O. */
export class Walk {
  /** The latest batch had that flag of a reply. */
  outlived = false;
  entries = 0;
  private bytes = 0;
  private repeats = 0; // in a row
  private seen: Map<string, bigint> | undefined; // the seqs at which frames were first seen

  /** Counts an entry of a size, and throws if that is too much. */
  count(size: number): void {
    this.entries++;
    this.bytes += size;
    if (this.entries > limits.entries || this.bytes > limits.bytes) {
      throw endless(`gave up after ${this.entries} entries with ${this.bytes} bytes`);
    }
  }

  /** Like `count`, for an opened entry, which may also be one copy too many. */
  pass({ entry, frame, seq, size }: LogRecord): void {
    if (entry !== undefined) this.repeats = this.isCopy(`${entry.id} ${frame.id.join()}`, seq) ? this.repeats + 1 : 0;
    if (this.repeats > limits.repeats) throw endless(`the last ${this.repeats} were copies of others`);
    this.count(size);
  }

  /** Returns the walk for the page that follows. A relay could otherwise fill each page with the same entries. */
  next(): Walk {
    const walk = new Walk();
    walk.repeats = this.repeats;
    walk.seen = this.seen;
    return walk;
  }

  /** Reports whether a frame has been seen at another place in the log. */
  private isCopy(id: string, seq: bigint): boolean {
    this.seen ??= new Map();
    const first = this.seen.get(id);
    if (first !== undefined) return first !== seq;
    if (this.seen.size === maxRemembered) this.seen.clear();
    this.seen.set(id, seq);
    return false;
  }
}
