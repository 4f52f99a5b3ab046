// The roster that results from a change.

import type { Key } from '../../crypto/identity.js';
import { maxEpochLead, maxMembers, ownerEpochLead } from '../../crypto/roster.js';
import { SottoError } from '../../errors.js';
import { epochError, groupError } from './errors.js';
import type { Env, Sign } from './events.js';
import { conflicts, isRemoved, restartSerial } from './ledger.js';
import { without } from './lists.js';
import { admins as adminsOf, errorOf, floor, hasKey, isAdmin, keyEpoch, latest, listed, needsRepair, type State } from './state.js';

const maxUint32 = 0xffffffff;

/** What the owner or an admin wants to do to the roster. */
export interface Change {
  add?: Key[];
  remove?: Key[];
  admins?: Key[];
  /** Start a new epoch. */
  rekey?: boolean;
  /** Do so if the current key is missing. */
  mayRekey?: boolean;
  /** Give all members the key again. */
  share?: boolean;
  /** The relay is to have the roster. */
  hosted?: boolean;
  /** The application has not asked for it. */
  isAutomatic?: boolean;
  /** A new list of admins makes it newer than all rosters at another relay. */
  move?: boolean;
  /** The admin serial of a move that it has to lift. */
  above?: number;
}

/** Returns the successor of the roster of s after a change by self. It also makes all repairs that are due. */
export function draft(s: State, self: Key, c: Change, env: Env): Sign | SottoError {
  if (self !== s.owner && c.remove?.includes(s.owner)) return groupError('removesOwner');
  const rekeys = c.rekey || needsRepair(s) || (c.mayRekey && !hasKey(s));
  if (!rekeys && !hasKey(s)) return errorOf(s)!;
  const epoch = rekeys ? nextEpoch(Math.max(floor(s), s.signedEpoch), env) : keyEpoch(s);
  if (epoch === 0) return epochError(maxUint32);
  const members = membersAfter(s, c, epoch);
  const numbers = (c.hosted && hostingError(members.size, epoch, leadFor(self === s.owner, c), env)) || numbersAfter(s, self, c, members);
  if (numbers instanceof SottoError) return numbers;
  return {
    type: 'sign', base: s.roster, key: rekeys ? undefined : latest(s), logKeys: s.logKeys, renew: c.share ? [...s.members, s.owner] : (c.add ?? []),
    draft: { ...numbers, epoch, members, previous: previousOf(s), relay: c.hosted ? env.relay : undefined },
  };
}

const previousOf = (s: State) => s.roster?.id ?? new Uint8Array(16);

/** An admin can cause the owner's automatic changes, and must not use up the epochs that its removal needs. */
const leadFor = (isOwner: boolean, c: Change): number => (!isOwner ? maxEpochLead : c.isAutomatic ? maxEpochLead + 30 * 60 : ownerEpochLead);

/** Returns why a relay would refuse a roster, if it would. */
function hostingError(count: number, epoch: number, lead: number, { relayNow }: Env): SottoError | undefined {
  if (count > maxMembers) return groupError('tooLarge');
  return relayNow > 0 && epoch > Math.floor(relayNow / 1000) + lead ? epochError(epoch) : undefined;
}

/** Returns the serial and the list of admins after a change. */
function numbersAfter(s: State, self: Key, c: Change, members: Map<Key, number>): Pick<Sign['draft'], 'admins' | 'serial'> | SottoError {
  const old = { serial: s.roster?.admins.serial ?? 0, keys: adminsOf(s) };
  const rivals = s.ledger.witnesses.filter((w) => w.admins.serial === old.serial).map((w) => w.serial);
  const serial = Math.max(s.roster?.serial ?? 0, ...rivals) + (needsRepair(s) ? 2 : 1); // see replaceRoster
  const removed = [...(c.remove ?? []), ...without(s.roster ? conflicts(s.ledger, s.roster) : [], c.add ?? [])];
  const keys = c.admins === undefined ? without(old.keys, removed) : without(c.admins, [s.owner]);
  const isSameList = without(keys, old.keys).length + without(old.keys, keys).length === 0;
  if (keys.some((key) => !members.has(key))) return groupError('adminUnlisted');
  if (s.roster !== undefined && isSameList && !c.move && serial <= maxUint32 && s.signedAdmins <= old.serial) return { admins: old, serial };
  if (self !== s.owner) return groupError(isSameList ? 'serialUsedUp' : 'notOwner');
  const admins = { serial: Math.max(old.serial, s.signedAdmins, c.above ?? 0) + 1, keys };
  return { admins, serial: serial > maxUint32 ? restartSerial : serial };
}

/**
 * Returns the number of the epoch after a given one, or zero if there is none. It is the time if possible, so that an owner
 * that has lost its latest keys does not give their numbers to others. A clock that no relay has confirmed could put the
 * epoch out of reach.
 */
function nextEpoch(after: number, env: Env): number {
  const now = Math.floor(Math.min(env.now, env.relayNow) / 1000);
  return after > 0 && now > after && now < maxUint32 ? now : (after + 1) >>> 0;
}

/** Returns the members after a change in an epoch, in the order of joining. */
function membersAfter(s: State, { add = [], remove = [] }: Change, epoch: number): Map<Key, number> {
  const [members, adding, omitted] = [new Map<Key, number>(), new Set(add), new Set([...remove, s.owner])];
  const list = (key: Key, joinedIn: number) => {
    const since = adding.has(key) ? epoch : joinedIn;
    if (!omitted.has(key) && !members.has(key) && !isRemoved(s.ledger, key, since)) members.set(key, since);
  };
  for (const [key, since] of listed(s)) list(key, since);
  for (const key of add) list(key, epoch);
  // An addition that is repeated keeps its epoch, so that it cannot undo a removal that this client has missed.
  for (const a of s.ledger.overtaken) if (isAdmin(s, a.by) && members.size < maxMembers) list(a.key, Math.max(1, a.since));
  return members;
}
