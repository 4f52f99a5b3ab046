// Runs the dialer's side of handshakes: resends OPEN, and waits for the answer.

import { type Bytes, hex, random } from '../bytes.js';
import { relayCode, SottoError } from '../errors.js';
import { untilAborted } from '../outbox.js';
import type { Connection } from './connection.js';
import { DialerHandshake, serviceEndpoint } from './handshake.js';
import { Opener, Sealer } from './keys.js';
import { type Link, RandomEndpoint } from './link.js';
import { nameOf, type Settings, Table } from './table.js';
import { onAbort, startTimer, type Timer } from './waiting.js';
import { AbortReason, type ChannelFrame, decodeBounce, Kind, RejectReason } from './wire.js';
import type { Source } from './writer.js';

const firstResend = 1000;
const maxResend = 8000;

interface Attempt {
  /** Aborting it fails the attempt. */
  failure: AbortController;
  /** Set once OPEN is being sent. */
  sent?: { handshake: DialerHandshake; source: Source; opened(connection: Connection): void };
}

/** Holds the channels that we dial. Its endpoint differs from the Acceptor's, so that a key can dial itself. */
export class Dialer {
  private readonly table: Table;
  private readonly attempts = new Map<string, Attempt>();
  private readonly endpoint: RandomEndpoint;

  constructor(private readonly link: Link, private readonly settings: Settings) {
    this.table = new Table(link, settings);
    this.endpoint = new RandomEndpoint(link, (f) => this.receive(f), (err) => this.failAll(err));
  }

  async dial(peer: Bytes, service: Bytes, signal: AbortSignal | undefined): Promise<Connection> {
    signal?.throwIfAborted();
    const key = hex(peer);
    const { quota } = this.table;
    if (!quota.fits(key)) throw new SottoError('overloaded', 'too many channels are open; close some, or raise maxChannels and maxChannelsPerPeer');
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
      return await this.exchange(attempt, await DialerHandshake.start(this.link.port.identity, route, service));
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

  private async exchange(attempt: Attempt, handshake: DialerHandshake): Promise<Connection> {
    const { writer } = this.link;
    const source = { take: () => handshake.open };
    let timer: Timer | undefined;
    const send = (wait: number): void => {
      writer.schedule(source);
      timer = startTimer(() => send(Math.min(2 * wait, maxResend)), wait);
    };
    try {
      attempt.failure.signal.throwIfAborted();
      const result = new Promise<Connection>((opened) => (attempt.sent = { handshake, source, opened }));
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
    const connection = this.table.add(name, hex(f.sender), { sealer, opener, confirmation: result.confirmation });
    if (failure.signal.aborted) connection.abort(AbortReason.application);
    else sent.opened(connection);
  }

  private failAll(reason: SottoError): void {
    for (const { failure } of this.attempts.values()) failure.abort(reason);
  }
}

function bounceError(number: number): SottoError {
  const code = relayCode(number);
  const text = code === 'not-here' ? 'the peer is offline, or does not listen for this service' : 'the relay did not deliver the request to open a channel';
  return new SottoError(code, text, true);
}

function rejectError(reason: number): SottoError {
  if (reason === RejectReason.busy) return new SottoError('overloaded', 'the listener has too many channels; try again later');
  return new SottoError('refused', 'the listener does not allow this key');
}
