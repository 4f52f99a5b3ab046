// Waiting that an AbortSignal or a timer can end.

import { onAbort } from '../util/abort.js';

/** A condition variable. */
export class Condition {
  private readonly waiters = new Set<() => void>();

  /** Resolves at the next `notify`, or after `ms`. Rejects with the reason of the signal. */
  wait(signal?: AbortSignal, ms = Infinity): Promise<void> {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const wake = (): void => {
        this.waiters.delete(wake);
        clearTimeout(timer);
        unwatch();
        if (signal?.aborted) reject(signal.reason);
        else resolve();
      };
      const timer = ms === Infinity ? undefined : startTimer(wake, ms);
      const unwatch = onAbort(signal, wake);
      this.waiters.add(wake);
    });
  }

  notify(): void {
    for (const wake of this.waiters) wake();
  }
}

export type Timer = ReturnType<typeof setTimeout>;

/** Like setTimeout, which would fire at once for a delay of more than 24 days. */
export function startTimer(f: () => void, ms: number): Timer {
  return setTimeout(f, Math.min(Math.ceil(ms), 2 ** 31 - 1));
}
