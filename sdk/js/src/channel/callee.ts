// The handling side of calls (docs/spec/channel.md, "Calls").

import { onAbort } from '../util/abort.js';
import type { Bytes } from '../util/bytes.js';
import type { Key } from '../crypto/identity.js';
import { asError, SottoError } from '../errors.js';
import { sleep } from '../util/timers.js';
import type { Gate } from '../work.js';
import { timedOut } from './caller.js';
import {
  allCalls, callerGrace, CallKind, type CallMessage, decodeCall, encodeCallHead, maxCallBody, maxErrorText,
} from './callwire.js';
import { checkedBytes } from './channel.js';
import type { Connection } from './connection.js';
import type { Dismissible } from './giveway.js';
import { Quota } from './limits.js';
import { startTimer } from './waiting.js';
import { AbortReason } from './wire.js';

/** What a handler knows about a call. */
export interface CallContext {
  /** The authenticated key of the caller. */
  peer: Key;
  /** Aborted when the caller gives up, its time is over, or the channel ends. */
  signal: AbortSignal;
}

/** Answers a call. The message of an error that it throws is sent to the caller. */
export type Handler = (body: Bytes, context: CallContext) => Uint8Array | string | void | Promise<Uint8Array | string | void>;

/** The running calls of a channel, by id. */
type Running = Map<number, { stop: AbortController; done: Promise<void> }>;

/** A channel on which calls are served. It tracks its idle time, so that it can be closed to make room for a new channel. */
class Served implements Dismissible {
  readonly running: Running = new Map();
  private lastUsed = performance.now();
  private isGivingWay = false;

  constructor(private readonly connection: Connection, private readonly ended: AbortSignal) {}

  get idleSince(): number | undefined {
    return this.running.size === 0 ? this.lastUsed : undefined;
  }

  finish(id: number): void {
    this.running.delete(id);
    this.lastUsed = performance.now();
  }

  giveWay(): void {
    if (!this.isGivingWay) this.askToEnd().catch(() => undefined); // it fails when the channel has ended
    this.isGivingWay = true;
  }

  /**
   * Asks the caller to end the channel. Requests that still arrive are answered. If the caller does not react, the channel is
   * aborted once it is idle.
   */
  private async askToEnd(): Promise<void> {
    const { connection } = this;
    await connection.delivered();
    await connection.send(encodeCallHead(CallKind.refusal, allCalls));
    for (;; await connection.delivered()) {
      const since = this.idleSince;
      await sleep(callerGrace, this.ended);
      if (since !== undefined && since === this.idleSince) return connection.abort(AbortReason.busy);
    }
  }
}

const none = new Uint8Array(0);

/** Runs one handler for the calls on any number of channels. */
export class Callee {
  private readonly calls = new Quota(4096, 256);
  private readonly bytes = new Quota(128 << 20, 32 << 20);

  constructor(private readonly handler: Handler, private readonly handlers: Gate, private readonly served: Set<Dismissible>) {}

  /** Answers the calls on a channel until it ends. It never rejects. */
  async serve(connection: Connection): Promise<void> {
    const ended = new AbortController();
    const served = new Served(connection, ended.signal);
    this.served.add(served);
    const { closed } = this.handlers;
    const goAway = (): void => void this.goAway(connection, served.running, ended.signal);
    const unwatch = onAbort(closed, goAway);
    if (closed.aborted) goAway();
    await this.readCalls(connection, served);
    this.served.delete(served);
    unwatch();
    ended.abort();
  }

  /** Tells the caller of a shutdown. A current one then closes the channel by itself (spec channel.md, "Shutting down"). */
  private async goAway(connection: Connection, running: Running, ended: AbortSignal): Promise<void> {
    const owesAnswers = running.size > 0 || connection.buffered > 0;
    connection.send(encodeCallHead(CallKind.refusal, allCalls)).catch(() => undefined); // the channel may be ending
    if (owesAnswers) {
      await Promise.all([...running.values()].map(({ done }) => done));
      await connection.delivered();
    }
    await sleep(callerGrace, ended).then(() => connection.abort(AbortReason.application), () => undefined);
  }

  private async readCalls(connection: Connection, served: Served): Promise<void> {
    const { running } = served;
    connection.onChange = () => {
      if (connection.error !== undefined) for (const { stop } of running.values()) stop.abort(connection.error);
    };
    let lastID = 0;
    try {
      // Requests that are still unread when the channel fails could not be answered.
      for (let b = await connection.read(); b !== undefined && connection.error === undefined; b = await connection.read()) {
        const m = decodeCall(b);
        if (m?.kind === CallKind.cancellation) {
          running.get(m.id)?.stop.abort(new SottoError('aborted', 'the caller gave up'));
          continue;
        }
        if (m?.kind !== CallKind.request || m.id <= lastID) return connection.abort(AbortReason.violation);
        lastID = m.id;
        const fits = this.calls.fits(connection.peer) && this.bytes.fits(connection.peer, m.body.length);
        if (fits && !this.handlers.closed.aborted) {
          const stop = new AbortController();
          running.set(m.id, { stop, done: this.run(connection, m, stop).then(() => served.finish(m.id)) });
        } else await connection.send(encodeCallHead(CallKind.refusal, m.id));
      }
    } catch {
      return; // the channel has failed, which the handlers learn from their signals
    }
    await Promise.all([...running.values()].map(({ done }) => done));
    await connection.close();
  }

  /** Runs one call. It counts until its answer is queued, so a caller that does not read cannot pile answers up. */
  private async run(connection: Connection, { id, timeLeft, body }: CallMessage, stop: AbortController): Promise<void> {
    const { peer } = connection;
    const size = body.length; // the handler may transfer the buffer
    this.calls.add(peer, 1);
    this.bytes.add(peer, size);
    const timer = timeLeft === 0 ? undefined : startTimer(() => stop.abort(timedOut()), timeLeft);
    const [kind, answer] = await this.handlers.run(() => this.answer(body, { peer, signal: stop.signal }));
    // This fails only if nobody waits for the answer any more.
    await connection.send(answer, stop.signal, encodeCallHead(kind, id)).catch(() => undefined);
    clearTimeout(timer);
    this.calls.add(peer, -1);
    this.bytes.add(peer, -size);
  }

  private async answer(body: Bytes, context: CallContext): Promise<[kind: number, body: Uint8Array]> {
    try {
      return [CallKind.response, checkedBytes('response', (await this.handler(body, context)) ?? none, maxCallBody)];
    } catch (err) {
      const text = new Uint8Array(maxErrorText);
      const { written } = new TextEncoder().encodeInto((err instanceof Error ? err : asError(err)).message, text);
      return [CallKind.error, text.subarray(0, written)];
    }
  }
}
