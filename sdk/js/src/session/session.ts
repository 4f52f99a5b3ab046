// One connection to a relay, from the handshake to its end.

import { type Bytes, fromUTF8, random, view } from '../util/bytes.js';
import type { Identity } from '../crypto/identity.js';
import { asError, malformed, SottoError } from '../errors.js';
import { Handshake, LoginOption, type RelayInfo } from './handshake.js';
import { Heartbeat } from './heartbeat.js';
import { Intake } from '../subscription/intake.js';
import { pauseIfBusy, resumeIfStarved } from '../util/pause.js';
import { closeError, watchDial, SessionEnd, sessionEnd } from './sessionend.js';
import type { UrgentRequest } from './urgent.js';
import { Watchdog } from './watchdog.js';
import { decodeFrame, encodeFrame, type Frame, headerSize, isLetter, maxPayload, newFrame, Type } from '../wire/frame.js';
import { Operation, workFrame } from '../wire/work.js';

/** A WebSocket constructor, such as that of a browser, of Node 22 and later, or of the package ws. */
export type WebSocketClass = new (url: string) => WebSocketLike;

/** The part of a WebSocket that is used. */
export interface WebSocketLike {
  binaryType: string;
  readonly bufferedAmount: number;
  send(data: Uint8Array<ArrayBuffer> | string): void;
  close(code?: number, reason?: string): void;
  // eslint-disable-next-line @typescript-eslint/no-explicit-any
  addEventListener(type: 'open' | 'message' | 'close' | 'error', listener: (event: any) => void): void;
}

export interface SessionOptions {
  url: string;
  WebSocket: WebSocketClass;
  identity: Identity;
  expect?: Bytes;
  allowLegacy: boolean;
  /** Whether this relay may be given the client's tokens. */
  getsTokens?: boolean;
  secondary?: boolean;
  /** Asks for a standby session. */
  standby?: boolean;
  /** Requires the relay to grant a worker's session. `standby` must be set too. */
  worker?: boolean;
  /** Shared by the sessions of one client. */
  alarms?: Alarms;
  /** Called for each frame after the handshake but PINGs, one at a time, in order. What it throws ends the session. */
  onFrame(f: Frame, session: Session): void | Promise<void>;
  /** Called when the client begins or ceases to keep up with publications. */
  onPace?(fast: boolean): void;
  /** Called when a standby session gets or loses the primary role, in order with the frames. */
  onRole?(session: Session): void;
  signal: AbortSignal; // ends the session
}

const handshakeTime = 10_000; // from the socket's opening
const openTime = 20_000;
const closeTime = 1000; // for the relay's part of the WebSocket's closing handshake
const workerCloseTime = 5000; // longer, since only the closing handshake shows that the relay has read the outcomes of jobs
const maxUnread = 64 << 20; // bytes that came and were not looked at
const maxUnsent = 64 << 20; // bytes that the relay has not taken: we send much less before we wait
const messageCost = 512; // bytes that a message takes beside its own
const pingSize = 8;
const maxRoleNotice = 256; // bytes; longer responses are not parsed twice
const unannounced = 64 << 10; // a relay sends smaller frames without INCOMING

/**
 * How often the watchdog has lately ended the sessions of a client, and when it last did. An unannounced
 * frame on a very slow link looks like silence, and must get through in the end.
 */
export interface Alarms {
  count: number;
  at: number;
}

const alarmMemory = 5 * 60_000;

/** A session with a relay. Its `relay` is set once `ready` has resolved. */
export class Session {
  relay!: RelayInfo;
  /** Resolves after the handshake, and rejects with a SessionEnd if there is none. */
  readonly ready: Promise<void>;
  /** Resolves when the session is over, and all that came has been looked at. */
  readonly ended: Promise<SessionEnd>;

  /** Bytes that were given to the socket so far. */
  written = 0;

