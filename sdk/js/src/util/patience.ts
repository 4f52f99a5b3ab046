// Repeats work after a failure that may pass, such as that of a database.

import { anySignal, untilAborted } from './abort.js';
import { asError, SottoError } from '../errors.js';

const firstPause = 500;
const maxPause = 16_000;

/** The most incoming letters that are being handled again. Each takes room in the relay's window of 256. */
const maxLetters = 64;

/** Reports whether another attempt may succeed. `asError` gives the failure of a Storage the code `internal` too. */
export function mayPass(err: unknown): boolean {
  return err instanceof SottoError && (err.code === 'internal' || err.code === 'overloaded');
}

/** The pauses after the first of a series of failures. */
export class Backoff {
  private limit = firstPause;

  /** Only the pauses count against `timeLeft`, so the time without a connection does not. */
  constructor(private timeLeft: number, private readonly life: AbortSignal) {}

  /** Whether a further failure is final. */
  get isOver(): boolean {
    return this.timeLeft <= 0 || this.life.aborted;
  }

  /** Waits until the next attempt is due, the signal is aborted or the client stops. It never rejects. */
  async pause(signal?: AbortSignal): Promise<void> {
    const ms = Math.min(this.limit * (1 + Math.random()) / 2, this.timeLeft);
    this.limit = Math.min(2 * this.limit, maxPause);
    let timer: ReturnType<typeof setTimeout> | undefined;
    const due = new Promise((resolve) => (timer = setTimeout(resolve, ms)));
    await untilAborted(due, signal ? anySignal([signal, this.life]) : this.life).catch(() => undefined);
    clearTimeout(timer);
    this.timeLeft -= ms;
  }
}

/** The option `retryTimeout`. There has to be a limit, since a relay's policy may refuse for good with `internal`. */
export class Patience {
  private readonly life = new AbortController();
  private letters = 0;

  constructor(private readonly timeout = 120_000) {}

  get isEnabled(): boolean {
    return this.timeout > 0;
  }

  /** Begins a series of failures. */
  backoff(atMost = Infinity): Backoff {
    return new Backoff(Math.min(this.timeout, atMost), this.life.signal);
  }

  /** Calls f until it succeeds, fails for good, or the time is over. */
  async repeat<T>(f: () => Promise<T>, signal?: AbortSignal): Promise<T> {
    for (let backoff: Backoff | undefined; ;) {
      try {
        return await f();
      } catch (err) {
        backoff ??= this.backoff();
        if (!mayPass(asError(err)) || backoff.isOver) throw err;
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
      if (!mayPass(asError(err)) || this.letters >= maxLetters || !this.isEnabled) throw err;
    }
    this.letters++;
    await this.repeat(handle).finally(() => this.letters--);
  }

  close(reason: SottoError): void {
    this.life.abort(reason);
  }
}
