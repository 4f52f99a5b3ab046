// Changes to the roster, from the call to the relay's answer.

import { type Bytes, equal } from '../../util/bytes.js';
import type { Key } from '../../crypto/identity.js';
import { isSameRoster, maxMembers, replaces } from '../../crypto/roster.js';
import { SottoError } from '../../errors.js';
import { changesNothing, inviteAgain } from './addagain.js';
import { verdictError } from './compare.js';
import { type Core, isLetter, type Job, type QueuedCall } from './core.js';
import { type Change, draft } from './draft.js';
import { groupError, reasonOf } from './errors.js';
import type { Call, Signed, Submit } from './events.js';
import { awaitKey, needsKey, wouldLoseLogs } from './keywait.js';
import { leave } from './leave.js';
import { emptyLedger, newcomers, withRemoval } from './ledger.js';
import { decided } from './letters.js';
import { without } from './lists.js';
import { announce, signal, tell } from './mail.js';
import { hasOutdatedMove, moved } from './move.js';
import {
  accepts, addKey, admins, adoptRoster, epoch, errorOf, firstPause, has, hasEnded, hasKey, isAdmin, isHosted, isInvitedAgain,
  isJoined, joinedIn, keyEpoch, needsRepair, newState, schedule, setMembers, type State,
} from './state.js';

// How often a change is submitted while others keep coming first, and how often at a relay that lacks the client's roster,
// which more likely means that the client has been removed.
const maxAttempts = 32;
const maxRepairAttempts = 2;

/** How many of the owner's attempts may lose against an admin's change before the owner overrules the admins. */
const patientAttempts = 8;

export function call(m: Core, e: Call): void {
  const { token, op, keys, acceptsLoss, signsAgain } = e;
  if (m.invite.deciding && op !== 'leave') decided(m, true); // an application that uses a group wants to be in it
  if (op === 'compare') {
    if (m.env.status === 'offline') m.done(token, groupError('disconnected'));
    else m.waiting.push({ token, op, round: m.sync.retry() });
  } else if (op === 'leave') {
    leave(m, token);
  } else if (op === 'host' && !m.owns()) {
    // Without a state, the client may have ignored its invitation.
    if (!hasEnded(m.state)) m.mail.add({ kind: 'hostSignal', peer: m.owner, epoch: epoch(m.state) });
    m.done(token);
  } else if ((op === 'setAdmins' || op === 'move') && !m.owns()) {
    m.done(token, groupError('notOwner'));
  } else {
    m.calls.push({ token, op, keys, epoch: e.epoch, roster: e.roster, acceptsLoss, signsAgain, round: 0, attempts: 0 });
  }
}

/** Returns undefined if the client is the owner or an admin, as far as it knows. */
function mayChange(m: Core): SottoError | undefined {
  if (m.state === undefined && m.owns()) return groupError('noKey');
  if (hasEnded(m.state)) return groupError('removed');
  return isAdmin(m.state, m.self) ? undefined : groupError('notOwner');
}

/** Starts or ends the first call, unless that has to wait. */
export function serveCall(m: Core): boolean {
  const c = m.invite.deciding ? m.calls.find(isLetter) : m.calls[0];
  if (c === undefined) return false;
  if (m.invite.deciding) { // a letter must not block the inbox
    finish(m, c);
    return true;
  }
  if (c.op === 'create') {
    start(m, c, { rekey: true });
    return true;
  }
  const hosted = needsHost(m, c);
  if (!isReady(m, c, hosted)) return false;
  const change = changeFor(m, c);
  if (change === undefined) {
    finish(m, c);
    return true;
  }
  const err = obstacleTo(m, c, change, hosted);
  if (reasonOf(err) === 'losesLogs' && awaitKey(m, c)) return false;
  if (err !== undefined) finish(m, c, err);
  else if (c.op === 'add' && changesNothing(m, c, { ...change, hosted })) inviteAgain(m, c);
  else start(m, c, { ...change, hosted, mayRekey: change.mayRekey || c.acceptsLoss });
  return true;
}

