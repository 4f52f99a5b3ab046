import * as Y from 'yjs';
import type { Key } from '../crypto/identity.js';
import { asError, SottoError } from '../errors.js';
import type { Group } from '../groups/group.js';
import { checkConnected, Wakeup } from '../history/source.js';
import type { LogPort } from '../logport.js';
import { sleep } from '../pacer.js';
import type { Edit } from './burst.js';
import { Changes } from './changes.js';
import { announce } from './compaction.js';
import { Compactor } from './compactor.js';
import { hasMarker, Marker, markerUpdate } from './format.js';
import type { Journal } from './journal.js';
import { retryDelay } from './limits.js';
import { Logs } from './logs.js';
import type { Removals } from './removals.js';
import { Replica } from './replica.js';
import { applyAll, covers, dropPending, hasPending, isEmpty, newDoc } from './updates.js';
import { Uploader } from './uploader.js';

/** What is missing may be on its way, so it is reported only after so many ms. */
const grace = 1500;

/** The documents that have been complete at some time. */
const wholeDocs = new WeakSet<Y.Doc>();

/** With `holes`, some edits refer to content that the logs lack. That must not lock the document, since one faulty update can cause it. */
type Loss = 'holes' | 'damage';

/** What a session needs of its provider. */
export interface SessionOptions {
  port: LogPort;
  group: Group;
  name: string;
  doc: Y.Doc;
  origin: unknown;
  journal: Journal;
  removals: Removals;
  keepHistory: boolean;
  onConnection(connected: boolean): void;
  onSynced(synced: boolean): void;
  onWarning(warning: SottoError): void;
  onError(err: SottoError): void;
  /** Called when the client has stopped, or is no longer a member. */
  onEnd(reason: SottoError): void;
}

/** Keeps a document and its logs in step, from `connect` to `disconnect`. */
export class Session {
  readonly self: Key;
  readonly origin: unknown;
  readonly removals: Removals;
  readonly uploader: Uploader;
  doc: Y.Doc;
  replica: Replica | undefined;
  /** Whether the document has all that the replica's logs were given. */
  isWhole = false;

  private readonly controller = new AbortController();
  private readonly sending = new AbortController();
  private readonly changes = new Changes();
  private readonly compactor: Compactor;
  private next: Replica | undefined; // replaces `replica` when it has caught up
  private isCopy = false; // the document can stand in for a lost beginning
  private patience: ReturnType<typeof setTimeout> | undefined;
  private reported: Loss | undefined;
  private lastPosition: number | undefined; // set when it has left the application's document
  private wasAsked = false; // for a snapshot
  private hasWritten = false;
  private synced = false;

  constructor(private readonly options: SessionOptions) {
    const { port, doc, origin, removals } = options;
    [this.self, this.doc, this.origin, this.removals] = [port.identity.key, doc, origin, removals];
    this.compactor = new Compactor(this, this.signal);
    this.uploader = new Uploader(this, this.compactor, AbortSignal.any([this.signal, this.sending.signal]));
    Promise.all([this.followConnection(), this.followLogs(), this.restoreEdits()]).catch((err: unknown) => {
      if (!this.signal.aborted) options.onEnd(asError(err));
      this.stop(asError(err));
    });
  }

  get signal(): AbortSignal {
    return this.controller.signal;
  }

  /** Whether edits can be sent now. */
  get isReady(): boolean {
    return this.replica?.caughtUp === true;
  }

  get isRestored(): boolean {
    return this.uploader.hasCompared;
  }

  get position(): number {
    return this.lastPosition ?? this.options.journal.position;
  }

  add(edit: Edit): void {
    this.hasWritten = true;
    if (!this.isWhole) this.onChange(); // a copy may have been loaded
    this.uploader.add(edit);
  }

  stop(reason: SottoError): void {
    clearTimeout(this.patience);
    this.controller.abort(reason);
  }

  /** Leaves the application's document alone from now on, and stops when the edits so far are saved, or cannot be. */
  finish(reason: SottoError): void {
    const { unsaved, position } = this.options.journal;
    if (!unsaved && !(this.hasWritten && this.isReady)) return this.stop(reason);
    const original = this.doc;
    [this.doc, this.lastPosition] = [unsaved ? newDoc(Y.encodeStateAsUpdate(original)) : new Y.Doc(), position];
    if (unsaved && wholeDocs.has(original)) wholeDocs.add(this.doc);
    if (!unsaved) this.sending.abort(reason);
    void (unsaved ? this.uploader.flush() : Promise.resolve()).then(() => this.compactor.check(), () => undefined).then(() => this.stop(reason));
  }

  /** Declares the document complete as it is, and resolves when the relay has it so. */
  async acceptLoss(): Promise<void> {
    for (;;) {
      await this.changes.until(() => this.isReady && !this.replica!.isOutdated, this.signal);
      const replica = this.replica!;
      for (const doc of [this.doc, replica.content()]) dropPending(doc);
      replica.announced.clear();
      this.isCopy = true;
      this.onChange();
      await this.uploader.flush();
      try {
        return await this.compactor.force(replica);
      } catch (err) {
        if (asError(err).code !== 'disconnected') throw err;
        await sleep(retryDelay(1), this.signal);
      }
    }
  }

  onOwnUpdate(): void {
    this.compactor.checkSoon();
  }

  onMissing(): void {
    const { journal } = this.options;
    if (!journal.unsaved && this.lastPosition === undefined) journal.addState();
  }

  onSaved(position: number): void {
    this.options.journal.release(position);
  }

  onWarning(warning: SottoError): void {
    this.options.onWarning(warning);
  }

  onError(err: SottoError): void {
    if (!this.signal.aborted) this.options.onError(err);
  }

