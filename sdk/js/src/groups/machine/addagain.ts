// Adding keys that are members already.

import type { Core, QueuedCall } from './core.js';
import type { Change } from './draft.js';
import { without } from './lists.js';
import { signal, tell } from './mail.js';
import { epoch, errorOf, firstPause, isHosted, joinedIn, needsRepair, schedule } from './state.js';

/**
 * Reports whether an addition needs no new roster, because all of its keys are already members and can get the current group key.
 */
export function changesNothing(m: Core, c: QueuedCall, change: Change): boolean {
  const s = m.state!;
  if (c.keys.length === 0 || change.rekey || s.roster === undefined || errorOf(s) !== undefined || needsRepair(s)) return false;
  // The member's "leave" signal may be on its way, and only joining in a later epoch would override it.
  if (!change.hosted) return c.keys.every((key) => joinedIn(s, key) === epoch(s));
  if (c.epoch) return false; // a key that asks by a link may have left without telling the relay
  return m.sync.verdict === 'same' && without(c.keys, m.sync.framed).length === 0;
}

/**
 * Ends an addition that changes nothing. It notifies only the keys of the call, which may have ignored their invitation. In a
 * group without a host, no relay can confirm that they are still members, so the owner waits for their acknowledgement.
 */
export function inviteAgain(m: Core, c: QueuedCall): void {
  for (const key of without(c.keys, [m.owner, m.self])) {
    if (isHosted(m.state)) {
      signal(m, key, 'changedSignal');
      continue;
    }
    const s = m.edit();
    s.invited = [...s.invited.filter(({ peer }) => peer !== key), { peer: key, again: true }];
    schedule(s, m.env.now, firstPause);
    tell(m, [key], true);
  }
  m.calls = without(m.calls, [c]);
  m.mail.await(c.token, []);
}
