// Stores a signed move at a group's former relay, and repeats what was changed there (spec groups.md, "Moving").

import { hex } from '../util/bytes.js';
import type { Key } from '../crypto/identity.js';
import { signMove } from '../crypto/move.js';
import { groupAddress, isAdminOf, isOn, type SignedRoster } from '../crypto/roster.js';
import { asError, SottoError } from '../errors.js';
import type { LogLink } from '../logport.js';
import type { Group } from './group.js';
import type { Groups } from './groups.js';
import { requireLogs } from './logaccess.js';
import { groupError } from './machine/errors.js';
import type { Fetch } from './machine/events.js';

const wholeRoster: Fetch = { type: 'fetch', whole: true, joined: false, candidates: [], adding: [], invitation: false };

/** Whom the owner took along when it moved a group away from a relay. */
interface Taken {
  version: 1;
  /** That of the list of admins at the new relay. */
  serial: number;
  members: Key[];
}

const placeOfTaken = (group: Group, former: Key): string => `move/${group.name}/${former}`;

/** Moves a group, and stores whom that has taken along. Without that record, announceMove may remove too many. */
export async function moveGroup(groups: Groups, group: Group, acceptsLoss: boolean): Promise<void> {
  const former = group.state?.roster?.relay;
  await groups.change(group, 'move', [], acceptsLoss);
  const roster = group.state?.roster;
  if (former === undefined || roster === undefined || roster.relay === former) return;
  const taken: Taken = { version: 1, serial: roster.admins.serial, members: [...roster.members.keys()] };
  await groups.options.storage.set(placeOfTaken(group, former), taken).catch((err: unknown) => groups.report(err));
}

/** See Client.announceMove. */
export async function announceMove(
  here: Groups, former: Groups, group: Group, url: string, signal?: AbortSignal,
): Promise<Key[]> {
  if (group.owner !== here.options.identity.key || group.owner !== former.options.identity.key) throw groupError('notOwner');
  await here.options.retry(() => here.change(group, 'compare'), signal);
  if (group.moved !== undefined) throw group.moved;
  const attempt = () => former.options.retry((link) => store(former, link, group, url), signal);

  let { theirs, refusal } = await attempt();
  if (theirs?.admins.serial === rosterOf(group).admins.serial) {
    // Another of the owner's devices has changed the admins there, and has used the same serial for that.
    const keys = group.admins.filter((key) => isAdminOf(theirs!, key));
    const { err } = await here.request(group, { op: 'setAdmins', keys, signsAgain: true });
    if (err !== undefined) throw err;
    ({ theirs, refusal } = await attempt());
  }
  const removed = theirs === undefined ? [] : await missedRemovals(here, group, theirs);
  if (removed.length > 0) await here.change(group, 'remove', removed);
  if (refusal !== undefined) throw refusal;
  return removed;
}

function rosterOf({ state }: Group): SignedRoster {
  if (state?.roster?.relay === undefined) throw groupError('notHosted');
  return state.roster;
}

/** Tries to store the move, and then fetches the former relay's roster, which is final unless there was a refusal. */
async function store(
  former: Groups, link: LogLink, group: Group, url: string,
): Promise<{ theirs?: SignedRoster; refusal?: SottoError }> {
  const { identity, ask } = former.options;
  const { relay, admins: { serial } } = rosterOf(group);
  requireLogs(link);
  const move = hex(await signMove(identity, { owner: group.owner, group: group.id, from: link.relay!, to: relay!, serial, url }));
  const refusal = await ask('put_move', { move }, link.signal).then(() => undefined, asError);

  // This bypasses that client's machine, which may have a later roster.
  const { roster: theirs, err } = await former.rosters.fetch(link, await groupAddress(group.owner, group.id), wholeRoster);
  if (err !== undefined) throw err;
  if (theirs !== undefined && theirs.admins.serial > serial) {
    throw new SottoError('expired', 'the move is outdated, because the owner has since signed a later roster ' +
      'at the former relay; connect there to get that, and move the group again');
  }
  return { theirs, refusal };
}

/** Returns the members that the former relay's roster lacks, although they joined before its epoch. */
async function missedRemovals(here: Groups, group: Group, theirs: SignedRoster): Promise<Key[]> {
  const taken = (await here.options.storage.get(placeOfTaken(group, theirs.relay!))) as Taken | undefined;
  const ours = rosterOf(group);
  const joinedBefore = (since: number) => since < theirs.epoch || since > ours.epoch; // the latter counts as zero
  const missing = [...ours.members].filter(([key, since]) => joinedBefore(since) && !isOn(theirs, key)).map(([key]) => key);
  // The record says nothing if the group has been back there since.
  if (taken === undefined || taken.serial < theirs.admins.serial) return missing;
  return missing.filter((key) => taken.members.includes(key));
}
