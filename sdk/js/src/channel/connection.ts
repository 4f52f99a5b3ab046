// An open channel: drives the record layer with keys, a timer and the writer, and lets callers wait for it.

import { onAbort } from '../util/abort.js';
import { type Bytes, hex } from '../util/bytes.js';
import type { Key } from '../crypto/identity.js';
import { asError, relayCode, SottoError } from '../errors.js';
import type { Query } from './handshake.js';
import { listenerBusy } from './limits.js';
import type { Opener, Sealer } from './keys.js';
import type { Link } from './link.js';
import { type Ending, RecordLayer } from './records.js';
import type { Remote } from './remote.js';
import { Condition, startTimer, type Timer } from './waiting.js';
import { AbortReason, type ChannelFrame, decodeBounce, Kind } from './wire.js';
import type { Source } from './writer.js';

const maxUnacknowledged = 2 << 20;
const closeTime = 5000;
const queryInterval = 200;

/** The listener has stated that it does not know the channel. */
export class Restarted extends SottoError {
  constructor() {
    super('aborted', 'the listener has restarted; dial again');
  }
}

export interface ConnectionOptions {
  peer: Key;
  link: Link;
  sealer: Sealer;
  opener: Opener;
  confirmation?: Bytes | undefined;
  /** Given by the dialer: returns a QUERY about this channel, with a new nonce. */
  newQuery?: () => Query;
  remote: Remote;
  timeout: number;
  /** Called when the channel has ended, possibly more than once. */
  onEnded(): void;
  /** Called once, when the channel has no more records to seal. `abort` is its last one, if it ended here. */
  onGone(abort: Bytes | undefined): void;
}

interface WaitingSend {
  body: Uint8Array;
  head: Uint8Array | undefined;
  settle(err?: unknown): void;
}

export class Connection implements Source {
  readonly peer: Key;
  /** Why the channel has ended. */
  error: SottoError | undefined;
  /** Whether a frame has bounced since the peer was last heard. */
  bounced = false;
  /** Whether the application has ended its stream. */
  writeClosed = false;
  /** Called after anything may have changed. */
  onChange: (() => void) | undefined;

  private readonly records: RecordLayer;
  private readonly changed = new Condition();
  private readonly sends = new Set<WaitingSend>();
  private keys: { sealer: Sealer; opener: Opener } | undefined;
  private readonly link: Link;
  private readonly onEnded: () => void;
  private readonly onGone: ConnectionOptions['onGone'];
  private readonly remote: Remote;
  private readonly newQuery: ConnectionOptions['newQuery'];
  private query: Query | undefined; // if one was sent since the peer was last heard
  private queriedAt = -Infinity;
  private readClosed = false;
  private timer: Timer | undefined;
  private timerAt = Infinity;

  constructor({ peer, link, sealer, opener, confirmation, newQuery, remote, timeout, onEnded, onGone }: ConnectionOptions) {
    this.peer = peer;
    this.link = link;
    this.keys = { sealer, opener };
    this.onEnded = onEnded;
    this.onGone = onGone;
    this.newQuery = newQuery;
    this.remote = remote;
    remote.join(this);
    this.records = new RecordLayer(timeout, performance.now(), confirmation);
    this.update();
  }

  get buffered(): number {
    return this.records.outgoing.buffered;
  }

  /** Whether `send` would not wait. */
  get hasRoom(): boolean {
    return this.sends.size === 0 && this.buffered < maxUnacknowledged;
  }

  /** Queues the message head ‖ body, even if there is no room. */
  write(body: Uint8Array, head?: Uint8Array): void {
    if (this.error !== undefined) return;
    this.records.outgoing.write(body, head);
    if (this.records.wantsToSend) this.link.writer.schedule(this);
    else this.setTimer(); // a sender that is out of credit must probe
  }

