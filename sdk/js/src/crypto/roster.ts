// The signed member lists of groups, and their key blocks (spec groups.md, "Rosters").

import { type Bytes, concat, equal, fromHex, hex, isZero, sha256, u16, u32, utf8 } from '../util/bytes.js';
import { malformed, SottoError } from '../errors.js';
import { FieldReader } from '../util/fields.js';
import { type Identity, type Key, keyBytes } from './identity.js';
import { verify } from './verify.js';

/** How many members a roster lists at most, beside the owner. */
export const maxMembers = 256;

/** How many seconds ahead of the clock an admin may set a roster's epoch. The owner may exceed that, and so any admin's epoch. */
export const maxEpochLead = 24 * 3600;
export const ownerEpochLead = maxEpochLead + 3600;

const adminsLabel = utf8('sotto admins v1\x00');
const rosterLabel = utf8('sotto roster v1\x00');

/** The part of a roster that only the owner can sign. */
export interface Admins {
  serial: number;
  keys: Key[];
  encoded: Bytes;
}

/** What the signer of a roster chooses. */
export interface Draft {
  admins: Admins;
  serial: number;
  epoch: number;
  previous: Bytes;
  /** Set if the roster is hosted. */
  relay?: Key;
  /** The epoch in which each member joined. The owner is not listed. */
  members: Map<Key, number>;
  /** Empty if the roster is not hosted, or came in a letter. */
  keyBlock: Bytes;
}

/** A roster whose signatures have been verified. It is not modified. */
export interface SignedRoster extends Draft {
  owner: Key;
  group: string;
  signer: Key;
  id: Bytes;
  /** Without the key block. */
  encoded: Bytes;
}

/** Returns the name under which a relay knows a group. */
export async function groupAddress(owner: Key, id: string): Promise<Bytes> {
  return (await sha256(concat(utf8('sotto group v1\x00'), keyBytes(owner), fromHex(id, 16)!))).slice(0, 16);
}

export async function signAdmins(owner: Identity, group: string, serial: number, admins: Key[]): Promise<Admins> {
  const keys = [...new Set(admins)];
  keys.sort();
  const signed = concat(Uint8Array.of(1), owner.public, fromHex(group, 16)!, u32(serial), u16(keys.length), ...keys.map(keyBytes));
  return { serial, keys, encoded: concat(signed, await owner.sign(concat(adminsLabel, signed))) };
}

/** Reports whether an encoded list of admins names a key, and is signed by the owner for the same group as the `current` list. */
export async function namesAdmin(list: Bytes, current: Bytes, key: Key): Promise<boolean> {
  try {
    const r = new Reader(list);
    const [group] = [r.next(1 + 32 + 16), r.u32()];
    const keys = r.list(() => r.key());
    await verify(current.slice(1, 33), concat(adminsLabel, list.subarray(0, r.at)), list.subarray(r.at));
    return equal(group, current.subarray(0, group.length)) && keys.includes(key);
  } catch {
    return false;
  }
}

export async function signRoster(signer: Identity, r: Draft): Promise<SignedRoster> {
  const keys = [...r.members.keys()];
  keys.sort();
  const signed = concat(
    r.admins.encoded, u32(r.serial), u32(r.epoch), r.previous, r.relay ? keyBytes(r.relay) : new Uint8Array(32),
    await sha256(r.keyBlock), u16(keys.length), ...keys.flatMap((k) => [keyBytes(k), u32(r.members.get(k)!)]), signer.public,
  );
  return decodeRoster(concat(signed, await signer.sign(concat(rosterLabel, signed)), r.keyBlock));
}

/** Decodes and verifies a roster, and the key block if that follows. */
export function decodeRoster(b: Bytes): Promise<SignedRoster> {
  return decode(b, true);
}

/** Decodes a roster that is followed by the reader's part of its key block. The roster's signature does not cover that part. */
export async function decodeRosterPart(b: Bytes): Promise<{ roster: SignedRoster; part: KeyBlock }> {
  const roster = await decode(b, false);
  const part = decodeKeyBlock(roster.keyBlock);
  if (part.frames.length > 1) throw malformed('a part of a key block has more than one frame');
  return { roster: withoutBlock(roster), part };
}

async function decode(b: Bytes, wholeBlock: boolean): Promise<SignedRoster> {
  const r = new Reader(b);
  if (r.next(1)[0] !== 1) throw new SottoError('unsupported-version', 'unsupported roster version; upgrade the client');
  const [owner, group, adminSerial] = [r.key(), hex(r.next(16)), r.u32()];
  const keys = r.list(() => r.key());
  r.next(64);
  const admins = { serial: adminSerial, keys, encoded: b.slice(0, r.at) };
  const [serial, epoch, previous, relay, digest] = [r.u32(), r.u32(), r.next(16), r.next(32), r.next(32)];
  const listed = r.list(() => [r.key(), r.u32()] as const);
  const signer = r.key();
  r.next(64);
  const [members, encoded, keyBlock] = [new Map(listed), b.slice(0, r.at), b.slice(r.at)];
  const isWellFormed = adminSerial > 0 && serial > 0 && epoch > 0 && !members.has(owner) && keys.every((k) => members.has(k)) &&
    ascends(keys) && ascends(listed.map(([k]) => k)) && (keyBlock.length === 0 || (!isZero(relay) && (!wholeBlock || equal(await sha256(keyBlock), digest))));
  if (!isWellFormed) throw malformed('invalid roster');
  if (signer !== owner && !keys.includes(signer)) throw new SottoError('bad-signature', "the roster is not signed by the group's owner or an admin");
  for (const [key, label, part] of [[owner, adminsLabel, admins.encoded], [signer, rosterLabel, encoded]] as const) {
    await verify(keyBytes(key), concat(label, part.subarray(0, -64)), part.subarray(-64));
  }
  const id = (await sha256(encoded)).slice(0, 16);
  return { owner, group, admins, serial, epoch, previous, relay: isZero(relay) ? undefined : hex(relay), members, signer, keyBlock, encoded, id };
}

