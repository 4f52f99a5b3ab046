// Keeping the owner's removals when a roster comes from another fork.

import { equal } from '../../util/bytes.js';
import type { LogKeys } from '../../crypto/logkeys.js';
import { ownerEpochLead, type SignedRoster } from '../../crypto/roster.js';
import type { Core } from './core.js';
import { bearsOut, since, withRemoval } from './ledger.js';
import { accepts, isAdmin, isHosted } from './state.js';

/**
 * Makes the owner's removals outweigh the additions on a fork that has never seen them. Such an addition may be the earlier
 * event although it has the later epoch, since epochs can be ahead of the time.
 */
export function keepRemovals(m: Core, r: SignedRoster, logKeys: LogKeys): void {
  const s = m.state!;
  if (!m.owns() || !isHosted(s) || r.relay !== s.roster!.relay || (!accepts(s, r) && !isAdmin(s, r.signer))) return;
  for (const removal of s.ledger.removed) {
    const joined = since(removal.key, r);
    const mayBeEarlier = r.members.has(removal.key) && joined >= removal.epoch && joined - removal.epoch <= ownerEpochLead;
    const isOwn = s.ledger.witnesses.some((w) => w.signer === m.self && bearsOut(w, removal));
    if (mayBeEarlier && isOwn && skips(logKeys, s.logKeys.filter(({ epoch }) => epoch === removal.epoch))) {
      m.edit().ledger = withRemoval(m.state!.ledger, removal.key, joined + 1);
    }
  }
}

/** Reports whether a key block's log keys begin before an epoch, and yet include none of the client's keys of that epoch. */
function skips(block: LogKeys, own: LogKeys): boolean {
  if (block.length === 0 || own.length === 0 || block[0]!.epoch >= own[0]!.epoch) return false;
  return !own.some((k) => block.some(({ epoch, key }) => epoch === k.epoch && equal(key, k.key)));
}
