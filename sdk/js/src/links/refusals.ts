// The record through which a device passes on the refusals of other devices' requests (spec invitations.md, "The newcomer").

import { type Bytes, concat, equal, hex } from '../util/bytes.js';
import { type Key, keyBytes } from '../crypto/identity.js';
import { decodeLinkLetter, encodeLinkLetter, type LinkLetter } from './format.js';
import type { Join, Refusal } from './rules.js';

export const refusalsName = 'refusals';

const version = 1;
const maxRefusals = 16;
const entrySize = 32 + 1 + 32 + 16 + 8 + 1; // the sender and the letter

export type RefusalLetter = LinkLetter & { kind: 'refusal' };

/** Returns the entries of a record, or no entries if the record has another format. */
function entriesOf(record: Bytes): Bytes[] {
  const entries: Bytes[] = [];
  if (record[0] !== version || (record.length - 1) % entrySize !== 0) return entries;
  for (let at = 1; at < record.length; at += entrySize) entries.push(record.slice(at, at + entrySize));
  return entries;
}

/** Returns the record with a refusal as its last entry. */
export function withRefusal(record: Bytes, from: Key, letter: RefusalLetter): Bytes {
  const entry = concat(keyBytes(from), encodeLinkLetter(letter).data);
  const others = entriesOf(record).filter((e) => !equal(e, entry));
  return concat(Uint8Array.of(version), ...[...others, entry].slice(-maxRefusals));
}

/** Reports whether a letter is the maker's refusal of a request. */
export function isRefusedBy(join: Join | undefined, from: Key, { group, nonce }: RefusalLetter): join is Join {
  return join?.terms.maker === from && join.terms.group === group && equal(join.nonce, nonce);
}

/** Returns the reason for which the record says that a request was refused. */
export function refusalIn(record: Bytes, join: Join): Refusal | undefined {
  for (const entry of entriesOf(record).filter((e) => e[32] === 2)) {
    const letter = decodeLinkLetter(entry.slice(32)) as RefusalLetter;
    if (isRefusedBy(join, hex(entry.subarray(0, 32)), letter)) return letter.reason;
  }
  return undefined;
}
