import * as Y from 'yjs';
import { anySignal, onAbort } from '../util/abort.js';
import type { Key } from '../crypto/identity.js';
import { asError, MovedError, SottoError } from '../errors.js';
import { onEvents } from '../util/events.js';
import type { Group } from '../groups/group.js';
import { isReadOnly, readOnlyError } from '../history/readonly.js';
import { checkConnected, Wakeup } from '../history/source.js';
import type { LogPort } from '../logport.js';
import { sleep } from '../util/timers.js';
import type { Edit } from './burst.js';
import { Changes } from '../util/changes.js';
import { announce } from './compaction.js';
import { Compactor } from './compactor.js';
import { emptyUpdate, hasMarker, Marker, markerUpdate } from './format.js';
import { Integrity } from './integrity.js';
import type { Journal } from './journal.js';
import { retryDelay } from './limits.js';
import { Logs } from './logs.js';
import type { Removals } from './removals.js';
import { Replica } from './replica.js';
import { applyAll, isEmpty, newDoc } from './updates.js';
import { Uploader } from './uploader.js';

const partTime = 15_000; // ms for one part, on a link of about 600 kbit/s

/** The last session of each document that is only sending what its provider has left, by client and prefix of the journal. */
const finishing = new WeakMap<LogPort, Map<string, Session>>();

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
  isReader(): boolean;
  onConnection(connected: boolean): void;
  /** Called when the logs have been read on a connection, even if the document is damaged. */
  onCaughtUp(): void;
  onSynced(synced: boolean): void;
  onWarning(warning: SottoError): void;
  onError(err: SottoError): void;
  /** Called when another provider has become responsible for the unsaved edits. */
  onHandedOver(): void;
  /** Called when the client has stopped, or is no longer a member. */
  onEnd(reason: SottoError): void;
}

/** Keeps a document and its logs in step, from `connect` to `disconnect`. */
export class Session {
  readonly self: Key;
  readonly origin: unknown;
  readonly removals: Removals;
  doc: Y.Doc;
  replica: Replica | undefined;
  /** Whether the document has all that the replica's logs were given. */
  isWhole = false;

  private readonly controller = new AbortController();
  private readonly sending = new AbortController();
  private readonly changes = new Changes();
  private readonly compactor: Compactor;
  private readonly uploader: Uploader;
  private readonly integrity: Integrity;
  private next: Replica | undefined; // replaces `replica` when it has caught up
  private lastPosition: number | undefined; // set when it has left the application's document
  private wasAsked = false; // for a snapshot
  private hasWritten = false;
  private marking: Promise<void> | undefined; // of the document as one that keeps its history
  private readonly started: Promise<void>;
  private wasReady = false;
  private synced = false;

  constructor(private readonly options: SessionOptions) {
    const { port, doc, origin, removals } = options;
    [this.self, this.doc, this.origin, this.removals] = [port.identity.key, doc, origin, removals];
    this.integrity = new Integrity(this, doc, options.journal.unsentFrom);
    this.compactor = new Compactor(this, this.signal);
    this.uploader = new Uploader(this, this.compactor, anySignal([this.signal, this.sending.signal]));
    const following = [this.followConnection(), this.followLogs()];
    this.started = this.start();
    Promise.all([...following, this.started]).catch((err: unknown) => {
      if (!this.signal.aborted) options.onEnd(asError(err));
      this.stop(asError(err));
    });
  }

  /** Ends the sending of what an earlier provider of a document has left, and waits until that stores no more. */
  static async endFinishing(port: LogPort, journal: Journal): Promise<void> {
    const previous = finishing.get(port)?.get(journal.prefix);
    previous?.handOver();
    await previous?.options.journal.flush();
  }

  get signal(): AbortSignal {
    return this.controller.signal;
  }

  /** Whether edits can be sent now. */
  get isReady(): boolean {
    return this.replica?.caughtUp === true;
  }

  get position(): number {
    return this.lastPosition ?? this.options.journal.position;
  }

  get isReader(): boolean {
    return this.options.isReader();
  }

  get unsaved(): boolean {
    return this.options.journal.unsaved;
  }

  get hasRefused(): boolean {
    return this.options.journal.hasRefused;
  }

  get isHeld(): boolean {
    return this.options.journal.isHeld;
  }

  /** Finds out whether the logs lack any of the edits that are now held. */
  held(): void {
    this.uploader.compare();
  }

