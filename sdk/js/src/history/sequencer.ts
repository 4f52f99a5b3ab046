import { type Bytes, equal, view } from '../util/bytes.js';
import type { Key } from '../crypto/identity.js';
import { type Cursor, noAnchor } from './cursor.js';
import { advance, type Counter, judge, needs, type Stamp, type Verdict } from './progress.js';
import type { LogRecord, RecordEntry } from './record.js';
import { Reread } from './reread.js';

/** What one call of `append`, `post`, `delete` or `snapshot` has stored. An entry without items only carries flags, or `deleted`. */
export interface Entry {
  /** The same for all readers. Empty for a snapshot, or if there are no items. */
  id: string;
  /** The author, who signed it. Empty if the entry only carries flags. */
  from: Key;
  /** By the author's clock. */
  time: Date;
  items: Bytes[];
  /** The items as text, with invalid UTF-8 replaced by U+FFFD. */
  readonly texts: string[];
  /**
   * The position after this entry. It holds no secret. It has about 500 characters and 55 for each writer, or up to 3 KB more
   * after many sessions have written at once; for a document, up to 28 KB.
   */
  readonly cursor: string;
  /** The id of an entry that `from` has deleted, or empty. Remove that entry, if you have it. */
  deleted: string;
  /** Entries may be missing before this one. */
  gap: boolean;
  /**
   * Set on the first entry that `read` yields from the start of a feed, if the group is older than the relay keeps entries, or
   * the relay has lost it: any earlier ones are gone. If all are, that entry has no items.
   */
  expired: boolean;
  /** The only item is a document's state, which stands for all earlier entries. */
  snapshot: boolean;
  /** The author is no longer a member, or is now a reader. */
  former: boolean;
  /** The log had no later entry. */
  caughtUp: boolean;
  /** The relay asks the reader of a document to call `snapshot` with this entry's cursor. */
  snapshotWanted: boolean;
}

export type Content = Partial<Pick<Entry, 'id' | 'from' | 'time' | 'items' | 'deleted' | 'snapshot' | 'former'>>;

/** What a sequencer needs of a record. */
export interface BareRecord extends Pick<LogRecord, 'seq' | 'anchor' | 'signer' | 'former'> {
  entry?: Pick<RecordEntry, 'id' | 'stamp' | 'time' | 'foundEmpty' | 'items' | 'deletes'>;
}

/** Moves a cursor through records. It drops repeats and notes gaps, and does no I/O. */
export class Sequencer {
  gap = false; // the next entry has to report one
  lost = false; // the anchor was gone, and nothing has been read since
  anyStart = false; // the first entry need not begin the log: that was empty, or this is a page
  latest = 0; // the time of the last entry that was read
  preceding: Counter[] = []; // entries that were found just before the first record, if the records are those of a page
  private reread: Reread | undefined;

  /** `unverified` gets the entries whose predecessors could not be checked. */
  constructor(public cursor: Cursor, private readonly isFeed: boolean, private readonly unverified?: (s: Stamp) => void) {
    const hasLostAnchor = !cursor.isAnchored && cursor.progress.recent.length > 0; // in a log that was empty
    if (hasLostAnchor) this.reread = new Reread(0n, isFeed, cursor.progress);
  }

  loseAnchor(): void {
    const seq = view(this.cursor.anchor).getBigUint64(0);
    const earlier = this.reread?.seq ?? 0n;
    this.reread = new Reread(seq > earlier ? seq : earlier, this.isFeed, this.cursor.progress);
    this.anyStart = false;
    [this.cursor, this.lost] = [this.cursor.withAnchor(noAnchor).with({ partial: true }), true];
  }

  /** Continues from the cursor of a snapshot. */
  restart(at: Cursor): void {
    [this.cursor, this.lost, this.reread] = [at, false, undefined];
  }

  /** Moves the cursor past a record. It returns undefined if there is nothing to yield. */
  take({ entry, seq, anchor, signer, former }: BareRecord): Content | undefined {
    const [isFirst, isAnchor] = [!this.cursor.isAnchored, equal(this.cursor.anchor.subarray(8), anchor.subarray(8))];
    if (this.lost || (isFirst && !this.anyStart && !entry?.foundEmpty)) this.noteGap(true);
    [this.cursor, this.lost] = [this.cursor.withAnchor(anchor), false];
    if (entry === undefined) return undefined;

    if (!this.count(entry.stamp, isFirst, seq, isAnchor)) return undefined;
    this.latest = entry.time.getTime();
    const content = { from: signer, time: entry.time, former };
    if (entry.deletes !== undefined) return { ...content, deleted: entry.deletes };
    return entry.items.length > 0 ? { ...content, id: entry.id, items: entry.items } : undefined;
  }

  /** Returns the cursor's verdict, unless that misses an entry that is known to precede. */
  judge(stamp: Stamp): Verdict {
    const verdict = judge(this.cursor.progress, stamp);
    if (verdict !== 'afterGap') return verdict;
    const needed = needs(stamp);
    return this.preceding.some((c) => c.run === needed?.run && c.number === needed.number) ? 'unverified' : verdict;
  }

  /** Adds an entry to the cursor's progress and returns true, unless it has been read before. */
  private count(stamp: Stamp, isFirst: boolean, seq: bigint, isAnchor: boolean): boolean {
    const { progress } = this.cursor;
    const verdict = this.judge(stamp);
    if (this.anyStart) this.reread = undefined; // the reader has caught up, so this entry was stored since
    const isCovered = this.reread?.covers(seq, stamp, verdict, progress);
    // A wrong clock, or a stay at another relay, can make an unread entry look old.
    if (isCovered && (this.reread!.leading || verdict !== 'repeated')) this.gap = true;
    const isRenumbered = verdict === 'suspect' && isAnchor; // a snapshot's own entry, after an import
    if (verdict === 'repeated' || isCovered || isRenumbered) {
      if (this.reread) this.reread.hasOld = true;
      return false;
    }
    this.reread = this.reread?.afterNew();
    this.cursor = this.cursor.with(advance(progress, stamp, this.isFeed));
    if (verdict === 'unverified') this.unverified?.(stamp);
    else if (verdict !== 'inOrder') this.noteGap(isFirst);
    return true;
  }

  /** A gap at the start stands for all that precedes. */
  noteGap(atStart: boolean): void {
    this.gap = true;
    if (atStart) this.cursor = this.cursor.with({ partial: true });
  }

  /** Returns an entry at the current cursor, which reports the pending gap. */
  finish({ id = '', from = '', time = new Date(), items = [], deleted = '', snapshot = false, former = false }: Content): Entry {
    const { cursor, gap } = this;
    this.gap = false;
    return {
      id, from, time, items, deleted, snapshot, former, gap, expired: false, caughtUp: false, snapshotWanted: false,
      get texts() {
        return items.map((item) => new TextDecoder('utf-8', { ignoreBOM: true }).decode(item));
      },
      get cursor() {
        return cursor.toString();
      },
    };
  }
}
