// Why a connection ended, and whether to try again.

import { HeadersUnsupported, relayCodeNamed, type RelayCode, SottoError } from '../errors.js';
import { temporaryReasons } from '../wire/reasons.js';
import { describeRedirect } from './redirect.js';
import { type Frame, Type } from '../wire/frame.js';
import { decodeError, decodeGoAway } from '../wire/payload.js';

/** Why a session ended: an error, and when the relay asks its clients to come back. */
export class SessionEnd extends Error {
  constructor(readonly reason: SottoError, readonly retryAfter = 0, readonly elsewhere = '') {
    super(reason.message);
  }
}

/** Returns what an ERROR about no frame in particular, or a GOAWAY, says about the session; of one that is malformed nothing. */
export function sessionEnd(f: Frame): SessionEnd | undefined {
  try {
    if (f.type === Type.goAway) {
      const away = decodeGoAway(f.payload);
      return new SessionEnd(new SottoError('going-away', 'the relay is shutting down', true), away.after, away.address);
    }
    if (f.type !== Type.error) return undefined;
    const e = decodeError(f.flags, f.payload);
    return e.id === undefined ? new SessionEnd(new SottoError(temporaryReasons.get(e.reason) ?? e.code, e.reason, true)) : undefined;
  } catch {
    return undefined;
  }
}

/** Returns what a close says: the reason may name a code, else the number stands for one. */
export function closeError(code: number, reason: string): SottoError {
  const byNumber: Record<number, RelayCode> = {
    1001: 'going-away', 1002: 'malformed', 1003: 'malformed', 1007: 'malformed', 1008: 'denied', 1009: 'too-large',
    1011: 'internal', 1013: 'overloaded',
  };
  const name = relayCodeNamed(reason) ?? temporaryReasons.get(reason) ?? byNumber[code];
  if (name === undefined) return new SottoError('disconnected', `connection lost (${code})`);
  return new SottoError(name, reason || `closed with ${code}`, true);
}

/** Says that connecting again without a change is no use or does harm. */
export function isFinal(err: SottoError): boolean {
  switch (err.code) {
    case 'not-authenticated': case 'bad-signature': case 'spoofed-sender': case 'denied': case 'replaced':
    case 'key-mismatch': case 'legacy-relay': case 'weak-key':
      return true;
  }
  return err instanceof HeadersUnsupported || err.detail === 'relay-too-old' || err.detail === 'client-too-old';
}

/** What a socket of the package ws offers. No other WebSocket shows the response that has refused it. */
interface NodeSocket {
  on?(type: 'unexpected-response', listener: (request: unknown, response: NodeResponse) => void): void;
  close(): void;
}

interface NodeResponse {
  statusCode: number;
  headers: { location?: string };
}

/** Watches a new socket, and returns a function that describes its error event if it does not open. */
export function watchDial(socket: NodeSocket, url: string): (event: { message?: unknown } | undefined) => SottoError {
  let refusal: NodeResponse | undefined;
  socket.on?.('unexpected-response', (_, response) => {
    refusal = response;
    socket.close(); // which ws leaves to this listener, and which causes the error event
  });
  return (event) => {
    if (refusal === undefined) return dialError(event, url);
    return dialError({ message: `Unexpected server response: ${refusal.statusCode}` }, url, refusal.headers.location);
  };
}

/** Describes the error event of a WebSocket that did not open. Browsers hide the cause, but Node shows it. */
function dialError(event: { message?: unknown } | undefined, url: string, location?: string): SottoError {
  // A URL in the message may contain the token.
  const cause = typeof event?.message === 'string' ? event.message.replace(/\?\S+/g, '') : '';
  const status = /response: (\d{3})/.exec(cause)?.[1];
  let suspect = 'the network, the URL and the token';
  if (status === '401' || status === '403') suspect = 'the token';
  if (status === '404') suspect = 'the path of the URL';
  const advice = status?.startsWith('3') ? describeRedirect(url, location) : `check ${suspect}`;
  return new SottoError('disconnected', `cannot connect to the relay${cause && ` (${cause})`}; ${advice}`);
}
