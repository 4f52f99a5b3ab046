import { type Bytes, random } from '../bytes.js';
import { SottoError } from '../errors.js';
import type { LogLink } from '../logport.js';
import { untilAborted } from '../outbox.js';
import { type Frame, maxPayload } from '../wire/frame.js';
import { encodeItems, seal, setEntryHead } from './frames.js';
import { checkConnected, type Source, Wakeup } from './source.js';

// A writer has at most this many unconfirmed entries, and bytes in them.
const windowEntries = 256;
const windowBytes = 8 << 20;

interface Pending {
  body: Bytes;
  time: number;
  resolve(): void;
  reject(err: unknown): void;
  frame?: Frame;
  link?: LogLink; // on which it was last sent
}

/** Numbers a log's entries, and sends them until the relay has replied. */
export class Writer {
  private readonly waiting = new Set<Pending>(); // not yet sealed; each has a caller that waits for it
  private readonly sent = new Set<Pending>(); // numbered and unconfirmed, in order
  private readonly wakeup = new Wakeup();
  private sentBytes = 0;
  private running = false;
  private run: Bytes = random(8);
  private number = 0; // the last one used; zero means that the next entry starts a run
  private seen: Bytes | undefined; // the roster that the latest reply has named

  constructor(private readonly source: Source) {}

  async append(items: Bytes[], signal?: AbortSignal): Promise<void> {
    signal?.throwIfAborted();
    const body = encodeItems(items);
    if (body.length > maxPayload) throw new SottoError('too-large', 'the items of an entry must have less than 4 MiB together');
    let pending!: Pending;
    const stored = new Promise<void>((resolve, reject) => this.waiting.add((pending = { body, time: Date.now(), resolve, reject })));
    this.wakeup.notify();
    if (!this.running) void this.send();
    try {
      await untilAborted(stored, signal);
    } finally {
      this.waiting.delete(pending); // an entry that has a number stays, or readers would see a gap
    }
  }

  /** Runs until no entry is left. An error that is not about one entry fails them all. */
  private async send(): Promise<void> {
    this.running = true;
    try {
      while (this.sent.size + this.waiting.size > 0) await this.source.port.retry((link) => this.sendOn(link));
    } catch (err) {
      for (const p of [...this.sent, ...this.waiting]) this.settle(p, err);
    }
    this.running = false;
  }

  private async sendOn(link: LogLink): Promise<void> {
    for (const p of this.sent) if (p.link !== link) await this.transmit(link, p);
    while (this.sent.size + this.waiting.size > 0) {
      checkConnected(link);
      const [p] = this.waiting;
      if (p === undefined || this.sent.size >= windowEntries || this.sentBytes >= windowBytes) {
        await this.wakeup.wait(link.signal);
        continue;
      }
      if (this.number === 0 || this.number === 0xffffffff) [this.run, this.number] = [random(8), 0];
      this.number++;
      setEntryHead(p.body, this.run, this.number, p.time, this.source.foundEmpty && this.number === 1);
      this.waiting.delete(p);
      this.sent.add(p);
      this.sentBytes += p.body.length;
      await this.transmit(link, p);
    }
  }

  private async transmit(link: LogLink, p: Pending): Promise<void> {
    const { seen } = this;
    this.seen = undefined;
    const roster = await this.source.view(link, seen);
    p.frame ??= await seal(this.source.port.identity, roster, this.source.id, p.body);
    try {
      await link.send(p.frame, (reply) => {
        this.seen = reply.roster;
        this.settle(p, reply.error);
      });
      p.link = link;
    } catch (err) {
      if ((err as SottoError).code !== 'too-large') throw err;
      this.settle(p, err);
    }
  }

  /** Ends an entry, unless it has already failed. */
  private settle(p: Pending, err: unknown): void {
    if (this.sent.delete(p)) this.sentBytes -= p.body.length;
    else if (!this.waiting.delete(p)) return;
    if (err === undefined) {
      this.source.foundEmpty = false;
      p.resolve();
    } else {
      this.number = 0;
      p.reject(err);
    }
    this.wakeup.notify();
  }
}
