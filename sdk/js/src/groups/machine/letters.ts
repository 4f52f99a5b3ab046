// The letters that a client receives.

import { isOn, isSameRoster } from '../../crypto/roster.js';
import type { SottoError } from '../../errors.js';
import { adopt, takeRoster } from './compare.js';
import type { Core } from './core.js';
import { groupError, reasonOf } from './errors.js';
import type { Letter, Received } from './events.js';
import { join, keepOffer } from './invitation.js';
import { emptyLedger, merge, removedAt } from './ledger.js';
import { maySupply, show, signal, tell } from './mail.js';
import { accepts, addKey, ended, epoch, has, hasEnded, hasKey, isAdmin, isHosted, isInvitedAgain, isJoined, joinedIn, keyEpoch, latest, needsRepair } from './state.js';

/** Replays the offers, or forgets them. The next invitation is put to the application again. */
export function decided(m: Core, accept: boolean): void {
  const { offers } = m.invite;
  m.invite = { accepted: accept, offers: [] };
  for (const offer of accept ? offers : []) {
    if (offer.type === 'received') {
      takeLetter(m, offer); // it has been acknowledged, so nobody waits for an error
      continue;
    }
    if (!isJoined(m.state) || accepts(m.state!, offer.roster!)) takeRoster(m, offer);
    m.sync.hold(); // which also tells the relay that the client uses the group
  }
  m.invite.accepted = false;
}

/** Handles a letter at once, or queues it for when the rosters have been compared. */
export function receive(m: Core, e: Received): void {
  const [s, { token, letter: l }] = [m.state, e];
  // No relay limits the epoch of a roster that is not hosted.
  if (l.peer === m.self || (l.roster !== undefined && !l.roster.relay && l.roster.signer !== m.owner)) return m.done(token, groupError('invalidLetter'));
  if (l.kind === 'hostSignal') {
    m.calls.push({ token, op: 'hostOnRequest', keys: [l.peer], round: 0, attempts: 0 });
  } else if (l.kind === 'leaveSignal') {
    queueLeaver(m, e);
  } else if (l.kind === 'keyLetter' && l.peer === m.owner && needsRoster(m, l)) {
    // The letter's key is not adopted directly. It is only used to try to open the roster's key block.
    if (l.marked) m.mail.add({ kind: 'askSignal', peer: m.owner, epoch: Math.max(epoch(s), l.key!.epoch) });
    if (l.key!.epoch < epoch(s) || (hasKey(s) && l.key!.equals(latest(s)))) m.done(token);
    else wait(m, e);
  } else if (needsNoComparison(m, l)) {
    m.done(token, takeLetter(m, e));
  } else if (l.kind === 'askSignal' && has(s, l.peer)) {
    answerAsk(m, token, l);
  } else if (isUseless(m, l)) {
    m.done(token);
  } else {
    wait(m, e);
  }
}

/**
 * Reports whether a key letter counts only together with a roster. Only a roster shows who else has the key of a hosted group,
 * and whether a former member was added again.
 */
function needsRoster({ state: s }: Core, l: Letter): boolean {
  return isHosted(s) || (hasEnded(s) && l.hosted === true && l.key!.epoch > s!.ended);
}

function needsNoComparison(m: Core, l: Letter): boolean {
  return l.kind === 'keyLetter' || l.kind === 'rosterLetter' || (l.kind === 'removedSignal' && (l.peer === m.owner || !isHosted(m.state)));
}

function isUseless(m: Core, l: Letter): boolean {
  const s = m.state;
  if (l.kind === 'needKeySignal') return !m.mail.mayHelp(l.peer, epoch(s), m.env.now);
  return l.kind === 'supply' && (!isHosted(s) || hasKey(s));
}

/**
 * Queues the removal of a member that has left. That goes before a call that adds it again, but only once, or a stream of
 * signals could hold up all calls.
 */
function queueLeaver(m: Core, { token, letter: { peer, epoch: leftIn } }: Received): void {
  const at = m.calls.findIndex((c) => c.op === 'add' && !c.yielded && c.keys.includes(peer));
  if (at >= 0) m.calls[at]!.yielded = true;
  m.calls.splice(at < 0 ? m.calls.length : at, 0, { token, op: 'removeLeaver', keys: [peer], epoch: leftIn, again: isInvitedAgain(m.state, peer), round: 0, attempts: 0 });
}

function wait(m: Core, { token, letter }: Received): void {
  m.waiting.push({ token, letter, round: m.sync.request() });
}

/** Handles a letter that needs no comparison. */
function takeLetter(m: Core, e: Received): SottoError | undefined {
  const l = e.letter;
  if (l.kind === 'removedSignal' && m.invite.deciding && (l.peer === m.owner || l.peer === m.invite.inviter)) keepOffer(m.invite, e);
  else if (l.kind === 'removedSignal') takeRemoval(m, l);
  else if (l.peer !== m.owner || (l.kind === 'rosterLetter' && !isOn(l.roster!, m.self))) return groupError('invalidLetter');
  else if (l.kind === 'rosterLetter') takeRosterLetter(m, e);
  else return takeKey(m, e);
  return undefined;
}

