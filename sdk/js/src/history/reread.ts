import { clockMargin, lastOf, type Position, type Progress, type Stamp, type Verdict } from './progress.js';

/**
 * Recognizes old entries when a reader has to begin again with the oldest one, as at a relay that was restored or that the
 * group has returned to. It goes by times for the runs that the cursor does not know (spec logs.md, "Gaps").
 */
export class Reread {
  /** Those of a partial cursor, the latest first, unless they are dated in the future. */
  private readonly read: Position[];
  private readonly future = Date.now() + clockMargin; // later times come from a wrong clock
  hasOld = false; // an entry has been dropped

  /** `seq` is that of the lost anchor. `leading` says that this is a feed, and that no entry has been new yet. */
  constructor(readonly seq: bigint, public leading: boolean, { partial, recent }: Progress) {
    this.read = partial ? recent.filter((p) => p.time <= this.future) : [];
  }

  /** Says whether an entry comes before the place that the reader had reached. */
  covers(seq: bigint, stamp: Stamp, verdict: Verdict, progress: Progress): boolean {
    // The seq of another relay's anchor says nothing, so the first entries may be old whatever their seq.
    const isBeforeAnchor = seq <= this.seq;
    if (!isBeforeAnchor && !this.leading) return false;
    if (verdict === 'suspect') return true;
    if (followsKnown(progress, stamp)) return false;
    const horizon = progress.recent.find((p) => p.author === stamp.author)?.horizon ?? 0;
    if (stamp.time < horizon && horizon <= this.future) return true; // not suspect if the author's latest was sent late
    const oldest = this.read.at(-1);
    if (oldest === undefined) return false;
    // What is left are the entries before the cursor began, which are older than all that it has. The author's own
    // positions allow for a slow clock.
    const own = this.read.filter((p) => p.author === stamp.author);
    const began = Math.min(oldest.time, ...own.map((p) => p.time));
    return stamp.time < began || (isBeforeAnchor && stamp.time === began);
  }

  /** Returns what is left after a new entry. A feed that begins with one has no old ones. */
  afterNew(): Reread | undefined {
    if (this.leading && !this.hasOld) return undefined;
    this.leading = false;
    return this;
  }
}

function followsKnown(progress: Progress, { run, previous }: Stamp): boolean {
  if (lastOf(progress, run) !== 0) return true;
  if (previous === undefined) return false;
  const last = lastOf(progress, previous.run);
  return last !== 0 && last <= previous.number;
}
