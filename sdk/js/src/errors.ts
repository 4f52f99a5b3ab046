import { detailOf, type ErrorDetail } from './wire/reasons.js';

/** The codes that relays have, by number (spec native.md, "Codes"). Index 0 is none. */
const relayCodes = [
  '', 'malformed', 'unsupported-version', 'not-authenticated', 'bad-signature', 'spoofed-sender',
  'too-large', 'rate-limited', 'overloaded', 'quota', 'inbox-full', 'storage-full', 'not-here',
  'not-in-room', 'invalid-topic', 'invalid-filter', 'retained-full', 'denied', 'replaced',
  'going-away', 'hop-limit', 'not-found', 'unknown-verb', 'expired', 'internal',
] as const;

/** The error codes of the relay protocol. An unknown number N becomes "code-N". */
export type RelayCode = Exclude<(typeof relayCodes)[number], ''> | `code-${number}`;

/**
 * The error codes that only the client produces.
 *
 * - `weak-key`: a key has small order, is not canonical, or is not on the curve
 * - `unopened`: decryption failed, or a stored file does not match its reference
 * - `unknown-key`: the message needs a key or cipher suite that its recipient does not have
 * - `key-mismatch`: the key of the relay, or of a json peer, differs from the pinned or remembered one
 * - `legacy-relay`: the relay supports only handshake v1, which is not allowed
 * - `legacy-session`: the operation is not available after handshake v1
 * - `card`: a contact's card is forged, rolled back, withheld or expired, or the contact's client cannot have one
 * - `identity`: an identity is damaged, or cannot be exported
 * - `disconnected`: there is no connection, or it ended before the answer
 * - `timeout`, `aborted`, `closed`: time ran out, the caller gave up, or the client was closed
 * - `refused`: a relay refused in the json dialect; the message contains its text
 * - `cancelled`: a file transfer was refused or cancelled, or the recipient discarded a message
 */
export type OwnCode =
  | 'weak-key' | 'unopened' | 'unknown-key' | 'key-mismatch' | 'legacy-relay' | 'legacy-session'
  | 'card' | 'identity' | 'disconnected' | 'timeout' | 'aborted' | 'closed' | 'refused' | 'cancelled';

/**
 * The error type of this package. Messages may contain public keys, but never secrets. An
 * aborted call rejects with the signal's reason instead, and errors of a Storage may be passed
 * on unchanged.
 */
export class SottoError extends Error {
  override readonly name = 'SottoError';

  /** Tells apart some causes that share a code. Use it instead of the message, which may change. */
  declare readonly detail?: ErrorDetail;

  /** It is `unknown` if the call may have taken effect in spite of this error, or may still take effect. */
  declare readonly outcome?: 'unknown' | 'not-delivered' | 'remote-error';

  /** `byRelay` is true if the error came from the relay. */
  constructor(readonly code: RelayCode | OwnCode, message: string, readonly byRelay = false, detail?: ErrorDetail) {
    super(message === code ? code : `${code}: ${message}`);
    if (byRelay) detail ??= detailOf(code, message);
    if (detail !== undefined) this.detail = detail;
  }
}

/** The platform cannot send the headers, so another attempt is of no use. */
export class HeadersUnsupported extends SottoError {
  constructor() {
    super('malformed', 'the option headers needs a WebSocket that can send headers: that of Node 22, Bun, Deno or the package ws. In a browser, use the option token or a cookie');
  }
}

/**
 * The owner has moved a group to another relay, and has signed its address and key. Connect to `url`, and pin `relayKey`.
 * The code is `not-here`.
 */
export class MovedError extends SottoError {
  constructor(readonly url: string, readonly relayKey: string) {
    super('not-here', `the group has moved to ${url}; connect to that relay`);
  }
}

/** Returns the name of a number on the wire. */
export function relayCode(n: number): RelayCode {
  return (n > 0 && relayCodes[n] as RelayCode | undefined) || `code-${n}`;
}

/** Returns the code that has this name; undefined if none has. */
export function relayCodeNamed(name: string): RelayCode | undefined {
  return name !== '' && (relayCodes as readonly string[]).includes(name) || /^code-\d+$/.test(name)
    ? (name as RelayCode)
    : undefined;
}

/** Returns the error for bytes that are not what they should be. */
export function malformed(what: string): SottoError {
  return new SottoError('malformed', what);
}

/** Returns the error for a text in which one link was expected. */
export function severalLinks(): SottoError {
  const message = 'the text contains several different links; give only the one that you mean';
  return new SottoError('malformed', message, false, 'several-links');
}

/** Returns err, or what was thrown in its place, as a SottoError. */
export function asError(err: unknown): SottoError {
  if (err instanceof SottoError) return err;
  return new SottoError('internal', err instanceof Error ? err.message || err.name : String(err));
}

/** Returns a copy of an error, for a call that may have taken effect all the same. */
export function withUnknownOutcome(cause: unknown, reason: string): SottoError {
  const err = asError(cause);
  if (err.outcome !== undefined) return err;
  const copy = err instanceof MovedError
    ? new MovedError(err.url, err.relayKey)
    : new SottoError(err.code, '', err.byRelay, err.detail);
  return Object.assign(copy, { message: `${err.message}; the outcome is unknown, because ${reason}`, outcome: 'unknown' });
}
