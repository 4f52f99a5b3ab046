// Limits the letters in flight while channels use the connection too (docs/spec/channel.md, "Loss").
// Letters that filled the queues of a slow link would delay records until their channels time out.

import type { Pending } from './message.js';
import { untilAborted } from '../util/abort.js';

const minShare = 32 << 10;
// A receipt is prompt if it takes at most twice as long as the fastest one, up to maxRoundTrip, plus
// queueAllowance. Times are in ms.
const maxRoundTrip = 1000;
const queueAllowance = 250;

export class LetterShare {
  /** The size of the letters that were sent and have no receipt yet. */
  bytes = 0;

  private readonly flight = new Map<Pending, { size: number; sentAt: number; onChange: () => void }>();
  private share = minShare;
  private fastest = Infinity;
  private wake: (() => void) | undefined;

  /** Begins a new connection. */
  reset(): void {
    for (const p of this.flight.keys()) this.remove(p);
    this.share = minShare;
    this.fastest = Infinity;
  }

  /** Waits until a letter of this size may be sent. A single one may have any size. */
  async room(size: number, signal: AbortSignal): Promise<void> {
    while (this.bytes > 0 && this.bytes + size > this.share) {
      await untilAborted(new Promise<void>((resolve) => (this.wake = resolve)), signal);
    }
  }

  /** Counts a letter until its receipt arrives or it fails. */
  sent(p: Pending, now: number): void {
    this.remove(p); // a resealed letter is sent twice
    const size = p.frame.payload.length;
    const onChange = (): void => {
      if (p.error !== undefined) this.remove(p);
    };
    p.watchers.add(onChange);
    this.flight.set(p, { size, sentAt: now, onChange });
    this.bytes += size;
  }

  /** Notes a receipt. */
  confirmed(p: Pending, now: number): void {
    const letter = this.flight.get(p);
    if (letter === undefined) return;
    this.remove(p);
    this.adjust(letter.size, now - letter.sentAt);
  }

  /**
   * Adjusts the share for the receipt of a letter that no longer counts against it. The share grows while receipts are prompt,
   * and shrinks otherwise.
   */
  adjust(size: number, took: number): void {
    this.fastest = Math.min(this.fastest, took);
    const isSlow = took > Math.min(2 * this.fastest, maxRoundTrip) + queueAllowance;
    if (isSlow) this.share = Math.max(minShare, this.share - size / 2);
    else if (this.bytes + size >= this.share / 2) this.share += size;
    this.wake?.();
  }

  private remove(p: Pending): void {
    const letter = this.flight.get(p);
    if (letter === undefined) return;
    p.watchers.delete(letter.onChange);
    this.flight.delete(p);
    this.bytes -= letter.size;
    this.wake?.();
  }
}
