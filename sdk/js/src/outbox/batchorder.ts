import { anySignal } from '../util/abort.js';
import { SottoError } from '../errors.js';
import type { Pending } from './message.js';
import { isLackOfRoom } from './refusal.js';

/**
 * The letters of one batch for one recipient. Once one of them has failed for lack of room, no further letter is queued.
 * Otherwise a later letter would overtake the failed letter as soon as there is room.
 */
export class BatchOrder {
  private readonly refused = new AbortController();
  /** For the letters that have yet to be queued. */
  readonly signal: AbortSignal;

  constructor(signal: AbortSignal | undefined) {
    this.signal = signal ? anySignal([this.refused.signal, signal]) : this.refused.signal;
  }

  watch(p: Pending): void {
    p.watchers.add(() => p.status === 'queued' && this.fail(p.error));
  }

  fail(error: unknown): void {
    if (error instanceof SottoError && isLackOfRoom(error)) this.refused.abort(error);
  }
}
