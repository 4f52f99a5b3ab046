import * as Y from 'yjs';
import { onAbort } from '../util/abort.js';
import type { Bytes } from '../util/bytes.js';
import type { Key } from '../crypto/identity.js';
import { asError, MovedError, malformed, type SottoError } from '../errors.js';
import type { Entry } from '../history/index.js';
import { overflowLogs } from '../history/log.js';
import { Changes } from '../util/changes.js';
import { Follower } from './follower.js';
import { decodeNotice, hasMarker, Marker } from './format.js';
import { interrupted, MiB } from './limits.js';
import type { Logs } from './logs.js';
import type { Removals } from './removals.js';
import { applyAll, contains, hasPending, newDoc } from './updates.js';

/** The owner of a replica. */
export interface ReplicaHost {
  readonly self: Key;
  /** The application's document. */
  readonly doc: Y.Doc;
  /** The origin of the transactions that apply updates to it. */
  readonly origin: unknown;
  readonly removals: Removals;
  onChange(): void;
  /** Called when an update that this identity has just written has been read. */
  onOwnUpdate(): void;
  onError(err: SottoError): void;
}

interface Arrival {
  update: Bytes;
  entry: Entry;
  isOverflow: boolean;
}

/** One reading of a document's logs from their start. It applies what they hold to the application's document. */
export class Replica {
  /** Why reading has ended. */
  failure: SottoError | undefined;
  /** Entries that were not read have gone, or the relay has lost its data. */
  hasGap = false;
  /** The logs have to be read again, usually to check somebody's snapshot. */
  isOutdated = false;
  /** The relay has asked for a snapshot, or the logs have entries that must go. */
  needsSnapshot = false;
  /** Whether the main log says that there is content in the others. */
  hasNotice = false;
  /** The clocks that such notices have named. */
  readonly announced = new Map<number, number>();
  main!: Follower;
  overflow: Follower[] = [];

  private readonly controller = new AbortController();
  private readonly changes = new Changes();
  private opening: Promise<void> | undefined; // of the overflow logs
  private arrivals: Arrival[] = []; // that are yet to be applied
  private live = false; // it has caught up at least once
  private late: Arrival[] = []; // see Removals
  private isFirst = true;
  private hadHoles = false;
  private beginning: 'read' | 'late' | 'lost' = 'read';
  private stored: Y.Doc | undefined;
  private unapplied: Uint8Array[] = []; // to `stored`
  private appliedAt = 0; // the value of `read` when there were none

  constructor(private readonly logs: Logs, private readonly host: ReplicaHost, signal: AbortSignal) {
    onAbort(this.controller.signal, onAbort(signal, () => this.stop()));
    this.follow(undefined).then((main) => (this.main = main), (err: unknown) => this.fail(err));
  }

  /** Whether it has read all that the main log had on this connection, and still follows it. */
  get isCurrent(): boolean {
    return this.main?.caughtUp === true && !this.hasGap && !this.controller.signal.aborted;
  }

  /** The same for all logs. */
  get caughtUp(): boolean {
    return this.isCurrent && (this.opening === undefined || this.overflow.length > 0) && this.overflow.every((f) => f.caughtUp);
  }

  /** Whether a later entry has brought back the content that earlier ones refer to. */
  get isHealed(): boolean {
    return !hasPending(this.content()) && this.hadHoles && this.overflow.length === 0;
  }

  /** Whether entries have expired, or the snapshot is unusable. */
  get lacksBeginning(): boolean {
    return this.beginning !== 'read';
  }

  /** Notes that a snapshot with the whole document has been stored. */
  replaced(): void {
    [this.beginning, this.late, this.needsSnapshot] = ['read', [], false];
  }

  get followers(): Follower[] {
    return this.main === undefined ? [] : [this.main, ...this.overflow];
  }

  /** What a newcomer would download. */
  get bytes(): number {
    return this.followers.reduce((sum, f) => sum + f.bytes, 0);
  }

  /** What has been downloaded. */
  get read(): number {
    return this.followers.reduce((sum, f) => sum + f.read, 0);
  }

  /** Returns what the logs hold, which excludes unsent edits. Only members that write or compare need it, so it is built late. */
  content(): Y.Doc {
    const forgotHistory = this.stored !== undefined && !hasMarker(this.stored, Marker.history);
    const stored = (this.stored ??= newDoc());
    if (applyAll(stored, this.unapplied.splice(0), null, () => undefined)) this.hadHoles = true; // failures have been reported
    this.appliedAt = this.read;
    if (forgotHistory && hasMarker(stored, Marker.history)) this.outdate();
    return stored;
  }

  /** Starts to read the overflow logs, and waits until that has caught up. */
  async openOverflow(): Promise<void> {
    this.startOverflow();
    await this.changes.until(() => this.caughtUp, this.controller.signal);
  }

  disconnected(): void {
    for (const follower of this.followers) follower.disconnected();
  }

