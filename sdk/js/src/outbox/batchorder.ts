import { anySignal } from '../util/abort.js';
import type { Outbox, Pending } from './outbox.js';

/**
 * The letters of one batch for one recipient. Once its inbox has had no room for one of them, the later ones fail too.
 * Otherwise they would overtake the refused one as soon as there is room.
 */
export class BatchOrder {
  private readonly letters: Pending[] = [];
  private readonly refused = new AbortController();
  /** For the letters that have yet to be queued. */
  readonly signal: AbortSignal;

  constructor(private readonly outbox: Outbox, signal: AbortSignal | undefined) {
    this.signal = signal ? anySignal([this.refused.signal, signal]) : this.refused.signal;
  }

  add(p: Pending): void {
    const count = this.letters.push(p);
    p.watchers.add(() => {
      const { error } = p;
      const isFull = error?.code === 'quota' || error?.code === 'inbox-full';
      if (!isFull || this.refused.signal.aborted) return;
      this.refused.abort(error);
      for (const later of this.letters.slice(count)) {
        if (later.status === 'queued') this.outbox.fail(later, error);
      }
    });
  }
}
