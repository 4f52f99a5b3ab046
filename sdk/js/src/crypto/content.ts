// What one client tells another, in the clear (spec brep.md, "Content").

import { type Bytes, concat, fromUTF8, utf8 } from '../util/bytes.js';
import { malformed } from '../errors.js';

/** The first byte of what is signed or encrypted. Those from filePart up occur in SEALED only. */
export const ContentType = {
  raw: 0, text: 1, json: 2, file: 3, filePart: 4, fileControl: 5, groupKey: 6, notice: 7, roster: 8, link: 9, deadline: 10,
} as const;

export interface Content {
  type: number;
  name?: string; // of a file
  data: Bytes;
}

/** Returns the type byte and the content. */
export function encodeContent(c: Content): Bytes {
  return concat(headOf(c), c.data);
}

/** Checks a content, and returns what precedes its data. */
export function headOf(c: Content): Bytes {
  check(c);
  if (c.type !== ContentType.file) return Uint8Array.of(c.type);
  const name = utf8(c.name!);
  return concat(Uint8Array.of(c.type, name.length), name);
}

/** Reads what encodeContent wrote, under the same rules. */
export function decodeContent(b: Bytes): Content {
  if (b.length === 0) throw malformed('no content');
  const c: Content = { type: b[0]!, data: b.subarray(1) };
  if (c.type === ContentType.file) {
    const end = 1 + (c.data[0] ?? Infinity);
    const name = c.data.length < end ? undefined : fromUTF8(c.data.subarray(1, end));
    if (name === undefined) throw malformed('the file name is truncated or not UTF-8');
    c.name = name;
    c.data = c.data.subarray(end);
  }
  check(c);
  return c;
}

function check(c: Content): void {
  if (c.type === ContentType.text && fromUTF8(c.data) === undefined) throw malformed('text is not UTF-8');
  if (c.type === ContentType.file && !isFileName(c.name ?? '')) throw malformed('invalid file name');
  if (c.type !== ContentType.file && c.name !== undefined) throw malformed('only a file can have a name');
}

/** Reports whether a receiver accepts a file name. It is safe to use only after `localName`. */
export function isFileName(name: string): boolean {
  return utf8(name).length <= 255 && isWellFormed(name) && !/^\.{0,2}$|[/\\\0]/.test(name);
}

/** Reports whether a content is about another message. Every holder of an identity must be able to open it. */
export function isControl(c: Content): boolean {
  return c.type === ContentType.fileControl || c.type === ContentType.notice;
}

/** Reports whether a string has no lone surrogate. */
export function isWellFormed(s: string): boolean {
  return !/\p{Surrogate}/u.test(s);
}
