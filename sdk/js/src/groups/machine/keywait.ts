// A change waits for the current key. Without that, a new epoch would have to do without the earlier log keys.

import type { Core, QueuedCall } from './core.js';
import type { Change } from './draft.js';
import { hasKey, isHosted } from './state.js';

/** How long a change waits for another member to supply the key, in ms. */
const keyWait = 10_000;

/**
 * Reports whether a key block of the client's would lack log keys that the relay's logs need: it has not opened the block of
 * its own roster, or at a restored relay, neither that nor the relay's.
 */
export function wouldLoseLogs({ state, sync }: Core): boolean {
  if (state === undefined || !isHosted(state)) return false;
  if (sync.verdict !== 'behind') return !hasKey(state);
  return (!hasKey(state) || state.lacksLogKeys) && !state.logKeys.some(({ epoch }) => epoch === sync.theirs?.epoch);
}

/** Reports whether a call must not go ahead, because it would lose the group's history. */
export function needsKey(m: Core, c: QueuedCall, change: Change): boolean {
  return wouldLoseLogs(m) && !c.acceptsLoss && !oustsWithholder(m, change);
}

/** Lets a call wait for the key, which `remind` asks the members for. It reports whether the key may still come in time. */
export function awaitKey(m: Core, c: QueuedCall): boolean {
  const { now } = m.env;
  for (const queued of m.calls) { // so that their waits do not add up
    if (!queued.waitsSince || queued.waitsSince > now) queued.waitsSince = now; // the clock may have been set back
  }
  return !m.secondary && now < c.waitsSince! + keyWait; // the key comes by letter
}

/**
 * Reports whether a change takes the rights of an admin who has given the current key to nobody else. Waiting for that key
 * would only let the admin delay its removal.
 */
function oustsWithholder(m: Core, { remove = [], admins }: Change): boolean {
  const { signer } = m.state!.roster!;
  const isOusted = remove.includes(signer) || (admins !== undefined && !admins.includes(signer));
  return m.sync.withheld && isOusted && signer !== m.owner && m.state!.logKeys.length > 0;
}

/** Returns when a call stops waiting for the key, or zero. */
export function keyDeadline(m: Core): number {
  const since = m.calls[0]?.waitsSince;
  return since && since + keyWait > m.env.now ? since + keyWait : 0;
}
