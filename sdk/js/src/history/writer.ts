import { base64url, type Bytes, equal, hex, random } from '../util/bytes.js';
import { asError, MovedError, SottoError, withUnknownOutcome } from '../errors.js';
import type { LogLink, LogPort, LogReply, RosterView } from '../logport.js';
import { untilAborted } from '../util/abort.js';
import { type Backoff, mayPass } from '../util/patience.js';
import { Flag, type Frame, maxPayload } from '../wire/frame.js';
import type { Queue, Queued } from '../work.js';
import { checkCanDelete, sealDeletion } from './deletion.js';
import { markCurrent, type Outdated, outdatedBy, sealingView } from './epoch.js';
import { encodeItems, entryHeadSize, linkSize, seal, setEntryFlags, setEntryHead, startsRun } from './frames.js';
import { entryID, frameID, nameRun } from './id.js';
import { LastEntry } from './lastentry.js';
import { windowEntries } from './progress.js';
import { isReader, isReadOnly, writerView } from './readonly.js';
import { checkAccess, checkConnected, type Source, Wakeup } from './source.js';

/** A writer has at most this many bytes in unconfirmed entries. */
const windowBytes = 8 << 20;

/** The header flag of an APPEND that the relay must refuse if the entry before it has failed. */
const flagFollows = 1 << 4;

/** The options of `Log.append` and `Log.post`. */
export interface AppendOptions {
  /** The entry causes no push notification. The relay sees this mark. */
  quiet?: boolean;
  signal?: AbortSignal;
}

interface Pending {
  body: Bytes;
  item: Queued;
  quiet?: boolean;
  stored: Promise<void>;
  resolve(): void;
  reject(err: unknown): void;
  onQueued?(): void;
  id?: Promise<Bytes>; // once it is queued
  deletion?: Bytes | undefined; // the target, if it is a notice
  name?: string; // in the storage
  inherited?: boolean; // from an earlier client
  saved?: Promise<void>; // the latest write to it
  sealed?: boolean; // it may have been sent, and can no longer be withdrawn
  inDoubt: number; // its transmissions without a definite answer
  rejection?: unknown; // why it cannot be sent as it was
  overtaken?: boolean; // the relay has stored a later one
  link?: LogLink; // on which it was last sent
  refusal?: SottoError; // on that link, if it is to be sent again
  outdated?: Outdated; // set if that refusal was for its epoch
}

function newPending(body: Bytes, queue: Queue): Pending {
  const p = { body, item: queue.add(), inDoubt: 0 } as Pending;
  p.stored = new Promise((resolve, reject) => Object.assign(p, { resolve, reject }));
  p.stored.then(() => queue.end(p.item), (err: unknown) => queue.end(p.item, asError(err))); // the caller of `post` need not wait
  return p;
}

/** Reports whether a relay may have stored an entry without confirming it. */
function mayBeStored(p: Pending): boolean {
  return p.inherited === true || p.inDoubt > 0;
}

function doubted(err: unknown): SottoError {
  return withUnknownOutcome(err, 'the entry may be stored all the same; look for it in the log');
}

