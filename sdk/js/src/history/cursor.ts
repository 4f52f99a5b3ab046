// Positions in a log (spec logs.md, "Reading").

import { base64url, type Bytes, concat, equal, fromBase64url, fromHex, hex, isZero, u32, view } from '../bytes.js';
import { malformed } from '../errors.js';

/** The anchor of no entry. */
export const noAnchor: Bytes = new Uint8Array(24);

const version = 1;
const headSize = 1 + 8 + noAnchor.length;
const runSize = 16 + 4;
const maxRuns = 1024;

/** The last number that was read of a run, which is named in hex. */
interface Position {
  run: string;
  number: number;
}

/** An immutable position in a log. */
export class Cursor {
  /** `log` is the log's id, and `runs` has the latest first. */
  constructor(private readonly log: Bytes, readonly anchor: Bytes = noAnchor, private readonly runs: Position[] = []) {}

  /** Reads the result of `toString`, which may be surrounded by white space. */
  static parse(log: Bytes, text: string): Cursor {
    return text.trim() === '' ? new Cursor(log) : Cursor.decode(log, fromBase64url(text.trim()) ?? new Uint8Array(0));
  }

  static decode(log: Bytes, b: Bytes): Cursor {
    const count = (b.length - headSize) / runSize;
    if (!Number.isInteger(count) || count < 0 || count > maxRuns || b[0] !== version) {
      throw malformed('the cursor is damaged or from a newer release; pass the cursor of an entry, or read without one');
    }
    if (!equal(b.subarray(1, 9), log.subarray(-8))) throw malformed('the cursor belongs to another log; keep one cursor for each');
    const runs: Position[] = [];
    for (let at = headSize; at < b.length; at += runSize) runs.push({ run: hex(b.subarray(at, at + 16)), number: view(b).getUint32(at + 16) });
    return new Cursor(log, b.slice(9, headSize), runs);
  }

  get isAnchored(): boolean {
    return !isZero(this.anchor);
  }

  /** Returns the last number that was read of a run, or zero. */
  last(run: string): number {
    return this.runs.find((p) => p.run === run)?.number ?? 0;
  }

  withAnchor(anchor: Bytes): Cursor {
    return new Cursor(this.log, anchor, this.runs);
  }

  /** Returns the cursor with the given latest position. */
  after(run: string, number: number): Cursor {
    return new Cursor(this.log, this.anchor, [{ run, number }, ...this.runs.filter((p) => p.run !== run)].slice(0, maxRuns));
  }

  /** Reports whether all that was read up to other was also read up to this cursor. */
  includes(other: Cursor): boolean {
    return other.runs.every(({ run, number }, i) => {
      const last = this.last(run);
      const forgotten = last === 0 && i > 0 && this.runs.length === maxRuns;
      return last >= number || forgotten;
    });
  }

  encode(): Bytes {
    return concat(Uint8Array.of(version), this.log.subarray(-8), this.anchor, ...this.runs.flatMap((p) => [fromHex(p.run, 16)!, u32(p.number)]));
  }

  toString(): string {
    return this.isAnchored || this.runs.length > 0 ? base64url(this.encode()) : '';
  }
}
