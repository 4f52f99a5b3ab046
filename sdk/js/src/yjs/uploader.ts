import * as Y from 'yjs';
import { onAbort } from '../util/abort.js';
import { asError, MovedError, SottoError } from '../errors.js';
import { isReadOnly, readOnlyError } from '../history/readonly.js';
import { sleep } from '../util/timers.js';
import { Burst, type Edit } from './burst.js';
import { Changes } from '../util/changes.js';
import { announce } from './compaction.js';
import type { Compactor } from './compactor.js';
import { emptyUpdate, hasMarker, Marker } from './format.js';
import { interrupted, lacksRoom, maxSize, MiB, noRoom, retryDelay, tooLarge, warningSize } from './limits.js';
import { storeWhole } from './logs.js';
import type { Replica } from './replica.js';
import { difference, hasPending, merge, newDoc } from './updates.js';

/** After an entry, further edits are collected for so many ms, or for longer if there are many. */
const spacing = 20;
const heavySpacing = 100;

/** From this size on, an update is checked against the limit, and cleared of deleted content. */
const largeUpdate = 256 << 10;

const maxRefusalPause = 10 * 60_000; // ms

function heldError(): SottoError {
  const text = 'the document has edits that were refused while this client could not write; call sendAgain or discard';
  return new SottoError('denied', text, false, 'read-only');
}

export interface UploaderHost {
  readonly doc: Y.Doc;
  readonly replica: Replica | undefined;
  readonly isWhole: boolean;
  /** Whether nothing may be written, which is also the case while edits are held. */
  readonly isReader: boolean;
  /** See Journal. */
  readonly isHeld: boolean;
  /** See Journal. */
  readonly hasRefused: boolean;
  /** Whether the application has made or loaded edits that the relay may lack. */
  readonly unsaved: boolean;
  /** The number of the last edit that `doc` has. */
  readonly position: number;
  /** Called when a comparison has found something that the logs lack. */
  onMissing(): void;
  onSaved(position: number): void;
  /** Called when saving has failed because the client is a reader. */
  onRefused(): void;
  onError(err: SottoError): void;
}

interface Waiter {
  resolve(): void;
  reject(err: unknown): void;
}

/** Appends a document's edits to its logs, one entry at a time. */
export class Uploader {
  private hasCompared = true; // the last comparison that was asked for is done, and what it has found is saved
  private hasDeleted = false; // since the last attempt
  private taken = 0; // the position of the edits that are being sent, or have been
  private queue: Burst | undefined; // undefined if the document has to be compared with the logs
  private inherited: Uint8Array[] = [];
  private doubted: Replica | undefined;
  private waiting: Waiter[] = [];
  private size = 0; // of the document, when `fit` last measured it
  private refusal: { error: SottoError; size: number; pause: number; until: number } | undefined; // of a large update, for lack of room
  private reported = ''; // the code of the last error, until something is saved
  private readonly changes = new Changes();

  constructor(private readonly host: UploaderHost, private readonly compactor: Compactor, private readonly signal: AbortSignal) {
    onAbort(signal, () => {
      for (const w of this.waiting.splice(0)) w.reject(signal.reason);
    });
  }

  /** `needsComparison` is false if the document was empty and has had no edit. */
  start(needsComparison: boolean): void {
    [this.queue, this.hasCompared] = [needsComparison ? undefined : new Burst(), !needsComparison];
    this.taken = this.host.position;
    this.run().catch(() => undefined); // it fails only when it is stopped
  }

  add(edit: Edit): void {
    this.queue?.add(edit);
    this.hasDeleted ||= edit.transaction.deleteSet.clients.size > 0;
    if (this.queue !== undefined && this.queue.bytes > largeUpdate) this.queue = undefined;
    this.changes.notify();
  }

  /** Has the document compared with the logs, which may have lost something. */
  compare(): void {
    [this.queue, this.hasCompared] = [undefined, false];
    this.changes.notify();
  }

  /** Takes edits from the storage, which the document has been given. */
  inherit(updates: Uint8Array[]): void {
    this.inherited = this.inherited.concat(updates);
    this.compare();
  }

  disconnected(): void {
    this.refusal = undefined; // the relay may have been given more room
    this.compare();
  }

  /** Reports an error, unless the previous one had the same code and nothing has been saved since. */
  private reportOnce(err: SottoError): void {
    if (err.code !== this.reported) this.host.onError(err);
    this.reported = err.code;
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
    const hasWork = (): boolean | undefined => {
      const { queue, waiting, host: { replica } } = this;
      return queue === undefined ? replica?.caughtUp && replica !== this.doubted : replica?.isCurrent && (!queue.isEmpty || waiting.length > 0);
    };
    for (let failures = 0; ;) {
      await this.changes.until(hasWork, this.signal);
      const [waiters, started] = [this.waiting.length, performance.now()];
      const wasHeld = this.host.isHeld;
      try {
        const hasSent = await this.save(this.host.replica!);
        [failures, this.reported, this.refusal, this.doubted] = [0, '', undefined, undefined];
        if (!this.hasCompared) continue; // the relay may have lost what these edits build on
        this.host.onSaved(this.taken);
        for (const w of this.waiting.splice(0, this.queue?.isEmpty ? Infinity : waiters)) w.resolve();
        const isAwaited = (): boolean => this.waiting.length > 0;
        if (hasSent) await this.pause(started + spacing - performance.now(), isAwaited);
        if (this.queue?.isHeavy) await this.pause(started + heavySpacing - performance.now(), isAwaited);
      } catch (err) {
        this.signal.throwIfAborted();
        this.queue = undefined;
        if (isReadOnly(err) && wasHeld && !this.host.isHeld) continue; // `sendAgain` has been called meanwhile
        if (isReadOnly(err)) this.host.onRefused();
        await this.recover(asError(err), failures++, waiters);
      }
    }
  }