  readonly #socket: WebSocketLike; // its URL or request may have a token, which no inspection is to show
  private readonly unread = new Set<Bytes | string>(); // the oldest first: a list would be moved for each that is taken
  private largest = 0; // of the frames so far; one MERK-BREP file may exceed maxUnread by itself
  private unreadBytes = 0;
  private announced = 0; // bytes that INCOMING has announced, and that have not arrived
  private readonly intake = new Intake((fast) => this.options.onPace?.(fast));
  private reading = false;
  private urgent: UrgentRequest | undefined; // it has no answer yet
  private last: SessionEnd | undefined; // what the latest frame said about the session
  private end: SessionEnd | undefined; // why it ends
  private closed: SessionEnd | undefined; // the socket is, and what that says
  private closing: ReturnType<typeof setTimeout> | undefined;
  private heartbeat: Heartbeat | undefined; // of an extended session: a legacy relay has no answer to a PING
  private watchdog: Watchdog | undefined; // likewise
  private openedAt = 0;
  private waited = 0; // since when the next frame has waited at the relay, if WAITED has said so
  private hasRole: boolean | undefined; // of a standby session, once the relay has told it
  private readonly finished = new AbortController();
  private readonly handshake: Handshake;
  private readonly stopTimers: () => void;
  private setReady!: () => void;
  private setEnded!: (end: SessionEnd) => void;

