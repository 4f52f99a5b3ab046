import * as Y from 'yjs';
import { asError, SottoError } from '../errors.js';
import { sleep } from '../pacer.js';
import type { Replica } from './replica.js';

const burstTime = 50; // ms
const maxBurst = 256;

const tooLarge = (err: unknown): SottoError =>
  new SottoError('too-large', `the document has grown too large to be saved; delete some of its content (${asError(err).message})`);

/** Appends a document's edits to its log, one merged burst at a time, and makes snapshots. */
export class Uploader {
  private replica: Replica | undefined; // set while it has caught up
  private burst: Uint8Array[] | undefined; // unsent updates; undefined if the document has to be compared with the log
  private running = false;
  private waiting: { resolve(): void; reject(err: unknown): void }[] = [];

  constructor(private readonly signal: AbortSignal, private readonly onError: (err: SottoError) => void) {
    signal.addEventListener('abort', () => this.stop());
  }

  add(update: Uint8Array): void {
    if (this.burst !== undefined && this.burst.push(update) > maxBurst) this.burst = undefined;
    this.start();
  }

  /** Goes on with a replica that has caught up. */
  resume(replica: Replica): void {
    this.replica = replica;
    this.start();
  }

  /** Waits for the next `resume`. By then the relay may have lost entries. */
  pause(): void {
    [this.replica, this.burst] = [undefined, undefined];
  }

  /** Resolves when the relay has stored the edits so far. */
  async flush(): Promise<void> {
    this.signal.throwIfAborted();
    await new Promise<void>((resolve, reject) => {
      this.waiting.push({ resolve, reject });
      this.start();
    });
  }

  private get hasWork(): boolean {
    return this.replica !== undefined && (this.burst?.length !== 0 || this.waiting.length > 0 || this.replica.needsSnapshot);
  }

  private start(): void {
    if (!this.running && this.hasWork) this.run().catch(() => undefined); // it fails only when it is stopped
  }

  private async run(): Promise<void> {
    this.running = true;
    for (let failures = 0; this.hasWork;) {
      await sleep(failures === 0 ? burstTime : retryDelay(failures), this.signal);
      const { replica } = this;
      try {
        await this.upload();
        if (replica?.needsSnapshot) await replica.snapshot();
        failures = 0;
      } catch (err) {
        failures++;
        this.onError(asError(err).code === 'too-large' ? tooLarge(err) : asError(err));
      }
    }
    this.running = false;
  }

  private async upload(): Promise<void> {
    const { replica, burst, waiting } = this;
    if (replica === undefined) return;
    [this.burst, this.waiting] = [[], []];
    try {
      const update = burst === undefined ? replica.missing() : burst.length > 0 && Y.mergeUpdates(burst);
      if (update) await replica.append(update);
      for (const w of waiting) w.resolve();
    } catch (err) {
      this.burst = undefined;
      for (const w of waiting) w.reject(err);
      throw err;
    }
  }

  /** Sends the last edits, if there is a connection. */
  private stop(): void {
    this.upload().catch((err: unknown) => this.onError(asError(err)));
    this.pause();
    for (const w of this.waiting.splice(0)) w.reject(this.signal.reason);
  }
}

/** Returns how many ms to wait after a number of failures in a row. */
export function retryDelay(failures: number): number {
  return Math.min(250 * 2 ** failures, 30_000);
}
