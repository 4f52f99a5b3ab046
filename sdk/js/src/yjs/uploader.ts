import * as Y from 'yjs';
import { onAbort } from '../abort.js';
import { asError, type SottoError } from '../errors.js';
import { sleep } from '../pacer.js';
import { Burst, type Edit } from './burst.js';
import { Changes } from './changes.js';
import { announce } from './compaction.js';
import type { Compactor } from './compactor.js';
import { hasMarker, Marker } from './format.js';
import { interrupted, lacksRoom, maxSize, retryDelay, tooLarge, warningSize } from './limits.js';
import { storeWhole } from './logs.js';
import type { Replica } from './replica.js';
import { difference, hasPending, merge, newDoc } from './updates.js';

/** After an entry, further edits are collected for so many ms, or for longer if there are many. */
const spacing = 20;
const heavySpacing = 100;

/** From this size on, an update is checked against the limit, and cleared of deleted content. */
const largeUpdate = 256 << 10;

export interface UploaderHost {
  readonly doc: Y.Doc;
  readonly replica: Replica | undefined;
  readonly isWhole: boolean;
  /** The number of the last edit that `doc` has. */
  readonly position: number;
  /** Called when a comparison has found something that the logs lack. */
  onMissing(): void;
  onSaved(position: number): void;
  onError(err: SottoError): void;
}

interface Waiter {
  resolve(): void;
  reject(err: unknown): void;
}

/** Appends a document's edits to its logs, one entry at a time. */
export class Uploader {
  /** Whether the last comparison that was asked for is done, and what it has found is saved. */
  hasCompared = true;
  private taken = 0; // the position of the edits that are being sent, or have been
  private queue: Burst | undefined; // undefined if the document has to be compared with the logs
  private inherited: Uint8Array[] = [];
  private waiting: Waiter[] = [];
  private reported = ''; // the code of the last error, until something is saved
  private readonly changes = new Changes();

  constructor(private readonly host: UploaderHost, private readonly compactor: Compactor, private readonly signal: AbortSignal) {
    onAbort(signal, () => {
      for (const w of this.waiting.splice(0)) w.reject(signal.reason);
    });
  }

  /** Starts, with the edits that were in the storage. `needsComparison` is false if the document was empty and has had no edit. */
  start(inherited: Uint8Array[], needsComparison: boolean): void {
    [this.inherited, this.queue] = [inherited, needsComparison ? undefined : new Burst()];
    this.taken = this.host.position;
    this.run().catch(() => undefined); // it fails only when it is stopped
  }

  add(edit: Edit): void {
    this.queue?.add(edit);
    if (this.queue !== undefined && this.queue.bytes > largeUpdate) this.queue = undefined;
    this.changes.notify();
  }

  /** Has the document compared with the logs, which may have lost something. */
  compare(): void {
    [this.queue, this.hasCompared] = [undefined, false];
    this.changes.notify();
  }

  /** Tells it that the replica has changed. */
  wake(): void {
    this.changes.notify();
  }

  /** Resolves when the relay has stored the edits so far. */
  async flush(): Promise<void> {
    this.signal.throwIfAborted();
    await new Promise<void>((resolve, reject) => {
      this.waiting.push({ resolve, reject });
      this.changes.notify();
    });
  }

  private async run(): Promise<void> {
    const hasWork = (): boolean => this.host.replica?.caughtUp === true && (!this.queue?.isEmpty || this.waiting.length > 0);
    for (let failures = 0; ;) {
      await this.changes.until(hasWork, this.signal);
      const [waiters, started] = [this.waiting.length, performance.now()];
      try {
        const hasSent = await this.save(this.host.replica!);
        [failures, this.reported] = [0, ''];
        this.host.onSaved(this.taken);
        for (const w of this.waiting.splice(0, this.queue?.isEmpty ? Infinity : waiters)) w.resolve();
        const isAwaited = (): boolean => this.waiting.length > 0;
        if (hasSent) await this.pause(started + spacing - performance.now(), isAwaited);
        if (this.queue?.isHeavy) await this.pause(started + heavySpacing - performance.now(), isAwaited);
      } catch (err) {
        this.signal.throwIfAborted();
        this.queue = undefined;
        await this.recover(asError(err), failures++, waiters);
      }
    }
  }

