import { limitOf } from './capabilities.js';
import { askBytes } from './heartbeat.js';
import { sleep } from '../util/timers.js';
import type { Answer } from './requests.js';

/** Lets through so much a second, and so much at once. */
class Bucket {
  private used = 0;
  private at = Date.now();

  constructor(public rate: number, public burst: number) {}

  /** Takes n, and returns after how many ms that is allowed. */
  take(n: number): number {
    if (this.rate === Infinity) return 0;
    const now = Date.now();
    const passed = Math.max(0, now - this.at); // the clock may be put back
    this.used = Math.max(0, this.used - (passed / 1000) * this.rate) + n;
    this.at = now;
    return Math.max(0, ((this.used - this.burst) / this.rate) * 1000);
  }

  /** Gives back one that was taken. */
  refund(): void {
    this.used = Math.max(0, this.used - 1);
  }
}

const cautiousByteRate = 7 << 20;

/** Keeps to the relay's rate limits and, until they are known, to rates that every default relay allows. */
export class Pacer {
  private readonly messages: Bucket;
  private readonly bytes = new Bucket(cautiousByteRate, 16 << 20);
  private readonly publications = new Bucket(Infinity, 0);

  constructor(rate = 180, burst = 128) {
    this.messages = new Bucket(rate, burst);
  }

  /** Adopts the limits in an answer to `capabilities`. */
  adopt(answer: Answer): void {
    if (typeof answer.limits !== 'object' || answer.limits === null) return;
    for (const [bucket, unit] of [[this.messages, 'message'], [this.bytes, 'byte'], [this.publications, 'publication']] as const) {
      const burst = limitOf(answer, `${unit}_burst`);
      bucket.rate = limitOf(answer, `${unit}s_per_second`);
      if (burst !== Infinity) bucket.burst = burst;
    }
  }

  /** Waits until a frame of size bytes may be sent. */
  async wait(size: number, signal: AbortSignal, publication = false): Promise<void> {
    const ms = Math.max(this.reserve(1, size), publication ? this.publications.take(1) : 0);
    if (ms > 0) await sleep(ms, signal);
  }

  /** Takes a receipt for a publication that the relay has not charged for (spec native.md, "Publication rate"). */
  refund(): void {
    this.publications.refund();
  }

  /** Reserves a number of frames and of bytes, and returns after how many ms they may be sent. */
  reserve(frames: number, size: number): number {
    const pings = size < 1024 ? 0 : Math.min(1, size / askBytes); // the heartbeat adds these to an upload
    return Math.max(this.messages.take(frames + pings), this.bytes.take(size));
  }
}
