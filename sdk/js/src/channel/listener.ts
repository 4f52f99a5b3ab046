import type { Bytes } from '../util/bytes.js';
import { aFunction, check, checkSignal } from '../util/check.js';
import type { Key } from '../crypto/identity.js';
import { SottoError } from '../errors.js';
import { readKey } from '../util/input.js';
import type { Work } from '../work.js';
import type { Service } from './acceptor.js';
import { Callee, type Handler } from './callee.js';
import { Channel } from './channel.js';
import type { Connection } from './connection.js';
import type { Dismissible } from './giveway.js';
import { Condition } from './waiting.js';
import { AbortReason } from './wire.js';

/** Decides whether an authenticated key may open a channel. Any result but true refuses it. */
export type Allow = (peer: Key) => boolean | Promise<boolean>;

/** Allows only the given keys. */
export function allow(...keys: Key[]): Allow {
  const allowed = new Set(keys.map((key) => readKey(key)));
  return (peer) => allowed.has(peer);
}

/** Allows every key that the relay lets through. */
export const allowAll: Allow = () => true;

/** @internal The channels of a service that wait to be accepted. */
export class Backlog implements Service {
  /** Aborted when the service has stopped. */
  readonly stopped = new AbortController();
  /** Whether the application stopped it, rather than a failure. */
  closed = false;
  started = performance.now();
  private readonly waiting: Connection[] = [];
  private readonly changed = new Condition();

  constructor(readonly name: Bytes, readonly allows: Allow, private readonly capacity: number) {}

  get full(): boolean {
    return this.waiting.length >= this.capacity;
  }

  deliver(connection: Connection): void {
    if (this.stopped.signal.aborted) return connection.abort(AbortReason.application);
    this.waiting.push(connection);
    this.changed.notify();
  }

  async take(signal?: AbortSignal): Promise<Connection> {
    signal?.throwIfAborted();
    for (;; await this.changed.wait(signal)) {
      this.stopped.signal.throwIfAborted();
      if (this.waiting.length > 0) return this.waiting.shift()!;
    }
  }

  stop(reason: SottoError): void {
    if (this.stopped.signal.aborted) return;
    this.closed = reason.code === 'closed';
    this.stopped.abort(reason);
    for (const connection of this.waiting.splice(0)) connection.abort(AbortReason.application);
    this.changed.notify();
  }
}

/**
 * Takes the channels that are dialed to one service, from `Channels.listen`. It fails if the
 * service cannot be bound again after a reconnect.
 */
export class Listener implements AsyncIterable<Channel> {
  readonly #backlog: Backlog;
  readonly #work: Work;
  readonly #served: Set<Dismissible>;

  /** @internal */
  constructor(backlog: Backlog, work: Work, served: Set<Dismissible>) {
    this.#work = work;
    this.#served = served;
    this.#backlog = backlog;
  }

  /** Waits for the next channel. Rejects with `closed` after `close`. */
  async accept(signal?: AbortSignal): Promise<Channel> {
    checkSignal(signal);
    return new Channel(await this.#backlog.take(signal));
  }

  /** Yields channels until the listener is closed. Leaving the loop does not close it. */
  async *[Symbol.asyncIterator](): AsyncIterator<Channel> {
    for await (const connection of this.#connections()) yield new Channel(connection);
  }

  /**
   * Answers the calls on all channels, concurrently, until the listener is closed. Those channels
   * are then aborted, and it resolves. Each request runs the handler at most once. To let the running calls finish,
   * use `Client.shutdown` instead.
   */
  async serve(handler: Handler): Promise<void> {
    check('the handler', handler, aFunction);
    const callee = new Callee(handler, this.#work.handlers, this.#served);
    const served = new Set<Connection>();
    try {
      for await (const connection of this.#connections()) {
        served.add(connection);
        void this.#work.callers.run(() => callee.serve(connection)).then(() => served.delete(connection));
      }
    } finally {
      for (const connection of served) connection.abort(AbortReason.application);
    }
  }

  /** Stops listening. Channels that `accept` has returned stay open. */
  close(): void {
    this.#backlog.stop(new SottoError('closed', 'the listener is closed'));
  }

  async *#connections(): AsyncGenerator<Connection> {
    try {
      for (;;) yield await this.#backlog.take();
    } catch (err) {
      if (!this.#backlog.closed) throw err;
    }
  }

  /** @internal Keeps Vue from wrapping it in a proxy; see Emitter. */
  get [Symbol.toStringTag](): string {
    return 'Listener';
  }
}
