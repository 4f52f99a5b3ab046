// The ids of entries (spec logs.md, "Entries").

import { base64url, type Bytes, concat, equal, fromBase64url, hex, sha256, utf8 } from '../util/bytes.js';
import { malformed } from '../errors.js';

export const idSize = 30;

/** Returns the name of the run with which a body, or a link to one, begins. */
export async function nameRun(author: Bytes, link: Bytes): Promise<Bytes> {
  return (await sha256(concat(utf8('sotto run v1\x00'), author, link.subarray(0, 8)))).subarray(0, 16);
}

/** Returns the id of the entry that begins with `link`. */
export function entryID(log: Bytes, runName: Bytes, link: Bytes): Bytes {
  return concat(Uint8Array.of(1), log.subarray(-5), runName.subarray(0, 12), link.subarray(8, 12), link.subarray(0, 8));
}

/** Returns the id with which an entry is sent. It is the same after a restart, so the relay recognizes a repeat. */
export const frameID = (id: Bytes): Bytes => id.slice(6, 22);

export const isID = (id: Bytes): boolean => id.length === idSize && id[0] === 1;
export const isInLog = (id: Bytes, log: Bytes): boolean => equal(id.subarray(1, 6), log.subarray(-5));

export function parseID(log: Bytes, text: string): Bytes {
  const id = fromBase64url(text);
  if (id === undefined || !isID(id) || base64url(id) !== text) throw malformed('not the id of an entry; pass the id from an entry or from post unchanged');
  if (!isInLog(id, log)) throw malformed('the id is that of an entry in another log');
  return id;
}

export async function isBy(id: Bytes, author: Bytes): Promise<boolean> {
  return hex(await nameRun(author, id.subarray(22))).startsWith(hex(id.subarray(6, 18)));
}
