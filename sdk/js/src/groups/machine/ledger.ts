// Who has left and joined a group, so that a roster from another fork neither brings a removed key back nor loses a
// newcomer. No function modifies a Ledger.

import { equal } from '../../util/bytes.js';
import type { Key } from '../../crypto/identity.js';
import { compareRosters, isAdminOf, isOn, maxMembers, type Removal, type SignedRoster, withoutBlock } from '../../crypto/roster.js';

const maxRemovals = maxMembers;
const maxWitnesses = 16;

/** Follows the highest serial. Serials from here on say nothing about the order of events. */
export const restartSerial = 2 ** 31;

export interface Ledger {
  /** Oldest first. */
  readonly removed: Removal[];
  /** Removals up to this epoch may be unknown. */
  readonly missed: number;
  /** The rosters, newest first and without key blocks, that bear out a removal or outrank the client's roster. */
  readonly witnesses: SignedRoster[];
  /** Of listed members whose arrival the client has seen. */
  readonly joined: Addition[];
  /** Of keys that the roster lacks although nobody removed them. Only admins keep these. */
  readonly overtaken: Addition[];
}

/** The arrival of a member. */
export interface Addition {
  key: Key;
  since: number;
  /** Of the roster that added it. */
  serial: number;
  /** Who signed that. */
  by: Key;
}

export const emptyLedger: Ledger = { removed: [], missed: 0, witnesses: [], joined: [], overtaken: [] };

/** Compares two rosters of a group, and is positive if a is the newer. */
export function order(a: SignedRoster, b: SignedRoster): number {
  if (a.relay && b.relay) return compareRosters(a, b);
  if (a.relay) return a.admins.serial - b.admins.serial || 1; // unless the owner has stopped before it could store a, and has gone on without a host
  if (b.relay) return -order(b, a);
  return a.epoch - b.epoch || compareRosters(a, b); // a restored owner repeats serials
}

/** Returns the epoch in which a member of r has joined, or zero if r claims one that has not begun. */
export function since(key: Key, r: SignedRoster): number {
  const epoch = r.members.get(key) ?? 0;
  return epoch > r.epoch ? 0 : epoch;
}

/** Reports whether a roster shows a removal. */
export const bearsOut = (r: SignedRoster, removal: Removal): boolean => r.epoch >= removal.epoch && !isOn(r, removal.key);

/** Reports whether the successor of r must get past w in order or in epoch. */
export const outranks = (w: SignedRoster, r: SignedRoster): boolean => w.epoch > r.epoch || order(w, r) > 0;

/** Returns the epoch of a key's latest removal, or zero. */
export const removedAt = (l: Ledger, key: Key): number => l.removed.find((removal) => removal.key === key)?.epoch ?? 0;

export const isRemoved = (l: Ledger, key: Key, joinedIn: number): boolean => joinedIn < removedAt(l, key);

/** Returns the keys that r lists although they have been removed. */
export function conflicts(l: Ledger, r: SignedRoster): Key[] {
  return l.removed.filter(({ key, epoch }) => r.members.has(key) && since(key, r) < epoch).map(({ key }) => key);
}

/** Returns the highest epoch of the removals and witnesses. */
export const ledgerEpoch = (l: Ledger): number => Math.max(0, ...[...l.removed, ...l.witnesses].map(({ epoch }) => epoch));

/** Reports whether an admin has to replace the roster r. */
export function ledgerNeedsRepair(l: Ledger, r: SignedRoster): boolean {
  return l.overtaken.length > 0 || conflicts(l, r).length > 0 || l.witnesses.some((w) => outranks(w, r));
}

/** Returns the removals that a roster bears out. */
export const shownBy = (l: Ledger, r: SignedRoster): Removal[] => l.removed.filter((removal) => bearsOut(r, removal));

/** Records that a key was removed in an epoch. */
export function withRemoval(l: Ledger, key: Key, epoch: number): Ledger {
  if (epoch <= removedAt(l, key)) return l;
  const removed = [...l.removed.filter((r) => r.key !== key), { key, epoch }];
  return removed.length > maxRemovals ? { ...l, missed: Math.max(l.missed, removed[0]!.epoch), removed: removed.slice(1) } : { ...l, removed };
}

