import { SottoError } from '../errors.js';

/**
 * What became of a call that failed.
 *
 * - `not-delivered`: the handler has not run and never will, so the call may be repeated
 * - `unknown`: the handler may have run, or may still run
 * - `remote-error`: the handler ran and failed
 */
export type CallOutcome = 'not-delivered' | 'unknown' | 'remote-error';

const remarks = { 'not-delivered': 'the call was not delivered', unknown: 'the outcome of the call is unknown', 'remote-error': 'reported by the handler' };

/** The error of a call. Its `code` says why it failed, and is `internal` for a remote error. */
export class CallError extends SottoError {
  override readonly outcome: CallOutcome;
  /** The text of a remote error. It comes from the peer. */
  readonly remoteMessage: string | undefined;

  /** @internal */
  constructor(outcome: CallOutcome, reason: SottoError, cause: unknown = reason) {
    const text = reason.message.replace(`${reason.code}: `, '');
    super(reason.code, `${text} (${remarks[outcome]})`, reason.byRelay);
    this.outcome = outcome;
    this.cause = cause;
    this.remoteMessage = outcome === 'remote-error' ? text : undefined;
  }
}
