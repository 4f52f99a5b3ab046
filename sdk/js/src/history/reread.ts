import { clockMargin, type Position, type Progress, type Stamp, type Verdict } from './progress.js';

/**
 * Recognizes old entries when a reader has to begin again with the oldest one, as at a relay that was restored or that the
 * group has returned to. It goes by times for the runs that the cursor does not know (spec logs.md, "Gaps").
 */
export class Reread {
  /** Those of a partial cursor, the latest first, unless they are dated in the future. */
  private readonly read: Position[];

  /** `seq` is that of the lost anchor. `leading` says that this is a feed, and that no entry has been new yet. */
  constructor(readonly seq: bigint, public leading: boolean, { partial, recent }: Progress) {
    this.read = partial ? recent.filter((p) => p.time <= Date.now() + clockMargin) : [];
  }

  /** Says whether an entry comes before the place that the reader had reached. */
  covers(seq: bigint, stamp: Stamp, verdict: Verdict, isKnownRun: boolean): boolean {
    // The seq of another relay's anchor says nothing, so the first entries may be old whatever their seq.
    const isBeforeAnchor = seq <= this.seq;
    if (!isBeforeAnchor && !this.leading) return false;
    if (verdict === 'suspect') return true;
    // Clocks differ, so the author's own last entry is the best one to compare with.
    const last = this.read.find((p) => p.author === stamp.author) ?? this.read[0];
    if (isKnownRun || last === undefined) return false;
    return stamp.time < last.time || (isBeforeAnchor && stamp.time === last.time);
  }
}