  /** Sends the edits that are held, and resolves when the relay has stored them. */
  async sendAgain(): Promise<void> {
    await this.started;
    await this.changes.until(() => this.isReady, this.signal);
    await this.replica!.main.appender.log.checkWriter(this.signal);
    this.options.journal.endHold();
    await this.flush();
  }

  /** Starts the writing that a reader has left undone. */
  promoted(): void {
    if (this.replica === undefined || this.signal.aborted) return;
    if (this.isWhole) this.addMarkers(this.replica);
    this.uploader.compare();
    this.compactor.checkSoon();
  }

  add(edit: Edit): void {
    this.hasWritten = true;
    if (!this.isWhole) this.onChange(); // a copy may have been loaded
    this.uploader.add(edit);
  }

  /** Resolves when the relay has stored the edits so far. */
  async flush(): Promise<void> {
    await this.uploader.flush();
    await this.marking;
  }

  stop(reason: SottoError): void {
    const { port, journal } = this.options;
    // A reader's edits wait for the next provider to take them over.
    if (finishing.get(port)?.get(journal.prefix) === this && !isReadOnly(reason)) finishing.get(port)!.delete(journal.prefix);
    this.integrity.stop();
    this.controller.abort(reason);
  }

  /** Leaves the application's document alone from now on, and stops when the edits so far are saved, or cannot be. */
  finish(reason: SottoError): void {
    const { port, journal } = this.options;
    if (this.hasRefused) return this.stop(readOnlyError());
    const needsSending = journal.unsaved || (this.isWhole && this.replica!.lacksBeginning);
    if (!needsSending && !(this.hasWritten && this.isReady)) return this.stop(reason);
    [this.doc, this.lastPosition] = [needsSending ? newDoc(Y.encodeStateAsUpdate(this.doc)) : new Y.Doc(), journal.position];
    if (needsSending) {
      finishing.set(port, (finishing.get(port) ?? new Map<string, Session>()).set(journal.prefix, this));
      this.uploader.compare(); // a burst would be read from the original
    } else {
      this.sending.abort(reason);
    }
    const sent = needsSending ? this.flush() : Promise.resolve(this.marking);
    sent.then(() => this.compactor.check()).then(
      () => this.stop(reason),
      (err: unknown) => this.stop(isReadOnly(err) ? asError(err) : reason), // the client's `flush` reports this
    );
  }

