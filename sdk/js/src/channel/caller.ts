// The calling side of calls (docs/spec/channel.md, "Calls").

import { onAbort } from '../util/abort.js';
import type { Bytes } from '../util/bytes.js';
import { asError, SottoError } from '../errors.js';
import { CallError } from './callerror.js';
import { allCalls, CallKind, type CallMessage, decodeCall, encodeCallHead } from './callwire.js';
import type { Connection } from './connection.js';
import type { Dismissible } from './giveway.js';
import { startTimer, type Timer } from './waiting.js';
import { AbortReason } from './wire.js';

const maxOpenCalls = 128;
const idleTime = 60_000;

interface Call {
  body: Uint8Array;
  deadline: number;
  /** Set once the request is queued on a channel. */
  cancel?: () => void;
  settle(result: Bytes | CallError): void;
}

/** The listener has refused a call because it is shutting down. Another replica may take it. */
export class GoingAway extends CallError {
  constructor() {
    super('not-delivered', new SottoError('not-here', 'the listener is shutting down; call again'));
  }
}

/** Makes the calls to one service of one peer. It dials as needed, and reuses the channel. */
export class Caller implements Dismissible {
  private readonly waiting = new Set<Call>(); // for a channel, or for room on it
  private line: Line | undefined;
  private dialing: AbortController | undefined;

  /** `onIdle` is called when the caller has neither a channel for new calls nor calls that wait for one. */
  constructor(private readonly dial: (signal: AbortSignal) => Promise<Connection>, private readonly onIdle: () => void) {}

  get idleSince(): number | undefined {
    return this.waiting.size === 0 ? this.line?.idleSince : undefined;
  }

  giveWay(): void {
    this.line?.abort();
  }

  /** The body must not change until the call has ended. */
  call(body: Uint8Array, timeout: number, signal: AbortSignal | undefined): Promise<Bytes> {
    return new Promise((resolve, reject) => {
      const call: Call = {
        body,
        deadline: performance.now() + timeout,
        settle: (result) => {
          clearTimeout(timer);
          stop();
          if (result instanceof CallError) reject(result);
          else resolve(result);
        },
      };
      const giveUp = (cause: unknown): void => {
        call.settle(givenUp(call.cancel === undefined ? 'not-delivered' : 'unknown', cause));
        this.waiting.delete(call);
        call.cancel?.();
        this.advance();
      };
      const timer = timeout === Infinity ? undefined : startTimer(() => giveUp(timedOut()), timeout);
      const stop = onAbort(signal, () => giveUp(signal!.reason));
      this.waiting.add(call);
      this.advance();
    });
  }

  /** Starts the calls that can start. */
  private advance(): void {
    if (this.line !== undefined && (this.line.ended || (this.line.bounced && this.waiting.size > 0))) {
      this.line.retire();
      this.line = undefined;
    }
    if (this.line !== undefined) {
      for (const call of this.waiting) {
        if (!this.line.hasRoom) break;
        this.waiting.delete(call);
        this.line.start(call);
      }
    } else if (this.waiting.size > 0) {
      if (this.dialing === undefined) void this.connect();
    } else {
      this.dialing?.abort();
      this.dialing = undefined;
      this.onIdle();
    }
  }

  private async connect(): Promise<void> {
    const { signal } = (this.dialing = new AbortController());
    try {
      const connection = await this.dial(signal);
      if (signal.aborted) return connection.abort(AbortReason.application);
      this.line = new Line(connection, () => this.advance());
    } catch (err) {
      if (signal.aborted) return;
      for (const call of this.waiting) call.settle(new CallError('not-delivered', asError(err)));
      this.waiting.clear();
    }
    this.dialing = undefined;
    this.advance();
  }
}

/** One channel with the calls that are open on it. */
class Line {
  private readonly open = new Map<number, Call>();
  private lastID = 0;
  private retired = false;
  private isGoingAway = false;
  private idleTimer: Timer | undefined;
  private lastUsed = performance.now();

  constructor(private readonly connection: Connection, private readonly onChange: () => void) {
    connection.onChange = onChange;
    void this.read();
  }

  get ended(): boolean {
    return this.retired || this.connection.error !== undefined;
  }

  get bounced(): boolean {
    return this.connection.bounced;
  }

  get hasRoom(): boolean {
    return this.open.size < maxOpenCalls && this.connection.hasRoom;
  }

  get idleSince(): number | undefined {
    return this.open.size === 0 ? this.lastUsed : undefined;
  }

  abort(): void {
    this.connection.abort(AbortReason.application);
  }

  start(call: Call): void {
    const id = ++this.lastID;
    const left = Math.max(1, Math.ceil(call.deadline - performance.now()));
    clearTimeout(this.idleTimer);
    this.open.set(id, call);
    this.connection.write(call.body, encodeCallHead(CallKind.request, id, left < 2 ** 32 ? left : 0));
    call.cancel = () => {
      this.connection.write(encodeCallHead(CallKind.cancellation, id));
      this.finish(id);
    };
  }

  /** Closes the channel once its calls have ended. */
  retire(): void {
    this.retired = true;
    this.connection.onChange = undefined;
    clearTimeout(this.idleTimer);
    if (this.open.size === 0) void this.connection.close();
  }

  private finish(id: number): void {
    this.open.delete(id);
    this.lastUsed = performance.now();
    if (this.retired) return this.retire();
    if (this.open.size === 0) this.idleTimer = startTimer(() => this.end(), idleTime);
    this.onChange();
  }

  private end(): void {
    const wasCurrent = !this.retired;
    this.retire();
    if (wasCurrent) this.onChange();
  }

  private async read(): Promise<void> {
    let reason = new SottoError('closed', 'the peer has closed the channel');
    try {
      for (let b = await this.connection.read(); b !== undefined; b = await this.connection.read()) {
        const m = decodeCall(b);
        if (m === undefined || m.kind === CallKind.request || m.kind === CallKind.cancellation) {
          reason = new SottoError('aborted', 'the peer sent a message that is not an answer; check that the service handles calls');
          this.connection.abort(AbortReason.violation, reason);
          break;
        }
        if (m.kind === CallKind.refusal && m.id === allCalls) {
          this.isGoingAway = true;
          this.end();
        }
        const call = this.open.get(m.id);
        if (call === undefined) continue;
        call.settle(m.kind === CallKind.refusal && this.isGoingAway ? new GoingAway() : resultOf(m));
        this.finish(m.id);
      }
    } catch (err) {
      reason = asError(err);
    }
    for (const call of this.open.values()) call.settle(new CallError('unknown', reason));
    this.open.clear();
    this.end();
  }
}

function resultOf({ kind, body }: CallMessage): Bytes | CallError {
  if (kind === CallKind.response) return body;
  if (kind === CallKind.error) return new CallError('remote-error', new SottoError('internal', new TextDecoder().decode(body)));
  return new CallError('not-delivered', new SottoError('overloaded',
    'the listener has reached its limit of running calls (256 with 32 MiB of requests per peer, 4,096 with 128 MiB in all); try again when some have ended'));
}

/** Returns the reason that AbortSignal.timeout would give. */
export function timedOut(): DOMException {
  return new DOMException('the call has timed out', 'TimeoutError');
}

/** Returns the error of a call that its signal or its timeout has ended. */
export function givenUp(outcome: 'not-delivered' | 'unknown', cause: unknown): CallError {
  const late = (cause as Error | null)?.name === 'TimeoutError';
  return new CallError(outcome, late ? new SottoError('timeout', 'there was no answer in time') : new SottoError('aborted', 'the caller gave up'), cause);
}
