// The public side of requests and jobs, and their way to a handler.

import { onAbort } from '../util/abort.js';
import { aFunction, anObject, aSignal, check, checkOptions, optional, type Rule, withMethod } from '../util/check.js';
import { CallError } from '../channel/callerror.js';
import { Channels, type InternalOptions } from '../channel/channels.js';
import { Link } from '../channel/link.js';
import type { Allow } from '../channel/listener.js';
import type { Client } from '../client.js';
import type { Key } from '../crypto/identity.js';
import { atDeadline } from '../util/deadline.js';
import { asError, malformed, SottoError } from '../errors.js';
import { readKey } from '../util/input.js';
import { backoffAfter } from '../inbound/jobrunner.js';
import type { Letter } from '../letter.js';
import type { Receipt, SendOptions } from '../outbox/sender.js';
import { encodeAnswer, type Result } from './answer.js';
import { Answerer } from './answerer.js';
import { Asker } from './asker.js';
import {
  type Address, bytesOfBody, checkSubject, encodeEnvelope, type Envelope, envelopeIn, type OutgoingHeaders, type Payload,
  Request, type ServiceBody,
} from './envelope.js';

/**
 * Runs the requests and jobs of one subject. The caller of a request gets the handler's result, or the message of the error that
 * the handler throws. For a job, the result is ignored, and an error counts as a failed attempt. If the handler passes
 * `request.letter` to the client's `retryAfter`, `skip` or `discard`, no answer is sent.
 */
export type Handler = (request: Request) => ServiceBody | void | Promise<ServiceBody | void>;

export interface ServiceOptions {
  /** Handles the letters of allowed keys that are neither requests nor jobs, like a `message` listener. Default: skip them. */
  other?: (letter: Letter) => unknown;
}

export interface RequestOptions {
  /** How long the request waits for its recipient and its answer, in ms. After this time, no handler is started for it. */
  timeout: number;
  /** Names are case-insensitive HTTP tokens, and values must have no line breaks. All headers together may take up to 64 KiB. */
  headers?: OutgoingHeaders;
  /** Aborting ends only the wait: a request that has reached the relay may still run. */
  signal?: AbortSignal;
}

export interface SubmitOptions extends Pick<SendOptions, 'until' | 'quiet' | 'deadline' | 'idempotencyKey' | 'signal'> {
  headers?: OutgoingHeaders;
}

const maxTimeout = 100 * 365 * 24 * 3600_000;

const aTimeout: Rule = {
  wanted: 'the number of ms for which the request may wait, up to 100 years',
  test: (value) => typeof value === 'number' && value > 0 && value <= maxTimeout,
};

/** Headers must be a plain object. An object of another kind, such as a Map or the Headers of fetch, would seem to be empty. */
const someHeaders: Rule = {
  wanted: 'a plain object; convert others with Object.fromEntries',
  test: (value) => anObject.test(value) && !(Symbol.iterator in (value as object)),
};

/**
 * Sends and handles the requests and jobs of one client, and ends with the client. One Service can talk to any number of peers.
 */
export class Service {
  readonly #client: Client;
  readonly #allow: Allow | undefined;
  readonly #other: ServiceOptions['other'];
  readonly #asker: Asker;
  readonly #answerer: Answerer;
  readonly #handlers = new Map<string, Handler>();
  readonly #advised = new Set<string>();
  #stop: (() => void) | undefined;

  /**
   * `allow` says which keys are served. The letters of all other keys are discarded. A Service that only sends needs no `allow`.
   */
  constructor(client: Client, allow?: Allow, options: ServiceOptions = {}) {
    check('the client', client?.channelPort, withMethod('loggedIn', 'a Client'));
    check('allow', allow, optional({ ...aFunction, wanted: 'a function, such as allow(key) or allowAll' }));
    checkOptions(options, { other: aFunction });
    const channelOptions: InternalOptions = { ignoresShutdown: true }; // answers belong to work that has already been accepted
    const channels = new Channels(client, channelOptions);
    const ended = new AbortController();
    this.#client = client;
    this.#allow = allow ?? undefined;
    this.#other = options.other ?? undefined;
    this.#asker = new Asker(client, channels, ended.signal);
    this.#answerer = new Answerer(client, channels, ended.signal);
    Link.of(client.channelPort).observers.add({
      reconnected: () => this.#asker.reconnected(),
      shutDown: (reason) => ended.abort(reason),
    });
  }

