// How a shared map is kept in records, and how two versions of it are merged (spec records.md, "Shared maps").

import { type Bytes, fromUTF8, utf8 } from '../util/bytes.js';
import { SottoError } from '../errors.js';

/** A map is spread over this many records, so that a change rewrites only a part of it. */
export const partCount = 4;

/** The most bytes of a part. All parts together stay below an application's quota of records. */
export const maxPartBytes = 30_000;

/** One key's value as JSON text, which is empty after a deletion, and the time at which it was written. */
export interface Stamped {
  time: number;
  text: string;
}

export type Part = Map<string, Stamped>;

type Row = [key: string, time: number, value?: unknown];

/** Returns the number of the part that holds a key. */
export function partOf(key: string): number {
  return utf8(key).reduce((sum, byte) => sum + byte, 0) % partCount;
}

/** Reports whether a value replaces another. All devices decide alike, also between equal times. */
export function replaces(next: Stamped, old: Stamped | undefined): boolean {
  if (old === undefined) return true;
  return next.time === old.time ? next.text > old.text : next.time > old.time;
}

export function mergeParts(a: Part, b: Part): Part {
  const merged = new Map(a);
  for (const [key, value] of b) {
    if (replaces(value, merged.get(key))) merged.set(key, value);
  }
  return merged;
}

/** Encodes a part. If that would exceed maxPartBytes, the oldest deletions are left out. The result may still be too long. */
export function encodePart(part: Part): Bytes {
  if (part.size === 0) return new Uint8Array(0);
  const keys = [...part.keys()].sort();
  const rows = new Map(keys.map((key) => [key, encodeRow(key, part.get(key)!)]));
  const encode = (): Bytes => utf8(`[1,${[...rows.values()].join()}]`);
  const whole = encode();
  let excess = whole.length - maxPartBytes;
  if (excess <= 0) return whole;
  const deleted = keys.filter((key) => part.get(key)!.text === '');
  deleted.sort((a, b) => part.get(a)!.time - part.get(b)!.time);
  for (const key of deleted) {
    if (excess <= 0 || rows.size === 1) break;
    excess -= utf8(rows.get(key)!).length + 1;
    rows.delete(key);
  }
  return encode();
}

function encodeRow(key: string, { time, text }: Stamped): string {
  return `[${JSON.stringify(key)},${time}${text === '' ? '' : `,${text}`}]`;
}

/** Decodes a part. It throws `unsupported-version` for anything but this format. */
export function decodePart(data: Bytes): Part {
  if (data.length === 0) return new Map();
  const [version, ...rows] = parseArray(data);
  if (version !== 1 || !rows.every(isRow)) {
    throw new SottoError('unsupported-version', 'a shared map is damaged or from a newer version; upgrade the client');
  }
  return new Map(rows.map(([key, time, value]) => [key, { time, text: JSON.stringify(value) ?? '' }]));
}

function parseArray(data: Bytes): unknown[] {
  try {
    const value: unknown = JSON.parse(fromUTF8(data) ?? '');
    return Array.isArray(value) ? value : [];
  } catch {
    return [];
  }
}

function isRow(row: unknown): row is Row {
  return Array.isArray(row) && row.length <= 3 && typeof row[0] === 'string' && Number.isSafeInteger(row[1]) && row[1] >= 0;
}
