import * as Y from 'yjs';
import { asError, malformed, type SottoError } from '../errors.js';
import type { Entry, Log } from '../history/index.js';

/**
 * What a log holds, as a document of its own, so that snapshots contain no unsent edits: those who are reading would
 * never get them. From the first time that it has caught up, it passes all changes on to the application's document.
 */
export class Replica {
  /** Whether it has caught up at least once. */
  live = false;
  private readonly stored: Y.Doc;
  private last: Entry | undefined;
  private wanted = false;
  private entries = 0; // since the latest snapshot; once it is live, only those of this client
  private snapshotSize = 0;

  constructor(readonly log: Log, private readonly doc: Y.Doc, private readonly origin: unknown, private readonly onError: (err: SottoError) => void) {
    this.stored = new Y.Doc({ gc: doc.gc });
  }

  apply(entry: Entry): void {
    for (const update of entry.items) {
      try {
        Y.decodeUpdate(update); // applying a damaged update could stop halfway
        Y.applyUpdate(this.stored, update);
      } catch (err) {
        this.onError(malformed(`dropped an invalid Yjs update from ${entry.from} (${asError(err).message})`));
      }
    }
    this.last = entry;
    this.wanted ||= entry.snapshotWanted;
    if (entry.snapshot) [this.entries, this.snapshotSize] = [0, entry.items[0]!.length];
    else if (!this.live) this.entries++;
    if (this.live || !entry.caughtUp) return;
    this.live = true;
    this.stored.on('update', (update: Uint8Array) => this.forward(update));
    this.forward(Y.encodeStateAsUpdate(this.stored, Y.encodeStateVector(this.doc)));
  }

  private forward(update: Uint8Array): void {
    try {
      Y.applyUpdate(this.doc, update, this.origin);
    } catch (err) {
      this.onError(asError(err)); // of an observer
    }
  }

  /** Returns what the application's document has and the log lacks, if anything. */
  missing(): Uint8Array | undefined {
    if (Y.equalSnapshots(Y.snapshot(this.doc), Y.snapshot(this.stored))) return undefined;
    return Y.encodeStateAsUpdate(this.doc, Y.encodeStateVector(this.stored));
  }

  /** Appends an update. A full log gets a snapshot first. */
  async append(update: Uint8Array): Promise<void> {
    this.entries++;
    try {
      await this.log.append(update);
    } catch (err) {
      if ((err as SottoError).code !== 'inbox-full') throw err;
      await this.snapshot();
      await this.log.append(update);
    }
  }

  /** Whether the relay has asked for a snapshot, or one would save newcomers more than it costs. */
  get needsSnapshot(): boolean {
    return this.wanted || this.entries >= 500 + this.snapshotSize / 256;
  }

  async snapshot(): Promise<void> {
    const state = Y.encodeStateAsUpdate(this.stored);
    [this.wanted, this.entries, this.snapshotSize] = [false, 0, state.length];
    try {
      await this.log.snapshot(this.last!.cursor, state);
    } catch (err) {
      if ((err as SottoError).code !== 'not-found') throw err; // another member was quicker
    }
  }
}
