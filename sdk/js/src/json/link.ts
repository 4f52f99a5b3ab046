// One connection of the json dialect, from the registration to its end.

import { base64, type Bytes, concat, equal, fromBase64, hex, utf8 } from '../util/bytes.js';
import type { Key } from '../crypto/identity.js';
import { openBox } from '../crypto/naclbox.js';
import type { X25519Pair } from '../crypto/x25519.js';
import { asError, malformed, SottoError } from '../errors.js';
import { Heartbeat } from '../session/heartbeat.js';
import { temporaryReasons } from '../wire/reasons.js';
import type { WebSocketClass, WebSocketLike } from '../session/session.js';
import { watchDial } from '../session/sessionend.js';
import type { Storage } from '../store/storage.js';
import { expectedKey, rememberKey } from '../session/trust.js';

/** A message of the dialect. */
export type JsonObject = Record<string, unknown>;

export interface LinkOptions {
  url: string;
  WebSocket: WebSocketClass;
  key: X25519Pair;
  address?: string;
  prove: boolean;
  /** Whether the client has been registered before. */
  again: boolean;
  relay?: Key;
  /** Returns the access token. It is a function so that no inspection shows it. */
  token(): string | undefined;
  storage: Storage;
  signal: AbortSignal;
  /** Called for each message but those of the registration, one at a time, in order. */
  onMessage(m: JsonObject): void | Promise<void>;
}

const registerTime = 30_000; // from the start, and from each message of the backlog

/** What relays accept by default: a longer message would end the connection. */
export const maxMessage = 65_536;

export const takenOver = 'address taken over by a new connection';

/** A refusal that ends the client. */
export class FinalError extends Error {
  constructor(readonly reason: SottoError) {
    super(reason.message);
  }
}

export class Link {
  /** Resolves when the relay has confirmed, and the backlog was handed over. */
  readonly registered: Promise<{ address: string; queued: number; proven: boolean }>;
  /** Resolves when it is over. */
  readonly ended: Promise<SottoError | FinalError>;

  readonly #socket: WebSocketLike; // its URL or request may have a token, which no inspection is to show
  private turn: Promise<void> = Promise.resolve();
  private isRegistered = false;
  private proven = false;
  private end: SottoError | FinalError | undefined;
  private last: string | undefined; // the latest message, if it was an error about none in particular
  private confirm!: (r: { address: string; queued: number; proven: boolean }) => void;
  private setEnded!: (end: SottoError | FinalError) => void;
  private closed = false;
  private closing: ReturnType<typeof setTimeout> | undefined;
  private opened = false;
  private heartbeat: Heartbeat | undefined; // once the relay has accepted the registration
  private late: ReturnType<typeof setTimeout> | undefined;
  private readonly stop = () => this.fail(new SottoError('closed', 'closed'));

