// The relay's notices of changed rosters.

import { equal } from '../../util/bytes.js';
import type { SignedRoster } from '../../crypto/roster.js';
import { fetch } from './compare.js';
import type { Core } from './core.js';
import type { Noticed } from './events.js';
import { isHosted, isJoined } from './state.js';

/** The time between fetches that fail after a notice, in ms. */
const recheckPause = 5000;

/**
 * Has the rosters compared after the relay's notice. Unless the epoch is the same, somebody may have been removed, so
 * publications wait for the result.
 */
export function noticed(m: Core, e: Noticed): void {
  const [s, c] = [m.state, m.sync];
  // Invitations come by letter or in the relay's list, and accepting one has the rosters compared again.
  if (!isJoined(s) && (m.job === undefined || m.job.fetch?.invitation)) return;
  const isGeneral = e.roster === undefined && !e.removed;
  if (!isGeneral) c.isDropped = e.removed === true;
  if (isGeneral && isJoined(s) && !isHosted(s)) return;
  if (names(e, m.job?.signed?.roster)) return; // the relay's answer follows
  if (isHosted(s) && names(e, s!.roster) && c.verdict === 'same') return;
  if (isHosted(s) && e.epoch === s!.roster!.epoch) c.request();
  else c.freshAt = c.request();
}

function names(e: Noticed, r: SignedRoster | undefined): boolean {
  return e.roster !== undefined && r !== undefined && equal(e.roster, r.id);
}

/** Repeats a fetch that has failed while publications wait for it. It returns when that is due, or zero. */
export function recheck(m: Core): number {
  const [c, { now, status }] = [m.sync, m.env];
  if (!c.isStale() || c.verdict !== 'failed' || m.job !== undefined || status !== 'online' || !isJoined(m.state)) return 0;
  const due = c.failedAt + recheckPause;
  if (c.failedAt <= now && now < due) return due;
  c.request();
  fetch(m);
  return 0;
}
