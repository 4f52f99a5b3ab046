import { untilAborted } from './abort.js';

/** Lets tasks wait for conditions on a state whose changes are announced. */
export class Changes {
  private readonly waiting = new Set<() => void>();

  notify(): void {
    if (this.waiting.size === 0) return;
    for (const wake of this.waiting) wake();
    this.waiting.clear();
  }

  /** Waits for the next change. It rejects with the reason of the signal. */
  next(signal?: AbortSignal): Promise<void> {
    let wake!: () => void;
    const changed = new Promise<void>((resolve) => this.waiting.add((wake = resolve)));
    return signal ? untilAborted(changed, signal).finally(() => this.waiting.delete(wake)) : changed;
  }

  /** Waits until a condition holds. It rejects with the reason of the signal. */
  async until(holds: () => unknown, signal: AbortSignal): Promise<void> {
    while (!holds()) await this.next(signal);
  }
}