  constructor(private readonly options: SessionOptions) {
    this.handshake = new Handshake({ ...options, flags: loginOptions(options) });
    this.ended = new Promise((resolve) => (this.setEnded = resolve));
    this.ready = new Promise((resolve, reject) => {
      this.setReady = resolve;
      void this.ended.then(reject);
    });
    this.ready.catch(() => undefined); // whoever waits for it hears of it
    this.#socket = new options.WebSocket(options.url);
    this.#socket.binaryType = 'arraybuffer';
    const opening = setTimeout(() => this.fail(new SottoError('timeout', 'the connection timed out; check the URL and the network')), openTime);
    let greeting: ReturnType<typeof setTimeout> | undefined;
    this.stopTimers = () => {
      clearTimeout(opening);
      clearTimeout(greeting);
      this.heartbeat?.stop();
      this.watchdog?.stop();
    };
    this.#socket.addEventListener('open', () => {
      clearTimeout(opening);
      this.openedAt = Date.now();
      greeting = setTimeout(() => {
        if (this.relay === undefined) this.fail(new SottoError('timeout', 'the handshake timed out; check that the URL serves the brep dialect'));
      }, handshakeTime);
    });
    this.#socket.addEventListener('message', ({ data }) => {
      this.take(typeof data === 'string' ? data : new Uint8Array(data as ArrayBuffer));
    });
    const dialError = watchDial(this.#socket, options.url);
    this.#socket.addEventListener('error', (event) => {
      if (greeting === undefined) this.fail(dialError(event)); // otherwise the close that follows says more
    });
    this.#socket.addEventListener('close', ({ code, reason }) => this.finish(code, reason));
    options.signal.addEventListener('abort', () => this.close(), { once: true });
    if (options.signal.aborted) this.close();
  }

  /** Aborted when the socket has closed, which may be before `ended` resolves. */
  get signal(): AbortSignal {
    return this.finished.signal;
  }

  get getsTokens(): boolean {
    return this.options.getsTokens ?? false;
  }

  /** Whether a letter may be acknowledged with its token instead of a signature. */
  get takesReceiptTokens(): boolean {
    return this.handshake.receiptTokens;
  }

  get legacy(): boolean {
    return this.relay.version === 1;
  }

  /** Whether the session must leave letters alone: the client asked for that, or it is a standby one without the role. */
  get secondary(): boolean {
    return this.options.secondary === true || (this.handshake.secondary && this.hasRole !== true);
  }

  /** Whether it is a worker of a pool, which gets jobs in either role. */
  get worker(): boolean {
    return this.options.worker === true;
  }

  /** Whether the relay has granted a secondary session. A legacy relay makes every session the primary one. */
  get confirmedSecondary(): boolean {
    return this.secondary && this.handshake.secondary;
  }

  /** Bytes that were sent and have not left. */
  get buffered(): number {
    return this.#socket.bufferedAmount;
  }

  /** Whether frames can be sent. */
  get open(): boolean {
    return this.relay !== undefined && this.end === undefined && this.closed === undefined;
  }

  /** Sends a frame. After the end it is dropped: only a receipt says that one has arrived. */
  send(f: Frame): void {
    if (!this.open) return;
    const plain = { flags: 0, id: new Uint8Array(16) };
    this.write({ ...f, ...(this.legacy ? plain : {}), sender: this.options.identity.public });
    if (f.type !== Type.ping && f.type !== Type.pong && f.type !== Type.ack) this.probe();
  }

  /** Sends a request for which `onFrame` may wait. The previous one must have its answer. */
  sendUrgent(request: UrgentRequest): void {
    this.urgent = request;
    if (this.open) this.send(request.frame);
    else this.abandonUrgent();
  }

  /** Drops the unread frames too, so that no letter overtakes the letter that has waited for the answer. */
  private abandonUrgent(): void {
    if (this.urgent === undefined) return;
    this.unread.clear();
    this.urgent.abandon();
    this.urgent = undefined;
  }

  /** Makes the session end soon unless the relay shows a sign of life. */
  probe(): void {
    if (this.open) this.watchdog?.expectAnswer();
  }

  /** Makes the session end when the relay misses three of the signs of life that it sends every so many ms. */
  expectKeepalive(ms: number): void {
    if (this.open) this.watchdog?.expectKeepalive(ms);
  }

  /** Ends the session, after what was sent. */
  close(): void {
    if (this.worker) this.send(workFrame(Operation.leave)); // otherwise the relay would count the worker's jobs as lost
    this.fail(new SottoError('closed', 'closed'));
  }

  /**
   * Ends the session with an error, and drops the frames that have arrived but were not processed. The relay still has any
   * letters among them.
   */
  abandon(reason: SottoError): void {
    this.fail(reason);
    this.unread.clear();
  }

  private write(f: Frame): void {
    if (this.buffered > maxUnsent) return this.fail(new SottoError('overloaded', 'the relay sends requests but does not read the answers'));
    try {
      this.#socket.send(encodeFrame(f));
      this.written += headerSize + f.payload.length;
      this.watchdog?.sent(headerSize + f.payload.length);
      this.heartbeat?.sent(headerSize + f.payload.length);
    } catch (err) {
      this.fail(asError(err));
    }
  }

  /** Ends the session because of something here. Only the first reason counts. */
  private fail(reason: SottoError): void {
    if (this.end !== undefined || this.closed !== undefined) return;
    this.end = new SessionEnd(reason);
    this.#socket.close(1000, '');
    // A browser waits long for a peer that does not answer.
    const patience = this.worker ? workerCloseTime : closeTime;
    this.closing = setTimeout(() => this.finish(1006, ''), reason.code === 'closed' ? patience : 0);
  }

  private take(data: Bytes | string): void {
    this.heartbeat?.beat();
    this.watchdog?.beat();
    if (this.end !== undefined || this.closed !== undefined) return;
    if (typeof data !== 'string' && this.urgent?.take(data)) {
      this.urgent = undefined;
      return;
    }
    this.unread.add(data);
    this.unreadBytes += data.length + messageCost;
    this.largest = Math.max(this.largest, data.length);
    if (typeof data !== 'string') this.intake.arrived(data, this.unread.size, this.unreadBytes);
    if (this.unreadBytes - this.largest > maxUnread) {
      this.abandon(new SottoError('overloaded', 'messages arrive faster than the listeners handle them'));
    }
    resumeIfStarved();
    void this.read();
  }

  /** Looks at what came, one after the other. */
  private async read(): Promise<void> {
    if (this.reading) return;
    this.reading = true;
    for (const data of this.unread) {
      this.unread.delete(data);
      this.unreadBytes -= data.length + messageCost;
      try {
        await this.receive(data);
        await pauseIfBusy();
      } catch (err) {
        this.abandon(asError(err));
      }
    }
    this.reading = false;
    this.settle();
  }

  private async receive(data: Bytes | string): Promise<void> {
    if (typeof data === 'string') throw malformed('the relay sent a text message; check that the URL serves the brep dialect, usually at /brep');
    this.announced = Math.max(0, this.announced - data.length);
    const f = decodeFrame(data);
    this.last = sessionEnd(f);
    if (this.relay === undefined) {
      if (this.last !== undefined) return; // a refusal, which the end of the connection follows
      return this.logIn(f);
    }
    const hasRole = this.roleIn(f);
    if (hasRole !== undefined) {
      this.hasRole = hasRole;
      return this.options.onRole?.(this);
    }
    if (f.type === Type.handshake) throw malformed('the relay sent a handshake message after the handshake');
    if (this.legacy && f.type > Type.encryptedData) throw malformed('the relay sent an extended frame in a legacy session');
    if (f.type === Type.ping) {
      if (f.payload.length !== pingSize) throw malformed('the relay sent a PING of the wrong size');
      this.send(newFrame(Type.pong, { payload: f.payload }));
    } else if (f.type === Type.pong) {
      this.heartbeat?.answered();
      this.watchdog?.answered();
    } else if (f.type === Type.incoming) {
      if (f.payload.length === 4) this.announced += view(f.payload).getUint32(0);
    } else if (f.type === Type.waited) {
      if (f.payload.length === 8) this.waited = Number(view(f.payload).getBigUint64(0));
    } else {
      if (isLetter(f.type)) {
        f.waited = this.waited;
        f.time = Math.min(this.waited || Infinity, Date.now());
      }
      this.waited = 0;
      await this.options.onFrame(f, this);
    }
  }

  /** Takes a frame of the handshake, or the notice with which a standby session begins. */
  private async logIn(f: Frame): Promise<void> {
    const { handshake } = this;
    if (handshake.relay === undefined) {
      const answer = await handshake.receive(f);
      if (answer !== undefined) this.write(answer);
      if (handshake.relay === undefined) return;
      if (this.worker && !handshake.worker) {
        const message = 'the relay has no pools; run it with an inbox';
        throw new SottoError('unsupported-version', message, false, 'relay-too-old');
      }
      if (handshake.standby) return;
    } else {
      this.hasRole = this.roleIn(f);
      if (this.hasRole === undefined) throw malformed('the relay granted a standby session, but did not tell its role');
    }
    this.relay = handshake.relay;
    if (!this.legacy && this.closed === undefined) this.startHeartbeat();
    this.setReady();
  }

  private roleIn(f: Frame): boolean | undefined {
    return this.handshake.standby && f.type === Type.response ? roleIn(f.payload) : undefined;
  }

  private startHeartbeat(): void {
    const ping = (): void => {
      this.watchdog?.asked();
      this.send(newFrame(Type.ping, { payload: random(pingSize) }));
    };
    const incoming = (): number => Math.min(this.announced, maxPayload);
    const heartbeat = (this.heartbeat = new Heartbeat(ping, (err) => this.fail(err), incoming));
    const { alarms = { count: 0, at: 0 } } = this.options;
    const count = (): number => (Date.now() - alarms.at < alarmMemory ? alarms.count : 0);
    this.watchdog = new Watchdog({
      ask: () => heartbeat.ask(),
      // Frames that wait here may include the announcement, or the answer.
      incoming: () => (this.reading ? Infinity : incoming() + count() * unannounced),
      lost: () => {
        alarms.count = count() + 1;
        alarms.at = Date.now();
        this.fail(new SottoError('disconnected', 'the relay has been silent for too long; check the network'));
      },
    }, Date.now() - this.openedAt);
  }

  /** The socket has closed. */
  private finish(code: number, reason: string): void {
    this.closed ??= new SessionEnd(closeError(code, reason));
    this.stopTimers();
    clearTimeout(this.closing);
    this.finished.abort();
    this.abandonUrgent();
    this.settle();
  }

  private settle(): void {
    if (this.closed !== undefined && !this.reading) this.setEnded(this.end ?? this.last ?? this.closed);
  }
}

function loginOptions({ secondary, standby, worker }: SessionOptions): number {
  let flags = LoginOption.incoming | LoginOption.waited;
  if (secondary || standby) flags |= LoginOption.secondary;
  if (standby) flags |= LoginOption.standby;
  if (worker) flags |= LoginOption.worker;
  return flags;
}

/** Returns whether a notice gives the session the primary role, or undefined for any other response. */
function roleIn(payload: Bytes): boolean | undefined {
  if (payload.length > maxRoleNotice) return undefined;
  try {
    const { t, primary } = JSON.parse(fromUTF8(payload) ?? '') as Record<string, unknown>;
    return t === 'role' && typeof primary === 'boolean' ? primary : undefined;
  } catch {
    return undefined;
  }
}
