// Positions in a log (spec logs.md, "Cursors").

import {
  base64url, type Bytes, concat, crc32, equal, fromBase64url, fromHex, hex, isZero, u16, u32, u64, view,
} from '../util/bytes.js';
import { malformed } from '../errors.js';
import { type Counter, maxRecent, maxRuns, type Progress } from './progress.js';

/** The anchor of no entry. */
export const noAnchor: Bytes = new Uint8Array(24);

const headSize = 1 + 8 + noAnchor.length;
const fixedSize = headSize + 1 + 6 + 2;
const counterSize = 16 + 4;
const positionSize = counterSize + 8 + 6 + 6;

const damaged = (): Error => malformed('the cursor is damaged or from a newer release; pass the cursor of an entry, or read without one');

/** An immutable position in a log. */
export class Cursor {
  /** `log` is the log's id. */
  constructor(
    private readonly log: Bytes, readonly anchor: Bytes = noAnchor, readonly progress: Progress = { recent: [], older: [], claimed: 0, partial: false },
  ) {}

  /** Reads the result of `toString`, which may be surrounded by white space. */
  static parse(log: Bytes, text: string): Cursor {
    if (text.trim() === '') return new Cursor(log);
    const b = fromBase64url(text.trim());
    if (b === undefined || base64url(b) !== text.trim()) throw damaged();
    return b[0] === 2 ? Cursor.from(log, b, decodeProgress(b)) : Cursor.decodeV1(log, b);
  }

  /** Reads the format of snapshots. No cursor of version 2 has the length of one of these. */
  static decodeV1(log: Bytes, b: Bytes): Cursor {
    if (b[0] !== 1 || b.length < headSize) throw damaged();
    const older = records(b.subarray(headSize), counterSize, maxRuns).map(decodeCounter);
    return Cursor.from(log, b, { recent: [], older, claimed: 0, partial: older.length === maxRuns });
  }

  private static from(log: Bytes, b: Bytes, progress: Progress): Cursor {
    if (!equal(b.subarray(1, 9), log.subarray(-8))) throw malformed('the cursor belongs to another log; keep one cursor for each');
    return new Cursor(log, b.slice(9, headSize), progress);
  }

  get isAnchored(): boolean {
    return !isZero(this.anchor);
  }

  withAnchor(anchor: Bytes): Cursor {
    return new Cursor(this.log, anchor, this.progress);
  }

  with(change: Partial<Progress>): Cursor {
    return new Cursor(this.log, this.anchor, { ...this.progress, ...change });
  }

  encodeV1(): Bytes {
    return concat(Uint8Array.of(1), this.log.subarray(-8), this.anchor, ...[...this.progress.recent, ...this.progress.older].map(encodeCounter));
  }

  toString(): string {
    const { recent, older, claimed, partial } = this.progress;
    if (!this.isAnchored && recent.length + older.length === 0) return '';
    const b = concat(
      Uint8Array.of(2), this.log.subarray(-8), this.anchor, Uint8Array.of(Number(partial)), u48(claimed), u16(recent.length),
      ...recent.flatMap((p) => [encodeCounter(p), fromHex(p.author, 8)!, u48(p.time), u48(p.horizon)]), ...older.map(encodeCounter),
    );
    return base64url(concat(b, u32(crc32(b))));
  }
}

function decodeProgress(b: Bytes): Progress {
  const end = b.length - 4;
  if (end < fixedSize || crc32(b.subarray(0, end)) !== view(b).getUint32(end) || b[headSize]! > 1) throw damaged();
  const recentEnd = fixedSize + positionSize * view(b).getUint16(fixedSize - 2);
  if (recentEnd > end) throw damaged();
  const recent = records(b.subarray(fixedSize, recentEnd), positionSize, maxRecent)
    .map((p) => Object.assign(decodeCounter(p), { author: hex(p.subarray(counterSize, counterSize + 8)), time: u48At(p, 28), horizon: u48At(p, 34) }));
  const older = records(b.subarray(recentEnd, end), counterSize, maxRuns - recent.length).map(decodeCounter);
  return { recent, older, claimed: u48At(b, headSize + 1), partial: b[headSize] === 1 };
}

function records(b: Bytes, size: number, limit: number): Bytes[] {
  if (b.length % size !== 0 || b.length > limit * size) throw damaged();
  return Array.from({ length: b.length / size }, (_, i) => b.subarray(i * size, (i + 1) * size));
}

const encodeCounter = (c: Counter): Bytes => concat(fromHex(c.run, 16)!, u32(c.number));
const decodeCounter = (b: Bytes): Counter => ({ run: hex(b.subarray(0, 16)), number: view(b).getUint32(16) });
const u48 = (n: number): Bytes => u64(BigInt(n)).subarray(2);
const u48At = (b: Bytes, at: number): number => view(b).getUint16(at) * 2 ** 32 + view(b).getUint32(at + 2);
