// Leaving a group, and refusing an invitation.

import type { Core } from './core.js';
import { groupError, reasonOf } from './errors.js';
import type { Fetched, Received } from './events.js';
import { signal, tell } from './mail.js';
import { admins, ended, hasEnded, isDue, isHosted, isJoined, newState, postpone } from './state.js';

/** Ends the membership, or refuses an invitation. The notices of the ended state become signals. */
export function leave(m: Core, token: number): void {
  if (!isJoined(m.state)) return leaveUnjoined(m, token);
  const s = m.state!;
  if (m.owns() && s.members.length > 0) return m.done(token, groupError('ownerLeaves'));
  m.replace({ ...ended(s), untold: m.owns() ? s.untold : [] }); // the owner still tells former members
  if (isHosted(s)) tellRelay(m);
  tell(m, [...admins(s), m.owner], false);
  endLeave(m, token);
}

function leaveUnjoined(m: Core, token: number): void {
  if (m.invite.deciding) {
    for (const offer of m.invite.offers) refuse(m, offer);
    m.invite.offers = [];
    endLeave(m, token);
  } else if (m.owns() || m.env.status === 'offline') {
    endLeave(m, token);
  } else { // the relay may have an invitation, which join then refuses
    m.waiting.push({ token, op: 'leave', round: m.sync.request() });
  }
}

/** Ends a call of `leave` that has looked for an invitation, and reports whether there was one. */
export function serveLeave(m: Core): boolean {
  const w = m.takeWaiter(({ op }) => op === 'leave');
  if (w === undefined) return false;
  if (isJoined(m.state)) leave(m, w.token); // another call has accepted it
  else if (m.sync.verdict === 'failed' && reasonOf(m.sync.err) !== 'unsupported') m.done(w.token, m.sync.err);
  else endLeave(m, w.token);
  return true;
}

/** Ends a call of `leave` when its letters are on their way. */
function endLeave(m: Core, token: number): void {
  if (m.state === undefined) m.done(token, groupError('noKey'));
  else m.mail.await(token);
}

export const isRefusing = (m: Core): boolean => m.waiting.some(({ op }) => op === 'leave');

/**
 * Leaves a group to which an offer invites the client, without having joined it. Only the owner is told, or a stranger could
 * have the client write to any number of admins.
 */
export function refuse(m: Core, offer: Received | Fetched): void {
  const { roster, key } = offer.type === 'fetched' ? offer : offer.letter;
  if (offer.type === 'received' && key === undefined) return; // a signal
  const offered = (roster ?? key)!.epoch;
  m.replace({ ...newState(m.owner), ended: Math.max(offered, m.state?.ended ?? 0), retained: m.state?.retained ?? [] });
  tell(m, [m.owner], false);
  tellRelay(m);
}

/**
 * Has the relay remember that the client has left, so that none of the identity's devices is invited again. After an
 * admin's removal it must not, since the owner may overrule that.
 */
export function tellRelay(m: Core): void {
  if (!m.env.logs || m.state!.endedAdmins !== 0) return;
  m.mail.left = m.state!.ended;
  m.mail.leftDuring = m.job;
}

/**
 * Tells the owner again that the client has left, since the first signal may have been lost. The pauses grow, because a
 * stranger need never act on it.
 */
export function repeatLeaving(m: Core): void {
  if (!hasEnded(m.state) || m.owns() || m.secondary || !isDue(m.state!.retryAt, m.env.now)) return;
  postpone(m.edit(), m.env.now);
  signal(m, m.owner, 'leaveSignal');
}
