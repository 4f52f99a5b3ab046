import { onAbort } from '../util/abort.js';
import { type Bytes, utf8 } from '../util/bytes.js';
import { aFunction, aSignal, aString, check, checkOptions, checkSignal, type Rule, withMethod } from '../util/check.js';
import type { Client } from '../client.js';
import { isWellFormed } from '../crypto/content.js';
import { checkedKeyBytes, type Key } from '../crypto/identity.js';
import { asError, malformed, SottoError } from '../errors.js';
import { readKey } from '../util/input.js';
import { Acceptor } from './acceptor.js';
import { CallError } from './callerror.js';
import { Caller, givenUp, GoingAway } from './caller.js';
import { maxCallBody } from './callwire.js';
import { Channel, checkedBytes } from './channel.js';
import type { Connection } from './connection.js';
import { Dialer } from './dialer.js';
import { makeRoom } from './giveway.js';
import { serviceEndpoint } from './handshake.js';
import { Link, type Observer, type Receiver } from './link.js';
import { type Allow, Backlog, Listener } from './listener.js';
import type { Settings } from './table.js';
import { Work } from '../work.js';

export interface ChannelsOptions {
  /** After how many ms without an answer a channel, or an attempt to dial, fails. Default: 2 minutes. */
  timeout?: number;
  /**
   * The limit on dialed channels. The same limit applies separately to accepted channels, and to their unfinished handshakes.
   * Near the limit, idle channels for calls are closed to make room for new channels. Default: 512.
   */
  maxChannels?: number;
  /** The same limits for each peer. Default: 128. */
  maxChannelsPerPeer?: number;
  /**
   * Makes `dial` and `call` wait instead of failing at once: for this many ms while the peer is offline or not
   * listening, and up to `timeout` while either side has too many channels. Dialing then takes two round trips.
   */
  dialWait?: number;
}

/** @internal */
export interface InternalOptions extends ChannelsOptions {
  /** If set, calls are accepted and made until the client has ended, and a shutdown does not wait for them. */
  ignoresShutdown?: boolean;
}

export interface CallOptions {
  /** The time limit in ms, which the handler is told too. Default: none. */
  timeout?: number;
  /** Aborting ends the wait and cancels the handler. The reason becomes the `cause` of the CallError. */
  signal?: AbortSignal;
}

/** How often a listener checks its connection, in ms. Dialers cannot tell it that they wait. */
const probeInterval = 10_000;

const aPositive: Rule = { wanted: 'a positive number', test: (value) => typeof value === 'number' && value > 0 };

/**
 * Dials and accepts channels over a client's connection, and makes calls over them. Methods that
 * need the relay wait until the client is connected, and reject with `unsupported-version` if the
 * relay has no channels.
 */
export class Channels {
  readonly #link: Link;
  readonly #settings: Settings;
  readonly #dialer: Dialer;
  readonly #acceptor: Acceptor;
  readonly #observer: Observer;
  readonly #services = new Set<Backlog>();
  readonly #callers = new Map<string, Caller>(); // by key and service
  #error: SottoError | undefined;

  constructor(client: Client, options: ChannelsOptions = {}) {
    check('the client', client?.channelPort, withMethod('loggedIn', 'a Client'));
    checkOptions(options, { timeout: aPositive, maxChannels: aPositive, maxChannelsPerPeer: aPositive, dialWait: aPositive });
    const settings = (this.#settings = {
      timeout: options.timeout ?? 120_000,
      maxChannels: options.maxChannels ?? 512,
      maxChannelsPerPeer: options.maxChannelsPerPeer ?? 128,
      dialWait: options.dialWait ?? 0,
      work: (options as InternalOptions).ignoresShutdown ? new Work() : client.channelPort.work,
    });
    const link = (this.#link = Link.of(client.channelPort));
    this.#dialer = new Dialer(link, settings);
    this.#acceptor = new Acceptor(link, settings, (err) => this.#stopServices(err));
    this.#observer = {
      reconnected: () => {
        this.#dialer.reconnected();
        this.#acceptor.reconnected();
      },
      shutDown: (reason) => this.#shutDown(reason),
    };
    link.observers.add(this.#observer);
  }

