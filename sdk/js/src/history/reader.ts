import { type Bytes, equal, view } from '../util/bytes.js';
import { asError, malformed } from '../errors.js';
import type { LogLink, LogReply, RosterView } from '../logport.js';
import { Type } from '../wire/frame.js';
import type { Cursor } from './cursor.js';
import { anchorOf, decodeSnapshot, Mode, snapshotID } from './frames.js';
import { includes } from './progress.js';
import { type LogRecord, openRecord } from './record.js';
import { Follower } from './replies.js';
import { type Content, type Entry, Sequencer } from './sequencer.js';
import { isFeed, reportDropped, type Source } from './source.js';
import { Walk } from './walk.js';

/** By the items of an entry, which stay the same array when its flags are set. */
const epochs = new WeakMap<Bytes[], number>();

/** @internal Returns the epoch whose key has opened an entry of a former member. */
export function epochOf(entry: Entry): number {
  return epochs.get(entry.items) ?? 0;
}

const day = 24 * 3600 * 1000;

/** The state of one call of `read`. */
export class Reader {
  private readonly sequence: Sequencer;
  private caughtUp = false; // that has been reported on this connection
  private wanted = false; // a snapshot is due when the reader has next caught up
  private expired = false; // the next entry has to report that
  private skipped = new Walk(); // since the last entry that was certainly new
  private lastSnapshot: Promise<Bytes> = Promise.resolve(new Uint8Array(16)); // the id of the last one that was read

  constructor(
    private readonly source: Source, cursor: Cursor,
    private readonly appendAnchor: () => Promise<void>, private readonly signal?: AbortSignal, private readonly onNewSnapshot?: () => void,
  ) {
    this.sequence = new Sequencer(cursor, isFeed(source));
  }

  async *entries(): AsyncGenerator<Entry, void> {
    let follower: Follower | undefined;
    const nextPage = async (link: LogLink): Promise<Entry[]> => {
      if (link !== follower?.link) {
        follower = new Follower(this.source, link, this.onNewSnapshot ? Mode.watch : Mode.follow, this.signal);
        [this.caughtUp, this.sequence.anyStart] = [false, false];
      }
      const next = await follower.next(this.sequence.cursor.anchor);
      if (next !== undefined) return this.readPage(link, ...next);
      this.sequence.loseAnchor();
      return [];
    };
    const { port } = this.source;
    const attempt = () => port.retry(nextPage, this.signal).catch((err: unknown) => {
      follower?.stop(); // it may have dropped a reply, so the next attempt reads from the cursor
      follower = undefined;
      throw err;
    });
    try {
      for (;;) {
        for (const entry of await port.patience.repeat(attempt, this.signal)) {
          this.signal?.throwIfAborted();
          entry.expired = this.expired;
          this.expired = false;
          yield entry;
        }
      }
    } finally {
      follower?.stop();
    }
  }

  /** Returns the entries of a reply, with its flags on the last of them. */
  private async readPage(link: LogLink, roster: RosterView, page: LogReply): Promise<Entry[]> {
    const { source, sequence } = this;
    const entries: Entry[] = [];
    if (page.outlived) this.expired = true;
    if (page.snapshotID !== undefined) await this.checkSnapshot(page.snapshotID);
    const records = await Promise.all(page.entries.map((stored) => openRecord(roster, source.id, stored)));
    for (const [i, r] of records.entries()) {
      source.foundEmpty = false;
      const isSnapshot = r.frame.type === Type.snapshot;
      if (isSnapshot && this.onNewSnapshot) this.lastSnapshot = snapshotID(page.entries[i]!.frame);
      const content = isSnapshot && !sequence.cursor.isAnchored ? this.takeSnapshot(r) : this.take(r);
      if (content === undefined || isSnapshot || sequence.gap) this.skipped.pass(r);
      else this.skipped = new Walk();
      if (content === undefined) continue;
      if (r.former && content.items) epochs.set(content.items, view(r.frame.payload).getUint32(source.id.length));
      entries.push(sequence.finish(content));
    }
    return page.caughtUp ? this.reachEnd(link, page, entries) : entries;
  }

  /** Returns the entries of a reply that has reached the end of the log. */
  private async reachEnd(link: LogLink, page: LogReply, entries: Entry[]): Promise<Entry[]> {
    const { sequence } = this;
    this.source.foundEmpty ??= !sequence.cursor.isAnchored;
    if (page.snapshotWanted && !this.wanted) {
      this.wanted = true;
      // A snapshot expires with its anchor. The new one arrives in a later page. A watcher appends its own.
      if (!this.onNewSnapshot && Math.abs(Date.now() - sequence.latest) > day && (await this.appendAnchor().then(() => true, () => false))) return entries;
    }
    if (link.signal.aborted) return entries;
    sequence.gap ||= sequence.lost;
    if (sequence.gap || (entries.length === 0 && (!this.caughtUp || this.wanted))) entries.push(sequence.finish({}));
    const last = entries.pop();
    if (last !== undefined) {
      entries.push(Object.assign(sequence.finish(last), { gap: last.gap, caughtUp: true, snapshotWanted: this.wanted && sequence.cursor.isAnchored }));
    }
    [this.caughtUp, sequence.anyStart, sequence.lost, this.wanted] = [true, true, false, false];
    return entries;
  }

  private async checkSnapshot(id: Bytes): Promise<void> {
    if (![this.source.ownSnapshot, await this.lastSnapshot].some((known) => known && equal(known, id))) this.onNewSnapshot?.();
  }

  private take(r: LogRecord): Content | undefined {
    reportDropped(this.source, r);
    return this.sequence.take(r);
  }

  private takeSnapshot(r: LogRecord): Content | undefined {
    const { sequence } = this;
    try {
      if (r.snapshot === undefined) throw r.error;
      const { time, at, state } = decodeSnapshot(this.source.id, r.snapshot);
      if (!equal(at.anchor, anchorOf(r.frame))) throw malformed('the snapshot has two different anchors');
      sequence.gap ||= !includes(at.progress, sequence.cursor.progress);
      sequence.restart(at);
      return { from: r.signer, time, items: [state], snapshot: true, former: r.former };
    } catch (err) {
      [sequence.cursor, sequence.lost] = [sequence.cursor.withAnchor(anchorOf(r.frame)), false];
      sequence.noteGap(true);
      reportDropped(this.source, { ...r, error: asError(err) });
      return undefined;
    }
  }
}