  /** Called when a replica has news. */
  onChange(): void {
    if (this.signal.aborted) return;
    if (this.next?.caughtUp) this.adopt(this.next);
    const { replica } = this;
    if (replica?.caughtUp && !this.isWhole) this.assess(replica);
    const isAsked = this.isWhole && this.isReady && replica!.needsSnapshot;
    if (isAsked && !this.wasAsked) void this.compactor.check();
    this.wasAsked = isAsked;
    this.setSynced(this.isWhole && this.isReady);
    this.uploader.wake();
    this.changes.notify();
  }

  private setSynced(synced: boolean): void {
    if (synced === this.synced) return;
    this.synced = synced;
    if (synced) this.removals.caughtUp();
    this.options.onSynced(synced);
  }

  private adopt(replica: Replica): void {
    if (this.replica !== undefined) this.uploader.compare();
    else this.compactor.checkSoon();
    this.replica?.stop();
    [this.replica, this.next, this.isWhole, this.wasAsked] = [replica, undefined, false, false];
  }

  /** Decides whether the document is complete. */
  private assess(replica: Replica): void {
    const { doc } = this;
    const hasHoles = hasPending(doc);
    this.isCopy ||= replica.lacksBeginning && isCopy(doc, replica.content());
    const isDamaged = !covers(doc, replica.announced) || (replica.lacksBeginning && (hasHoles || !this.isCopy));
    if (isDamaged) return this.awaitRepair('damage');
    if (hasHoles && !this.synced && this.reported === undefined) return this.awaitRepair('holes');
    clearTimeout(this.patience);
    [this.isWhole, this.patience, this.reported] = [true, undefined, hasHoles ? 'holes' : undefined];
    wholeDocs.add(doc);
    if (replica.lacksBeginning) {
      replica.needsSnapshot = true;
      this.uploader.compare();
    }
    if (this.options.keepHistory && !hasMarker(doc, Marker.history)) Y.applyUpdate(doc, markerUpdate(Marker.history));
    if (!replica.hasNotice && replica.overflow.some((f) => f.hasContent)) this.renewNotice(replica);
  }

  private awaitRepair(loss: Loss): void {
    if (this.reported === loss) return;
    this.patience ??= setTimeout(() => {
      this.patience = undefined;
      if (!this.isReady) return;
      this.reported = loss;
      this.onError(new SottoError('not-found', 'part of the document has expired or is damaged; a member who has a copy restores it by opening it'));
      this.onChange();
    }, grace);
  }

  /** Replaces a notice that a provider without overflow logs has left out of its snapshot. */
  private renewNotice(replica: Replica): void {
    announce(replica, Y.encodeStateAsUpdate(replica.content())).catch(() => undefined); // the next member to open it tries again
  }

  private async restoreEdits(): Promise<void> {
    const { journal } = this.options;
    const report = (err: unknown): void => this.onError(new SottoError(asError(err).code, `cannot restore unsaved edits from the storage (${asError(err).message})`));
    let updates: Uint8Array[] = [];
    try {
      updates = await journal.load();
      if (updates.length > 0 && !this.signal.aborted) applyAll(this.doc, updates, this.origin, (_, err) => report(err));
    } catch (err) {
      report(err);
    }
    this.uploader.start(updates, journal.unsaved || !isEmpty(this.doc));
  }

  /** Reports connections. It rejects when the client has stopped. */
  private async followConnection(): Promise<void> {
    const { signal, options } = this;
    await Promise.resolve(); // the caller of the provider's constructor adds its listeners first
    await options.port.retry(async (link) => {
      signal.throwIfAborted();
      options.onConnection(true);
      await new Wakeup().wait(link.signal, signal);
      signal.throwIfAborted();
      if (this.synced) this.removals.caughtUp();
      for (const replica of [this.replica, this.next]) replica?.disconnected();
      this.uploader.compare();
      this.onChange();
      options.onConnection(false);
      checkConnected(link);
    }, signal);
  }

  /** Reads the logs, and starts over after a new snapshot, a gap or an error. It rejects if that cannot help. */
  private async followLogs(): Promise<void> {
    const { signal, options: { port, group, name } } = this;
    let logs = new Logs(port, group, name, signal);
    for (let failures = 0; ;) {
      const started = performance.now();
      const replica = (this.next = new Replica(logs, this, signal));
      await this.changes.until(() => this.next !== replica || replica.failure || replica.hasGap, signal);
      const duration = performance.now() - started;
      if (this.replica === replica) failures = 0;
      await this.changes.until(() => replica.failure || replica.hasGap || replica.isOutdated, signal);
      if (['closed', 'not-in-room'].includes(replica.failure?.code ?? '')) throw replica.failure;
      if (replica.failure) this.onError(replica.failure);
      if (replica.failure || replica.hasGap) {
        replica.stop();
        await sleep(retryDelay(failures++), signal);
      } else {
        // Members take turns, so that one repair is enough, and a flood of snapshots cannot keep them busy.
        await sleep((1 + 3 * Math.random()) * Math.min(Math.max(200, duration), 2500), signal);
      }
      if (replica.failure || replica.hasGap) logs = new Logs(port, group, name, signal); // the writer must start a new run
    }
  }
}

/** Reports whether a document can stand in for the lost beginning of what the logs hold. */
function isCopy(doc: Y.Doc, content: Y.Doc): boolean {
  if (wholeDocs.has(doc)) return !isEmpty(doc);
  const own: number[] = [doc.clientID, Marker.overflow, Marker.history];
  return [...doc.store.clients.keys()].some((client) => !own.includes(client) && Y.getState(doc.store, client) > Y.getState(content.store, client));
}
