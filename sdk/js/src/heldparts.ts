import type { Delivery, Outcome } from './inbox.js';
import { isStoredFirst } from './wire/frame.js';

/** More parts than a relay stores for one sender by default. Further parts are settled when they come again. */
const maxHeld = 1024;

/**
 * The parts of one transfer that stay at the relay until the transfer has ended. This client
 * keeps no parts across a restart, and their sender may be gone (spec native.md, "Files for an
 * absent recipient").
 */
export class HeldParts {
  private readonly parts = new Map<string, Delivery>();
  private outcome: Outcome = 'skip';

  /** onDropped is called once, if parts are discarded that their sender had left at the relay. */
  constructor(private onDropped: (() => void) | undefined) {}

  has(part: Delivery): boolean {
    return this.parts.has(part.key);
  }

  /** Leaves a part at the relay or, if the transfer has ended, treats it like the others. */
  async add(part: Delivery): Promise<void> {
    if (this.outcome === 'skip' && this.parts.size < maxHeld) this.parts.set(part.key, part);
    if (this.outcome === 'discard' && isStoredFirst(part.frame)) {
      this.onDropped?.();
      this.onDropped = undefined;
    }
    await part.settle(this.outcome);
  }

  /** Discards the parts at the sender's request, which needs no notice. */
  cancel(): Promise<void> {
    this.onDropped = undefined;
    return this.release('discard');
  }

  /** Ends the transfer. */
  async release(outcome: 'take' | 'discard'): Promise<void> {
    if (this.outcome !== 'skip') return;
    this.outcome = outcome;
    const parts = [...this.parts.values()];
    this.parts.clear();
    await Promise.all(parts.map((part) => this.add(part)));
  }
}
