// What the devices of an identity tell each other about one hosted group (spec groups.md, "Several devices").

import type { Key } from '../../crypto/identity.js';
import type { Core } from './core.js';
import { tellRelay } from './leave.js';
import { decided } from './letters.js';
import { ended, hasEnded, isActive, isJoined, joinedIn, type Membership, type State } from './state.js';

/** Returns what two devices know together. */
export function mergeMemberships(a: Membership, b: Membership): Membership {
  const later = b.ended > a.ended ? b : a;
  const merged = {
    since: Math.max(a.since, b.since), admins: Math.max(a.admins, b.admins), ended: later.ended, endedAdmins: later.endedAdmins,
  };
  if (a.ended !== b.ended) return merged;
  const isFinal = a.endedAdmins === 0 || b.endedAdmins === 0; // nobody can overrule that
  return { ...merged, endedAdmins: isFinal ? 0 : Math.max(a.endedAdmins, b.endedAdmins) };
}

/** Returns what the client self knows of its membership. */
export function membershipOf(s: State | undefined, self: Key): Membership {
  if (s?.roster === undefined || hasEnded(s)) return { since: 0, admins: 0, ended: s?.ended ?? 0, endedAdmins: s?.endedAdmins ?? 0 };
  return { since: joinedIn(s, self), admins: s.roster.admins.serial, ended: 0, endedAdmins: 0 };
}

/** Follows another device that has joined the group, has left it or was removed. */
export function recorded(m: Core, membership: Membership): void {
  const merged = mergeMemberships(membership, membershipOf(m.state, m.self));
  if (isJoined(m.state) && !isActive(merged)) {
    m.replace({ ...ended(m.state!), ended: merged.ended, endedAdmins: merged.endedAdmins });
    if (!m.owns()) tellRelay(m); // this device's use of the group may have made the relay forget
    return;
  }
  if (isJoined(m.state) || !isActive(merged) || m.secondary) return;
  if (m.invite.deciding) return decided(m, true);
  m.sync.isUsed = true;
  m.sync.request();
}