  /**
   * Opens a channel to a service of a key. It rejects with `not-here` if nobody listens, `refused`
   * if the listener does not allow this key, `overloaded` if either side has too many channels, and
   * `timeout` if there is no answer.
   */
  async dial(key: Key, service: string, signal?: AbortSignal): Promise<Channel> {
    checkSignal(signal);
    return new Channel(await this.#dial(readKey(key), serviceName(service), signal));
  }

  /**
   * Listens for channels to a service, whose name has 1 to 255 bytes, and resolves once it can be
   * dialed. Of several clients of one key that listen for a service, the latest gets its channels.
   */
  async listen(service: string, allow: Allow, signal?: AbortSignal): Promise<Listener> {
    const name = serviceName(service);
    check('allow', allow, { ...aFunction, wanted: 'a function, such as allow(key) or allowAll' });
    checkSignal(signal);
    signal?.throwIfAborted();
    if (this.#error !== undefined) throw this.#error;
    const { work } = this.#settings;
    const backlog = new Backlog(name, allow, this.#settings.maxChannels);
    const { stopped } = backlog;
    const receiver: Receiver = { receive: (f) => this.#acceptor.open(f, backlog), unbound: (err) => backlog.stop(err) };
    this.#services.add(backlog);
    onAbort(stopped.signal, () => this.#services.delete(backlog));
    const stopWatching = onAbort(signal, () => stopped.abort(signal!.reason));
    try {
      const endpoint = await serviceEndpoint(this.#link.port.identity.public, name);
      await this.#acceptor.endpoint.ready(stopped.signal);
      onAbort(stopped.signal, () => this.#link.unbind(endpoint, receiver));
      work.handlers.closed.throwIfAborted();
      const unwatch = onAbort(work.handlers.closed, () => {
        this.#link.unbind(endpoint, receiver); // so that dialers find another replica
        this.#acceptor.expectCallers();
      });
      onAbort(stopped.signal, unwatch);
      await this.#link.bind(endpoint, receiver, stopped.signal);
      stopped.signal.throwIfAborted();
      backlog.started = performance.now();
      const probing = setInterval(() => this.#link.port.login?.session.probe(), probeInterval);
      onAbort(stopped.signal, () => clearInterval(probing));
      return new Listener(backlog, work, this.#acceptor.served);
    } catch (err) {
      backlog.stop(asError(err));
      throw err;
    } finally {
      stopWatching();
    }
  }

  /**
   * Calls the handler that serves a service of a key, and resolves to its response. Calls run
   * concurrently over one channel, which is dialed as needed. A handler never runs twice for one call. If the peer refuses it
   * because it is shutting down, it is dialed once more, to reach another replica.
   *
   * Except for invalid arguments, it rejects with a CallError, whose `outcome` says whether the
   * handler may have run.
   */
  async call(key: Key, service: string, body: Uint8Array | string, options: CallOptions = {}): Promise<Bytes> {
    checkOptions(options, { timeout: aPositive, signal: aSignal });
    const peer = readKey(key);
    const name = serviceName(service);
    const bytes = checkedBytes('request', body, Infinity);
    if (bytes.length > maxCallBody) {
      throw new CallError('not-delivered', new SottoError('too-large', `the request exceeds ${maxCallBody} bytes; use a channel`));
    }
    const { sends } = this.#settings.work;
    if (sends.closed.aborted) throw new CallError('not-delivered', asError(sends.closed.reason));
    const request = typeof body === 'string' ? bytes : new Uint8Array(bytes); // the application may reuse its buffer
    const deadline = performance.now() + (options.timeout ?? Infinity);
    const attempt = (): Promise<Bytes> => {
      if (options.signal?.aborted) throw givenUp('not-delivered', options.signal.reason);
      return this.#callerOf(peer + service, peer, name).call(request, Math.max(0, deadline - performance.now()), options.signal);
    };
    return sends.run(() => attempt().catch((err: unknown) => (err instanceof GoingAway ? attempt() : Promise.reject(err))));
  }

  /** Closes all listeners and aborts all channels. The client stays connected. Closing the client does the same. */
  async close(): Promise<void> {
    this.#shutDown(new SottoError('closed', 'the channels are closed'));
    await this.#link.flush();
  }

  #callerOf(id: string, peer: Key, service: Bytes): Caller {
    const known = this.#callers.get(id);
    if (known !== undefined) return known;
    const dial = (signal: AbortSignal): Promise<Connection> => {
      makeRoom(this.#callers.values(), this.#dialer.count + 1, this.#settings.maxChannels);
      return this.#dial(peer, service, signal);
    };
    const caller = new Caller(dial, () => {
      if (this.#callers.get(id) === caller) this.#callers.delete(id);
    });
    this.#callers.set(id, caller);
    return caller;
  }

  async #dial(peer: Key, service: Bytes, signal: AbortSignal | undefined): Promise<Connection> {
    if (this.#error !== undefined) throw this.#error;
    return this.#dialer.dial(checkedKeyBytes(peer), service, signal);
  }

  #stopServices(reason: SottoError): void {
    for (const backlog of this.#services) backlog.stop(reason);
  }

  #shutDown(reason: SottoError): void {
    this.#error ??= reason;
    this.#link.observers.delete(this.#observer);
    this.#dialer.close(reason);
    this.#acceptor.close(reason);
    this.#stopServices(reason);
  }

  /** @internal Keeps Vue from wrapping it in a proxy; see Emitter. */
  get [Symbol.toStringTag](): string {
    return 'Channels';
  }
}

function serviceName(service: string): Bytes {
  check('the service', service, aString);
  const name = utf8(service);
  if (name.length === 0 || name.length > 255 || !isWellFormed(service)) throw malformed('the service must have 1 to 255 bytes of UTF-8');
  return name;
}
