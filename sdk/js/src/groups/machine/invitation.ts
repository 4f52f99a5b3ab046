// The beginning of a membership.

import type { Key } from '../../crypto/identity.js';
import type { SignedRoster } from '../../crypto/roster.js';
import type { Core, Invitation } from './core.js';
import type { Fetched, Received } from './events.js';
import { isRefusing, refuse, tellRelay } from './leave.js';
import { signal } from './mail.js';
import { hasEnded, mayRejoin, newState } from './state.js';

/** How many events are kept while the application decides on an invitation. */
const maxOffers = 8;

export function keepOffer(i: Invitation, offer: Received | Fetched): void {
  i.offers = [...i.offers, offer].slice(-maxOffers);
}

/**
 * Begins a membership if the application has agreed. Otherwise it asks, and keeps the event for then. r is the roster that
 * lists the client, or undefined if a key has come without one.
 */
export function join(m: Core, offer: Received | Fetched, inviter: Key, r?: SignedRoster): boolean {
  const [s, i] = [m.state, m.invite];
  if (hasEnded(s) && r !== undefined && !mayRejoin(s!, m.self, r)) {
    if (!m.owns() && !m.secondary) {
      signal(m, m.owner, 'leaveSignal'); // the first may have been lost
      if (r.relay) tellRelay(m);
    }
    return false;
  }
  if (isRefusing(m) && !i.accepted) {
    refuse(m, offer);
    return false;
  }
  if (i.accepted || m.owns()) {
    m.sync.isUnlisted = false; // that was about the earlier membership
    m.replace({ ...newState(m.owner), retained: s?.retained ?? [] });
    if (m.sync.verdict !== 'unknown') m.sync.doubt();
    return true;
  }
  keepOffer(i, offer);
  if (!i.deciding) {
    i.deciding = true;
    i.inviter = inviter;
    m.emit({ type: 'decide', inviter });
  }
  return false;
}