/** The logs whose stored entries each client has taken over. */
const resumed = new WeakMap<LogPort, Map<string, LastEntry>>();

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
  private last: Bytes | undefined; // the link of the last entry that the relay has confirmed
  private shared: LastEntry | undefined; // the same for all writers of this client, if it stores entries
  private resuming: Promise<void> | undefined;

  // All entries that are on their way have the same epoch, so the relay stores none after one that it finds outdated.
  private epoch = 0;
  private held: LogLink | undefined; // on which nothing is sent until all of those have been answered
  private backoff: Backoff | undefined; // since a failure that may pass; until an entry is stored, only the first is tried

  /** Unless `stores` is true, new entries are kept only in memory. */
  constructor(readonly source: Source, private readonly stores: boolean) {
    this.prefix = `append/${source.port.identity.key}/${hex(source.id)}/`;
    source.onMoved = () => {
      source.foundEmpty = undefined;
      return this.forgetLast(); // readers at the new relay would take a predecessor at this one for a gap
    };
  }

  /** Queues the entries that an earlier client has left, once. If another tab sends them too, readers drop the copies. */
  resume(): Promise<void> {
    this.resuming ??= this.load().catch((err: unknown) => {
      this.resuming = undefined; // the storage may work at the next call
      throw err;
    });
    return this.resuming;
  }

  private async load(): Promise<void> {
    const { port } = this.source;
    if (!port.storage.persistent) return;
    const logs = resumed.get(port) ?? new Map<string, LastEntry>();
    const isFirst = !logs.has(this.prefix);
    if (isFirst) resumed.set(port, logs.set(this.prefix, new LastEntry(port, this.source.id)));
    // This comes first, since the last entry is saved before its record goes.
    const left = !isFirst ? [] : await port.storage.list(this.prefix).catch((err: unknown) => {
      logs.delete(this.prefix); // the next call takes them over
      throw err;
    });
    if (this.stores) await (this.shared = logs.get(this.prefix)!).load();
    const report = async (p: Pending, err: unknown): Promise<void> => {
      const { code, message, detail } = asError(err);
      if (code === 'closed') return;
      const text = `the entry ${base64url(await p.id!)}, which was queued before the restart, has failed (${message})`;
      port.onError(Object.assign(new SottoError(code, text, false, detail), { outcome: 'unknown' }));
    };
    for (const [name, record] of left) {
      const { body, deletion, quiet } = record as Pick<Pending, 'body' | 'deletion' | 'quiet'>;
      const p = Object.assign(newPending(body, port.work.queue), { name, deletion, quiet, inherited: true });
      p.item.isStored = () => true;
      p.item.unattended = true;
      this.inherited = p.stored.catch((err: unknown) => report(p, err));
      this.push(p);
    }
  }

  /** Appends an entry, or the notice of a deletion. */
  async append(items: Bytes[], { quiet, signal }: AppendOptions, deletion?: Bytes): Promise<void> {
    const p = this.prepare(items, quiet, signal);
    p.deletion = deletion;
    this.admit();
    try {
      await untilAborted(p.stored, signal);
    } finally {
      this.withdraw(p);
    }
  }

  async post(items: Bytes[], { quiet, signal }: AppendOptions): Promise<{ id: Bytes; stored: Promise<void> }> {
    const p = this.prepare(items, quiet, signal);
    const queued = new Promise<void>((resolve) => (p.onQueued = resolve));
    this.admit();
    try {
      await untilAborted(Promise.race([queued, p.stored]), signal);
    } catch (err) {
      this.withdraw(p);
      throw err;
    }
    p.item.unattended = true;
    await p.saved;
    return { id: await p.id!, stored: p.stored };
  }

  /** Withdraws the unconfirmed entries with the given ids if it can. It returns the ids whose items a relay may have, once those entries have ended. */
  async cancel(ids: Bytes[]): Promise<Bytes[]> {
    let rest = ids;
    await Promise.allSettled([...this.queue].map(async (p) => {
      const own = await p.id!;
      if (!ids.some((id) => equal(id, own))) return;
      this.withdraw(p);
      if (p.sealed || p.inherited) return p.stored;
      rest = rest.filter((id) => !equal(id, own));
      p.reject(new SottoError('aborted', 'the entry was deleted before it was sent'));
      return p.saved;
    }));
    return rest;
  }

  /** Makes the next entry the writer's first. */
  async forgetLast(): Promise<void> {
    [this.last, this.number] = [undefined, 0];
    await this.shared?.set(undefined);
  }

  /** Returns a new entry, which waits for room. */
  private prepare(items: Bytes[], quiet?: boolean, signal?: AbortSignal): Pending {
    signal?.throwIfAborted();
    const stopped = this.source.port.stopped();
    if (stopped !== undefined) throw stopped;
    const { sends, queue } = this.source.port.work;
    sends.closed.throwIfAborted();
    const body = encodeItems(items);
    if (body.length > maxPayload) throw new SottoError('too-large', 'the items of an entry must have less than 4 MiB together');
    const p = newPending(body, queue);
    p.quiet = quiet;
    this.waiting.add(p);
    return p;
  }

  /** Removes only the items of an entry that has a number, because readers would take a missing number for a gap. */
  private withdraw(p: Pending): void {
    if (this.waiting.delete(p)) return this.source.port.work.queue.end(p.item);
    if (!this.queue.has(p) || p.sealed) return;
    this.bytes -= p.body.length - entryHeadSize;
    [p.body, p.deletion] = [p.body.slice(0, entryHeadSize), undefined];
    this.save(p);
    this.admit();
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
    const { id, port } = this.source;
    p.id = nameRun(port.identity.public, p.body).then((name) => entryID(id, name, p.body));
    p.onQueued?.();
    this.queue.add(p);
    this.bytes += p.body.length;
    this.wakeup.notify();
    if (!this.running) void this.send();
  }

  /** Writes an entry to the storage, or deletes it there. If that fails, the entry is sent all the same. */
  private save(p: Pending, keep = true): void {
    const { name, body, deletion, quiet } = p;
    const { storage, onError } = this.source.port;
    if (name === undefined) return;
    const record = deletion ? { version: 2, body, deletion } : quiet ? { version: 3, body, quiet: true } : { version: 1, body };
    const write = async (): Promise<void> => {
      await (keep ? storage.set(name, record) : storage.delete(name));
      p.item.isStored = () => keep;
    };
    p.saved = (p.saved?.then(write) ?? write()).catch((err: unknown) => onError(asError(err)));
  }

  /** Runs until no entry is left, or the client stops. Its entries then stay in the storage. */
  private async send(): Promise<void> {
    this.running = true;
    try {
      while (this.queue.size > 0) await this.source.port.retry((link) => this.sendOn(link));
    } catch (err) {
      for (const p of this.queue) p.reject(mayBeStored(p) || this.stores ? doubted(err) : err);
      for (const p of this.waiting) p.reject(err);
      this.queue.clear();
      this.waiting.clear();
      this.bytes = 0;
    }
    this.running = false;
    this.backoff = undefined;
  }

  private async sendOn(link: LogLink): Promise<void> {
    while (this.queue.size > 0) {
      checkConnected(link);
      const isHeld = this.held === link;
      const isWaiting = isHeld && [...this.queue].some((q) => q.link === link && q.refusal === undefined);
      const refused = isHeld && !isWaiting ? this.release() : undefined;
      const p = isWaiting ? undefined : [...this.queue].find((q) => q.link !== link);
      if (p === undefined) await this.wakeup.wait(link.signal);
      else if (this.backoff !== undefined) await this.probe(link, p, refused);
      else await this.transmit(link, p, refused);
    }
  }

  /** Sends an entry after a pause, and holds the others until the relay has answered. */
  private async probe(link: LogLink, p: Pending, refused?: Outdated): Promise<void> {
    await this.backoff!.pause(link.signal);
    checkConnected(link);
    await this.transmit(link, p, refused);
    this.held = link;
  }

  /** Notes a failure, and reports whether it is worth another attempt. */
  private tolerates(err: unknown): boolean {
    if (!mayPass(err)) return false;
    const { patience } = this.source.port;
    this.backoff ??= patience.backoff();
    // The entries fail together. So if any entry is unattended, the entries of `append` wait for the longer timeout too.
    this.backoff.timeout = [...this.queue].some((p) => p.item.unattended) ? patience.queuedTimeout : patience.timeout;
    return !this.backoff.isOver;
  }

  /** Lets the refused entries be sent again, and returns the last refusal of an epoch. */
  private release(): Outdated | undefined {
    let last: Outdated | undefined;
    for (const p of this.queue) {
      if (p.link !== this.held) continue;
      last = p.outdated ?? last;
      p.link = undefined;
    }
    this.held = undefined;
    return last;
  }

  /** `refused` is set for the first entry after a refusal of the epoch. */
  private async transmit(link: LogLink, p: Pending, refused?: Outdated): Promise<void> {
    const { seen } = this;
    this.seen = undefined;
    p.outdated = undefined;
    p.refusal = undefined;
    try {
      await p.saved;
      let roster = await sealingView(this.source, link, seen, refused);
      if (this.source.foundEmpty && startsRun(p.body)) this.source.foundEmpty = undefined; // others may have written since
      if (this.source.foundEmpty === undefined) await checkAccess(this.source, link);
      const needsCheck = isReader(this.source, roster);
      if ((roster.epoch !== this.epoch || needsCheck) && [...this.queue].indexOf(p) > 0) {
        this.held = link;
        return;
      }
      if (needsCheck) roster = await writerView(this.source, link);
      this.epoch = roster.epoch;
      const frame = await this.seal(link, roster, p);
      if (this.held === link) return; // an earlier entry has been refused meanwhile
      if (this.follows(p)) frame.flags |= flagFollows;
      p.inDoubt++;
      await link.send(markCurrent(frame), (reply) => this.answer(link, p, reply)).catch((err: unknown) => {
        p.inDoubt--; // nothing was written
        throw err;
      });
      p.link = link;
    } catch (err) {
      checkConnected(link);
      const { code } = asError(err);
      if (code === 'disconnected' || code === 'closed') throw err;
      if (code === 'too-large' || (code === 'unsupported-version' && p.deletion)) return this.reject(p, err);
      if (!this.tolerates(err)) return this.failAll(err);
      this.seen ??= seen;
      this.held = link;
    }
  }

  /** Reports whether an entry gets flagFollows. */
  private follows(p: Pending): boolean {
    const [first] = this.queue;
    return p !== first && p.deletion === undefined && this.source.port.patience.queuedTimeout > 0;
  }

  /** Fails all queued entries, since those after a failed one would follow a gap. */
  private failAll(err: unknown): void {
    const isFinal = asError(err).code === 'not-in-room' || err instanceof MovedError || isReadOnly(err);
    for (const q of Array.from(this.queue)) {
      if (q.inherited && !isFinal) delete q.name; // it stays in the storage, since the cause may pass
      this.settle(q, err);
    }
  }

  /** Takes the relay's reply to an entry. */
  private answer(link: LogLink, p: Pending, reply: LogReply): void {
    if (!this.queue.has(p)) return;
    if (reply.error?.code !== 'internal') p.inDoubt--; // after that, the store may have it all the same
    this.seen = reply.roster;
    p.outdated = outdatedBy(reply, this.epoch);
    if (!mayPass(reply.error)) this.backoff = undefined;
    if (p.outdated !== undefined || (!p.overtaken && this.tolerates(reply.error))) {
      p.refusal = reply.error;
      this.held = link;
      this.wakeup.notify();
      return;
    }
    if (reply.error === undefined) {
      // Readers would now drop an earlier entry as a repeat.
      for (const earlier of this.queue) {
        if (earlier === p) break;
        earlier.overtaken = true;
        if (earlier.refusal !== undefined) this.settle(earlier, earlier.refusal);
      }
    }
    this.settle(p, reply.error);
  }

  private async seal(link: LogLink, roster: RosterView, p: Pending): Promise<Frame> {
    const { id: log, port: { identity }, foundEmpty = false } = this.source;
    const [body, trailer] = [p.body.slice(), { previous: this.previous(p) }];
    setEntryFlags(body, foundEmpty && startsRun(body), !p.sealed && !p.inherited);
    p.sealed = true;
    const id = frameID(await p.id!);
    const flags = p.quiet || body.length === entryHeadSize ? Flag.quiet : 0;
    if (p.deletion === undefined) return { ...(await seal(identity, roster, log, body, { id, trailer })), flags };
    checkCanDelete(link);
    return sealDeletion(identity, roster, log, p.deletion, id, body, trailer);
  }

  /** Returns the link of the entry before p. That must be in the log before it, so a run does not name an unconfirmed entry of a run that has failed. */
  private previous(p: Pending): Bytes | undefined {
    const queue = [...this.queue];
    const before = queue[queue.indexOf(p) - 1];
    if (before !== undefined && (!startsRun(p.body) || before.inherited)) return before.body.slice(0, linkSize);
    return startsRun(p.body) ? (this.shared?.link ?? this.last) : (this.last ?? this.shared?.link);
  }

  /** Fails an entry that cannot be sent. If later ones have their numbers, it is sent as a withdrawn one first. */
  private reject(p: Pending, err: unknown): void {
    if (p.rejection !== undefined || p === [...this.queue].at(-1)) return this.settle(p, err);
    p.rejection = mayBeStored(p) ? doubted(err) : err;
    p.sealed = false;
    this.withdraw(p);
  }

  /** Ends an entry, unless it has already failed. */
  private settle(p: Pending, err: unknown): void {
    if (!this.queue.delete(p)) return;
    this.bytes -= p.body.length;
    if (p.rejection !== undefined) p.reject(p.rejection);
    if (err === undefined) {
      this.last = p.body.slice(0, linkSize);
      if (this.shared) p.saved = Promise.all([p.saved, this.shared.set(this.last)]).then(() => undefined); // so that a crash leaves either record
      this.source.foundEmpty = false;
      p.resolve();
    }
    this.save(p, false);
    if (err !== undefined) {
      this.number = 0;
      const failure = mayBeStored(p) ? doubted(err) : err;
      if (p.name === undefined) p.reject(failure);
      // The outcome is unknown if the entry is still in the storage, because the next client would send it.
      else void p.saved!.then(() => p.reject(p.item.isStored() ? doubted(err) : failure));
    }
    this.admit();
    this.wakeup.notify();
  }
}
