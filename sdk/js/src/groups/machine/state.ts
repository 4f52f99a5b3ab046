// What a client stores of a group. Where a function accepts undefined, that stands for an unknown group.

import { equal } from '../../util/bytes.js';
import type { GroupKey } from '../../crypto/group.js';
import type { Key } from '../../crypto/identity.js';
import { type LogKeys, withLogKeys } from '../../crypto/logkeys.js';
import type { SignedRoster } from '../../crypto/roster.js';
import type { SottoError } from '../../errors.js';
import { conflictError, groupError } from './errors.js';
import { conflicts, emptyLedger, follow, isRemoved, type Ledger, ledgerEpoch, ledgerNeedsRepair, order, settle, since, withRemoval } from './ledger.js';
import { without } from './lists.js';

export const minute = 60_000;
export const hour = 60 * minute;
export const day = 24 * hour;

/** Old keys open what was published, and possibly retained, before the latest: so many, for so long. */
const maxKeys = 8;
const keyTime = 15 * day;

/** Neither a State nor its lists are modified once a step has returned it. */
export interface State {
  owner: Key;
  /** Without the owner, in the order of joining. They are those of the roster if there is one. */
  members: Key[];
  roster?: SignedRoster;
  /** In the order of their epochs. `replaced` is zero for the latest. */
  keys: { key: GroupKey; replaced: number }[];
  /** None of the keys is known to belong to the roster. */
  unconfirmed: boolean;
  logKeys: LogKeys;
  /** The key block may have more. */
  lacksLogKeys: boolean;
  /** When to fetch the whole key block, or zero. */
  blockDue: number;
  ledger: Ledger;
  /** The highest numbers that this client has signed. The relay may keep a roster that it has refused. */
  signedAdmins: number;
  signedEpoch: number;
  /** The serial of the last hosted roster that this client has signed. It tells that from those of other devices. */
  signedSerial: number;
  untold: Notice[];
  /** The members that get a roster letter from this client, the owner. */
  asked: Key[];
  /** The owner's invitations that have not been acknowledged. With `again`, the key was listed already, so it may have left meanwhile. */
  invited: { peer: Key; again: boolean }[];
  /** Whatever others have left unanswered is repeated at retryAt, after a pause of retryPause. */
  retryAt: number;
  retryPause: number;
  /** The last epoch of a membership that has ended, or zero. */
  ended: number;
  /** The admin serial at that time, if an admin ended it. */
  endedAdmins: number;
  /** The blinded topics under which this client has retained values, oldest first. Only the driver uses them. */
  retained: string[];
}

/** Somebody who has yet to be told of a change, and may lack the key. */
export interface Notice {
  peer: Key;
  withKey: boolean;
}

type Known = State | undefined;

export function newState(owner: Key): State {
  return {
    owner, members: [], keys: [], unconfirmed: false, logKeys: [], lacksLogKeys: false, blockDue: 0, ledger: emptyLedger,
    signedAdmins: 0, signedEpoch: 0, signedSerial: 0,
    untold: [], asked: [], invited: [], retryAt: 0, retryPause: 0, ended: 0, endedAdmins: 0, retained: [],
  };
}

export const isJoined = (s: Known): boolean => s?.ended === 0;

export const hasEnded = (s: Known): boolean => s !== undefined && s.ended > 0;

export const isHosted = (s: Known): boolean => s?.roster?.relay !== undefined;

/** Reports whether the client has only a letter with a hosted group's key, which may be from a membership that has ended. */
export const isUnproven = (s: Known): boolean => isJoined(s) && s!.roster === undefined && s!.lacksLogKeys;

export const latest = (s: Known): GroupKey | undefined => s?.keys.at(-1)?.key;

export const keyEpoch = (s: Known): number => latest(s)?.epoch ?? 0;

/** Returns the epoch of the newest key or of the roster, whichever is higher. */
export const epoch = (s: Known): number => Math.max(keyEpoch(s), s?.roster?.epoch ?? 0);

/** Returns the keys that have not expired, oldest first. */
export function usableKeys(s: Known, now: number): State['keys'] {
  let keys = s?.keys ?? [];
  while (keys.length > 1 && now - keys[0]!.replaced >= keyTime) keys = keys.slice(1);
  return keys;
}

export const admins = (s: Known): Key[] => s?.roster?.admins.keys ?? [];

