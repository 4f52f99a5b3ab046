// The relay's record of who has left a group (spec logs.md, "Leaving").

import { type Bytes, hex } from '../util/bytes.js';
import type { Key } from '../crypto/identity.js';
import { groupAddress } from '../crypto/roster.js';
import { malformed } from '../errors.js';
import { disconnected } from '../session/loglinks.js';
import type { LogLink } from '../logport.js';
import type { Answer } from '../session/requests.js';
import { forEachMember } from './each.js';
import type { GroupName } from './name.js';

export type AskRelay = (verb: string, fields: Answer, signal: AbortSignal) => Promise<Answer>;

export function decodeHasLeft({ t, left }: Answer): boolean {
  if (t === 'has_left' && typeof left === 'boolean') return left;
  throw malformed('the relay sent an invalid answer: it must have "t":"has_left" and a boolean "left"; tell its operator');
}

/** Asks the relay which of some keys have left a group, although its roster lists them. */
export async function whoHasLeft(ask: AskRelay, link: LogLink, address: Bytes, keys: Key[]): Promise<Key[]> {
  const left: Key[] = [];
  const [failure] = await forEachMember(keys, async (key) => {
    const answer = await ask('has_left', { group: hex(address), key }, link.signal);
    if (decodeHasLeft(answer)) left.push(key);
  });
  if (failure === undefined) return left;
  throw link.signal.aborted ? disconnected() : failure.err;
}

/** Tells the relay that the client has left. It may have no roster; after any other failure, the next login repeats this. */
export async function recordLeaving(ask: AskRelay, link: LogLink, address: Bytes, epoch: number): Promise<void> {
  await ask('leave_group', { group: hex(address), epoch }, link.signal).catch(() => undefined);
}

/** Tells the relay of groups that it still lists, although the identity has ended them as their owner. It never rejects. */
export async function repeatEnds(ask: AskRelay, link: LogLink, groups: GroupName[]): Promise<void> {
  for (const { owner, id } of groups) await recordLeaving(ask, link, await groupAddress(owner, id), 2 ** 32 - 1);
}