/** Takes a key that has come without a roster. */
function takeKey(m: Core, e: Received): SottoError | undefined {
  const [s, l, key] = [m.state, e.letter, e.letter.key!];
  const isNew = !isJoined(s);
  if (isHosted(s) || (hasEnded(s) && key.epoch <= s!.ended)) return undefined; // the owner had not heard of that
  if (isNew && !join(m, e, l.peer)) return undefined;
  if (!isNew && key.epoch <= keyEpoch(s) && !key.equals(latest(s))) {
    if (l.marked) signal(m, m.owner, 'askSignal'); // the owner may have been restored from a backup
    return groupError('invalidLetter');
  }
  if (key.epoch > keyEpoch(m.state)) addKey(m.edit(), key, m.env.now);
  const hosted = l.hosted ?? false;
  if (m.state!.roster === undefined && m.state!.lacksLogKeys !== hosted) m.edit().lacksLogKeys = hosted;
  if (!l.marked && m.state!.roster !== undefined) { // the group has grown too large for one
    Object.assign(m.edit(), { roster: undefined, members: [], ledger: emptyLedger, unconfirmed: false });
  }
  if (l.marked) signal(m, m.owner, 'askSignal');
  return undefined;
}

function takeRosterLetter(m: Core, e: Received): void {
  const [r, key] = [e.letter.roster!, e.letter.key!];
  if (!isJoined(m.state)) {
    if (!join(m, e, e.letter.peer, r)) return;
    signal(m, m.owner, 'askSignal');
  }
  const s = m.state!;
  if (accepts(s, r)) {
    if (r.relay && !isHosted(s)) m.sync.hold(); // the letter may be old
    else if (isHosted(s) && (!isSameRoster(s.roster, r) || !hasKey(s))) m.sync.doubt();
    if (key.epoch === r.epoch) adopt(m, r, key, e.logKeys);
    else adopt(m, r, undefined, []); // a letter that has waited at the relay may have the key of another epoch
  } else if (!r.relay && (!isHosted(s) || r.epoch > s.roster!.epoch)) { // the owner has been restored from a backup
    show(m, m.owner, s.roster!);
  }
}

/** Forgets the keys, if the sender may remove the client and the signal is not outdated. */
function takeRemoval(m: Core, l: Letter): void {
  const s = m.state!;
  if (!isJoined(s) || m.owns() || l.epoch! <= epoch(s)) return;
  if (l.peer === m.owner) m.replace(ended(s));
  else if (isAdmin(s, l.peer) && !isAdmin(s, m.self)) m.replace({ ...ended(s), endedAdmins: s.roster!.admins.serial });
}

/** Sends a member the key and the roster. The signal is done when they are on their way. */
function answerAsk(m: Core, token: number, l: Letter): void {
  const [s, { peer }] = [m.state!, l];
  if (!m.owns() || !isJoined(s)) return m.done(token);
  const invited = s.invited.filter((i) => i.peer !== peer);
  if (invited.length < s.invited.length && l.epoch! >= joinedIn(s, peer)) m.edit().invited = invited;
  if (s.roster !== undefined && !s.asked.includes(peer)) m.edit().asked = [...s.asked, peer];
  if (!maySupply(m, peer) || needsRepair(s)) tell(m, [peer], false);
  else m.mail.add({ kind: s.roster === undefined ? 'keyLetter' : 'rosterLetter', peer, key: latest(s), roster: s.roster });
  m.mail.await(token);
}

/** Handles a letter whose comparison has ended, and reports whether there was one. */
export function serveLetter(m: Core): boolean {
  const w = m.takeWaiter(({ letter }) => letter !== undefined);
  if (w === undefined) return false;
  const err = m.sync.verdict === 'failed' && reasonOf(m.sync.err) !== 'unsupported' ? m.sync.err : undefined;
  const [l, isUsable] = [w.letter!, err === undefined && isJoined(m.state)];
  if (isUsable && l.kind === 'askSignal' && has(m.state, l.peer)) {
    answerAsk(m, w.token, l);
  } else {
    if (isUsable) takeCompared(m, l);
    m.done(w.token, err);
  }
  return true;
}

function takeCompared(m: Core, l: Letter): void {
  const s = m.state;
  if (l.kind === 'removedSignal') {
    takeRemoval(m, l);
  } else if (l.kind === 'needKeySignal' && m.sync.verdict === 'same' && maySupply(m, l.peer) && m.mail.mayHelp(l.peer, epoch(s), m.env.now)) {
    m.mail.help(l.peer, epoch(s), m.env.now);
    m.mail.add({ kind: 'supply', peer: l.peer, key: latest(s) });
  } else if (l.kind === 'evidence' && isOn(l.roster!, l.peer)) {
    takeEvidence(m, l);
  }
}

/** Learns from a roster that a member has shown. The next roster then makes up for what the client has missed. */
function takeEvidence(m: Core, l: Letter): void {
  let s = m.state!;
  const r = l.roster!;
  if (s.roster === undefined || !isOn(r, m.self)) return;
  if (accepts(s, r) && (!r.relay === isHosted(s) || (r.relay && r.admins.serial > s.roster.admins.serial))) {
    adopt(m, r, undefined, []);
    m.sync.doubt();
  } else if (isAdmin(s, m.self)) {
    const removals = has(s, l.peer) ? l.removals! : []; // or a roster that has overtaken an addition would pass for a removal
    m.edit().ledger = merge(s.ledger, m.self, s.roster, r, removals);
    m.sync.presented = false;
    m.sync.repairs = 0;
  }
  s = m.state!;
  if (!isAdmin(s, m.self) || needsRepair(s) || !m.mail.mayHelp(l.peer, epoch(s), m.env.now)) return;
  if (has(s, l.peer) || removedAt(s.ledger, l.peer) > 0) { // it is the member that has missed something
    m.mail.help(l.peer, epoch(s), m.env.now);
    tell(m, [l.peer], false);
  }
}