  /** Queues the message head ‖ body once there is room. If it rejects, the message was not queued. */
  async send(body: Uint8Array, signal?: AbortSignal, head?: Uint8Array): Promise<void> {
    signal?.throwIfAborted();
    if (this.writeClosed) throw new SottoError('closed', 'the channel is closed for sending');
    if (this.error !== undefined) throw this.error;
    if (this.hasRoom) return this.write(body, head);
    return new Promise((resolve, reject) => {
      const settle = (err?: unknown): void => {
        this.sends.delete(waiting);
        stop();
        if (err === undefined) resolve();
        else reject(err);
      };
      const waiting = { body: new Uint8Array(body), head, settle };
      const stop = onAbort(signal, () => {
        settle(signal!.reason);
        this.update();
      });
      this.sends.add(waiting);
    });
  }

  /** Returns the next message, or undefined after FIN. */
  async read(signal?: AbortSignal): Promise<Bytes | undefined> {
    signal?.throwIfAborted();
    const { records } = this;
    for (;; await this.changed.wait(signal)) {
      if (this.readClosed) throw closedHere();
      const message = records.incoming.read();
      if (message !== undefined) {
        if (records.wantsToSend) this.link.writer.schedule(this);
        return message;
      }
      if (records.incoming.complete) return undefined;
      if (this.error !== undefined) throw this.error;
    }
  }

  /** Sends FIN after the waiting messages, and waits until the peer has all of them. */
  async closeWrite(signal?: AbortSignal): Promise<void> {
    signal?.throwIfAborted();
    this.writeClosed = true;
    this.update();
    const { records } = this;
    while (!records.outgoing.done) {
      // A peer that closes with all messages in hand has no use for our FIN.
      if (records.ending?.reason === AbortReason.closed && this.buffered === 0) return;
      if (this.error !== undefined) throw this.error;
      await this.changed.wait(signal);
    }
  }

  /** Waits until the peer has all messages, is reported to be gone, or the channel ends. */
  async delivered(): Promise<void> {
    while (this.buffered > 0 && !this.bounced && this.error === undefined) await this.changed.wait();
  }

  async close(): Promise<void> {
    this.writeClosed = this.readClosed = true;
    this.records.close(performance.now());
    this.update();
    const end = performance.now() + closeTime;
    while (this.error === undefined && performance.now() < end) await this.changed.wait(undefined, end - performance.now());
  }

  /** Ends the channel with an AbortReason. Callers get `error`, or one that fits the reason. */
  abort(reason: number, error?: SottoError): void {
    this.records.abort(reason);
    this.error ??= error;
    this.update();
  }

  reconnected(): void {
    this.records.reconnected();
    this.update();
  }

  /** Waits for the listener's first record. Until then, it may still turn the channel down. */
  async confirmed(signal: AbortSignal): Promise<void> {
    while (this.records.seen === 0 && this.error === undefined) await this.changed.wait(signal);
    if (this.records.seen === 0 || this.error?.code === 'overloaded') throw this.error;
  }

  checkPeer(query: boolean): void {
    this.records.ping();
    this.update();
    if (query) this.sendQuery();
  }

  /** Takes a frame with this channel's id. */
  async receive(f: ChannelFrame): Promise<void> {
    if (f.kind === Kind.bounce) {
      const { code, kind } = decodeBounce(f);
      if (kind !== Kind.record) return;
      this.bounced = true;
      if (relayCode(code) === 'too-large') this.records.shrink(this.link.payloadLimit);
      if (relayCode(code) === 'not-here') this.sendQuery();
      this.update();
    } else if (f.kind === Kind.gone) {
      await this.receiveGone(f);
    } else if (f.kind === Kind.record && this.error === undefined) {
      const record = await this.keys?.opener.open(f, this.records.seen);
      if (record !== undefined) this.accept(record.number, record.plaintext);
    }
  }

  /** Takes an authentic record. */
  accept(number: number, plaintext: Bytes): void {
    const now = performance.now();
    this.bounced = false;
    this.query = undefined;
    this.remote.hear();
    this.records.receive(number, plaintext, now);
    this.records.tick(now); // the timer may be throttled
    this.update();
  }