/** Reports whether key is the owner or an admin. */
export const isAdmin = (s: Known, key: Key): boolean => key === s?.owner || admins(s).includes(key);

/** Reports whether the members are complete at the client self. The owner needs no roster for that. */
export const knowsMembers = (s: Known, self: Key): boolean => s?.owner === self || s?.roster !== undefined;

/** Reports whether key is the owner, or is listed and has not been removed. */
export function has(s: Known, key: Key): boolean {
  if (s === undefined) return false;
  if (key === s.owner) return true;
  return s.roster === undefined ? s.members.includes(key) : s.roster.members.has(key) && !isRemoved(s.ledger, key, since(key, s.roster));
}

/** Reports whether the client self accepts what from has published under one of its keys, or without a key. */
export function admits(s: Known, self: Key, from: Key, key: GroupKey | undefined): boolean {
  // Whoever has a key that is safe to write with has been added, perhaps by a roster that is on its way.
  return !knowsMembers(s, self) || has(s, from) || (key !== undefined && key === latest(s) && errorOf(s) === undefined);
}

/** Returns undefined if the latest key is safe to write with and to share, and otherwise the reason. */
export function errorOf(s: Known): SottoError | undefined {
  if (s === undefined) return groupError('noKey');
  if (s.ended > 0) return groupError('removed');
  if (!hasKey(s)) return groupError(isHosted(s) ? 'keyLost' : 'noKey');
  if (s.roster === undefined) return undefined;
  const [conflict] = conflicts(s.ledger, s.roster);
  if (conflict !== undefined) return conflictError(conflict);
  // Only the owner makes the keys of a group that is not hosted, so one that comes without its roster will do,
  // unless the owner may have forgotten a removal.
  return floor(s) > s.roster.epoch && (isHosted(s) || s.ledger.removed.length > 0) ? groupError('behind') : undefined;
}

/** Reports whether the client has the key of its roster, or any key if it has no roster. */
export function hasKey(s: Known): boolean {
  return s !== undefined && s.keys.length > 0 && (s.roster === undefined || (!s.unconfirmed && keyEpoch(s) >= s.roster.epoch));
}

export const isInvitedAgain = (s: Known, key: Key): boolean => s?.invited.some((i) => i.peer === key && i.again) ?? false;

/** Returns the highest epoch that the group is known to have reached. */
export const floor = (s: State): number => Math.max(epoch(s), ledgerEpoch(s.ledger));

/** Reports whether an admin has to replace the roster before the group can be written to. */
export function needsRepair(s: State): boolean {
  return s.roster !== undefined && (floor(s) > s.roster.epoch || ledgerNeedsRepair(s.ledger, s.roster));
}

/** Returns the epoch in which a member has joined, or zero if that is unknown. */
export const joinedIn = (s: State, key: Key): number => (s.roster === undefined ? 0 : since(key, s.roster));

/** Returns the members in the order of joining, with the epochs in which they did. */
export function listed(s: State): [Key, number][] {
  return s.members.map((key) => [key, s.roster === undefined ? keyEpoch(s) : Math.max(1, since(key, s.roster))]); // without a roster, the latest that it can be
}

/** Reports whether r may take the place of the roster. */
export const accepts = (s: State, r: SignedRoster): boolean => s.roster === undefined || order(r, s.roster) >= 0;

/** Takes an accepted roster. key is undefined unless it is known to belong to r. */
export function adoptRoster(s: State, self: Key, r: SignedRoster, key: GroupKey | undefined, logKeys: LogKeys, now: number): void {
  const keeps = keepsKey(s, r);
  if (s.roster === undefined || !equal(s.roster.id, r.id)) replaceRoster(s, self, r, keeps || (s.roster !== undefined && key?.equals(latest(s)) === true));
  else if (r.keyBlock.length > 0) s.roster = r;
  s.unconfirmed = key === undefined && !keeps;
  if (key !== undefined) addKey(s, key, now);
  if (r.relay) s.logKeys = withLogKeys(s.logKeys, logKeys);
  if (!r.relay || s.roster!.keyBlock.length > 0) s.blockDue = 0;
  else s.blockDue ||= now + hour + Math.floor((parseInt(self.slice(0, 2), 16) * 23 * hour) / 256); // members spread their downloads over a day
}

