// Repeats work after a failure that may pass, such as that of a database.

import { anySignal } from './abort.js';
import { asError, SottoError } from '../errors.js';
import { sleep } from './timers.js';

const firstPause = 500;
const maxPause = 16_000;

/** How long a queued letter or log entry is tried, in ms. */
export const retryTime = 7 * 24 * 3600 * 1000;

/** The most incoming letters that are being handled again. Each takes room in the relay's window of 256. */
const maxLetters = 64;

/** Reports whether another attempt may succeed. `asError` gives the failure of a Storage the code `internal` too. */
export function mayPass(err: unknown): boolean {
  return err instanceof SottoError && (err.code === 'internal' || err.code === 'overloaded');
}

/** The pauses after the first of a series of failures. */
export class Backoff {
  private limit = firstPause;
  private paused = 0;

  /** Only the pauses count against the timeout, so time without a connection does not count. */
  constructor(public timeout: number, private readonly life: AbortSignal) {}

  /** Whether a further failure is final. */
  get isOver(): boolean {
    return this.paused >= this.timeout || this.life.aborted;
  }

  /** Waits until the next attempt is due, the signal is aborted or the client stops. It never rejects. */
  async pause(signal?: AbortSignal): Promise<void> {
    const ms = Math.min(Math.ceil(this.limit * (1 + Math.random()) / 2), this.timeout - this.paused);
    this.limit = Math.min(2 * this.limit, maxPause);
    await sleep(ms, signal ? anySignal([signal, this.life]) : this.life).catch(() => undefined);
    this.paused += ms;
  }
}

/** The option `retryTimeout`. There has to be a limit, since a relay's policy may refuse for good with `internal`. */
export class Patience {
  /** For how many ms a failure is tolerated. */
  readonly timeout: number;
  /** Like `timeout`, for queued letters and log entries. */
  readonly queuedTimeout: number;
  private readonly life = new AbortController();
  private letters = 0;

  constructor(retryTimeout?: number, durable = false) {
    this.timeout = retryTimeout ?? 120_000;
    this.queuedTimeout = durable ? retryTime : Math.min(retryTimeout ?? retryTime, retryTime);
  }

  /** Begins a series of failures. */
  backoff(atMost = Infinity): Backoff {
    return new Backoff(Math.min(this.timeout, atMost), this.life.signal);
  }

  /** Calls f until it succeeds, fails for good, or the time is over. */
  repeat<T>(f: () => Promise<T>, signal?: AbortSignal): Promise<T> {
    return this.repeatFor(this.timeout, mayPass, f, signal);
  }

  /** Like `repeat`, for a step of queueing a letter. A failure of the storage goes to the caller. */
  repeatQueued<T>(f: () => Promise<T>, signal?: AbortSignal): Promise<T> {
    return this.repeatFor(this.queuedTimeout, (err) => err.byRelay && mayPass(err), f, signal);
  }

  private async repeatFor<T>(
    timeout: number, isTemporary: (err: SottoError) => boolean, f: () => Promise<T>, signal?: AbortSignal,
  ): Promise<T> {
    for (let backoff: Backoff | undefined; ;) {
      try {
        return await f();
      } catch (err) {
        backoff ??= new Backoff(timeout, this.life.signal);
        if (!isTemporary(asError(err)) || backoff.isOver) throw err;
      }
      await backoff.pause(signal);
      signal?.throwIfAborted();
      this.life.signal.throwIfAborted();
    }
  }

  /** Like `repeat`, for the handling of a letter, which anybody may have sent. */
  async repeatLetter(handle: () => Promise<void>): Promise<void> {
    try {
      return await handle();
    } catch (err) {
      if (!mayPass(asError(err)) || this.letters >= maxLetters || this.timeout <= 0) throw err;
    }
    this.letters++;
    await this.repeat(handle).finally(() => this.letters--);
  }

  close(reason: SottoError): void {
    this.life.abort(reason);
  }
}