  /** Sets the handler of a subject, which is any text of 1 to 255 bytes. Call it before `run`. */
  handle(subject: string, handler: Handler): void {
    checkSubject(subject);
    check('the handler', handler, aFunction);
    if (this.#handlers.has(subject)) throw malformed(`the subject ${JSON.stringify(subject)} already has a handler`);
    this.#handlers.set(subject, handler);
  }

  /**
   * Passes the client's letters to the handlers, until the returned function is called. It takes the place of a `message`
   * listener. It is not needed for sending, or for getting answers.
   */
  run(): () => void {
    const allow = this.#allow;
    if (allow === undefined) throw malformed('run needs to know which keys to serve; pass allow(key) or allowAll to the Service');
    if (this.#stop !== undefined) throw malformed('the Service is already running');
    const off = this.#client.on('message', (letter) => this.#receive(letter, allow));
    const stop = (): void => {
      off();
      if (this.#stop === stop) this.#stop = undefined;
    };
    this.#stop = stop;
    return stop;
  }

  /** Sends a job, which has no answer. It resolves and rejects as `Client.send` does. The body may have up to 4 MB. */
  async submit(to: Key, subject: string, body?: ServiceBody, options: SubmitOptions = {}): Promise<Receipt> {
    checkOptions(options, { headers: someHeaders });
    const { headers, ...sendOptions } = options;
    const envelope = encodeEnvelope({ subject, headers: headers ?? {}, answerTo: undefined, body: bytesOfBody(body) });
    return this.#client.send(to, envelope, sendOptions);
  }

  /**
   * Sends a request, and resolves to the recipient's answer. The body may have up to 4 MB. Except for invalid arguments, it
   * rejects with a CallError, whose `outcome` says whether the handler may have run. A crash of the recipient can make the
   * handler run twice, or lose its answer.
   */
  async request(to: Key, subject: string, body: ServiceBody | undefined, options: RequestOptions): Promise<Payload> {
    check('the option timeout', options?.timeout, aTimeout);
    checkOptions(options, { headers: someHeaders, signal: aSignal });
    const key = readKey(to);
    const answerTo = this.#asker.newAddress();
    const envelope = encodeEnvelope({ subject, headers: options.headers ?? {}, answerTo, body: bytesOfBody(body) });
    const deadline = Date.now() + Math.ceil(options.timeout);
    const { sends } = this.#client.channelPort.work;
    if (sends.closed.aborted) throw new CallError('not-delivered', asError(sends.closed.reason));
    return sends.run(() => this.#asker.ask(key, answerTo.request, envelope, deadline, options.signal ?? undefined));
  }

  async #receive(letter: Letter, allow: Allow): Promise<unknown> {
    const client = this.#client;
    if ((await this.#orRetry(letter, () => allow(letter.from))) !== true) {
      if (client.receiver.hasChoice(letter)) return;
      this.#adviseOnce('denied', `the letters of keys that are not allowed are discarded; the first is from ${letter.from}`);
      return client.discard(letter);
    }
    const envelope = envelopeIn(letter);
    if (envelope === 'other' && this.#other !== undefined) return this.#other(letter);
    if (envelope === 'other' || envelope === 'newer') {
      const remedy = envelope === 'other' ? 'the option other handles plain letters' : 'upgrade this package to handle it';
      this.#adviseOnce('unknown-verb', `a letter from ${letter.from} stays at the relay; ${remedy}`);
      return client.skip(letter);
    }
    if (envelope === 'malformed') {
      this.#adviseOnce('malformed', `an invalid request or job from ${letter.from} is discarded`);
      return client.discard(letter);
    }
    if (envelope.answerTo !== undefined) return this.#runRequest(letter, envelope, envelope.answerTo);
    return this.#orRetry(letter, () => this.#call(new Request(envelope, letter, letter.signal)));
  }

  /**
   * Calls f. Outside a pool, it turns a failure into `retryAfter`, since the client would otherwise give up after ten attempts.
   */
  async #orRetry(letter: Letter, f: () => unknown): Promise<unknown> {
    try {
      return await f();
    } catch (err) {
      if (this.#client.worker !== undefined || letter.signal.aborted) throw err;
      const { code, message } = asError(err);
      const fate = "its sender's later letters wait until it has been tried again";
      this.#client.advise(new SottoError(code, `the job ${letter.id} from ${letter.from} has failed, and ${fate} (${message})`));
      this.#client.retryAfter(letter, backoffAfter(letter.attempt));
      return undefined;
    }
  }

  async #runRequest(letter: Letter, envelope: Envelope, { process, request }: Address): Promise<void> {
    letter.signal.throwIfAborted();
    const deadline = letter.deadline!.getTime();
    const to = { key: letter.from, process, deadline };
    const stop = new AbortController();
    const cancelDeadline = atDeadline(deadline, () => stop.abort(new SottoError('timeout', 'the caller no longer waits')));
    const unwatch = onAbort(letter.signal, () => stop.abort(letter.signal.reason));
    let result: Result;
    try {
      if (!(await this.#answerer.room.await(to, stop.signal))) return this.#postpone(letter);
      result = bytesOfBody(await this.#call(new Request(envelope, letter, stop.signal)));
    } catch (err) {
      if (letter.signal.aborted) throw err; // the letter comes again, here or at another worker
      result = err instanceof Error ? String(err.message) : String(err);
    } finally {
      cancelDeadline();
      unwatch();
    }
    if (this.#client.receiver.hasChoice(letter)) return;
    this.#answerer.send(to, encodeAnswer(request, result));
  }

  /**
   * Postpones a request that cannot start yet. In a pool it uses `skip`, so that waiting does not use up the request's attempts.
   */
  #postpone(letter: Letter): void {
    letter.signal.throwIfAborted();
    if (this.#client.worker !== undefined) this.#client.skip(letter);
    else this.#client.retryAfter(letter, 1000);
  }

  #call(request: Request): ReturnType<Handler> {
    const handler = this.#handlers.get(request.subject);
    if (handler === undefined) throw new Error(`no handler for the subject ${JSON.stringify(request.subject)}`);
    return handler(request);
  }

  /** Anybody may be able to cause these errors, so each kind is reported once. */
  #adviseOnce(code: SottoError['code'], message: string): void {
    if (this.#advised.has(code)) return;
    this.#advised.add(code);
    this.#client.advise(new SottoError(code, message));
  }

  /** @internal Keeps Vue from wrapping it in a proxy; see Emitter. */
  get [Symbol.toStringTag](): string {
    return 'Service';
  }
}