  async take(limit: number, letterBytes: number): Promise<Bytes | undefined> {
    const { records, keys } = this;
    records.outgoing.congestion.competing = letterBytes;
    const now = performance.now();
    const record = keys && records.poll(limit, now);
    if (keys === undefined || record === undefined) return undefined;
    const last = records.ending !== undefined;
    let payload: Bytes | undefined;
    try {
      payload = await keys.sealer.seal(record.number, record.plaintext, records.peerSeen, now);
    } catch (err) {
      this.abort(AbortReason.application, asError(err));
    }
    // If the peer's ABORT arrived meanwhile, the keys were erased under the sealer.
    if (this.keys === undefined) return undefined;
    if (last) this.release(payload);
    else this.update();
    return payload;
  }

  private sendQuery(): void {
    const now = performance.now();
    if (this.newQuery === undefined || this.error !== undefined || now - this.queriedAt < queryInterval) return;
    this.query ??= this.newQuery();
    this.queriedAt = now;
    this.link.writer.post(this.query.payload);
  }

  /**
   * Ends the channel if its listener has lost it or has been succeeded. Another process that was already
   * listening when ours was last heard is no successor: ours may only be reconnecting.
   */
  private async receiveGone(f: ChannelFrame): Promise<void> {
    const { remote } = this;
    const age = await this.query?.gone(f);
    if (age === undefined || this.error !== undefined) return;
    if (hex(f.from) !== remote.endpoint && age > remote.silence + this.records.outgoing.congestion.roundTrip) return;
    remote.markReplaced();
    this.abort(AbortReason.timeout, new Restarted());
  }

  private update(): void {
    const { records } = this;
    if (records.ending === undefined) this.admitSends();
    else {
      this.error ??= errorOf(records.ending);
      this.remote.leave(this);
      this.onEnded();
      for (const waiting of this.sends) waiting.settle(this.error);
      if (records.ending.byPeer) this.release(undefined);
    }
    if (records.wantsToSend) this.link.writer.schedule(this);
    this.setTimer();
    this.changed.notify();
    this.onChange?.();
  }

  private admitSends(): void {
    const { outgoing } = this.records;
    for (const waiting of this.sends) {
      if (outgoing.buffered >= maxUnacknowledged) return;
      outgoing.write(waiting.body, waiting.head);
      waiting.settle();
    }
    outgoing.finished = this.writeClosed;
  }

  /** Makes sure that the timer fires by the deadline. One that fires early is set again. */
  private setTimer(): void {
    const { deadline } = this.records;
    if (deadline === Infinity) return clearTimeout(this.timer);
    if (deadline >= this.timerAt) return;
    clearTimeout(this.timer);
    this.timerAt = deadline;
    this.timer = startTimer(() => {
      this.timerAt = Infinity;
      this.records.tick(performance.now());
      this.update();
    }, Math.max(0, deadline - performance.now()));
  }

  private release(abort: Bytes | undefined): void {
    if (this.keys === undefined) return;
    this.keys.sealer.erase();
    this.keys.opener.erase();
    this.keys = undefined;
    this.onGone(abort);
  }
}

const closedHere = () => new SottoError('closed', 'the channel is closed');

function errorOf({ reason, byPeer }: Ending): SottoError {
  switch (reason) {
    case AbortReason.closed:
      return byPeer ? new SottoError('closed', 'the peer has closed the channel') : closedHere();
    case AbortReason.violation:
      return new SottoError('aborted', byPeer ? 'the peer reports a violation of the channel protocol' : 'the peer has violated the channel protocol');
    case AbortReason.busy:
      return listenerBusy();
    case AbortReason.timeout:
      return new SottoError('timeout', byPeer ? 'the peer has timed out waiting for an answer' : 'the peer has stopped answering');
    default:
      return new SottoError('aborted', byPeer ? 'the peer has aborted the channel' : 'the channel was aborted');
  }
}
