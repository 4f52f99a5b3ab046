// Anybody can put any key on a roster, so fetching the rosters of invitations has an allowance (spec groups.md, "Invitations").
// Those that are accepted cost nothing.

import { type Bytes, equal } from '../util/bytes.js';
import { Turns } from '../util/turns.js';

const burst = 64 << 10; // bytes
const rate = 1024 / 1000; // bytes a ms
/** How many fetches run at a time. Each may overdraw the allowance. */
const maxFetches = 4;
/** So many rows are always fetched, since a stranger's signals may have used up the allowance. */
const exemptRanks = 4;
/** The next login lists the others again. */
const maxPostponed = 1024;
/** The time between resumed fetches, in ms, in which the earlier one can be charged. */
const resumePause = 10;

/** A group to be fetched. Those of lower rank come first; it is zero if a signal has reported the group. */
export interface Invitation {
  address: Bytes;
  rank: number;
}

/** Paces the fetches of invitations. */
export class Invitations {
  private readonly turns = new Turns();
  private started = 0;
  private spent = 0; // of the allowance, at the time `since`
  private since = 0;
  private postponed: Invitation[] = []; // the next first
  private timer: ReturnType<typeof setTimeout> | undefined;

  /** `resume` is called for a postponed group when the allowance permits. */
  constructor(private readonly resume: (invitation: Invitation) => void) {}

  /** Runs a fetch when there is a slot for it. */
  inTurn(f: () => Promise<void>): Promise<void> {
    return this.turns.run(String(this.started++ % maxFetches), f);
  }

  /** Adds to what has been spent. A negative size is a refund. */
  charge(size: number): void {
    this.spent = Math.max(0, this.spentNow() + size);
    this.since = performance.now();
    this.schedule();
  }

  /**
   * Reports whether the allowance is used up, and in that case remembers an invitation for later. It goes before others of its
   * rank, so that a new one need not wait for a stranger's old ones.
   */
  postpone({ address, rank }: Invitation): boolean {
    if (this.wait() <= 0 || (rank > 0 && rank <= exemptRanks)) return false;
    const earlier = this.postponed.find((other) => equal(other.address, address));
    const all = [{ address, rank: rank || (earlier?.rank ?? 0) }, ...this.postponed.filter((other) => other !== earlier)];
    all.sort((a, b) => a.rank - b.rank);
    this.postponed = all.slice(0, maxPostponed);
    this.schedule();
    return true;
  }

  /** Forgets the postponed groups, because the connection has ended. */
  clear(): void {
    this.postponed = [];
    this.schedule();
  }

  private spentNow(): number {
    return Math.max(0, this.spent - (performance.now() - this.since) * rate);
  }

  /** Returns the time until something is left of the allowance, in ms. */
  private wait(): number {
    return (this.spentNow() + 1 - burst) / rate;
  }

  private schedule(): void {
    clearTimeout(this.timer);
    if (this.postponed.length === 0) return;
    this.timer = setTimeout(() => {
      if (this.wait() <= 0) this.resume(this.postponed.shift()!);
      this.schedule();
    }, Math.max(this.wait(), resumePause));
  }
}
