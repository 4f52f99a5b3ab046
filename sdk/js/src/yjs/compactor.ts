import * as Y from 'yjs';
import { onAbort } from '../abort.js';
import { asError, type SottoError } from '../errors.js';
import { Turns } from '../turns.js';
import { compact } from './compaction.js';
import { interrupted, MiB, nearLimit, warningSize } from './limits.js';
import type { Replica } from './replica.js';
import { covers, newDoc } from './updates.js';

// The size is checked after a pause of so many ms, but no later than maxDelay after an edit.
const pause = 1000;
const maxDelay = 10_000;

/** The pause is at least this many times as long as the last check took. */
const restFactor = 50;

export interface CompactorHost {
  readonly replica: Replica | undefined;
  /** Whether the application's document is known to be complete. */
  readonly isWhole: boolean;
  /** Whether the logs have been given all of it that they lacked. */
  readonly isRestored: boolean;
  onWarning(warning: SottoError): void;
  onError(err: SottoError): void;
}

/** Measures a document, and decides when its logs are replaced by a snapshot. */
export class Compactor {
  private readonly turns = new Turns();
  private measured: { replica: Replica; size: number; read: number } | undefined;
  private timer: ReturnType<typeof setTimeout> | undefined;
  private deadline = Infinity;
  private rest = 0;
  private queued = false;
  private warned = false;
  private notBelow = 0; // after a failure, the bytes that the logs must have for the next attempt

  constructor(private readonly host: CompactorHost, private readonly signal: AbortSignal) {
    onAbort(signal, () => clearTimeout(this.timer));
  }

  /** Returns an upper estimate of the size of what a replica has read. */
  estimate(replica: Replica): number {
    const { measured } = this;
    return measured?.replica === replica ? measured.size + replica.read - measured.read : replica.read;
  }

  /** Returns the state that the logs hold. */
  measure(replica: Replica): Uint8Array {
    const start = performance.now();
    const state = Y.encodeStateAsUpdate(replica.content());
    if (state.length < warningSize && (this.measured?.size ?? 0) >= warningSize) this.warned = false;
    [this.measured, this.rest] = [{ replica, size: state.length, read: replica.read }, restFactor * (performance.now() - start)];
    this.noteSize(state.length);
    return state;
  }

  /** Warns when the document comes near the limit. */
  noteSize(size: number): void {
    if (size < warningSize || this.warned) return;
    this.warned = true;
    this.host.onWarning(nearLimit(size));
  }

  /** Checks the size when the edits pause. */
  checkSoon(): void {
    if (this.signal.aborted) return;
    const now = performance.now();
    this.deadline = Math.min(this.deadline, now + Math.max(maxDelay, this.rest));
    clearTimeout(this.timer);
    this.timer = setTimeout(() => void this.check(), Math.min(Math.max(pause, this.rest), this.deadline - now));
  }

  /** Makes a snapshot if one is due, and resolves when no other is in progress. It does not reject. */
  async check(): Promise<void> {
    clearTimeout(this.timer);
    this.deadline = Infinity;
    const isQueued = this.queued;
    this.queued = true;
    await this.turns.run('', async () => {
      if (isQueued) return;
      this.queued = false;
      const { replica, isWhole } = this.host;
      if (!replica?.caughtUp || !isWhole) return;
      if (replica.isOutdated || replica.overflow.some((f) => f.isBusy)) return this.checkSoon();
      try {
        if (this.isDue(replica)) await this.run(replica, undefined);
      } catch (err) {
        this.failed(replica, asError(err));
      }
    });
  }

  private isDue(replica: Replica): boolean {
    const slack = 1024 + replica.main.cursorSize;
    if (replica.bytes <= slack && !replica.needsSnapshot) return false;
    const size = this.measure(replica).length;
    if (this.isBehind(replica)) return false;
    if (replica.needsSnapshot) return true;
    // The relay holds a large state twice while it is replaced.
    return replica.bytes > Math.max(this.notBelow, (size > 4 * MiB ? 1.5 : 2) * size + slack);
  }

  /** Reports whether the logs lack something, which a snapshot would hide. */
  private isBehind(replica: Replica): boolean {
    return !covers(replica.content(), replica.announced) || (replica.lacksBeginning && !this.host.isRestored);
  }

  private failed(replica: Replica, err: SottoError): void {
    if (err.code === 'disconnected') return this.checkSoon();
    [replica.needsSnapshot, this.notBelow] = [false, 1.25 * replica.bytes];
    // A member that may only read is not expected to make snapshots.
    if (!this.signal.aborted && !['denied', 'closed', 'not-in-room'].includes(err.code)) this.host.onError(err);
  }

  /** Makes a snapshot whether or not one is due. `refused` is an update for which the relay had no room. */
  force(replica: Replica, refused?: Uint8Array): Promise<void> {
    return this.turns.run('', () => this.run(replica, refused));
  }

  private async run(replica: Replica, refused: Uint8Array | undefined): Promise<void> {
    await compact(replica, () => {
      const isBehind = this.isBehind(replica);
      if (isBehind && refused === undefined) throw interrupted();
      const state = this.measure(replica);
      if (refused === undefined) return state;
      // A full log has no room even for a deletion, so that goes into the snapshot first, and into an entry afterwards.
      const next = Y.encodeStateAsUpdate(newDoc(state, refused));
      return next.length < state.length || isBehind ? next : state;
    }, refused !== undefined);
    this.notBelow = 0;
  }
}