  /** Declares the document complete as it is, and resolves when the relay has it so. */
  async acceptLoss(): Promise<void> {
    await this.changes.until(() => this.isReady, this.signal);
    await this.replica!.main.appender.log.checkWriter(this.signal);
    if (this.hasRefused) throw readOnlyError();
    for (;;) {
      await this.changes.until(() => this.isReady && !this.replica!.isOutdated, this.signal);
      const replica = this.replica!;
      this.integrity.acceptLoss(replica);
      this.onChange();
      await this.uploader.flush();
      try {
        return await this.compactor.force(replica, emptyUpdate);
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
    const { journal } = this.options;
    journal.release(position);
    if (!journal.unsaved) journal.endHold(); // the relay had the edits after all, or a writer has supplied them
  }

  onRefused(): void {
    this.options.journal.hold();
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
    if (replica?.caughtUp && !this.isWhole && this.integrity.check(replica, this.synced)) this.becomeWhole(replica);
    const isAsked = this.isWhole && this.isReady && replica!.needsSnapshot;
    if (isAsked && !this.wasAsked) this.compactor.checkSoon(); // a writer that was refused goes first
    this.wasAsked = isAsked;
    if (this.isReady && !this.wasReady) this.options.onCaughtUp();
    this.wasReady = this.isReady;
    this.setSynced(this.isWhole && (this.synced ? replica!.isCurrent : this.isReady));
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

  private becomeWhole(replica: Replica): void {
    this.isWhole = true;
    if (replica.lacksBeginning) this.uploader.compare();
    if (!this.isReader) this.addMarkers(replica);
  }

  private addMarkers(replica: Replica): void {
    if (this.options.keepHistory && !hasMarker(this.doc, Marker.history)) this.markHistory(replica);
    if (!replica.hasNotice && replica.overflow.some((f) => f.hasContent)) this.renewNotice(replica);
  }

  /** This is no edit, because a member that may only read could never save it. */
  private markHistory(replica: Replica): void {
    this.hasWritten = true;
    this.marking = replica.main.appender.append(markerUpdate(Marker.history)).catch((err: unknown) => {
      if (!['denied', 'closed'].includes(asError(err).code)) this.onError(asError(err));
    });
  }

  /** Replaces a notice that a provider without overflow logs has left out of its snapshot. */
  private renewNotice(replica: Replica): void {
    announce(replica, Y.encodeStateAsUpdate(replica.content()), replica.content()).catch(() => undefined); // the next member to open it tries again
  }

  /** Stops, and leaves the unsaved edits to a newer provider. */
  handOver(): void {
    this.stop(new SottoError('closed', 'a newer provider of the document has taken over the unsaved edits'));
    this.options.onHandedOver();
  }

  private async start(): Promise<void> {
    const { port, journal } = this.options;
    const previous = finishing.get(port)?.get(journal.prefix);
    await previous?.options.journal.flush();
    const hasAdopted = await this.restoreEdits();
    if (this.signal.aborted) return;
    if (hasAdopted && previous?.options.journal.failed === false) previous.handOver();
    this.uploader.start(journal.unsaved || !isEmpty(this.doc));
    onAbort(this.signal, onEvents(['visibilitychange'], () => void this.restoreEdits())); // another tab may have been closed
  }

  /** Applies the edits that other providers have left in the storage, and reports whether this session will send them. */
  private async restoreEdits(): Promise<boolean> {
    const { journal } = this.options;
    const report = (err: unknown): void => this.onError(new SottoError(asError(err).code, `cannot restore unsaved edits from the storage (${asError(err).message})`));
    try {
      const found = await journal.list();
      if (found.length === 0 || this.signal.aborted || this.sending.signal.aborted) return false;
      const updates = found.map(({ update }) => update);
      if (found.some(({ refused }) => refused)) journal.markHeld(); // first, since an observer may throw
      applyAll(this.doc, updates, this.origin, (_, err) => report(err));
      if (this.lastPosition === undefined) journal.adopt(found);
      this.uploader.inherit(updates);
      return true;
    } catch (err) {
      report(err);
      return false;
    }
  }

  /** Reports connections. It rejects when the client has stopped. */
  private async followConnection(): Promise<void> {
    const { signal, options } = this;
    await Promise.resolve(); // the caller of the provider's constructor adds its listeners first
    let hasWaited = options.port.isOffline();
    await options.port.retry(async (link) => {
      signal.throwIfAborted();
      if (hasWaited) void this.restoreEdits();
      hasWaited = true;
      options.onConnection(true);
      await new Wakeup().wait(link.signal, signal);
      signal.throwIfAborted();
      if (this.synced) this.removals.caughtUp();
      for (const replica of [this.replica, this.next]) replica?.disconnected();
      this.uploader.disconnected();
      this.onChange();
      options.onConnection(false);
      checkConnected(link);
    }, signal);
  }

  /** Waits while parts are arriving, because a second reading would hold them up on a slow link. */
  private async finishDownload(replica: Replica): Promise<void> {
    const isLoading = (): boolean => replica.isCurrent && (!replica.caughtUp || replica.overflow.some((f) => f.isBusy));
    for (let read = replica.read, idle = 0; isLoading() && idle < partTime; read = replica.read) {
      await sleep(250, this.signal);
      idle = read === replica.read ? idle + 250 : 0;
    }
  }

  /** Reads the logs, and starts over after a new snapshot, a gap or an error. It rejects if that cannot help. */
  private async followLogs(): Promise<void> {
    const { signal, options: { port, group, name } } = this;
    let logs = new Logs(port, group, name, signal);
    for (let failures = 0, reported; ;) {
      const started = performance.now();
      const replica = (this.next = new Replica(logs, this, signal));
      await this.changes.until(() => this.next !== replica || replica.failure || replica.hasGap, signal);
      const duration = performance.now() - started;
      if (this.replica === replica) failures = 0;
      await this.changes.until(() => replica.failure || replica.hasGap || replica.isOutdated, signal);
      if (replica.failure instanceof MovedError) throw replica.failure;
      if (['closed', 'not-in-room'].includes(replica.failure?.code ?? '')) throw replica.failure;
      if (replica.failure && (failures === 0 || replica.failure.code !== reported)) this.onError(replica.failure);
      reported = replica.failure?.code;
      if (replica.failure || replica.hasGap) {
        replica.stop();
        await sleep(retryDelay(failures++), signal);
      } else {
        // Members take turns, so that one repair is enough, and a flood of snapshots cannot keep them busy.
        await sleep((1 + 3 * Math.random()) * Math.min(Math.max(200, duration), 2500), signal);
        await this.finishDownload(replica);
      }
      if (replica.failure || replica.hasGap) logs = new Logs(port, group, name, signal); // the writer must start a new run
    }
  }
}
