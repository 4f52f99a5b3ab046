// Reads the relay's list of groups in one session, and again if a failure may have made the client miss one.

import { asError, type SottoError } from '../errors.js';
import { type Backoff, mayPass, type Patience } from '../util/patience.js';

export class Lister {
  private backoff: Backoff | undefined;
  private isDue = false;

  constructor(
    private readonly list: () => Promise<void>, private readonly session: AbortSignal,
    private readonly options: { patience: Patience; onError(err: SottoError): void },
  ) {}

  /** Makes one attempt. It never rejects. */
  async run(): Promise<void> {
    try {
      await this.list();
    } catch (err) {
      if (this.session.aborted) return;
      this.options.onError(asError(err));
      this.repeatAfter(asError(err));
    }
  }

  repeatAfter(err: SottoError): void {
    if (mayPass(err)) this.repeat();
  }

  repeat(): void {
    if (this.isDue) return;
    this.backoff ??= this.options.patience.backoff();
    if (this.backoff.isOver) return;
    this.isDue = true;
    void this.backoff.pause(this.session).then(async () => {
      this.isDue = false;
      if (!this.session.aborted) await this.run();
    });
  }
}