/** Returns the ledger after the client self has replaced the roster old by r. */
export function follow(l: Ledger, self: Key, old: SignedRoster | undefined, r: SignedRoster): Ledger {
  const isAdmin = isAdminOf(r, self);
  const isSuccessor = old !== undefined && equal(r.previous, old.id);
  l = { ...l, overtaken: l.overtaken.filter((a) => isAdmin && !isOn(r, a.key) && (r.epoch === old?.epoch || (isSuccessor && isAdminOf(r, a.by)))) };
  if (!isSuccessor && r.epoch !== old?.epoch) l = { ...l, missed: Math.max(l.missed, r.epoch) };
  if (old === undefined) return settle(l, self, r);
  for (const key of old.members.keys()) {
    // A removal that is known keeps its epoch, and with that its witnesses, which may outlast the signer of r.
    if (isOn(r, key) || isRemoved(l, key, since(key, old))) continue;
    const a = additionOf(l, key, old);
    if (isSuccessor || !isOvertaken(a, r)) l = withRemoval(l, key, r.epoch);
    else if (isAdmin) l = { ...l, overtaken: [...l.overtaken, a] };
  }
  const joined = l.joined.filter((a) => isOn(r, a.key));
  for (const key of r.members.keys()) {
    if (isSuccessor && r.relay && r.serial < restartSerial && !isOn(old, key)) joined.push({ key, since: since(key, r), serial: r.serial, by: r.signer });
  }
  return settle({ ...l, joined }, self, r, old);
}

/** Returns what is known of the arrival of a member of r. Its serial may be zero. */
function additionOf(l: Ledger, key: Key, r: SignedRoster): Addition {
  return { serial: 0, by: r.signer, ...l.joined.find((a) => a.key === key), key, since: since(key, r) };
}

/** Reports whether r, which lacks a key, is too early to have removed it. In case of doubt, the key counts as removed. */
const isOvertaken = (a: Addition, r: SignedRoster): boolean => r.epoch <= a.since || (r.relay !== undefined && r.serial <= a.serial);

/** Returns the members of another roster that r lacks, although they cannot have been removed. */
export function newcomers(l: Ledger, r: SignedRoster, other: SignedRoster): Addition[] {
  return [...other.members.keys()]
    .map((key) => ({ key, since: since(key, other), serial: other.serial, by: other.signer }))
    .filter((a) => isAdminOf(r, a.by) && !isOn(r, a.key) && a.since >= Math.max(1, l.missed) && !isRemoved(l, a.key, a.since));
}

/** Returns the members of r that another roster may have removed. */
export function departures(l: Ledger, r: SignedRoster, other: SignedRoster): Removal[] {
  return [...r.members.keys()].filter((key) => !isOn(other, key) && !isOvertaken(additionOf(l, key, r), other)).map((key) => ({ key, epoch: other.epoch }));
}

/**
 * Returns the ledger of the admin self with the roster r, who has been shown another one with some removals. It learns nothing
 * unless the owner or a current admin has signed that.
 */
export function merge(l: Ledger, self: Key, r: SignedRoster, other: SignedRoster, removals: Removal[]): Ledger {
  if (!isAdminOf(r, other.signer)) return l;
  for (const removal of removals) {
    const { key, epoch } = removal;
    if (r.members.has(key) && since(key, r) < epoch && bearsOut(other, removal)) l = withRemoval(l, key, epoch);
  }
  const overtaken = [...l.overtaken];
  for (const a of newcomers(l, r, other)) if (overtaken.length < maxMembers && !overtaken.some((b) => a.key === b.key)) overtaken.push(a);
  return settle({ ...l, overtaken }, self, r, other);
}

/** Drops the removals that no longer apply under the roster r, and the witnesses that are not needed. */
export function settle(l: Ledger, self: Key | undefined, r: SignedRoster, ...seen: SignedRoster[]): Ledger {
  const all = [r, ...seen, ...l.witnesses];
  const valid = all.filter((w) => isAdminOf(r, w.signer));
  const removed = l.removed.filter((removal) => {
    const shows = (w: SignedRoster) => bearsOut(w, removal);
    // The owner's list of admins outweighs a removal, unless another of its own devices had not heard of that.
    const byOwner = valid.some((w) => w.signer === self && shows(w));
    const isAppointed = isAdminOf(r, removal.key) && (self !== r.owner || removal.key === self || !byOwner);
    const isBack = isAppointed || (r.members.has(removal.key) && since(removal.key, r) >= removal.epoch);
    const isOverruled = all.some(shows) && !valid.some(shows); // by the remover's demotion
    return !isBack && !isOverruled;
  });
  const witnesses: SignedRoster[] = [];
  l = { ...l, removed, witnesses };
  for (const w of valid) {
    // A witness is no use once its signer has been demoted, so only the same signer or the owner can replace it.
    const better = witnesses.filter((b) => b.signer === w.signer || b.signer === r.owner);
    const isNeeded = (outranks(w, r) && better.every((b) => outranks(w, b))) || shownBy(l, w).some((removal) => !better.some((b) => bearsOut(b, removal)));
    if (isNeeded && witnesses.length < maxWitnesses) witnesses.push(withoutBlock(w));
  }
  return l;
}
