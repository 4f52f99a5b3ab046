// Runs the dialer's side of handshakes: resends OPEN, and waits for the answer.

import { onAbort, untilAborted } from '../util/abort.js';
import { type Bytes, hex, random } from '../util/bytes.js';
import { asError, relayCode, SottoError } from '../errors.js';
import { sleep } from '../util/timers.js';
import type { Connection } from './connection.js';
import { DialerHandshake, Query, serviceEndpoint } from './handshake.js';
import { Opener, Sealer } from './keys.js';
import { listenerBusy } from './limits.js';
import { type Link, RandomEndpoint } from './link.js';
import { nameOf, type Settings, Table } from './table.js';
import { startTimer, type Timer } from './waiting.js';
import { AbortReason, type ChannelFrame, decodeBounce, Kind, RejectReason } from './wire.js';
import type { Source } from './writer.js';

const firstResend = 1000;
const maxResend = 8000;

// The bounds of the pause between attempts; see dialWait.
const firstPause = 100;
const maxPause = 2000;

interface Attempt {
  /** Aborting it fails the attempt. */
  failure: AbortController;
  /** Set once OPEN is being sent. */
  sent?: { handshake: DialerHandshake; source: Source; newQuery: () => Query; opened(connection: Connection): void };
}

/** Holds the channels that we dial. Its endpoint differs from the Acceptor's, so that a key can dial itself. */
export class Dialer {
  private readonly table: Table;
  private readonly attempts = new Map<string, Attempt>();
  private readonly patient = new Set<AbortController>(); // the dials that may make several attempts
  private readonly endpoint: RandomEndpoint;

  constructor(private readonly link: Link, private readonly settings: Settings) {
    this.table = new Table(link, settings);
    this.endpoint = new RandomEndpoint(link, (f) => this.receive(f), (err) => this.failAll(err));
  }

  /** How many channels are open, or being dialed. */
  get count(): number {
    return this.table.quota.total;
  }

  async dial(peer: Bytes, service: Bytes, signal: AbortSignal | undefined): Promise<Connection> {
    signal?.throwIfAborted();
    if (this.settings.dialWait === 0) return this.attempt(peer, service, signal);
    const failure = new AbortController();
    const state: { refusal?: SottoError } = {};
    const stop = onAbort(signal, () => failure.abort(signal!.reason));
    const timer = startTimer(() => failure.abort(state.refusal ?? new SottoError('timeout', 'the peer or the relay did not answer')), this.settings.timeout);
    this.patient.add(failure);
    try {
      return await this.keepTrying(peer, service, failure.signal, state);
    } finally {
      this.patient.delete(failure);
      clearTimeout(timer);
      stop();
    }
  }

  private async keepTrying(peer: Bytes, service: Bytes, signal: AbortSignal, state: { refusal?: SottoError }): Promise<Connection> {
    let absentSince: number | undefined;
    for (let pause = firstPause; ; pause = Math.min(2 * pause, maxPause)) {
      let connection: Connection | undefined;
      try {
        connection = await this.attempt(peer, service, signal);
        await connection.confirmed(signal);
        return connection;
      } catch (err) {
        connection?.abort(AbortReason.application);
        signal.throwIfAborted();
        const { code } = (state.refusal = asError(err));
        absentSince = code === 'not-here' ? (absentSince ?? performance.now()) : undefined;
        const passes = absentSince === undefined ? code === 'overloaded' || code === 'aborted' : performance.now() - absentSince < this.settings.dialWait;
        if (!passes) throw err;
      }
      await sleep((pause * (1 + Math.random())) / 2, signal);
    }
  }

  private async attempt(peer: Bytes, service: Bytes, signal: AbortSignal | undefined): Promise<Connection> {
    const key = hex(peer);
    const { quota } = this.table;
    if (!quota.fits(key)) {
      const limit = quota.fitsPeer(key) ? 'maxChannels' : 'maxChannelsPerPeer';
      throw new SottoError('overloaded', `${limit} allows ${this.settings[limit]} channels; close some, raise it, or set dialWait`);
    }
    const id = random(16);
    const name = nameOf(peer, id);
    const attempt: Attempt = { failure: new AbortController() };
    const stop = onAbort(signal, () => attempt.failure.abort(signal!.reason));
    const timer = startTimer(() => {
      attempt.failure.abort(new SottoError('timeout', attempt.sent ? 'the peer did not answer' : 'there is no connection to the relay'));
    }, this.settings.timeout);
    quota.add(key, 1);
    this.attempts.set(name, attempt);
    try {
      await this.endpoint.ready(attempt.failure.signal);
      const route = { recipient: peer, to: await serviceEndpoint(peer, service), from: this.endpoint.name, id };
      const { identity } = this.link.port;
      return await this.exchange(attempt, await DialerHandshake.start(identity, route, service), () => new Query(identity.public, route, service));
    } finally {
      this.attempts.delete(name);
      quota.add(key, -1);
      clearTimeout(timer);
      stop();
    }
  }

  reconnected(): void {
    this.table.reconnected();
    for (const { sent } of this.attempts.values()) if (sent !== undefined) this.link.writer.schedule(sent.source);
  }

  close(reason: SottoError): void {
    this.table.close(reason);
    this.failAll(reason);
    this.endpoint.release(reason);
  }

  private async exchange(attempt: Attempt, handshake: DialerHandshake, newQuery: () => Query): Promise<Connection> {
    const { writer } = this.link;
    const source = { take: () => handshake.open };
    let timer: Timer | undefined;
    const send = (wait: number): void => {
      writer.schedule(source);
      timer = startTimer(() => send(Math.min(2 * wait, maxResend)), wait);
    };
    try {
      attempt.failure.signal.throwIfAborted();
      const result = new Promise<Connection>((opened) => (attempt.sent = { handshake, source, newQuery, opened }));
      send(firstResend);
      return await untilAborted(result, attempt.failure.signal);
    } finally {
      clearTimeout(timer);
      writer.cancel(source);
      handshake.erase();
    }
  }

  private async receive(f: ChannelFrame): Promise<void> {
    const name = nameOf(f.sender, f.id);
    const attempt = this.attempts.get(name);
    if (attempt?.sent === undefined || this.table.has(name)) return this.table.receive(name, f);
    const { failure, sent } = attempt;
    if (f.kind === Kind.bounce) {
      const { code, kind } = decodeBounce(f);
      if (kind === Kind.open) failure.abort(bounceError(code));
      return;
    }
    const result = await sent.handshake.receive(f);
    if (result === undefined) return;
    if ('rejected' in result) return failure.abort(rejectError(result.rejected));
    const [sealer, opener] = await Promise.all([
      Sealer.create(result.route, result.sendSecret, performance.now()), Opener.create(result.receiveSecret),
    ]);
    const connection = this.table.add(name, hex(f.sender), f.from, { sealer, opener, confirmation: result.confirmation, newQuery: sent.newQuery });
    if (failure.signal.aborted) connection.abort(AbortReason.application);
    else sent.opened(connection);
  }

  private failAll(reason: SottoError): void {
    for (const failure of this.patient) failure.abort(reason);
    for (const { failure } of this.attempts.values()) failure.abort(reason);
  }
}

function bounceError(number: number): SottoError {
  const code = relayCode(number);
  const text = code === 'not-here' ? 'the peer is offline, or does not listen for this service' : 'the relay did not deliver the request to open a channel';
  return new SottoError(code, text, true);
}

function rejectError(reason: number): SottoError {
  if (reason === RejectReason.busy) return listenerBusy();
  return new SottoError('refused', 'the listener does not allow this key');
}
