import { onAbort } from '../util/abort.js';
import { startTimer, type Timer } from '../channel/waiting.js';
import { SottoError } from '../errors.js';

/** A signal that is aborted with its parent, or with `timeout` after some ms. */
export class Deadline {
  private readonly controller = new AbortController();
  readonly signal: AbortSignal = this.controller.signal;
  private readonly unwatch: () => void;
  private timer: Timer | undefined;

  constructor(ms: number, parent: AbortSignal | undefined) {
    this.unwatch = onAbort(parent, () => this.controller.abort(parent!.reason));
    if (parent?.aborted) this.controller.abort(parent.reason);
    this.reset(ms);
  }

  reset(ms: number): void {
    const expire = (): void => this.controller.abort(new SottoError('timeout', 'the peer did not answer in time'));
    clearTimeout(this.timer);
    if (ms > 0) this.timer = startTimer(expire, ms);
    else expire();
  }

  release(): void {
    clearTimeout(this.timer);
    this.unwatch();
  }
}
