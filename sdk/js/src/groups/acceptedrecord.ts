// The identity's record of its groups (spec groups.md, "Several devices").

import { type Bytes, concat, fromHex, fromUTF8, hex, utf8 } from '../util/bytes.js';
import { SottoError } from '../errors.js';
import { maxData } from '../identityrecords/seal.js';
import { mergeMemberships } from './machine/membership.js';
import { isActive, type Membership } from './machine/state.js';
import { formatGroupName, parseGroupName } from './name.js';

export interface Entry extends Membership {
  alias: string;
  /** Counts the changes of the alias. */
  aliasSerial: number;
  /** Counts the beginnings and ends of requests to join, so it is odd during one. */
  requests: number;
}

/** Reports whether a device has been a member. Otherwise one has only asked to join. */
export const wasJoined = (entry: Entry): boolean => entry.since + entry.admins + entry.ended + entry.endedAdmins > 0;
export const isAccepted = (entry: Entry): boolean => wasJoined(entry) && isActive(entry);
export const isRequested = (entry: Entry): boolean => entry.requests % 2 === 1;

/** The hosted groups that one of an identity's devices has joined, and those that one has asked to join, by name. */
export type AcceptedRecord = Map<string, Entry>;

export const emptyEntry: Entry = { since: 0, admins: 0, ended: 0, endedAdmins: 0, aliasSerial: 0, requests: 0, alias: '' };

const version = 1;
const nameSize = 32 + 16;
const numbers = ['since', 'admins', 'ended', 'endedAdmins', 'aliasSerial', 'requests'] as const;

function encodeEntry(name: string, entry: Entry): Bytes {
  const { owner, id } = parseGroupName(name);
  const alias = utf8(entry.alias);
  const digits: number[] = [];
  for (const field of numbers) {
    let n = entry[field];
    for (; n >= 0x80; n >>>= 7) digits.push((n & 0x7f) | 0x80);
    digits.push(n);
  }
  return concat(fromHex(owner + id, nameSize)!, Uint8Array.of(...digits, alias.length), alias);
}

/**
 * Leaves out entries until the result has room in a record: first those of groups that were left longest ago, and then those
 * without an alias.
 */
export function encodeAccepted(record: AcceptedRecord): Bytes {
  const names = [...record.keys()].sort();
  const encoded = new Map(names.map((name) => [name, encodeEntry(name, record.get(name)!)]));
  let excess = [...encoded.values()].reduce((sum, { length }) => sum + length, 1) - maxData;
  const importance = (name: string) => {
    const entry = record.get(name)!;
    return isAccepted(entry) || isRequested(entry) ? 2 ** 32 : entry.ended;
  };
  for (const name of excess > 0 ? names.sort((a, b) => importance(a) - importance(b)) : []) {
    if (excess <= 0 || (isAccepted(record.get(name)!) && record.get(name)!.alias !== '')) continue;
    excess -= encoded.get(name)!.length;
    encoded.delete(name);
  }
  return concat(Uint8Array.of(version), ...encoded.values());
}

/** Returns an empty record for no data. */
export function decodeAccepted(b: Bytes): AcceptedRecord {
  const invalid = () =>
    new SottoError('unsupported-version', "the identity's record of its groups was written by a newer version; update the application");
  let at = 1;
  const take = (n: number): Bytes => {
    if (at + n > b.length) throw invalid();
    return b.subarray(at, (at += n));
  };
  const takeNumber = (): number => {
    for (let [n, weight] = [0, 1]; weight < 2 ** 35; weight *= 0x80) {
      const digit = take(1)[0]!;
      n += (digit & 0x7f) * weight;
      if (digit < 0x80 && n < 2 ** 32) return n;
    }
    throw invalid();
  };
  const record: AcceptedRecord = new Map();
  if (b.length > 0 && b[0] !== version) throw invalid();
  while (at < b.length) {
    const name = formatGroupName({ owner: hex(take(32)), id: hex(take(16)) });
    const entry = { ...emptyEntry };
    for (const field of numbers) entry[field] = takeNumber();
    const alias = fromUTF8(take(take(1)[0]!));
    if (alias === undefined) throw invalid();
    record.set(name, { ...entry, alias });
  }
  return record;
}

function mergeEntries(a: Entry, b: Entry): Entry {
  const isLater = b.aliasSerial === a.aliasSerial ? hex(utf8(b.alias)) > hex(utf8(a.alias)) : b.aliasSerial > a.aliasSerial;
  const { alias, aliasSerial } = isLater ? b : a;
  return { ...mergeMemberships(a, b), alias, aliasSerial, requests: Math.max(a.requests, b.requests) };
}

/** The record's Merge. */
export function mergeAccepted(own: Bytes, theirs: Bytes): Bytes {
  const [ours, merged] = [decodeAccepted(own), decodeAccepted(theirs)];
  if (ours.size === 0) return theirs;
  for (const [name, entry] of ours) merged.set(name, mergeEntries(entry, merged.get(name) ?? emptyEntry));
  return encodeAccepted(merged);
}
