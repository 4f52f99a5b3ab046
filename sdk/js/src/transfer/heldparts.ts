import type { Delivery, Outcome } from '../inbound/inbox.js';

/** More parts than a relay stores for one sender by default. Further parts are settled when they come again. */
const maxHeld = 1024;

/**
 * The parts of one transfer that stay at the relay until the transfer has ended. This client
 * keeps no parts across a restart, and their sender may be gone (spec native.md, "Files for an
 * absent recipient").
 */
export class HeldParts {
  private readonly parts = new Map<string, { part: Delivery; report: boolean }>();
  private outcome: Outcome = 'skip';

  /** onDropped is called once, if parts are discarded that were added with `report`. */
  constructor(private onDropped: (() => void) | undefined) {}

  get released(): boolean {
    return this.outcome !== 'skip';
  }

  has(part: Delivery): boolean {
    return this.parts.has(part.key);
  }

  /** Leaves a part at the relay or, if the transfer has ended, treats it like the others. */
  async add(part: Delivery, report: boolean): Promise<void> {
    if (this.outcome === 'skip' && this.parts.size < maxHeld) this.parts.set(part.key, { part, report });
    if (this.outcome === 'discard' && report) {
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
    if (this.released) return;
    this.outcome = outcome;
    const parts = [...this.parts.values()];
    this.parts.clear();
    await Promise.all(parts.map(({ part, report }) => this.add(part, report)));
  }
}
