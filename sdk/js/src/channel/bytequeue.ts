import type { Bytes } from '../util/bytes.js';

const keptCapacity = 16 << 10; // of an empty queue

/** A FIFO of bytes in one buffer, so that many small messages cost no more memory than their bytes. */
export class ByteQueue {
  private buffer = new Uint8Array(0);
  private start = 0;
  private end = 0;

  get length(): number {
    return this.end - this.start;
  }

  push(bytes: Uint8Array): void {
    this.makeRoom(bytes.length);
    this.buffer.set(bytes, this.end);
    this.end += bytes.length;
  }

  pushU32(n: number): void {
    this.makeRoom(4);
    for (let shift = 24; shift >= 0; shift -= 8) this.buffer[this.end++] = n >>> shift;
  }

  u32(at: number): number {
    let n = 0;
    for (let i = 0; i < 4; i++) n = n * 256 + this.buffer[this.start + at + i]!;
    return n;
  }

  /** Returns a view that is valid until the next push. */
  peek(at: number, length: number): Bytes {
    return this.buffer.subarray(this.start + at, this.start + at + length);
  }

  copy(at: number, length: number): Bytes {
    return this.buffer.slice(this.start + at, this.start + at + length);
  }

  /** Removes the first n bytes. */
  drop(n: number): void {
    this.start += n;
    if (this.start < this.end) return;
    this.start = this.end = 0;
    if (this.buffer.length > keptCapacity) this.buffer = new Uint8Array(0);
  }

  private makeRoom(n: number): void {
    if (this.end + n <= this.buffer.length) return;
    const { length } = this;
    // Leaving half as much again free keeps the cost of moving constant per byte.
    const wanted = Math.ceil((length + n) * 1.5);
    if (wanted <= this.buffer.length) this.buffer.copyWithin(0, this.start, this.end);
    else {
      const larger = new Uint8Array(Math.max(1024, (length + n) * 2));
      larger.set(this.peek(0, length));
      this.buffer = larger;
    }
    this.start = 0;
    this.end = length;
  }
}
