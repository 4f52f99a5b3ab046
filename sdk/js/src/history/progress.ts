// What a reader remembers of the writers' sequences, and what it concludes (spec logs.md, "Cursors" and "Gaps").

export const maxRuns = 1024; // in all
export const maxRecent = 512;
const spareRuns = 8; // recent runs beyond one for each author

// Processes that post at once reach the relay in another order than that of their times, and an entry that is older
// than a forgotten run looks like a repeat. So a feed has more spare runs while they are young.
export const burstRuns = 64;
const burstTime = 10_000; // ms

// A feed's cursor has older runs only if it was saved in version 1. It drops so many for each new run.
const olderRunsDropped = 4;
const olderRunsKept = 16;

/** A writer has at most this many unconfirmed entries. */
export const windowEntries = 256;

/** By how much the clocks of a writer and of a snapshot's maker may differ, in ms. */
export const clockMargin = 5 * 60_000;

/** A number within a run, which is named in hex. The name includes the author, so that nobody can use up another's numbers. */
export interface Counter {
  run: string;
  number: number;
}

/** The last entry that was read of a run. Times are in ms, by the author's clock. */
export interface Position extends Counter {
  author: string; // the beginning of its key
  time: number;
  /** Zero unless runs of the author were forgotten, and then just after their youngest entry. Only that of the author's latest position counts. */
  horizon: number;
}

/** What places an entry in its author's sequence. */
export interface Stamp extends Omit<Position, 'horizon'> {
  previous?: Counter & { time: number };
  fresh: boolean; // the entry has not been sent before
}

/** It is not modified. */
export interface Progress {
  recent: Position[]; // the latest first
  older: Counter[]; // likewise; runs whose authors are not remembered
  claimed: number; // the time of the snapshot from which `older` was taken, or zero
  partial: boolean; // the log has had entries before those that are remembered
}

export type Verdict = 'inOrder' | 'unverified' | 'afterGap' | 'repeated' | 'suspect';

/** Returns the entry that must precede one whose run is unknown to its reader. */
export function needs(s: Stamp): Counter | undefined {
  return s.number > 1 ? { run: s.run, number: s.number - 1 } : s.previous;
}

/** Returns the last number that was read of a run, or zero. */
export function lastOf(p: Progress, run: string): number {
  return (p.recent.find((c) => c.run === run) ?? p.older.find((c) => c.run === run))?.number ?? 0;
}

/** Says how an entry continues what has been read. */
export function judge(p: Progress, s: Stamp): Verdict {
  const last = lastOf(p, s.run);
  if (s.number <= last) {
    // A snapshot may overstate a number. Only an entry that was resent can be both in it and after it.
    const isClaim = p.claimed !== 0 && !p.recent.some((c) => c.run === s.run);
    return isClaim && (s.fresh || last - s.number >= windowEntries || s.time > p.claimed + clockMargin) ? 'suspect' : 'repeated';
  }
  if (last === 0) return judgeUnknownRun(p, s);
  return s.number > last + 1 ? 'afterGap' : 'inOrder';
}

function judgeUnknownRun(p: Progress, s: Stamp): Verdict {
  const { previous } = s;
  const read = previous ? lastOf(p, previous.run) : 0;
  if (previous && read !== 0 && read < previous.number) return 'afterGap';
  if (s.number === 1 && read === previous?.number) return 'inOrder'; // had it been read, that run would have been forgotten first
  return judgeByTime(p, s, read);
}

/** `read` is the last number that was read of the predecessor's run, or zero. */
function judgeByTime(p: Progress, s: Stamp, read: number): Verdict {
  const { previous } = s;
  const own = p.recent.filter((c) => c.author === s.author);
  const { horizon, time } = own[0] ?? { horizon: 0, time: 0 };
  if (s.time < Math.min(horizon, time)) return 'suspect'; // or a writer whose clock was set back would seem to repeat itself
  if (s.number === 1 && (!previous || read !== 0)) return 'inOrder';
  if (!p.partial && horizon === 0) return 'afterGap';
  return own.length > 0 && previous && read === 0 && previous.time > (horizon || own.at(-1)!.time) ? 'afterGap' : 'unverified';
}

/**
 * Returns the progress after an entry. To stay small, that of a feed forgets runs of the author who has the most. That
 * of a document keeps them, because its snapshots must list them.
 */
export function advance(p: Progress, { run, number, author, time }: Stamp, isFeed: boolean): Progress {
  const horizon = p.recent.find((c) => c.author === author)?.horizon ?? 0;
  const recent = [{ run, number, author, time, horizon }, ...p.recent.filter((c) => c.run !== run)];
  if (recent.length === p.recent.length) return { ...p, recent };

  const older = p.older.filter((c) => c.run !== run);
  let { partial } = p;
  for (let at = surplus(recent, isFeed); at >= 0; at = surplus(recent, isFeed)) {
    const gone = recent.splice(at, 1)[0]!;
    const i = recent.findIndex((c) => c.author === gone.author);
    if (!isFeed) older.unshift({ run: gone.run, number: gone.number });
    else if (i < 0) partial = true;
    else recent[i] = { ...recent[i]!, horizon: Math.max(recent[i]!.horizon, Math.min(gone.time + 1, 2 ** 48 - 1)) };
  }
  const keep = Math.min(maxRuns - recent.length, isFeed ? Math.max(olderRunsKept, older.length - olderRunsDropped) : maxRuns);
  return { recent, older: older.slice(0, keep), claimed: p.claimed, partial: partial || older.length > keep };
}

/** Returns the index of the position that has to go, or -1. */
function surplus(recent: Position[], isFeed: boolean): number {
  const runs = new Map<string, number>();
  let [most, index] = [0, 0];
  for (const [i, { author }] of recent.entries()) {
    const n = (runs.get(author) ?? 0) + 1;
    runs.set(author, n);
    if (n >= most) [most, index] = [n, i];
  }
  const spare = isFeed && recent[index]!.time + burstTime > recent[0]!.time ? burstRuns : spareRuns;
  return recent.length <= Math.min(runs.size + spare, maxRecent) ? -1 : index;
}

/** Reports whether all that was read up to `other` is in a snapshot with the progress `p`. */
export function includes(p: Progress, other: Progress): boolean {
  return [...other.recent, ...other.older].every(({ run, number }, i) => {
    const last = lastOf(p, run);
    const forgotten = last === 0 && i > 0 && p.partial;
    return last >= number || forgotten;
  });
}
