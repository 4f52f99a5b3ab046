// One session after the other, until the end.

import { rememberKey, expectedKey } from './trust.js';
import { type Credentials, tokenRule } from './credentials.js';
import type { Identity } from '../crypto/identity.js';
import { asError, SottoError } from '../errors.js';
import { untilAborted } from '../util/abort.js';
import type { Retry } from './retry.js';
import type { Role } from './role.js';
import type { Server, Servers } from './servers.js';
import { type Alarms, Session, type WebSocketClass } from './session.js';
import { isFinal, SessionEnd } from './sessionend.js';
import type { Storage } from '../store/storage.js';
import type { Frame } from '../wire/frame.js';

export interface ConnectionOptions {
  identity: Identity;
  servers: Servers;
  storage: Storage;
  credentials: Credentials;
  shareToken: boolean;
  allowLegacy: boolean;
  retry: Retry;
  role: Role;
  /** Whether the client asks for a standby session, unless `role` makes it secondary. */
  asksStandby: boolean;
  /** See SessionOptions. */
  worker?: boolean;
  onFrame(f: Frame, session: Session): Promise<void>;
  onPace(fast: boolean): void;
  onRole(session: Session): void;
  /** A session begins. It ends when the signal is aborted. */
  onUp(session: Session, signal: AbortSignal): void;
  /** There is no session, and another attempt is made after so many ms, or none. */
  onDown(reason: SottoError, retryIn: number | undefined): void;
}

export class Connection {
  private readonly life = new AbortController();
  private session: AbortController | undefined; // ends the present session
  private readonly alarms: Alarms = { count: 0, at: 0 };
  private loggedIn: AbortSignal | undefined; // of the latest session
  private firstAttempt: Promise<void> | undefined;
  private paused: { over: Promise<void>; end(): void } | undefined;
  private attempted: (() => void) | undefined;
  private isReachable = false; // the latest attempt has reached the relay, and its session is running or was ended by this client

  constructor(private readonly options: ConnectionOptions) {}

  /**
   * Waits for the outcome of the first login attempt, if the client has been started. It returns
   * a signal that is aborted when there is no session.
   */
  async online(): Promise<AbortSignal> {
    await this.firstAttempt;
    return this.loggedIn ?? AbortSignal.abort();
  }

  /** Whether the client has a session, or lacks one only because of another tab or a change of roles. */
  get isAvailable(): boolean {
    return this.paused === undefined && this.isReachable;
  }

  /** Waits for `prepared`, then stays connected until it is closed or refused for good; returns why it ended. */
  async run(prepared: Promise<void>): Promise<SottoError> {
    this.firstAttempt = new Promise((resolve) => (this.attempted = resolve));
    try {
      await prepared;
      return await this.stayConnected();
    } finally {
      this.attempted?.();
    }
  }

  private async stayConnected(): Promise<SottoError> {
    const { retry, role, onDown } = this.options;
    while (!this.life.signal.aborted) {
      if (this.paused !== undefined) {
        const { over } = this.paused;
        this.attempted?.();
        onDown(new SottoError('disconnected', 'offline until connect is called'), Infinity);
        await untilAborted(over, this.life.signal);
        retry.reset();
        continue;
      }
      const start = Date.now();
      const { up, end } = await this.connect();
      if (this.life.signal.aborted) break;
      if (end !== reconnecting) this.isReachable = end === standingBy;
      this.attempted?.();
      if (end === standingBy) {
        onDown(end.reason, Infinity);
        await untilAborted(Promise.resolve(role.promotion), this.life.signal);
        continue;
      }
      if (await this.mustStop(end.reason, up)) return this.withRemedy(end.reason);
      await this.follow(end.elsewhere);
      if (end === reconnecting) {
        retry.reset();
        continue;
      }
      if (up && end.retryAfter > 0) retry.reset(); // the relay is shutting down, and has chosen the time
      const lasted = up ? Date.now() - start : 0;
      const pause = up && end.reason.code === 'internal' ? retry.nextAfterFailure(lasted) : retry.next(lasted);
      const wait = Math.max(pause, Math.min(end.retryAfter, retry.max));
      onDown(end.reason, wait);
      if (this.paused === undefined) await retry.pause(wait, this.life.signal);
    }
    return asError(this.life.signal.reason);
  }

