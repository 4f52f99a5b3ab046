// The sending half of a channel's stream: what is unacknowledged, what may be sent, and what was lost.

import { headerSize as frameHeaderSize } from '../wire/frame.js';
import { ByteQueue } from './bytequeue.js';
import { Congestion } from './congestion.js';
import { creditWindow, lengthSize, type Plaintext, plaintextHeaderSize, RecordFlag, recordHeaderSize, tagSize } from './wire.js';

const maxBetweenPings = 256 << 10;
// Counted against the congestion window, so that many small records cannot fill a slow link.
const recordOverhead = frameHeaderSize + recordHeaderSize + plaintextHeaderSize + tagSize;

export class Outgoing {
  readonly congestion = new Congestion();
  /** Whether the stream has been ended. */
  finished = false;
  /** The offset at which the next data starts. */
  next = 0;

  private readonly queue = new ByteQueue(); // the stream from `acked` on
  private readonly inFlight: { number: number; end: number; cost: number; sentAt: number }[] = [];
  private inFlightCost = 0;
  private written = 0;
  private acked = 0;
  private highest = 0; // the highest offset that was ever sent
  private credit = creditWindow;
  private sincePing = 0;

  /** The number of bytes that the peer has not acknowledged. */
  get buffered(): number {
    return this.queue.length;
  }

  /** Whether the peer has acknowledged the end of the stream. */
  get done(): boolean {
    return this.acked > this.written;
  }

  /** Whether only a record from the peer can bring progress. */
  get awaitsAnswer(): boolean {
    return this.next > this.acked || (this.next < this.written && this.next >= this.credit);
  }

  /** Appends one message, which consists of the given parts. */
  write(body: Uint8Array, head?: Uint8Array): void {
    const length = (head?.length ?? 0) + body.length;
    this.queue.pushU32(length);
    if (head !== undefined) this.queue.push(head);
    this.queue.push(body);
    this.written += lengthSize + length;
  }

  /** Returns how much data the next record may carry, or undefined if neither data nor FIN may be sent. */
  sendable(room: number): number | undefined {
    if (this.next >= this.written) return this.finished && this.next === this.written ? 0 : undefined;
    const { window } = this.congestion;
    const size = Math.min(this.written - this.next, this.credit - this.next, Math.floor(window / 2), room);
    return size > 0 && this.inFlightCost + size <= window ? size : undefined;
  }

  /** Returns the stream's part of the record with this number. The data is valid until the next write. */
  take(number: number, room: number, now: number): Pick<Plaintext, 'flags' | 'offset' | 'data'> {
    const offset = this.next;
    const size = this.sendable(room);
    if (size === undefined) return { flags: 0, offset, data: new Uint8Array(0) };
    let flags = 0;
    this.next += size;
    if (this.finished && this.next === this.written) {
      flags |= RecordFlag.fin;
      this.next++;
    }
    const cost = size + recordOverhead;
    this.inFlightCost += cost;
    this.sincePing += cost;
    if (this.sincePing >= Math.min(this.congestion.window / 4, maxBetweenPings)) {
      flags |= RecordFlag.ping;
      this.sincePing = 0;
    }
    this.highest = Math.max(this.highest, this.next);
    this.inFlight.push({ number, end: this.next, cost, sentAt: now });
    return { flags, offset, data: this.queue.peek(offset - this.acked, size) };
  }

  /** Reports whether the peer can have received the stream up to this offset. */
  hasSent(offset: number): boolean {
    return offset <= this.highest;
  }

  /** Applies what a record of the peer reports, and returns whether that was progress. */
  acknowledge({ seen, ack, credit }: Plaintext, now: number): boolean {
    const progress = ack > this.acked || credit > this.credit;
    this.credit = Math.max(this.credit, credit);
    if (ack > this.acked) {
      this.queue.drop(Math.min(ack - this.acked, this.queue.length)); // FIN takes an offset but no byte
      this.acked = ack;
      this.next = Math.max(this.next, ack);
    }
    const unseen = this.inFlight.findIndex((record) => record.number > seen);
    const answered = this.inFlight.splice(0, unseen < 0 ? this.inFlight.length : unseen);
    const last = answered.at(-1);
    if (last === undefined) return progress;
    if (last.number === seen) this.congestion.measured(now - last.sentAt);
    if (last.end > this.acked) {
      // The peer drops what follows a gap, so the later records are lost too.
      this.next = this.acked;
      this.inFlight.length = this.inFlightCost = 0;
      this.congestion.lost();
    } else {
      const cost = answered.reduce((sum, record) => sum + record.cost, 0);
      this.congestion.acknowledged(cost, this.inFlightCost);
      this.inFlightCost -= cost;
    }
    return true;
  }
}