  stop(): void {
    this.controller.abort(interrupted());
  }

  private startOverflow(): void {
    this.opening ??= Promise.all(Array.from({ length: overflowLogs }, (_, i) => this.follow(i))).then((followers) => {
      this.overflow = followers;
      if ((this.live ||= this.caughtUp)) this.deliver();
      this.changed();
    }, (err: unknown) => this.fail(err));
  }

  private async follow(overflow: number | undefined): Promise<Follower> {
    const isOverflow = overflow !== undefined;
    const follower = new Follower(await this.logs.open(overflow), isOverflow, this.controller.signal);
    follower.run({
      onItem: (update, entry) => this.take({ update, entry, isOverflow }),
      onEntry: (entry, wasLive) => this.advance(entry, wasLive, isOverflow),
      onNewSnapshot: () => this.outdate(),
    }).catch(async (err: unknown) => {
      // The other logs are read to their end first, since this may be the only copy of the document.
      const isOver = () => this.caughtUp || !follower.caughtUp;
      if (err instanceof MovedError) await this.changes.until(isOver, this.controller.signal).catch(() => undefined);
      this.fail(err);
    });
    return follower;
  }

  private take(arrival: Arrival): void {
    if (attempt(() => this.sort(arrival)) !== undefined) this.drop(arrival);
    this.isFirst = false;
    if (this.live && arrival.entry.from === this.host.self) this.host.onOwnUpdate();
  }

  /** Throws if the item is invalid. */
  private sort(arrival: Arrival): void {
    const { update, entry, isOverflow } = arrival;
    const { doc, removals } = this.host;
    const clocks = isOverflow ? undefined : decodeNotice(update);
    if (clocks !== undefined) return removals.isLate(entry) ? undefined : this.announce(clocks);
    if (!entry.snapshot) Y.decodeUpdate(update); // applying it could stop halfway; with a snapshot, that counts as damage
    if (!removals.isLate(entry) || contains(doc, update)) return void this.arrivals.push(arrival);
    if (this.late.push(arrival) === 1) this.host.onError(removals.errorFor(entry.from));
    if (this.isFirst && this.beginning === 'read') this.beginning = 'late';
    this.needsSnapshot = true;
  }

  private drop({ entry, isOverflow }: Arrival): void {
    this.host.onError(malformed(`dropped an invalid Yjs update from ${entry.from}`));
    if (entry.snapshot && !isOverflow) this.beginning = 'lost';
  }

  private announce(clocks: Map<number, number>): void {
    this.hasNotice = true;
    for (const [client, clock] of clocks) this.announced.set(client, Math.max(clock, this.announced.get(client) ?? 0));
  }

  private advance(entry: Entry, wasLive: boolean, isOverflow: boolean): void {
    if (entry.gap && wasLive) this.hasGap = true;
    else if (entry.gap && !isOverflow) this.beginning = 'lost'; // notices show what the other logs lack
    this.isOutdated ||= entry.snapshot && wasLive;
    this.needsSnapshot ||= entry.snapshotWanted;
    if (this.hasNotice) this.startOverflow();
    if ((this.live ||= this.caughtUp)) this.deliver();
    if (entry.caughtUp || this.hasGap) this.changed();
  }

  private deliver(): void {
    const { doc } = this.host;
    if (this.arrivals.length > 0) this.apply(this.arrivals.splice(0));
    if (this.late.length > 0 && hasPending(doc) && this.late.some(({ update }) => isAwaited(doc, update))) {
      // Members have built on these edits, so a wrong clock has made them look late.
      if (this.beginning === 'late') this.beginning = 'read';
      this.apply(this.late.splice(0));
    }
    if (hasMarker(doc, Marker.overflow)) this.startOverflow();
    if (this.read - this.appliedAt > 64 * MiB) this.content();
  }

  private apply(arrivals: Arrival[]): void {
    const { doc, origin } = this.host;
    const updates = arrivals.map(({ update }) => update);
    for (const update of updates) this.unapplied.push(update);
    const observerFailure = attempt(() => applyAll(doc, updates, origin, (i) => this.drop(arrivals[i]!)));
    if (observerFailure !== undefined) this.host.onError(observerFailure);
  }

  private outdate(): void {
    this.isOutdated = true;
    this.changed();
  }

  private fail(err: unknown): void {
    if (this.controller.signal.aborted) return;
    this.failure = asError(err);
    this.stop();
    this.changed();
  }

  private changed(): void {
    this.changes.notify();
    this.host.onChange();
  }
}

function attempt(f: () => unknown): SottoError | undefined {
  try {
    f();
    return undefined;
  } catch (err) {
    return asError(err);
  }
}

/** Reports whether a document's pending updates wait for the author of an update. */
function isAwaited(doc: Y.Doc, update: Uint8Array): boolean {
  return [...Y.parseUpdateMeta(update).to.keys()].some((client) => doc.store.pendingStructs?.missing.has(client));
}
