import { type Bytes, hex, random } from '../bytes.js';
import { asError, SottoError } from '../errors.js';
import type { LogLink, LogPort } from '../logport.js';
import { untilAborted } from '../outbox.js';
import { type Frame, maxPayload } from '../wire/frame.js';
import { encodeItems, entryHeadSize, markFoundEmpty, seal, setEntryHead } from './frames.js';
import { checkAccess, checkConnected, type Source, Wakeup } from './source.js';

// A writer has at most this many unconfirmed entries, and bytes in them.
const windowEntries = 256;
const windowBytes = 8 << 20;

interface Pending {
  body: Bytes;
  resolve(): void;
  reject(err: unknown): void;
  name?: string; // in the storage
  inherited?: boolean; // from an earlier client
  saved?: Promise<void>; // the latest write to it
  frame?: Promise<Frame>;
  link?: LogLink; // on which it was last sent
}

/** The logs whose stored entries each client has taken over. */
const resumed = new WeakMap<LogPort, Set<string>>();

/** Numbers a log's entries, and keeps them in the client's storage until the relay has replied. */
export class Writer {
  /** Resolves when the last of the entries that `resume` has queued is stored, or has failed. */
  inherited = Promise.resolve();
  private readonly waiting = new Set<Pending>(); // for room; each has a caller that waits for it
  private readonly queue = new Set<Pending>(); // numbered and unconfirmed, in order
  private readonly wakeup = new Wakeup();
  private readonly prefix: string;
  private readonly id = `${Date.now()}-${hex(random(4))}`; // other tabs write to the same storage
  private count = 0;
  private bytes = 0;
  private running = false;
  private run: Bytes = random(8);
  private number = 0; // the last one used; zero means that the next entry starts a run
  private seen: Bytes | undefined; // the roster that the latest reply has named

  /** Unless `stores` is true, new entries are kept only in memory. */
  constructor(private readonly source: Source, private readonly stores: boolean) {
    this.prefix = `append/${source.port.identity.key}/${hex(source.id)}/`;
  }

  /** Queues the entries that an earlier client has left. If another tab still sends them too, readers drop the duplicates. */
  async resume(): Promise<void> {
    const { port } = this.source;
    const logs = resumed.get(port) ?? new Set();
    if (logs.has(this.prefix)) return;
    resumed.set(port, logs.add(this.prefix));
    const report = (err: unknown): void => {
      const { code, message } = asError(err);
      if (code !== 'closed') port.onError(new SottoError(code, `an entry that was queued before the restart has failed (${message})`));
    };
    for (const [name, record] of await port.storage.list(this.prefix)) {
      const { body } = record as { body: Bytes };
      this.inherited = new Promise<void>((resolve, reject) => this.push({ name, inherited: true, body, resolve, reject })).catch(report);
    }
  }

  async append(items: Bytes[], signal?: AbortSignal): Promise<void> {
    signal?.throwIfAborted();
    const stopped = this.source.port.stopped();
    if (stopped !== undefined) throw stopped;
    const body = encodeItems(items);
    if (body.length > maxPayload) throw new SottoError('too-large', 'the items of an entry must have less than 4 MiB together');
    let p!: Pending;
    const stored = new Promise<void>((resolve, reject) => this.waiting.add((p = { body, resolve, reject })));
    this.admit();
    try {
      await untilAborted(stored, signal);
    } finally {
      if (!this.waiting.delete(p) && this.queue.has(p) && p.frame === undefined) {
        // Only its items are withdrawn, because readers would take a missing number for a gap.
        this.bytes -= p.body.length - entryHeadSize;
        p.body = p.body.slice(0, entryHeadSize);
        this.save(p);
        this.admit();
      }
    }
  }

  /** Moves waiting entries to the queue, while that has room. */
  private admit(): void {
    for (const p of this.waiting) {
      if (this.queue.size >= windowEntries || this.bytes >= windowBytes) return;
      if (this.number === 0 || this.number === 0xffffffff) [this.run, this.number] = [random(8), 0];
      this.number++;
      setEntryHead(p.body, this.run, this.number, Date.now(), false);
      if (this.stores) p.name = `${this.prefix}${this.id}-${String(this.count++).padStart(12, '0')}`;
      this.waiting.delete(p);
      this.save(p);
      this.push(p);
    }
  }

  private push(p: Pending): void {
    this.queue.add(p);
    this.bytes += p.body.length;
    this.wakeup.notify();
    if (!this.running) void this.send();
  }

  /** Writes an entry to the storage, or deletes it there. If that fails, the entry is sent all the same. */
  private save(p: Pending, keep = true): void {
    const { name, body } = p;
    const { storage, onError } = this.source.port;
    if (name === undefined) return;
    const write = (): Promise<void> => (keep ? storage.set(name, { version: 1, body }) : storage.delete(name));
    p.saved = (p.saved?.then(write) ?? write()).catch((err: unknown) => onError(asError(err)));
  }

  /** Runs until no entry is left, or the client stops. Its entries then stay in the storage. */
  private async send(): Promise<void> {
    this.running = true;
    try {
      while (this.queue.size > 0) await this.source.port.retry((link) => this.sendOn(link));
    } catch (err) {
      for (const p of [...this.queue, ...this.waiting]) p.reject(err);
      this.queue.clear();
      this.waiting.clear();
      this.bytes = 0;
    }
    this.running = false;
  }

  private async sendOn(link: LogLink): Promise<void> {
    while (this.queue.size > 0) {
      checkConnected(link);
      const p = [...this.queue].find((q) => q.link !== link);
      if (p === undefined) await this.wakeup.wait(link.signal);
      else await this.transmit(link, p);
    }
  }

  private async transmit(link: LogLink, p: Pending): Promise<void> {
    const { seen } = this;
    this.seen = undefined;
    try {
      await p.saved;
      const roster = await this.source.view(link, seen);
      if (this.source.foundEmpty === undefined) await checkAccess(this.source, link);
      if (this.source.foundEmpty && p.frame === undefined) markFoundEmpty(p.body);
      await link.send(await (p.frame ??= seal(this.source.port.identity, roster, this.source.id, p.body)), (reply) => {
        this.seen = reply.roster;
        this.settle(p, reply.error);
      });
      p.link = link;
    } catch (err) {
      checkConnected(link);
      const { code } = asError(err);
      if (code === 'disconnected' || code === 'closed') throw err;
      if (code === 'too-large') return this.settle(p, err);
      for (const q of Array.from(this.queue)) { // the later ones would follow a gap
        if (q.inherited && code !== 'not-in-room') delete q.name; // it stays in the storage, since the cause may pass
        this.settle(q, err);
      }
    }
  }

  /** Ends an entry, unless it has already failed. */
  private settle(p: Pending, err: unknown): void {
    if (!this.queue.delete(p)) return;
    this.bytes -= p.body.length;
    this.save(p, false);
    if (err === undefined) {
      this.source.foundEmpty = false;
      p.resolve();
    } else {
      this.number = 0;
      p.reject(err);
    }
    this.admit();
    this.wakeup.notify();
  }
}