/** Returns why a change cannot be made now, if it cannot. */
function obstacleTo(m: Core, c: QueuedCall, change: Change, hosted: boolean): SottoError | undefined {
  const [s, { verdict }] = [m.state!, m.sync];
  if (mayChange(m)) return mayChange(m);
  if (c.op !== 'move' && (moved(m) || hasOutdatedMove(m))) return moved(m) ?? verdictError(m);
  if (hosted && (verdict === 'failed' || (verdict === 'elsewhere' && c.op !== 'move'))) return verdictError(m);
  if (c.op === 'removeLeaver' && !hasKey(s)) return groupError('keyLost'); // a new epoch would lack the earlier log keys
  if (needsKey(m, c, change)) return groupError('losesLogs');
  if (c.op === 'add' && c.epoch && (keyEpoch(s) !== c.epoch || needsRepair(s))) return groupError('newEpoch');
  return undefined;
}

function needsHost(m: Core, { op, keys }: QueuedCall): boolean {
  return isHosted(m.state) || (m.env.status === 'online' && m.sync.verdict === 'behind') ||
    op === 'host' || op === 'hostOnRequest' || op === 'move' || (op === 'setAdmins' && keys.length > 0);
}

/** Reports whether a call has the connection and the comparison that it needs, and otherwise asks for the latter. */
function isReady(m: Core, c: QueuedCall, hosted: boolean): boolean {
  if (m.env.status === 'connecting') return false;
  if (m.env.status === 'offline') return !hosted || mayChange(m) !== undefined;
  // A restored owner, or an admin that has just been appointed, may not know that the roster is hosted.
  if (m.sync.verdict === 'unknown' || (c.round === 0 && (hosted || mayChange(m)))) {
    c.round = m.sync.request();
    for (const later of m.calls) if (isLetter(later)) later.round ||= c.round; // so that a stranger's signals do not cost one comparison each
  }
  return m.sync.has(c.round);
}

/**
 * Reports whether a key on the roster may have left. Such a key becomes a member again only if it joins in a later epoch. The
 * relay knows of the leaving if the key's client has told it. An admin also acts on a member's "leave" signal before it adds the
 * key, but does not act on the signal of another admin.
 */
function mayHaveLeft(m: Core, key: Key): boolean {
  return m.sync.left.includes(key) || (!m.owns() && key !== m.self && admins(m.state).includes(key));
}

/** Returns what a call means for the present roster, if anything. */
function changeFor(m: Core, c: QueuedCall): Change | undefined {
  switch (c.op) {
    case 'add':
      return { add: c.keys, rekey: c.keys.some((key) => mayHaveLeft(m, key)) };
    case 'remove':
      return { remove: c.keys, rekey: true };
    case 'setAdmins': // the new epoch ends a dismissed admin's links, even if it is appointed again
      return { admins: c.keys, rekey: without(admins(m.state), c.keys).length > 0, mayRekey: true, move: c.signsAgain };
    case 'share':
      return { share: true };
    case 'reseal':
      return mayReseal(m, c.roster) ? {} : undefined;
    case 'host':
      return isHosted(m.state) ? undefined : {};
    case 'move':
      return m.sync.verdict === 'same' && m.sync.forward === undefined ? undefined : { move: true, mayRekey: true };
    default:
      return changeForLetter(m, c);
  }
}

function mayReseal({ state: s, sync }: Core, roster: Bytes | undefined): boolean {
  const isCurrent = isHosted(s) && roster !== undefined && equal(s!.roster!.id, roster) && sync.verdict === 'same';
  return isCurrent && errorOf(s) === undefined && !needsRepair(s!);
}

function changeForLetter(m: Core, c: QueuedCall): Change | undefined {
  const [s, peer] = [m.state!, c.keys[0]!];
  if (mayChange(m) || !has(s, peer) || peer === m.owner) return undefined;
  if (c.op === 'hostOnRequest') {
    if (isHosted(s) && m.owns()) tell(m, c.keys, false);
    return m.owns() && !isHosted(s) ? {} : undefined;
  }
  if (joinedIn(s, peer) > c.epoch!) return undefined; // it has been added since
  // If it left before it saw its invitation, it needs a later epoch to return.
  if ((c.again || isInvitedAgain(s, peer)) && joinedIn(s, peer) === c.epoch) return { add: c.keys, rekey: true };
  return m.owns() || !isAdmin(s, peer) ? { remove: c.keys, rekey: true } : undefined;
}