  private async recover(err: SottoError, failures: number, waiters: number): Promise<void> {
    if (err.code === 'disconnected') return sleep(retryDelay(Math.min(failures, 2)), this.signal);
    for (const w of this.waiting.splice(0, waiters)) w.reject(err);
    if (err.code !== this.reported && !['closed', 'not-in-room'].includes(err.code)) this.host.onError(err); // those end the reading too
    this.reported = err.code;
    await sleep(retryDelay(Math.min(failures, 2)), this.signal);
    await this.pause(retryDelay(failures), () => this.waiting.length > 0 || this.host.position > this.taken); // an edit may have made room
  }

  /** Waits for some ms, or until a condition holds. */
  private async pause(ms: number, holds: () => boolean): Promise<void> {
    let isOver = ms <= 0;
    const timer = setTimeout(() => {
      isOver = true;
      this.changes.notify();
    }, Math.max(0, ms));
    await this.changes.until(() => isOver || holds(), this.signal).finally(() => clearTimeout(timer));
  }

  /** Saves the edits so far, and reports whether there were any. */
  private async save(replica: Replica): Promise<boolean> {
    const { queue } = this;
    if (queue?.isEmpty) return false;
    const needsCheck = queue === undefined || this.compactor.estimate(replica) + queue.bytes > maxSize;
    this.take();
    const update = needsCheck ? await this.missing(replica) : queue.encode();
    if (update !== undefined) await this.store(replica, update);
    // Edits whose basis is lost are kept in the log, in case somebody brings it back.
    if (this.inherited.length > 0 && hasPending(this.host.doc)) await this.store(replica, merge(this.inherited));
    this.inherited = [];
    this.hasCompared ||= this.queue !== undefined;
    if (replica.needsSnapshot) void this.compactor.check();
    return update !== undefined;
  }

  private take(): void {
    [this.queue, this.taken] = [new Burst(), this.host.position];
  }

  /** Returns what the document has and the logs lack, if anything. */
  private async missing(replica: Replica): Promise<Uint8Array | undefined> {
    const { host } = this;
    if (difference(host.doc, replica.content()) === undefined) return undefined;
    host.onMissing();
    for (const follower of replica.followers) await follower.settle();
    if (replica !== host.replica || !replica.caughtUp) throw interrupted();
    const update = difference(host.doc, replica.content());
    this.take();
    const isSmall = update === undefined || (update.length <= largeUpdate && this.compactor.estimate(replica) + update.length <= warningSize);
    return isSmall ? update : this.fit(replica, update);
  }

  /** Returns an update without the deleted content that an undo history holds on to. It throws if the document gets too large. */
  private fit(replica: Replica, update: Uint8Array): Uint8Array | undefined {
    const [state, content] = [this.compactor.measure(replica), replica.content()];
    const keepsHistory = hasMarker(this.host.doc, Marker.history);
    const next = newDoc(state);
    if (keepsHistory) next.gcFilter = ({ id }) => state.length + update.length > maxSize && id.clock >= Y.getState(content.store, id.client);
    Y.applyUpdate(next, update);
    const size = Y.encodeStateAsUpdate(next).length;
    if (size > maxSize && size > state.length) throw tooLarge(size, keepsHistory);
    this.compactor.noteSize(size);
    return difference(next, content);
  }

  private async store(replica: Replica, update: Uint8Array): Promise<void> {
    if (update.length > largeUpdate) await this.compactor.check(); // makes room for it
    try {
      await this.append(replica, update);
    } catch (err) {
      if (!lacksRoom(err) || !this.host.isWhole) throw err;
      await this.compactor.force(replica, update);
      await this.append(replica, update);
    }
  }

  private async append(replica: Replica, update: Uint8Array): Promise<void> {
    if (await storeWhole(update, () => replica.main.appender.append(update))) return;
    await replica.openOverflow();
    const target = replica.overflow.find((f) => f.hasContent) ?? replica.overflow[0]!; // the other stays free for the next state
    await target.upload(update);
    await announce(replica, update);
    await target.settle();
    if (replica.isOutdated) throw interrupted(); // somebody may have taken the upload for abandoned
  }
}
