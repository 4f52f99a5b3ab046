// Comparing the client's roster with the relay's.

import { equal } from '../../util/bytes.js';
import type { GroupKey } from '../../crypto/group.js';
import { type LogKeys, withLogKeys } from '../../crypto/logkeys.js';
import { isAdminOf, isSameRoster, type SignedRoster, withoutBlock } from '../../crypto/roster.js';
import type { SottoError } from '../../errors.js';
import { type Core, isLetter, type Job } from './core.js';
import { groupError, noLogsError } from './errors.js';
import type { Fetch, Fetched, Listed } from './events.js';
import { keepRemovals } from './fork.js';
import { join } from './invitation.js';
import { isRefusing, repeatLeaving } from './leave.js';
import { departures, merge } from './ledger.js';
import { announce, isToAnnounce, signal } from './mail.js';
import { hasOutdatedMove, moved } from './move.js';
import {
  accepts, adoptRoster, firstPause, hasEnded, hasKey, isAdmin, isHosted, isJoined, keepsKey, latest, newState, schedule,
} from './state.js';

/** The most members for which a whole key block costs so little that everybody fetches it. */
const smallGroup = 8;

/** Takes the relay's list in place of a comparison, if it shows nothing new. */
export function listed(m: Core, e: Listed): void {
  const [s, c] = [m.state!, m.sync];
  c.isUsed = e.used === true;
  if (hasEnded(s) && m.owns()) return;
  if (e.left && !isJoined(s)) return repeatLeaving(m);
  const isSame = isHosted(s) && e.roster !== undefined && equal(s.roster!.id, e.roster) && s.roster!.relay === m.env.relay;
  if (!isSame || !e.used || !hasKey(s) || s.lacksLogKeys || lacksBlock(m)) c.request();
  else if (c.verdict === 'unknown' && c.finished >= c.needed) c.conclude('same');
}

/** Looks for a key or a roster that the client has missed. */
export function late(m: Core): void {
  if (!isJoined(m.state)) return;
  if (isHosted(m.state)) {
    m.isRead = true;
    m.sync.request();
  } else if (!m.owns() && !m.secondary) {
    signal(m, m.owner, 'askSignal');
  }
}

/** Reports whether the client keeps the whole key block of each roster. */
function wantsBlock(m: Core): boolean {
  const s = m.state!;
  return m.owns() || (isJoined(s) && s.roster !== undefined && (isAdmin(s, m.self) || s.members.length <= smallGroup));
}

const lacksBlock = (m: Core): boolean => wantsBlock(m) && m.state!.roster!.keyBlock.length === 0;

/** Starts a comparison if one is needed. */
export function fetch(m: Core): boolean {
  const [s, c] = [m.state, m.sync];
  if (m.env.status !== 'online') return false;
  const isHere = isHosted(s) && s!.roster!.relay === m.env.relay;
  if (!c.checked && !m.env.listing && c.finished >= c.needed) { // the first comparison after a login
    const mayBeHere = isHere || (isHosted(s) && m.secondary); // or else the list would have shown a move
    c.checked = !mayBeHere || !m.env.logs;
    if (!c.checked && (!m.secondary || m.isRead)) c.request();
  }
  if (c.finished >= c.needed) return false;
  c.started++;
  if (!m.env.logs) {
    c.answered = c.started;
    c.conclude('failed', noLogsError(m.env.whyNoLogs));
    return true;
  }
  c.verdict = 'unknown';
  m.job = { login: c.login, fetch: fetchFor(m, isHere), had: s?.roster };
  m.emit(m.job.fetch!);
  return true;
}

function fetchFor(m: Core, isHere: boolean): Fetch {
  const s = m.state!;
  const whole = m.sync.whole || wantsBlock(m) || (isHere && !hasKey(s));
  const suffices = isHere && (whole ? s.roster!.keyBlock.length > 0 : !s.lacksLogKeys);
  const candidates = [latest(s), ...m.waiting.map((w) => w.letter?.key)].filter((key) => key !== undefined);
  const adding = [...new Set(m.calls.flatMap((c) => (c.op === 'add' ? c.keys : [])))];
  const isAsked = m.waiting.some((w) => w.op !== undefined) || m.calls.some((c) => !isLetter(c));
  const invitation = !isJoined(s) && !m.owns() && !m.sync.isUsed && !isAsked;
  return { type: 'fetch', whole, joined: isJoined(s), have: suffices ? s.roster : undefined, candidates, adding, invitation };
}

/** Concludes a comparison, unless another fetch has to complete it. */
export function fetched(m: Core, j: Job, e: Fetched): void {
  const [r, c] = [e.roster, m.sync];
  const wasOvertaken = !isSameRoster(j.had, m.state?.roster);
  if (j.login !== c.login || c.lost) return;
  if (e.err !== undefined) {
    c.failedAt = m.env.now;
    c.conclude('failed', e.err);
    return m.emit({ type: 'report', err: e.err });
  }
  if (r !== undefined && (!isJoined(m.state) || accepts(m.state!, r))) {
    if (!j.fetch!.whole && e.key === undefined && isJoined(m.state) && !keepsKey(m.state!, r)) {
      c.whole = true; // only that can show which key belongs to the roster
      return;
    }
    keepRemovals(m, r, e.logKeys);
    takeRoster(m, e);
  } else if (r !== undefined) {
    keepRemovals(m, r, e.logKeys);
  }
  const isSame = isSameRoster(r, m.state?.roster);
  if (wasOvertaken && isJoined(m.state) && !isSame) {
    c.whole = false; // a letter has brought a roster that the relay may have got after it answered, so ask again
    return;
  }
  c.answered = c.started;
  c.left = e.left ?? [];
  c.framed = e.framed ?? [];
  c.forward = e.forward;
  c.withheld = e.withheld === true && isSame;
  confirmRemoval(m, r !== undefined);
  judge(m, j.fetch!, e);
}

