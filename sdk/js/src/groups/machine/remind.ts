// What a client does when time has passed.

import { fetch } from './compare.js';
import type { Core } from './core.js';
import { reasonOf } from './errors.js';
import { wouldLoseLogs } from './keywait.js';
import { conflicts, outranks, shownBy } from './ledger.js';
import { without } from './lists.js';
import { show, signal, tell } from './mail.js';
import {
  admins, day, errorOf, has, hasKey, isAdmin, isDue, isHosted, isJoined, needsRepair, postpone, schedule, type State,
} from './state.js';

/** Repeats what others have not answered, and fetches a key block that is due. It returns when it next has something to do, or zero. */
export function remind(m: Core): number {
  const [c, { now }] = [m.sync, m.env];
  if (m.secondary || m.env.status !== 'online' || !isJoined(m.state) || m.job !== undefined || !c.checked || c.finished < c.needed) return 0;
  retry(m);
  if (m.state!.blockDue !== 0 && c.verdict === 'same' && isDue(m.state!.blockDue, now)) {
    m.edit().blockDue = now + day;
    c.whole = true;
    c.request();
  }
  if (fetch(m)) return 0;
  const { blockDue, retryAt } = m.state!;
  return c.verdict === 'same' && blockDue !== 0 && (retryAt === 0 || blockDue < retryAt) ? blockDue : retryAt;
}

const isInviting = (s: State): boolean => !isHosted(s) && s.invited.length > 0;

function isSettled(m: Core): boolean {
  const [s, c] = [m.state!, m.sync];
  const differs = c.isDisputed() || c.verdict === 'missing' || (c.verdict === 'failed' && reasonOf(c.err) !== 'unsupported');
  return !(isHosted(s) && differs) && !isInviting(s) && errorOf(s) === undefined && !(isAdmin(s, m.self) && needsRepair(s)) && m.mail.failing.length === 0;
}

function retry(m: Core): void {
  const s = m.state!;
  if (isSettled(m)) {
    if (s.retryAt !== 0) schedule(m.edit(), 0, 0);
    return;
  }
  if (!isDue(s.retryAt, m.env.now)) return;
  const isRepeat = s.retryAt !== 0;
  postpone(m.edit(), m.env.now);
  m.mail.failing = [];
  if (isInviting(s)) tell(m, s.invited.map((i) => i.peer), true);
  askOthers(m);
  if (isRepeat && isHosted(s)) m.sync.retry();
}

/** Asks for a key that the client lacks, and shows the admins what they have missed. */
function askOthers(m: Core): void {
  const [s, c] = [m.state!, m.sync];
  const { roster, ledger } = s;
  if (isHosted(s) && c.verdict === 'same' && !hasKey(s)) {
    for (const key of [...s.members, m.owner]) if (key !== m.self && has(s, key)) signal(m, key, 'needKeySignal');
  }
  const mayRepair = isAdmin(s, m.self) && c.verdict !== 'elsewhere' && !wouldLoseLogs(m);
  if (m.owns() || mayRepair || roster === undefined) return;
  if (!isHosted(s)) signal(m, m.owner, 'askSignal');
  const listed = conflicts(ledger, roster);
  const shown = ledger.witnesses.filter((w) => outranks(w, roster) || shownBy(ledger, w).some(({ key }) => listed.includes(key)));
  if (isHosted(s) && c.isDisputed()) shown.push(roster);
  for (const admin of [...without(admins(s), [m.self]), m.owner]) for (const r of shown) show(m, admin, r);
}
