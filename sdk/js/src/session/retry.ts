import { anySignal } from '../util/abort.js';
import { onEvents } from '../util/events.js';
import { sleep } from '../util/timers.js';

const stableConnection = 1000; // a connection that lasted this long resets the backoff

/** The pauses between attempts to connect. */
export class Retry {
  private attempts = 0;
  private failedSessions = 0;
  private outage: number | undefined; // when they began
  private over: AbortController | undefined; // ends a pause

  /** Before attempt n, from 0, one waits a random time of at most min·2ⁿ and max ms. */
  constructor(readonly min = 500, readonly max = 30_000) {}

  /**
   * Returns the next pause, after a connection that lasted so many ms. It is random, so that clients that lost
   * their relay together don't come back together. Above `min` it is at most half as long as the outage has lasted.
   */
  next(lasted: number): number {
    if (lasted >= Math.min(this.max, stableConnection)) this.reset();
    this.outage ??= Date.now();
    const limit = Math.min(this.max, Math.max(this.min, (Date.now() - this.outage) / 2));
    return Math.random() * Math.min(limit, this.min * 2 ** Math.min(this.attempts++, 30));
  }

  /**
   * Like `next`, after a session that the relay has ended with `internal`. Each login makes work for its failing database, so
   * these pauses are longer: by default 2 to 4 s at first.
   */
  nextAfterFailure(lasted: number): number {
    if (lasted >= this.max) this.failedSessions = 0;
    const limit = Math.min(this.max, 8 * this.min * 2 ** Math.min(this.failedSessions++, 30));
    return limit * (1 + Math.random()) / 2;
  }

  reset(): void {
    this.attempts = 0;
    this.outage = undefined;
  }

  /** Waits so many ms, or until the signal is aborted, or somebody is in a hurry: a browser that is online again. */
  async pause(ms: number, signal: AbortSignal): Promise<void> {
    const over = (this.over = new AbortController());
    const stop = onEvents(['online'], () => over.abort());
    await sleep(ms, anySignal([over.signal, signal])).catch(() => undefined);
    stop();
  }

  /** Ends a pause. */
  hurry(): void {
    this.over?.abort();
  }
}