/**
 * Notes whether the relay still lacks the client after giving notice of its removal. The remover's signal is probably on its
 * way then, so the client neither presents its roster nor shows it to the admins yet.
 */
function confirmRemoval(m: Core, isListed: boolean): void {
  const c = m.sync;
  const wasUnlisted = c.isUnlisted;
  c.isUnlisted = c.isDropped && !isListed && isJoined(m.state) && isHosted(m.state);
  if (isListed && !c.isStale()) c.isDropped = false;
  if (!c.isUnlisted || wasUnlisted || c.presented) return;
  c.presented = true;
  if (!m.secondary) schedule(m.edit(), m.env.now, firstPause);
}

/** Gives the verdict on the relay's roster r. */
function judge(m: Core, f: Fetch, { roster: r, logKeys, recorded = false }: Fetched): void {
  const [s, c] = [m.state!, m.sync];
  if (!isJoined(s) || (!isHosted(s) && r === undefined)) return c.conclude('missing');
  const own = s.roster!;
  if (isHosted(s) && own.relay !== m.env.relay) {
    c.theirs = r;
    return c.conclude('elsewhere');
  }
  if (r === undefined) return c.conclude('missing');
  if (isSameRoster(r, own)) return judgeKeys(m, f, recorded);
  c.conclude('behind');
  c.theirs = r;
  if (!isAdmin(s, m.self)) return;
  m.edit().ledger = merge(s.ledger, m.self, own, r, departures(s.ledger, own, r));
  // The repair's key block must open the relay's logs.
  if (isAdmin(s, r.signer)) m.edit().logKeys = withLogKeys(s.logKeys, logKeys);
}

/** Concludes that the rosters are the same, unless another fetch can bring keys that the client lacks. */
function judgeKeys(m: Core, f: Fetch, isRecorded: boolean): void {
  const [s, c] = [m.state!, m.sync];
  if (f.whole && s.lacksLogKeys && hasKey(s) && !f.candidates.some((key) => key.equals(latest(s)))) {
    c.checked = c.whole = true; // the key has come meanwhile
  } else if (f.whole) {
    c.conclude('same');
    if (s.lacksLogKeys && hasKey(s)) m.edit().lacksLogKeys = false; // there are no more to be had
  } else if (isRecorded && !f.joined && hasKey(s) && !s.lacksLogKeys && !isAdmin(s, m.self)) {
    c.conclude('same'); // a new device may have many groups to fetch, so the whole block waits until it is due
  } else if (lacksBlock(m) || s.lacksLogKeys || !hasKey(s)) {
    c.checked = true;
    c.whole = f.have === undefined && !f.invitation;
  } else {
    c.conclude('same');
  }
}

/** Adopts a roster from the relay that is not older than the client's. */
export function takeRoster(m: Core, e: Fetched): void {
  const r = e.roster!;
  m.owner = r.owner;
  m.id = r.group;
  if (!isJoined(m.state)) {
    const invitation = m.waiting.find(({ letter }) => letter?.kind === 'changedSignal' && isAdminOf(r, letter.peer));
    const offer = { ...e, roster: withoutBlock(r), logKeys: e.logKeys.slice(-1), complete: false }; // a stranger must not cost much
    if (e.recorded && m.state === undefined && !m.invite.deciding && !isRefusing(m)) m.replace(newState(m.owner));
    else if (!join(m, offer, invitation?.letter!.peer ?? r.signer, r)) return;
  }
  adopt(m, r, e.key, e.logKeys);
  if (e.complete && m.state!.lacksLogKeys) m.edit().lacksLogKeys = false;
}

/** Makes an accepted roster the client's, and notes who has to be told of it. */
export function adopt(m: Core, r: SignedRoster, key: GroupKey | undefined, logKeys: LogKeys): void {
  const before = { ...m.state! };
  const isKnown = isSameRoster(before.roster, r);
  const hasNewLogKeys = () => r.relay !== undefined && withLogKeys(before.logKeys, logKeys).length > before.logKeys.length;
  if (isKnown && r.keyBlock.length <= before.roster!.keyBlock.length && (key === undefined || hasKey(before)) && !hasNewLogKeys()) return;
  adoptRoster(m.edit(), m.self, r, key, logKeys, m.env.now);
  if (!isKnown) {
    m.sync.presented = false;
    hasten(m);
  }
  if (isToAnnounce(m, before, r)) announce(m, before);
}

/** Shortens the pause before the next retry, because a new roster may need other answers. */
function hasten(m: Core): void {
  const { retryAt, retryPause } = m.state!;
  if (retryPause > firstPause && isHosted(m.state)) schedule(m.edit(), retryAt - retryPause, firstPause);
}

/** Returns undefined if the relay has the client's roster, and otherwise why it has not. */
export function verdictError(m: Core): SottoError | undefined {
  const c = m.sync;
  if (hasEnded(m.state) || c.isUnlisted) return groupError('removed');
  switch (c.verdict) {
    case 'failed':
      return c.err;
    case 'elsewhere':
      return moved(m) ?? groupError('otherRelay');
    case 'behind':
      return groupError('behind');
    case 'missing':
      return groupError(isHosted(m.state) && (c.presented || c.repairs > 0) ? 'removed' : 'notHosted');
    default:
      return hasOutdatedMove(m) ? groupError('outdatedMove') : undefined;
  }
}

/** Answers a call of `compare` whose verdict has come. */
export function serveCompare(m: Core): boolean {
  const w = m.takeWaiter(({ op }) => op === 'compare');
  if (w !== undefined) m.done(w.token, verdictError(m));
  return w !== undefined;
}
