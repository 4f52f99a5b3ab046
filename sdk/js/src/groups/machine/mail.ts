// The letters that a client sends.

import type { Key } from '../../crypto/identity.js';
import { isSameRoster, type SignedRoster } from '../../crypto/roster.js';
import type { Core } from './core.js';
import type { Failure, Letter, SignalKind } from './events.js';
import { removedAt, shownBy } from './ledger.js';
import { without } from './lists.js';
import {
  epoch, errorOf, has, hasEnded, hasKey, isAdmin, isHosted, latest, needsRepair, type Notice, type State,
} from './state.js';

export function signal(m: Core, to: Key, kind: SignalKind): void {
  m.mail.add(signalOf(m.state!, to, kind));
}

const signalOf = (s: State, peer: Key, kind: SignalKind): Letter => ({ kind, peer, epoch: Math.max(epoch(s), s.ended) });

/** Sends an admin a roster, with the removals that it bears out. */
export function show(m: Core, peer: Key, roster: SignedRoster): void {
  m.mail.add({ kind: 'evidence', peer, roster, removals: shownBy(m.state!.ledger, roster) });
}

/** Reports whether a key may be given the current key. The owner always may, since it needs that for a repair. */
export function maySupply(m: Core, peer: Key): boolean {
  return (errorOf(m.state) === undefined && has(m.state, peer)) || (peer === m.owner && hasKey(m.state));
}

/** Notes that some keys must be told how the group stands. */
export function tell(m: Core, keys: Key[], withKey: boolean): void {
  const peers = without(keys, [m.self]);
  if (peers.length === 0) return;
  const [s, q] = [m.edit(), m.mail];
  const untold = new Map(s.untold.map((n) => [n.peer, n]));
  for (const peer of peers) untold.set(peer, { peer, withKey: withKey || untold.get(peer)?.withKey === true });
  s.untold = [...untold.values()];
  q.active = true;
  q.sending = without(q.sending, peers);
  q.failing = without(q.failing, peers);
}

/**
 * Reports whether the client has to tell anybody of a roster that it has adopted. It need not if another device of its identity
 * has signed that, or if it has only just got the group.
 */
export function isToAnnounce(m: Core, before: State, r: SignedRoster): boolean {
  return r.relay === undefined || (before.roster !== undefined && (r.signer !== m.self || r.serial === before.signedSerial));
}

/**
 * Notes who must be told of the difference from an earlier state. Telling them is the duty of the roster's signer, and also of
 * the owner, who sends the keys.
 */
export function announce(m: Core, before: State): void {
  const s = m.state!;
  const isNew = !isSameRoster(s.roster, before.roster);
  const isSigner = isNew && isHosted(s) && s.roster!.signer === m.self && before.roster !== undefined;
  if (!m.owns() && !isSigner) return;
  tell(m, without(before.members, s.members), false);
  if (isSigner) tell(m, [...s.members, m.owner], false);
  if (!m.owns()) return;
  if (latest(s) !== latest(before) || !s.roster !== !before.roster) return tell(m, s.members, true);
  tell(m, without(s.members, before.members), true);
  if (isNew) tell(m, s.asked, false);
}

/** Returns the letters that settle a notice, or undefined if it has to wait. */
function lettersFor(m: Core, { peer, withKey }: Notice, mayShare: boolean): Letter[] | undefined {
  const s = m.state!;
  if (hasEnded(s)) return [signalOf(s, peer, m.owns() ? 'removedSignal' : 'leaveSignal')];
  if (!isAdmin(s, m.self)) return [];
  // A large group can lose more than the ledger holds. In a hosted one, the addition may have been overtaken.
  if (!has(s, peer)) return removedAt(s.ledger, peer) > 0 || !isHosted(s) ? [signalOf(s, peer, 'removedSignal')] : [];
  if (!m.owns()) return [signalOf(s, peer, 'changedSignal')];
  if (!mayShare) return undefined;
  const [letters, key, { roster }] = [[] as Letter[], latest(s), s];
  const hasAsked = roster !== undefined && s.asked.includes(peer);
  const isInvited = s.invited.some((i) => i.peer === peer);
  if ((withKey && (!hasAsked || isInvited)) || roster === undefined) letters.push({ kind: 'keyLetter', peer, key, marked: roster !== undefined });
  // Members fetch an admin's roster from the relay.
  if (hasAsked && (isInvited || roster.signer === m.self)) letters.push({ kind: 'rosterLetter', peer, key, roster });
  else if (isHosted(s)) letters.push(signalOf(s, peer, 'changedSignal'));
  return letters;
}

/** Sends what is queued, unless a send is in progress. */
export function post(m: Core): void {
  const [q, s] = [m.mail, m.state];
  if (q.busy || (m.job !== undefined && m.job === q.leftDuring && !m.job.fetch?.invitation)) return;
  q.leftDuring = undefined;
  const letters = q.letters.filter((l) => l.key === undefined || maySupply(m, l.peer));
  [q.letters, q.sending, q.current, q.next] = [[], [], q.next, []];
  if (s !== undefined && s.untold.length > 0 && (q.active || !m.secondary)) {
    const [mayShare, failing] = [errorOf(s) === undefined && !needsRepair(s), new Set(q.failing)];
    for (const n of s.untold) {
      const more = lettersFor(m, n, mayShare);
      if (more === undefined || failing.has(n.peer)) continue;
      letters.push(...more);
      q.sending.push(n.peer);
    }
  }
  q.busy = letters.length > 0 || q.left !== 0;
  if (!q.busy) return sent(m, []);
  m.emit({ type: 'send', letters: q.withPushes(letters), left: q.left });
  q.left = 0;
}

/** Settles the notices of a send, and ends the calls that have waited for it. */
export function sent(m: Core, failures: Failure[]): void {
  const q = m.mail;
  const told = new Set(q.sending);
  for (const { peer, err } of failures) {
    if (q.pushing.includes(peer)) q.expectNewcomers([peer]); // the next attempt has to cause the push
    const hadAsked = m.owns() && !m.state?.untold.some((n) => n.peer === peer); // for the key
    if (hadAsked && has(m.state, peer)) tell(m, [peer], false);
    if (told.delete(peer) || hadAsked) q.failing.push(peer);
    if (q.current.length === 0) m.emit({ type: 'report', err });
  }
  if (told.size > 0) {
    const s = m.edit();
    s.untold = s.untold.filter((n) => !told.has(n.peer));
  }
  for (const done of q.current) m.emit({ ...done, failures: [...done.failures, ...failures] });
  q.busy = false;
  q.sending = [];
  q.current = [];
  q.pushing = [];
}