/** Starts what is due without a call, and reports whether there was anything. */
export function repair(m: Core): boolean {
  const [s, c] = [m.state!, m.sync];
  if (!isJoined(s) || c.repairs >= maxAttempts || moved(m)) return false;
  const mayRepair = isAdmin(s, m.self);
  if (!isHosted(s) && (c.verdict !== 'behind' || s.roster === undefined)) {
    if (!mayRepair || m.secondary || !needsRoster(s)) return false;
  } else if (m.env.status !== 'online' || !['same', 'behind', 'missing'].includes(c.verdict)) {
    return false;
  } else if (!mayRepair || !needsRepair(s)) {
    if (c.verdict === 'same') return false;
    if (mayPresent(m)) {
      m.job = { login: c.login };
      m.emit({ type: 'submit', roster: s.roster!, repair: true });
      return true;
    }
    if (!mayRepair) return false;
  }
  if (wouldLoseLogs(m) && c.verdict !== 'missing') return false; // otherwise the relay has no logs
  start(m, { token: 0, op: 'repair', keys: [], round: 0, attempts: c.repairs }, { mayRekey: true, hosted: isHosted(s) || c.verdict === 'behind' });
  return true;
}

/**
 * Reports whether a group without a host needs a new roster. A group that was loaded from a record without a version has no
 * roster.
 */
const needsRoster = (s: State): boolean => (s.roster === undefined && s.members.length <= maxMembers) || needsRepair(s) || !hasKey(s);

/** Reports whether the client's roster can replace the relay's as it is, without losing anybody. */
function mayPresent(m: Core): boolean {
  const [{ ledger, roster }, c] = [m.state!, m.sync];
  return !c.presented && roster!.keyBlock.length > 0 &&
    (c.verdict === 'missing' || (replaces(roster!, c.theirs!) && newcomers(ledger, roster!, c.theirs!).length === 0));
}

/** Has the result of a change signed. */
function start(m: Core, c: QueuedCall, change: Change): void {
  const s = c.op === 'create' ? newState(m.owner) : m.state!;
  const isAutomatic = c.op === 'repair' || isLetter(c);
  const sign = draft(s, m.self, { ...change, isAutomatic, above: m.sync.forward?.serial }, m.env);
  if (sign instanceof SottoError) return finish(m, c, sign);
  if (change.hosted && m.owns() && sign.draft.admins.serial > s.signedAdmins) m.edit().signedAdmins = sign.draft.admins.serial;
  if (change.hosted && sign.key === undefined) m.edit().signedEpoch = sign.draft.epoch;
  if (change.hosted) m.edit().signedSerial = sign.draft.serial;
  m.mail.expectNewcomers(change.add?.filter((key) => !has(s, key)) ?? []);
  m.job = { login: m.sync.login, call: c, change, sign };
  m.emit(sign);
}

/** Submits a hosted roster, and commits any other. A call whose draft is out of date starts again. */
export function signed(m: Core, j: Job, e: Signed): void {
  const [s, c, { base }] = [m.state, j.call!, j.sign!];
  j.signed = e;
  if (reasonOf(e.err) === 'disconnected') return; // the connection was lost during a lookup of cards
  if (e.err !== undefined) return finish(m, c, e.err);
  if (c.op === 'create') {
    m.replace(newState(m.owner));
    return commit(m, j);
  }
  if (!isJoined(s) || !isSameRoster(s!.roster, base)) return;
  if (!j.change!.hosted) return commit(m, j);
  if (j.login !== m.sync.login || m.env.status !== 'online') return;
  m.job = j;
  m.emit(submission(m, j));
}

/** Returns how a roster that has been signed is submitted. */
function submission(m: Core, j: Job): Submit {
  const [roster, { base }, { verdict }] = [j.signed!.roster!, j.sign!, m.sync];
  if (verdict === 'behind' || (isHosted(m.state) && verdict !== 'same')) return { type: 'submit', roster, repair: true };
  // The roster that dismisses an admin need not build on the relay's roster, so an admin cannot prevent it by changing the roster
  // first. Overruling is the last resort, because the replaced roster may have the only copy of a key under which members have
  // posted. The owner's other devices are never overruled.
  const dismisses = base !== undefined && without(base.admins.keys, roster.admins.keys).length > 0;
  if (dismisses && j.call!.attempts >= patientAttempts && base.signer !== m.owner) {
    return { type: 'submit', roster, repair: true, basis: base.admins.serial };
  }
  return { type: 'submit', roster, repair: false };
}

