// A group's State as the storage has it. store/records.ts checks the format.

import { type Bytes, concat, equal } from '../util/bytes.js';
import { GroupKey } from '../crypto/group.js';
import type { Key } from '../crypto/identity.js';
import { decodeLogKeys, encodeLogKeys } from '../crypto/logkeys.js';
import { decodeRoster, type SignedRoster } from '../crypto/roster.js';
import type { Ledger } from './machine/ledger.js';
import { newState, type State, upgrade } from './machine/state.js';

/** What all versions have. The first had no other fields, and no number. */
interface Common {
  members: Key[];
  keys: { encoded: Bytes; replaced?: number }[];
  retained?: string[];
  /** With its key block. */
  roster?: Bytes;
  logKeys?: Bytes;
  /** Whether the owner's last key letter showed that it keeps no roster. */
  rosterless?: boolean;
  ended?: number;
}

interface Version2 extends Common {
  version?: 2;
  informed?: Key[];
  removed?: Key[];
  untold?: { to: Key; key: boolean }[];
}

interface Version3 extends Common, Omit<State, keyof Common | 'owner' | 'ledger' | 'signedSerial'> {
  version: 3;
  signedSerial?: number;
  /** Random. It tells whether another tab has written the record. */
  revision: number;
  ledger: Omit<Ledger, 'witnesses'> & { witnesses: Bytes[] };
}

export type GroupRecord = Version2 | Version3;

export function encodeRecord(s: State, rosterless: boolean): Version3 {
  const { owner: _owner, roster, keys, logKeys, ledger, ...plain } = s;
  return {
    ...plain, version: 3, revision: Math.random(), rosterless, logKeys: encodeLogKeys(logKeys),
    keys: keys.map(({ key, replaced }) => ({ encoded: key.encode(), replaced })),
    ledger: { ...ledger, witnesses: ledger.witnesses.map((w) => w.encoded) },
    ...(roster && { roster: concat(roster.encoded, roster.keyBlock) }),
  };
}

/** Decodes a record of any version. A roster that is the same as the known one is not verified again. */
export async function decodeRecord(record: GroupRecord, owner: Key, known?: SignedRoster): Promise<State> {
  const isKnown = record.roster && known && equal(record.roster, concat(known.encoded, known.keyBlock));
  const common = {
    owner, members: record.members, retained: record.retained ?? [],
    ended: record.ended === undefined || record.version === 3 ? (record.ended ?? 0) : Math.max(1, record.ended),
    keys: record.keys.map(({ encoded, replaced = 0 }) => ({ key: new GroupKey(encoded), replaced })),
    logKeys: decodeLogKeys(record.logKeys ?? new Uint8Array(0)),
    roster: isKnown ? known : record.roster && (await decodeRoster(record.roster)),
  };
  if (record.version === 3) {
    const { version: _version, revision: _revision, rosterless: _rosterless, ledger, ...plain } = record;
    const witnesses = await Promise.all(ledger.witnesses.map((w) => decodeRoster(w)));
    return { signedSerial: 0, ...plain, ...common, ledger: { ...ledger, witnesses } };
  }
  const s = { ...newState(owner), ...common, asked: record.informed ?? [], untold: (record.untold ?? []).map((u) => ({ peer: u.to, withKey: u.key })) };
  upgrade(s, record.removed ?? []);
  return s;
}