  private async recover(err: SottoError, failures: number, waiters: number): Promise<void> {
    if (err.code === 'disconnected') return sleep(retryDelay(Math.min(failures, 2)), this.signal);
    for (const w of this.waiting.splice(0, waiters)) w.reject(err);
    const endsReading = ['closed', 'not-in-room'].includes(err.code) || err instanceof MovedError; // which reports it
    if (!endsReading && !this.host.hasRefused) this.reportOnce(err); // the provider reports a refused edit
    if (isReadOnly(err) && this.host.isReader) return this.waitAsReader(failures);
    await sleep(retryDelay(Math.min(failures, 2)), this.signal);
    await this.pause(retryDelay(failures), () => this.waiting.length > 0 || this.hasDeleted); // that may have made room
  }

  /**
   * Waits until the client may write, a flush is waiting, or new entries arrive. In new entries, a writer may have supplied what
   * the logs lacked.
   */
  private async waitAsReader(failures: number): Promise<void> {
    const { host } = this;
    const read = host.replica!.read;
    const isUrgent = (): boolean => !host.isReader || this.waiting.length > 0;
    await this.pause(retryDelay(failures), isUrgent);
    await this.changes.until(() => isUrgent() || host.replica!.read !== read, this.signal);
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
    if (this.host.isReader) {
      await this.compareAsReader(replica);
      return false;
    }
    const needsCheck = queue === undefined || this.compactor.estimate(replica) + queue.bytes > maxSize;
    this.take();
    const update = needsCheck ? await this.missing(replica) : queue.encode();
    // The snapshot comes first, because nobody could tell a repair that has stopped before it from a damaged document.
    if (needsCheck && replica.lacksBeginning && this.host.isWhole) await this.compactor.force(replica, update ?? emptyUpdate);
    if (update !== undefined) await this.store(replica, update);
    // Edits whose basis is lost are kept in the log, in case somebody brings it back.
    const { inherited } = this;
    if (this.host.isHeld) throw interrupted(); // refused edits may have been inherited meanwhile
    if (inherited.length > 0 && hasPending(this.host.doc)) await this.store(replica, merge(inherited));
    if (this.inherited === inherited) this.inherited = [];
    this.hasCompared ||= this.queue !== undefined;
    if (needsCheck && replica.needsSnapshot) this.compactor.checkSoon();
    return update !== undefined;
  }

  /** Rejects if a reader has edits that the logs lack. What the relay has lost is left for the writers to repair. */
  private async compareAsReader(replica: Replica): Promise<void> {
    const { doc, unsaved, hasRefused } = this.host;
    if (hasRefused) throw readOnlyError();
    const lacksBasis = this.inherited.length > 0 && hasPending(doc);
    if (unsaved && (lacksBasis || difference(doc, replica.content()) !== undefined)) {
      await replica.main.appender.log.checkWriter(this.signal);
      if (this.host.isHeld) throw heldError();
      return this.compare(); // it has just been promoted
    }
    this.take();
    this.inherited = [];
    this.hasCompared = true;
  }

  private take(): void {
    [this.queue, this.taken, this.hasDeleted] = [new Burst(), this.host.position, false];
  }

  /** Returns what the document has and the logs lack, if anything. */
  private async missing(replica: Replica): Promise<Uint8Array | undefined> {
    const { host } = this;
    if (difference(host.doc, replica.content()) === undefined) return undefined;
    host.onMissing();
    for (const follower of replica.followers) await follower.settle();
    if (replica !== host.replica || !replica.caughtUp || host.hasRefused || host.isHeld) throw interrupted();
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
    this.compactor.noteSize((this.size = size));
    const { refusal } = this;
    if (refusal !== undefined && size > refusal.size - largeUpdate / 2 && performance.now() < refusal.until) throw refusal.error;
    return difference(next, content);
  }

  private async store(replica: Replica, update: Uint8Array): Promise<void> {
    if (update.length > largeUpdate) await this.compactor.check(); // makes room for it
    try {
      await this.append(replica, update).catch(async (err: unknown) => {
        if (!lacksRoom(err) || !this.host.isWhole) throw err;
        await this.compactor.force(replica, update);
        await this.append(replica, update);
      });
    } catch (err) {
      if (!lacksRoom(err)) throw err;
      // Each attempt costs an upload, so the next waits long, unless the document shrinks.
      const error = noRoom(asError(err), 'save');
      const pause = Math.min(Math.max((10_000 * update.length) / MiB, 2 * (this.refusal?.pause ?? 0)), maxRefusalPause);
      if (update.length > largeUpdate) this.refusal = { error, size: this.size, pause, until: performance.now() + pause };
      this.compactor.checkSoon(); // parts may be left
      throw error;
    }
  }

  private async append(replica: Replica, update: Uint8Array): Promise<void> {
    if (await storeWhole(update, () => replica.main.appender.append(update))) return;
    await replica.openOverflow();
    const target = replica.overflow.find((f) => f.hasContent) ?? replica.overflow[0]!; // the other stays free for the next state
    await target.appender.appendParts(update);
    await announce(replica, update, this.host.doc);
    await target.settle();
    if (!replica.isOutdated) return;
    this.doubted = replica; // somebody may have taken the upload for abandoned, which only the next reading shows
    throw interrupted();
  }
}
