// The receiving half of a channel's stream: its order, its division into messages, and credit.

import type { Bytes } from '../util/bytes.js';
import { ByteQueue } from './bytequeue.js';
import { creditWindow, lengthSize, maxMessage } from './wire.js';

export class Incoming {
  private readonly queue = new ByteQueue(); // the stream from `consumed` on
  private consumed = 0;
  private whole = 0; // the end of the last complete message
  private received = 0;
  private ended = false;
  private discarding = false;

  get ack(): number {
    return this.received + (this.ended ? 1 : 0);
  }

  get credit(): number {
    return this.consumed + creditWindow;
  }

  /** Whether FIN has arrived, and everything before it. */
  get complete(): boolean {
    return this.ended;
  }

  /** Takes the stream's part of a record. Returns false for a protocol violation. */
  add(offset: number, data: Uint8Array, fin: boolean): boolean {
    if (data.length === 0 && !fin) return true;
    const end = offset + data.length;
    if (end > this.credit || (fin && end < this.received)) return false;
    if (this.ended) return end <= this.received;
    if (offset > this.received) return true; // the sender will learn of the gap from our answer
    if (end > this.received) {
      this.queue.push(data.subarray(this.received - offset));
      this.received = end;
    }
    if (!this.findMessages() || (fin && this.whole < this.received)) return false;
    this.ended = fin;
    if (this.discarding) this.discard();
    return true;
  }

  /** Returns the next message, if it has arrived whole. */
  read(): Bytes | undefined {
    if (this.consumed === this.whole) return undefined;
    const message = this.queue.copy(lengthSize, this.queue.u32(0));
    this.consume(lengthSize + message.length);
    return message;
  }

  /** Drops the messages that have arrived, and all later ones. */
  discard(): void {
    this.discarding = true;
    this.consume(this.whole - this.consumed);
  }

  private consume(n: number): void {
    this.queue.drop(n);
    this.consumed += n;
  }

  /** Advances `whole`. Returns false if a message is too large. */
  private findMessages(): boolean {
    while (this.received - this.whole >= lengthSize) {
      const length = this.queue.u32(this.whole - this.consumed);
      if (length > maxMessage) return false;
      if (this.whole + lengthSize + length > this.received) break;
      this.whole += lengthSize + length;
    }
    return true;
  }
}
