// The record layer of a channel (docs/spec/channel.md, "Records") as a state machine. It takes and
// returns plaintexts, and has no I/O, timers or keys. Times are in ms on any monotonic clock.

import type { Bytes } from '../util/bytes.js';
import { Incoming } from './incoming.js';
import { Outgoing } from './outgoing.js';
import {
  AbortReason, creditWindow, dataRoom, decodePlaintext, encodePlaintext, maxPayload, type Plaintext, RecordFlag,
} from './wire.js';

const answerDelay = 20; // the specification allows 25, and timers are late
const creditStep = 256 << 10;
const maxProbeInterval = 10_000;
const maxKeepAlive = 30_000;
const minPayloadLimit = 1 << 10;

/** How a channel has ended. */
export interface Ending {
  /** An AbortReason. */
  reason: number;
  byPeer: boolean;
}

export class RecordLayer {
  readonly incoming = new Incoming();
  readonly outgoing = new Outgoing();
  /** The highest record number accepted from the peer. */
  seen = 0;
  /** The highest record number that the peer has accepted. */
  peerSeen = 0;
  ending: Ending | undefined;

  private number = 0; // of the last record sent
  private payloadLimit = maxPayload;
  private grantedCredit = creditWindow;
  private giveUpAt = Infinity; // after close: when to stop waiting for a peer that does not read
  private closing = false;
  private abortSent = false;
  private mustAnswer = false;
  private mustPing = true; // the first record finishes the handshake, and measures the round trip of an empty path
  private answerAt = Infinity; // when received data must be acknowledged
  private lastPing = { number: 0, sentAt: 0 };
  private probes = 0; // PINGs since the last progress
  private waitingSince: number; // the last progress or PING, or the start of the wait for an answer
  private heardAt: number; // when peerSeen last advanced

  /** A dialer passes its confirmation. */
  constructor(private readonly timeout: number, now: number, private confirmation?: Bytes) {
    this.waitingSince = this.heardAt = now;
  }

  /** Whether `poll` would return a record. */
  get wantsToSend(): boolean {
    if (this.ending !== undefined) return !this.ending.byPeer && !this.abortSent;
    return this.mustAnswer || this.mustPing || this.incoming.credit - this.grantedCredit >= creditStep ||
      this.outgoing.sendable(this.payloadLimit) !== undefined;
  }

  /** When `tick` must be called next. */
  get deadline(): number {
    return this.ending === undefined ? Math.min(this.failAt, this.answerAt, this.pingAt) : Infinity;
  }

  /** Does what is due. It may be called at any time. */
  tick(now: number): void {
    if (now >= this.failAt) this.abort(AbortReason.timeout);
    if (now >= this.answerAt) {
      this.mustAnswer = true;
      this.answerAt = Infinity;
    }
    if (now >= this.pingAt) {
      this.mustPing = true;
      this.probes++;
    }
  }

  /** Returns the next record to send, for a payload of at most `limit` bytes. */
  poll(limit: number, now: number): { number: number; plaintext: Bytes } | undefined {
    if (!this.wantsToSend) return undefined;
    const number = ++this.number;
    const { incoming, outgoing, confirmation } = this;
    if (this.mustPing || !this.awaitsAnswer) this.waitingSince = now;
    // A large first record would inflate the shortest round trip, by which a slow link is recognized.
    const size = Math.min(limit, number === 1 ? minPayloadLimit : this.payloadLimit);
    const part = this.ending === undefined
      ? outgoing.take(number, dataRoom(size, confirmation !== undefined), now)
      : { flags: RecordFlag.abort, offset: outgoing.next, data: Uint8Array.of(this.ending.reason) };
    this.abortSent = this.ending !== undefined;
    if (this.mustPing && !this.abortSent) {
      part.flags |= RecordFlag.ping;
      this.lastPing = { number, sentAt: now };
    }
    this.mustAnswer = this.mustPing = false;
    this.answerAt = Infinity;
    this.grantedCredit = incoming.credit;
    return { number, plaintext: encodePlaintext({ ...part, seen: this.seen, ack: incoming.ack, credit: incoming.credit, confirmation }) };
  }

  /** Takes an authentic record. */
  receive(number: number, plaintext: Bytes, now: number): void {
    if (this.ending !== undefined || number <= this.seen) return;
    this.seen = number;
    this.confirmation = undefined;
    const p = decodePlaintext(plaintext);
    if (p === undefined || p.seen > this.number || !this.outgoing.hasSent(p.ack)) return this.abort(AbortReason.violation);
    this.acknowledge(p, now);
    if (p.flags & RecordFlag.abort) {
      if (p.data.length === 1) this.ending = { reason: p.data[0]!, byPeer: true };
      return this.abort(AbortReason.violation); // has no effect if the reason was well formed
    }
    const urgent = p.offset > this.incoming.ack || (p.flags & (RecordFlag.ping | RecordFlag.fin | RecordFlag.confirm)) !== 0;
    if (!this.incoming.add(p.offset, p.data, (p.flags & RecordFlag.fin) !== 0)) return this.abort(AbortReason.violation);
    if (urgent) this.mustAnswer = true;
    else if (p.data.length > 0) this.answerAt = Math.min(this.answerAt, now + answerDelay);
    this.endIfDone();
  }

  /** Discards what arrives, and ends the channel once the end of the outgoing stream is acknowledged. */
  close(now: number): void {
    this.giveUpAt = Math.min(this.giveUpAt, now + this.timeout);
    this.closing = true;
    this.incoming.discard();
    this.endIfDone();
  }

  /** Ends the channel, unless it has ended. The next record is the last. */
  abort(reason: number): void {
    this.ending ??= { reason, byPeer: false };
  }

  /** Makes the next record ask for an answer. */
  ping(): void {
    this.mustPing = true;
  }

  /** Notes that frames in both directions may have been lost. */
  reconnected(): void {
    this.mustPing = true;
    this.probes = 0;
  }

  /** Notes that a relay on the way refused a record as too large. */
  shrink(limit: number): void {
    this.payloadLimit = Math.max(minPayloadLimit, Math.min(limit, this.payloadLimit) >> 1);
  }

  private get failAt(): number {
    return Math.min(this.heardAt + this.timeout, this.giveUpAt);
  }

  private get awaitsAnswer(): boolean {
    return this.outgoing.awaitsAnswer || this.lastPing.number > this.peerSeen;
  }

  private get pingAt(): number {
    if (this.mustPing) return Infinity;
    const keepAlive = Math.min(maxKeepAlive, this.timeout / 4);
    if (!this.awaitsAnswer) return this.heardAt + keepAlive;
    return this.waitingSince + Math.min(this.outgoing.congestion.patience * 2 ** this.probes, maxProbeInterval, keepAlive);
  }

  private acknowledge(p: Plaintext, now: number): void {
    if (p.seen > this.peerSeen) {
      this.peerSeen = p.seen;
      this.heardAt = now;
      if (p.seen === this.lastPing.number) this.outgoing.congestion.measured(now - this.lastPing.sentAt);
    }
    const progress = this.outgoing.acknowledge(p, now);
    if (progress && this.closing) this.giveUpAt = now + this.timeout;
    if (progress || !this.awaitsAnswer) {
      this.waitingSince = now;
      this.probes = 0;
    }
  }

  private endIfDone(): void {
    if (this.outgoing.done && (this.closing || this.incoming.complete)) this.abort(AbortReason.closed);
  }
}
