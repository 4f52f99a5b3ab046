// The two ways in which transfers wait for each other, and end together.

import { onAbort } from '../util/abort.js';

/** The reason for aborting what nobody waits for any more. The default reason costs a stack trace. */
export const over = new Error('the transfer has ended');

/** Returns a controller that is also aborted with its parent. It must be aborted in the end, or the parent keeps it. */
export function childOf(parent: AbortSignal | undefined): AbortController {
  const child = new AbortController();
  if (parent?.aborted) child.abort(parent.reason);
  onAbort(child.signal, onAbort(parent, () => child.abort(parent!.reason)));
  return child;
}

/** Admits those who wait in the order of their arrival, as long as there is room. */
export class Gate {
  private inside = 0;
  private readonly waiting = new Set<() => void>();

  constructor(private readonly hasRoom: (inside: number) => boolean) {}

  /** Waits for room and calls f. What f does before its first `await` counts for the next caller's room. */
  run<T>(signal: AbortSignal, f: () => Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      signal.throwIfAborted();
      const unwatch = onAbort(signal, () => {
        this.waiting.delete(enter);
        reject(signal.reason);
      });
      const enter = (): void => {
        unwatch();
        this.inside++;
        f().finally(() => {
          this.inside--;
          this.admit();
        }).then(resolve, reject);
      };
      this.waiting.add(enter);
      this.admit();
    });
  }

  /** Must be called when there may be more room for another reason than that a caller has left. */
  admit(): void {
    for (const enter of this.waiting) {
      if (!this.hasRoom(this.inside)) return;
      this.waiting.delete(enter);
      enter();
    }
  }
}
