// A client's endpoints at its relay: binds them after each login, and routes the frames that arrive.

import { type Bytes, hex, random } from '../util/bytes.js';
import { limitOf } from '../session/capabilities.js';
import type { ChannelPort, Login, PortUser } from '../channelport.js';
import { asError, malformed, SottoError } from '../errors.js';
import { untilAborted } from '../util/abort.js';
import { sleep } from '../util/timers.js';
import { unsupported, whyUnavailable } from '../session/unsupported.js';
import type { Frame } from '../wire/frame.js';
import { openSize } from './handshake.js';
import { Condition } from './waiting.js';
import { type ChannelFrame, decodePayload, maxPayload } from './wire.js';
import { Writer } from './writer.js';

/** The holder of an endpoint. */
export interface Receiver {
  /** Takes a frame. The session reads no other frame meanwhile, so it must not wait for the application. */
  receive(f: ChannelFrame): Promise<void>;
  /** The endpoint could not be bound after a login. It is tried again after the next one. */
  unbound(err: SottoError): void;
}

/** A user of a link. */
export interface Observer {
  /** Frames can be sent again. */
  reconnected(): void;
  shutDown(reason: SottoError): void;
}

const flushTime = 1000;
const bindRetryTime = 1000;

export class Link implements PortUser {
  readonly writer: Writer;
  readonly observers = new Set<Observer>();
  /** The size of the largest payload that the relay takes. */
  payloadLimit = maxPayload;

  private readonly receivers = new Map<string, Receiver>(); // by endpoint
  private readonly changed = new Condition();
  private ready: { login: Login; error: SottoError | undefined } | undefined; // the latest login whose bindings are answered

  private constructor(readonly port: ChannelPort) {
    this.writer = new Writer(port, (err) => port.onError(asError(err)));
  }

  /** Returns the one link of a client. */
  static of(port: ChannelPort): Link {
    if (port.user instanceof Link) return port.user;
    const link = (port.user = new Link(port));
    if (port.login !== undefined) link.loggedIn(port.login);
    return link;
  }

  /** Waits for a session, and rejects if its relay cannot carry channels. */
  async online(signal?: AbortSignal): Promise<Login> {
    for (;; await this.changed.wait(signal)) {
      if (this.port.error !== undefined) throw this.port.error;
      if (this.ready === undefined || this.ready.login.signal.aborted) continue;
      if (this.ready.error !== undefined) throw this.ready.error;
      return this.ready.login;
    }
  }

  /** Binds an endpoint, now and after each login. */
  async bind(endpoint: Bytes, receiver: Receiver, signal?: AbortSignal): Promise<void> {
    const name = hex(endpoint);
    for (;;) {
      const login = await this.online(signal);
      signal?.throwIfAborted();
      if ((this.receivers.get(name) ?? receiver) !== receiver) throw malformed('this client already listens for the service; close that listener first');
      this.receivers.set(name, receiver);
      try {
        await untilAborted(this.request(name, login), signal);
        return;
      } catch (err) {
        if (login.signal.aborted && !signal?.aborted) continue;
        throw err;
      }
    }
  }

  /** Undoes `bind`, also one that has failed. */
  unbind(endpoint: Bytes, receiver: Receiver): void {
    const name = hex(endpoint);
    if (this.receivers.get(name) !== receiver) return;
    this.receivers.delete(name);
    this.port.requests.tell('unbind', { endpoint: name });
  }

  /** Waits briefly for the frames that are queued, if they can be sent. */
  async flush(): Promise<void> {
    if (this.ready?.error === undefined && this.ready?.login.signal.aborted === false) await this.writer.flush(flushTime);
  }

  loggedIn(login: Login): void {
    void this.restore(login);
  }

  async receive({ sender, payload }: Frame): Promise<void> {
    this.writer.nudge();
    const f = decodePayload(sender, payload);
    if (f !== undefined) await this.receivers.get(hex(f.to))?.receive(f);
  }

  async shutDown(reason: SottoError): Promise<void> {
    for (const observer of this.observers) observer.shutDown(reason);
    this.changed.notify();
    await this.flush();
  }

  private async restore(login: Login): Promise<void> {
    const limit = Math.min(maxPayload, limitOf(login.capabilities, 'message_bytes'));
    const error = unsuitable(login, limit);
    await Promise.all([...this.receivers].map(async ([name, receiver]) => {
      const bind = () => this.port.requests.patience.repeat(() => this.request(name, login), login.signal);
      const failure = error ?? (await bind().then(() => undefined, asError));
      if (failure !== undefined && !login.signal.aborted) receiver.unbound(failure);
    }));
    if (login.signal.aborted) return;
    this.ready = { login, error };
    this.changed.notify();
    if (error !== undefined) return;
    this.payloadLimit = limit;
    this.writer.start(login, limit);
    for (const observer of this.observers) observer.reconnected();
  }

  private async request(endpoint: string, { signal }: Login): Promise<void> {
    while (this.receivers.has(endpoint)) {
      try {
        await this.port.requests.ask('bind', { endpoint }, signal);
        return;
      } catch (err) {
        if (!['rate-limited', 'overloaded'].includes(asError(err).code)) throw err;
      }
      await sleep(bindRetryTime, signal);
    }
  }
}

function unsuitable({ capabilities }: Login, limit: number): SottoError | undefined {
  const { features } = capabilities;
  if (!Array.isArray(features) || !features.includes('channels')) {
    return unsupported('the relay does not support channels', whyUnavailable(capabilities, 'channels'));
  }
  if (limit >= openSize) return undefined;
  return new SottoError('too-large', `channels need payloads of ${openSize} bytes, but the relay accepts only ${limit}`);
}

/** A random endpoint, which is bound when it is first needed. */
export class RandomEndpoint implements Receiver {
  readonly name = random(16);
  private bound: Promise<void> | undefined;
  private readonly released = new AbortController();

  constructor(private readonly link: Link, readonly receive: Receiver['receive'], private readonly onUnbound: Receiver['unbound']) {}

  /** Waits until there is a session in which the endpoint is bound. */
  async ready(signal: AbortSignal | undefined): Promise<void> {
    await this.link.online(signal);
    this.bound ??= this.link.bind(this.name, this, this.released.signal).catch((err: unknown) => {
      this.bound = undefined;
      throw err;
    });
    await untilAborted(this.bound, signal);
  }

  unbound(err: SottoError): void {
    this.bound = undefined;
    this.onUnbound(err);
  }

  release(reason: SottoError): void {
    this.released.abort(reason);
    this.link.unbind(this.name, this);
  }
}