/** Takes the relay's answer. If that was lost, the next comparison shows what has happened. */
export function submitted(m: Core, j: Job, err: SottoError | undefined): void {
  const c = m.sync;
  if (j.login !== c.login || c.lost || !isJoined(m.state)) return;
  if (j.call === undefined) return presented(m, err);
  if (err === undefined && accepts(m.state!, j.signed!.roster!)) {
    commit(m, j);
    c.verdict = 'same';
    c.repairs = 0;
    c.forward = undefined;
    return;
  }
  // Without an error, a letter has brought a later roster, which may have overtaken this one.
  if (reasonOf(err) === 'outrun') {
    j.call.attempts++;
    if (j.call.op === 'repair') c.repairs++;
    if (c.verdict !== 'same' && c.verdict !== 'unknown' && j.call.attempts >= maxRepairAttempts) {
      c.repairs = maxAttempts;
      return finish(m, j.call, verdictError(m));
    }
    if (j.call.attempts >= maxAttempts) finish(m, j.call, err);
  } else if (err !== undefined) {
    finish(m, j.call, err);
  }
  c.doubt();
}

/** Takes the relay's answer to the client's own roster. */
function presented(m: Core, err: SottoError | undefined): void {
  const [s, c] = [m.state!, m.sync];
  if (err === undefined) c.forward = undefined;
  if (c.verdict === 'unknown') return; // a letter has brought another roster
  if (reasonOf(err) === 'outrun') {
    c.presented = true;
    c.isDropped ||= c.verdict === 'missing'; // the relay has a later roster without the client
    return c.doubt();
  }
  if (err !== undefined) {
    c.conclude('failed', err);
    return m.emit({ type: 'report', err });
  }
  const wasMissing = c.verdict === 'missing';
  c.verdict = 'same';
  if (wasMissing) return;
  // Members may have taken the relay's roster for the latest.
  if (isAdmin(s, m.self)) tell(m, [...s.members, m.owner], false);
  else for (const admin of [...admins(s), m.owner]) signal(m, admin, 'changedSignal');
}

/** Makes a change the client's own. Its call ends when the members have been told. */
function commit(m: Core, j: Job): void {
  const [before, s, e, c] = [{ ...m.state! }, m.edit(), j.signed!, j.call!];
  const { add = [], remove = [] } = j.change!;
  s.ledger = { ...s.ledger, overtaken: [] };
  for (const key of without(remove, [m.owner])) s.ledger = withRemoval(s.ledger, key, e.key!.epoch);
  setMembers(s, [...j.sign!.draft.members.keys()]);
  if (e.roster === undefined) {
    s.roster = undefined;
    s.invited = [];
    s.ledger = { ...emptyLedger, missed: e.key!.epoch };
    addKey(s, e.key!, m.env.now);
  } else {
    adoptRoster(s, m.self, e.roster, e.key, e.logKeys, m.env.now);
    s.lacksLogKeys = false;
  }
  const isVoluntary = c.op === 'removeLeaver' || c.op === 'add' || c.op === 'setAdmins';
  if (isVoluntary && epoch(s) > epoch(before) && isSameRoster(j.sign!.base, before.roster) && !needsRepair(before)) {
    m.emit({ type: 'departed', from: epoch(before), to: epoch(s) });
  }
  announce(m, before);
  tell(m, j.sign!.renew, true);
  const added = new Set(without(add, [m.owner]));
  if (m.owns() && added.size > 0 && e.roster !== undefined) {
    const wasListed = new Set(before.members);
    const invited = s.members.filter((peer) => added.has(peer)).map((peer) => ({ peer, again: wasListed.has(peer) && c.op === 'add' }));
    s.invited = [...s.invited.filter(({ peer }) => !added.has(peer)), ...invited];
    schedule(s, m.env.now, firstPause);
  }
  if (c.op !== 'repair' && withdraw(m, c)) m.mail.await(c.token, m.owns() ? [] : e.unsealed); // the owner's letters fail for the same members
}

/** Ends a call that has changed nothing. */
export function finish(m: Core, c: QueuedCall, err?: SottoError): void {
  if (c.op === 'repair') {
    m.sync.repairs = maxAttempts;
    m.emit({ type: 'report', err: err! });
  } else if (withdraw(m, c)) {
    m.done(c.token, err);
  }
}

/** Removes a call from the queue, and reports whether it was still there. */
function withdraw(m: Core, c: QueuedCall): boolean {
  const { length } = m.calls;
  m.calls = without(m.calls, [c]);
  return m.calls.length < length;
}
