import * as Y from 'yjs';
import { onAbort } from '../util/abort.js';
import { asError, type SottoError } from '../errors.js';
import { Turns } from '../util/turns.js';
import { compact } from './compaction.js';
import { interrupted, lacksRoom, MiB, nearLimit, noRoom, warningSize } from './limits.js';
import type { Replica } from './replica.js';
import { covers, newDoc, withDeletions } from './updates.js';

// The size is checked after a pause of one to two times so many ms, but about maxDelay at most after an edit.
const pause = 700;
const maxDelay = 10_000;

/** The pause is at least this many times as long as the last check took. */
const restFactor = 50;

export interface CompactorHost {
  readonly replica: Replica | undefined;
  /** Whether the application's document is known to be complete. */
  readonly isWhole: boolean;
  readonly isReader: boolean;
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
  private overlaps = 0; // how many snapshots in a row have met another member's
  private notBefore = 0;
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
    const delay = Math.min(Math.max(pause, this.rest), this.deadline - now) + Math.random() * pause; // members must not be in step
    this.timer = setTimeout(() => void this.check(), Math.max(delay, this.notBefore - now));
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
      const { replica, isWhole, isReader } = this.host;
      if (!replica?.caughtUp || !isWhole || isReader) return;
      if (replica.isOutdated || replica.overflow.some((f) => f.isBusy) || performance.now() < this.notBefore) return this.checkSoon();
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
    // The relay holds a large state twice while it is replaced. A small one is quicker to apply than many updates.
    const limit = size > 4 * MiB ? 1.5 * size : size > MiB / 2 ? 2 * size : Math.min(2 * size, 1.5 * replica.main.snapshotSize + MiB / 16);
    return replica.bytes > Math.max(this.notBelow, limit + slack);
  }

  /** Reports whether the logs lack something, which a snapshot would hide. */
  private isBehind(replica: Replica): boolean {
    return !covers(replica.content(), replica.announced) || replica.lacksBeginning;
  }

  private failed(replica: Replica, err: SottoError): void {
    if (err.code === 'disconnected') return this.checkSoon();
    [replica.needsSnapshot, this.notBelow] = [false, 1.25 * replica.bytes];
    // A member that may only read is not expected to make snapshots.
    if (!this.signal.aborted && !['denied', 'closed', 'not-here', 'not-in-room'].includes(err.code)) {
      this.host.onError(lacksRoom(err) ? noRoom(err, 'compact') : err);
    }
  }

  /** Makes a snapshot whether or not one is due. It includes an unsent update if that restores lost content, and otherwise its deletions. */
  force(replica: Replica, unsent: Uint8Array): Promise<void> {
    return this.turns.run('', () => this.run(replica, unsent));
  }

  private async run(replica: Replica, unsent: Uint8Array | undefined): Promise<void> {
    const started = performance.now();
    try {
      let state!: Uint8Array;
      await compact(replica, () => (state = this.stateOf(replica, unsent)), unsent !== undefined);
      if (unsent !== undefined) Y.applyUpdate(replica.content(), state); // or the next snapshot would undo this one
      this.notBelow = 0;
    } finally {
      // Two states are twice the document, so members that stayed in step would replace them for ever.
      const hasOverlapped = replica.isOutdated || replica.bytes > 1.5 * (this.measured?.size ?? 0) + MiB / 16;
      this.overlaps = hasOverlapped ? Math.min(this.overlaps + 1, 6) : 0;
      if (hasOverlapped) this.notBefore = performance.now() + Math.random() * 2 ** this.overlaps * (2 * pause + performance.now() - started);
    }
  }

  private stateOf(replica: Replica, unsent: Uint8Array | undefined): Uint8Array {
    const isBehind = this.isBehind(replica);
    if (isBehind && unsent === undefined) throw interrupted();
    const state = this.measure(replica);
    if (unsent === undefined) return state;
    if (isBehind) return Y.encodeStateAsUpdate(newDoc(state, unsent));
    // A full log has no room even for a deletion, so that goes into the snapshot first, and into an entry afterwards.
    const smaller = withDeletions(state, unsent);
    return smaller.length < state.length ? smaller : state;
  }
}