  private async mustStop(reason: SottoError, wasUp: boolean): Promise<boolean> {
    const { credentials, role } = this.options;
    // The token has expired, or its permissions have changed. The next login decides.
    if (wasUp && reason.code === 'not-authenticated' && credentials.hasToken) return false;
    // A takeover is final, or two devices would replace each other forever. But if another tab has taken over, this tab goes on
    // as a secondary.
    if (reason.code === 'replaced') return !role.contested || (await role.isPrimary());
    // A relay that rejects second logins may not have noticed yet that our last session is dead.
    if (this.loggedIn !== undefined && reason.detail === 'in-use') return false;
    return isFinal(reason);
  }

  /** Ends all. */
  close(reason: SottoError): void {
    this.life.abort(reason);
    this.session?.abort(reason);
  }

  /** Ends the present session, and connects again at once. */
  reconnect(): void {
    this.session?.abort(reconnecting);
    this.options.retry.hurry();
  }

  /** Ends the present session, and begins no other until `resume`. */
  pause(): void {
    let end!: () => void;
    const over = new Promise<void>((resolve) => (end = resolve));
    this.paused ??= { over, end };
    this.reconnect();
  }

  resume(): void {
    this.paused?.end();
    this.paused = undefined;
  }

  /** Has one session. */
  private async connect(): Promise<{ up: boolean; end: SessionEnd }> {
    const { options } = this;
    const ended = (this.session = new AbortController());
    let up = false;
    try {
      const server = options.servers.selected;
      // What a relay says of another one's key is no reason to trust it.
      const expect = await expectedKey(options.storage, server.url, server.discovered ? undefined : server.key);
      const session = new Session({
        ...options,
        url: server.url,
        WebSocket: await untilAborted(this.socketClassFor(server), ended.signal),
        getsTokens: this.getsTokens(server),
        ...(expect && { expect }),
        secondary: options.role.secondary,
        standby: options.asksStandby && !options.role.secondary,
        alarms: this.alarms,
        signal: ended.signal,
      });
      await session.ready;
      const { key, firstContact } = session.relay;
      if (key !== undefined && firstContact) await rememberKey(options.storage, server.url, key);
      ended.signal.throwIfAborted();
      if (options.role.promotion !== undefined && !session.confirmedSecondary) return { up, end: standingBy };
      up = true;
      this.isReachable = true;
      this.loggedIn = ended.signal;
      this.attempted?.();
      options.onUp(session, ended.signal);
      const end = await session.ended;
      return { up, end: ended.signal.aborted && ended.signal.reason === reconnecting ? reconnecting : end };
    } catch (err) {
      if (ended.signal.reason === reconnecting) return { up, end: reconnecting };
      return { up, end: err instanceof SessionEnd ? err : new SessionEnd(asError(err)) };
    } finally {
      ended.abort(new SottoError('disconnected', 'the connection has ended'));
    }
  }

  private async socketClassFor(server: Server): Promise<WebSocketClass> {
    const { credentials, servers } = this.options;
    const token = this.getsTokens(server) ? await credentials.token(server.url) : undefined;
    return credentials.socketClass(token, servers.hasFixedOrigin(server.url));
  }

  /**
   * Reports whether a relay may be given tokens. Other people choose the address of a discovered relay or a moved group, and
   * could log in with a token that is sent there.
   */
  private getsTokens({ url }: Server): boolean {
    return this.options.shareToken || this.options.servers.isFixed(url);
  }

  private withRemedy(err: SottoError): SottoError {
    const hasRemedy = err.detail === 'invitation' || err.detail === 'device-code';
    if (err.code !== 'not-authenticated' || !err.byRelay || hasRemedy) return err;
    if (this.getsTokens(this.options.servers.selected)) {
      err.message += '; set the option token to a valid token from the relay\'s operator';
    } else {
      err.message += `; ${tokenRule}`;
    }
    return err;
  }

  /** A relay that goes away may name another one: a hint, for those who have it configured. */
  private async follow(address: string): Promise<void> {
    const there = address === '' ? undefined : this.options.servers.configured(address);
    if (there !== undefined) await this.options.servers.select(there.url);
  }
}

const reconnecting = new SessionEnd(new SottoError('disconnected', 'reconnecting'));
const standingBy = new SessionEnd(
  new SottoError('replaced', 'this relay allows one session per identity; close the other tab, or use a sotto relay'),
);
