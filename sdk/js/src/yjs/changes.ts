import { untilAborted } from '../util/abort.js';

/** Lets tasks wait for conditions on a state whose changes are announced. */
export class Changes {
  private readonly waiting = new Set<() => void>();

  notify(): void {
    if (this.waiting.size === 0) return;
    for (const wake of this.waiting) wake();
    this.waiting.clear();
  }

  /** Waits until a condition holds. It rejects with the reason of the signal. */
  async until(holds: () => unknown, signal: AbortSignal): Promise<void> {
    while (!holds()) {
      let wake!: () => void;
      await untilAborted(new Promise<void>((resolve) => this.waiting.add((wake = resolve))), signal).finally(() => this.waiting.delete(wake));
    }
  }
}
