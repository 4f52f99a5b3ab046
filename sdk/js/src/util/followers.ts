import { aFunction, check } from './check.js';
import { asError, type SottoError } from '../errors.js';
import type { Off } from './events.js';

/**
 * Listeners whose events are derived from a state instead of queued. Each is called once at a
 * time, and a slow one misses intermediate states, so it holds no more than what it was last told.
 */
export class Followers {
  private readonly all = new Set<() => void>();
  private closed = false;

  constructor(private readonly onError: (err: SottoError) => void) {}

  /** Calls f with the values of `news`, soon and after each change. `news` yields what f has not been told yet. */
  add<T>(news: () => Iterable<T>, f: (value: T) => unknown): Off {
    check('the listener', f, aFunction);
    let stale = false;
    let running = false;
    const run = async (): Promise<void> => {
      while (stale) {
        stale = false;
        for (const value of news()) {
          if (!this.all.has(wake)) return;
          try {
            await f(value);
          } catch (err) {
            this.onError(asError(err));
          }
        }
      }
      running = false;
    };
    const wake = (): void => {
      stale = true;
      if (!running) queueMicrotask(() => void run());
      running = true;
    };
    if (!this.closed) this.all.add(wake);
    wake();
    return () => void this.all.delete(wake);
  }

  /** Like `add`, for a state that is one value. */
  addForValue<T>(current: () => T, f: (value: T) => unknown): Off {
    let told: T | undefined;
    return this.add(() => (told === current() ? [] : [(told = current())]), f);
  }

  changed(): void {
    for (const wake of this.all) wake();
  }

  close(): void {
    this.closed = true;
    this.all.clear();
  }
}