  constructor(private readonly options: LinkOptions) {
    const socket = (this.#socket = new options.WebSocket(options.url));
    this.awaitRegistration();
    this.ended = new Promise((resolve) => (this.setEnded = resolve));
    this.registered = new Promise((resolve, reject) => {
      this.confirm = resolve;
      void this.ended.then(reject);
    });
    this.registered.catch(() => undefined); // whoever waits for it hears of it
    socket.addEventListener('open', () => this.register());
    const dialError = watchDial(socket, options.url);
    socket.addEventListener('error', (event) => {
      if (!this.opened) this.fail(dialError(event)); // otherwise a close follows
    });
    socket.addEventListener('close', () => this.finish());
    socket.addEventListener('message', ({ data }) => {
      this.heartbeat?.beat();
      this.turn = this.turn.then(() => this.receive(data)).catch((err: unknown) => {
        this.fail(err instanceof FinalError ? err : asError(err));
      });
    });
    options.signal.addEventListener('abort', this.stop);
    if (options.signal.aborted) this.stop();
  }

  get open(): boolean {
    return !this.closed && this.end === undefined;
  }

  /** Sends a message. */
  send(m: JsonObject): void {
    try {
      const text = JSON.stringify(m);
      this.#socket.send(text);
      this.heartbeat?.sent(utf8(text).length);
    } catch (err) {
      this.fail(asError(err));
    }
  }

  private awaitRegistration(): void {
    clearTimeout(this.late);
    if (!this.closed) this.late = setTimeout(() => this.fail(new SottoError('timeout', 'the relay did not confirm the registration in time; check the URL and the network')), registerTime);
  }

  private startHeartbeat(): void {
    // The dialect has no ping.
    if (!this.closed) this.heartbeat ??= new Heartbeat(() => this.send({ t: 'capabilities' }), (err) => this.fail(err), () => maxMessage);
  }

  /** Reports whether a refused registration may succeed at the next attempt. */
  private isTemporary(words: string): boolean {
    if (words === 'proof failed') return this.proven; // the proof was correct, so it came late
    if (words === 'address in use') return this.options.again; // perhaps by our own dead connection
    // A late registration is answered with "not registered", and a policy's timeout may be "internal".
    return ['relay overloaded, retry later', 'not registered', 'internal'].includes(words) || temporaryReasons.has(words);
  }

  private register(): void {
    this.opened = true;
    const { address, key, prove } = this.options;
    const token = this.options.token();
    this.send({
      t: 'register', pubkey: base64(key.public),
      ...(address !== undefined && { addr: address }),
      ...(prove && { prove }),
      ...(token !== undefined && { auth: token }),
    });
  }

  private async receive(data: unknown): Promise<void> {
    if (this.end !== undefined) return;
    if (typeof data !== 'string') throw malformed('the relay sent a binary message; check that the URL serves the json dialect, usually at /json');
    let m: JsonObject | null;
    try {
      m = JSON.parse(data) as JsonObject | null;
    } catch {
      m = null;
    }
    if (typeof m !== 'object' || m === null) throw malformed('the relay sent invalid JSON; check that the URL serves the json dialect');
    this.last = undefined;
    if (m.t === 'challenge' && !this.isRegistered) return this.prove(m);
    if (m.t === 'registered') {
      if (this.isRegistered) return;
      this.isRegistered = true;
      clearTimeout(this.late);
      this.startHeartbeat();
      this.heartbeat?.ask(); // for the relay's limits
      return this.confirm({ address: String(m.addr), queued: Number(m.queued), proven: this.proven });
    }
    if (m.t === 'capabilities') this.heartbeat?.answered();
    if (!this.isRegistered && (m.t === 'deliver' || m.t === 'ack')) {
      // The backlog precedes the confirmation, and may take long.
      this.awaitRegistration();
      this.startHeartbeat();
    }
    if (m.t === 'error' && m.id === undefined) {
      const words = String(m.msg);
      if (words === 'unknown type' && this.heartbeat?.answered()) return; // from a relay of nowwx7
      if (!this.isRegistered) throw this.isTemporary(words) ? refused(words) : new FinalError(refused(words));
      this.last = words;
    }
    await this.options.onMessage(m);
  }

  /**
   * Answers a challenge, if it was made for us, by the relay that we know or, at first
   * contact, will know from now on. Else we would open boxes for whoever asks.
   */
  private async prove(m: JsonObject): Promise<void> {
    const field = (name: string): Bytes => fromBase64(String(m[name])) ?? new Uint8Array(0);
    const relay = field('relay');
    const { url, storage, key } = this.options;
    const expect = await expectedKey(storage, url, this.options.relay);
    if (relay.length !== 32 || (expect !== undefined && !equal(expect, relay))) {
      throw new FinalError(new SottoError('key-mismatch', `the relay's key is ${hex(relay)}, not the pinned one; if its operator confirms the change, set the option relay to the new key`));
    }
    const plain = await openBox(key.private, field('epk'), field('nonce'), field('box')).catch(() => new Uint8Array(0));
    const begin = concat(utf8('sotto json proof v1\x00'), relay);
    if (plain.length !== 84 || !equal(plain.subarray(0, begin.length), begin)) {
      throw new FinalError(new SottoError('bad-signature', 'the challenge was not made for this client and relay; check the URL'));
    }
    if (expect === undefined) await rememberKey(storage, url, hex(relay));
    this.proven = true;
    this.send({ t: 'proof', proof: base64(plain.subarray(begin.length)) });
  }

  private fail(err: SottoError | FinalError): void {
    if (this.end !== undefined || this.closed) return;
    this.end = err;
    this.#socket.close(1000, '');
    // A browser waits long for a peer that does not answer.
    this.closing = setTimeout(() => this.finish(), err instanceof SottoError && err.code === 'closed' ? 1000 : 0);
  }

  /** The socket has closed, or is given up. */
  private finish(): void {
    this.closed = true;
    clearTimeout(this.late);
    clearTimeout(this.closing);
    this.heartbeat?.stop();
    this.options.signal.removeEventListener('abort', this.stop);
    void this.turn.then(() => this.setEnded(this.end ?? this.lastWords()));
  }

  private lastWords(): SottoError | FinalError {
    if (this.last === undefined) return new SottoError('disconnected', 'connection lost');
    const err = refused(this.last);
    return this.last === takenOver ? new FinalError(err) : err;
  }
}

/** Returns the error for what a relay says. */
export function refused(words: string): SottoError {
  return new SottoError('refused', words, true);
}