const ascends = (keys: Key[]): boolean => keys.every((key, i) => i === 0 || keys[i - 1]! < key);

/** Returns a positive number if a is newer than b, and a negative one if it is older. */
export function compareRosters(a: SignedRoster, b: SignedRoster): number {
  return a.admins.serial - b.admins.serial || a.serial - b.serial;
}

/** Reports whether a relay that has old accepts r in its place, as a repair. */
export function replaces(r: SignedRoster, old: SignedRoster): boolean {
  return compareRosters(r, old) > 0 && (equal(r.previous, old.id) || r.admins.serial > old.admins.serial || r.serial - old.serial >= 2);
}

export const isSameRoster = (a: SignedRoster | undefined, b: SignedRoster | undefined): boolean => (a && b ? equal(a.id, b.id) : a === b);

/** Reports whether key is the owner or a member. */
export const isOn = (r: SignedRoster, key: Key): boolean => key === r.owner || r.members.has(key);

/** Reports whether key is the owner or an admin. */
export const isAdminOf = (r: SignedRoster, key: Key): boolean => key === r.owner || r.admins.keys.includes(key);

export const withoutBlock = (r: SignedRoster): SignedRoster => ({ ...r, keyBlock: new Uint8Array(0) });

/** Refuses an epoch so high that it could prevent later ones. now is in ms. */
export function checkEpoch({ epoch, signer, owner }: SignedRoster, now: number): void {
  if (epoch > now / 1000 + (signer === owner ? ownerEpochLead : maxEpochLead)) throw new SottoError('denied', "the roster's epoch is more than a day ahead; check the clocks");
}

export interface KeyBlock {
  /** The earlier log keys, encrypted under the current one. */
  earlier: Bytes;
  /** The SEALED frames that carry the group key. */
  frames: Bytes[];
}

export function encodeKeyBlock({ earlier, frames }: KeyBlock): Bytes {
  return concat(u32(earlier.length), earlier, ...frames.flatMap((f) => [u16(f.length), f]));
}

export function decodeKeyBlock(b: Bytes): KeyBlock {
  const r = new Reader(b);
  const block: KeyBlock = { earlier: r.next(r.u32()), frames: [] };
  while (r.hasMore) {
    if (block.frames.push(r.next(r.u16())) > maxMembers + 1) throw malformed('the key block has too many frames');
  }
  return block;
}

/**
 * Returns the id of the frames in a roster's key block. It ties their key to the members for whom it was made, so that a
 * frame from another roster of the same epoch, which may have listed somebody else, does not pass for one of this.
 */
export async function frameID(group: string, { epoch, members }: Pick<Draft, 'epoch' | 'members'>): Promise<Bytes> {
  const keys = [...members].filter(([, since]) => since !== epoch).map(([key]) => key);
  keys.sort();
  const digest = await sha256(concat(utf8('sotto key frame v1\x00'), fromHex(group, 16)!, u32(epoch), ...keys.map(keyBytes)));
  return concat(digest.subarray(0, 12), utf8('seal'));
}

/** A key has not been a member since an epoch, unless it has joined in that or a later one. */
export interface Removal {
  key: Key;
  epoch: number;
}

/**
 * Encodes a roster together with the removals that it proves. The result begins like a key of epoch zero, and no valid key has
 * that epoch.
 */
export function encodeEvidence(roster: SignedRoster, removals: Removal[]): Bytes {
  return concat(fromHex(roster.group, 16)!, u32(0), u16(removals.length), ...removals.flatMap(({ key, epoch }) => [keyBytes(key), u32(epoch)]), roster.encoded);
}

export async function decodeEvidence(b: Bytes): Promise<{ roster: SignedRoster; removals: Removal[] }> {
  const r = new Reader(b);
  const [group, epoch, removals] = [hex(r.next(16)), r.u32(), r.list(() => ({ key: r.key(), epoch: r.u32() }))];
  const roster = await decodeRoster(b.slice(r.at));
  if (epoch !== 0 || roster.group !== group || roster.keyBlock.length > 0) throw malformed('invalid evidence of a removal');
  return { roster, removals };
}

/** Takes the fields of a roster. */
class Reader extends FieldReader {
  constructor(b: Bytes) {
    super(b, () => malformed('the roster is truncated'));
  }

  key(): Key {
    return hex(this.next(32));
  }

  list<T>(item: () => T): T[] {
    const length = this.u16();
    if (length > maxMembers) throw malformed('the roster has too many members');
    return Array.from({ length }, item);
  }
}