function replaceRoster(s: State, self: Key, r: SignedRoster, hasSameKey: boolean): void {
  const old = s.roster;
  s.ledger = follow(s.ledger, self, old, r);
  s.roster = r;
  setMembers(s, [...r.members.keys()]);
  // A repair skips a serial, because its block may have the log keys of another fork.
  const isNext = old !== undefined && equal(r.previous, old.id) && r.serial === old.serial + 1;
  s.lacksLogKeys = r.relay !== undefined && (s.lacksLogKeys || (!isNext && !(hasSameKey && old?.epoch === r.epoch)));
  // A later key was made by an admin that had lost its rights, or came without a roster.
  if (r.relay) s.keys = s.keys.filter(({ key }) => key.epoch <= Math.max(r.epoch, ledgerEpoch(s.ledger)));
}

/** Reports whether the key of the present roster is also that of r. */
export function keepsKey(s: State, r: SignedRoster): boolean {
  return s.roster !== undefined && hasKey(s) && r.epoch === s.roster.epoch && (equal(r.id, s.roster.id) || equal(r.previous, s.roster.id));
}

/** Adds a key after those of the same and earlier epochs, and drops keys that are too old or too many. */
export function addKey(s: State, key: GroupKey, now: number): void {
  if (key.equals(latest(s))) return;
  const others = usableKeys(s, now).filter((k) => !k.key.equals(key));
  const earlier = others.filter((k) => k.key.epoch <= key.epoch);
  const keys = [...earlier, { key, replaced: 0 }, ...others.slice(earlier.length)];
  s.keys = keys.map((k, i) => (i < keys.length - 1 && k.replaced === 0 ? { ...k, replaced: now } : k)).slice(-maxKeys);
}

/** Replaces the members. Those that stay keep their order. */
export function setMembers(s: State, members: Key[]): void {
  const set = new Set(members);
  s.members = [...s.members.filter((key) => set.has(key)), ...without(members, s.members)];
  s.asked = s.asked.filter((key) => set.has(key));
  s.invited = s.invited.filter(({ peer }) => set.has(peer));
}

/** What others have not answered is repeated after this, and then after four times as long each time, up to a day. */
export const firstPause = minute;

/** Sets the next retry to a pause after a time. */
export function schedule(s: State, after: number, pause: number): void {
  s.retryAt = after + pause;
  s.retryPause = pause;
}

/** Schedules the next retry after a longer pause than the last. */
export function postpone(s: State, now: number): void {
  schedule(s, now, Math.min(Math.max(4 * s.retryPause, firstPause), day));
}

/** Reports whether a time has come, or was chosen under a wrong clock. */
export const isDue = (at: number, now: number): boolean => now >= at || at - now > 2 * day;

/** Returns the state of a former member, which still has its retained values to clear. */
export const ended = (s: State): State => ({ ...newState(s.owner), ended: Math.max(1, epoch(s)), retained: s.retained });

/** Reports whether a roster that lists the former member self shows a new membership. */
export function mayRejoin(s: State, self: Key, r: SignedRoster): boolean {
  return self !== s.owner && isActive({ since: since(self, r), admins: r.admins.serial, ended: s.ended, endedAdmins: s.endedAdmins });
}

/** What an identity's devices know of its membership. The numbers only grow, so they can be merged in any order. */
export interface Membership {
  /** The latest membership that a device has accepted: its epoch of joining, and an admin serial that it has reached. */
  since: number;
  admins: number;
  /** The latest membership that has ended, as in a State. */
  ended: number;
  endedAdmins: number;
}

/** Reports whether the accepted membership is later than the one that has ended. */
export function isActive(m: Membership): boolean {
  const isOverruled = m.endedAdmins > 0 && m.admins > m.endedAdmins; // the owner has overtaken the removal
  return m.ended === 0 || m.since > m.ended || isOverruled;
}

/** Completes a State from a record whose removals have no epoch. The removals get the epoch of the latest key. */
export function upgrade(s: State, removed: Key[]): void {
  if (hasEnded(s)) return;
  for (const key of removed) s.ledger = withRemoval(s.ledger, key, epoch(s));
  s.ledger = { ...s.ledger, missed: epoch(s) };
  if (s.roster === undefined) return;
  s.ledger = settle(s.ledger, undefined, s.roster);
  s.lacksLogKeys = isHosted(s) && s.roster.keyBlock.length === 0;
}
