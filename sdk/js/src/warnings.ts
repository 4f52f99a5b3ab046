// Trouble that whoever runs a client should hear of, even if the application does not ask.

import type { SottoError } from './errors.js';

/** For so many ms a client may be without a relay before it says so. */
const quietTime = 10_000;

/** The value of the event `warning`. */
export interface Warning {
  /**
   * - `offline`: there has been no relay for 10 s; it is said once
   * - `online`: that is over
   * - `dropped`: the client has stopped with queued messages that no storage keeps
   */
  kind: 'offline' | 'online' | 'dropped';
  /** A sentence for a log. */
  message: string;
  /** The cause. */
  error: SottoError;
}

/** Reports the beginning and the end of a long time without a relay. */
export class OfflineWarning {
  private since: number | undefined;
  /** This is set once the outage has been reported. */
  private cause: SottoError | undefined;

  constructor(private readonly warn: (warning: Warning) => void) {}

  /** Takes the values of the event `disconnected`. */
  down(error: SottoError, retryIn = Infinity): void {
    if (this.cause !== undefined) return;
    if (retryIn === Infinity) { // the client is not trying
      this.since = undefined;
      return;
    }
    this.since ??= Date.now();
    if (Date.now() - this.since < quietTime) return;
    this.cause = error;
    this.warn({ kind: 'offline', message: `the client cannot reach the relay, and keeps trying (${error.message})`, error });
  }

  up(): void {
    const { since, cause } = this;
    this.since = undefined;
    this.cause = undefined;
    if (cause === undefined) return;
    const seconds = Math.round((Date.now() - since!) / 1000);
    this.warn({ kind: 'online', message: `the client is connected to the relay, after ${seconds} s without it`, error: cause });
  }
}
