import { type Bytes, concat, equal, hex, u64, view } from '../bytes.js';
import type { Key } from '../crypto/identity.js';
import { asError, malformed, SottoError } from '../errors.js';
import type { LogLink, LogReply, RosterView } from '../logport.js';
import { untilAborted } from '../outbox.js';
import { decodeFrame, type Frame, newFrame, Type } from '../wire/frame.js';
import { type Cursor, noAnchor } from './cursor.js';
import { anchorOf, decodeEntry, decodeSnapshot, type EntryBody, Mode, open, snapshotID } from './frames.js';
import { Pages } from './pages.js';
import type { Source } from './source.js';

/** What one call of `append` or `snapshot` has stored. An entry without items only carries flags. */
export interface Entry {
  /** The author, who signed it. Empty if there are no items. */
  from: Key;
  /** By the author's clock. */
  time: Date;
  items: Bytes[];
  /** The items as text, with invalid UTF-8 replaced by U+FFFD. */
  readonly texts: string[];
  /** The position after this entry. It holds no secret, and has up to 28 KB. */
  readonly cursor: string;
  /** Entries may be missing before this one. */
  gap: boolean;
  /** The only item is a document's state, which stands for all earlier entries. */
  snapshot: boolean;
  /** The author is no longer a member. */
  former: boolean;
  /** The log had no later entry. */
  caughtUp: boolean;
  /** The relay asks the reader of a document to call `snapshot` with this entry's cursor. */
  snapshotWanted: boolean;
}

type Content = Pick<Entry, 'from' | 'time' | 'items' | 'snapshot'>;

/** By the items of an entry, which stay the same array when its flags are set. */
const epochs = new WeakMap<Bytes[], number>();

/** @internal Returns the epoch whose key has opened an entry of a former member. */
export function epochOf(entry: Entry): number {
  return epochs.get(entry.items) ?? 0;
}

const day = 24 * 3600 * 1000;

/** The state of one call of `read`. */
export class Reader {
  private lost = false; // the anchor was gone, and nothing has been read since
  private gap = false; // the next entry has to report one
  private caughtUp = false; // that has been reported on this connection
  private wanted = false; // a snapshot is due when the reader has next caught up
  private latest = 0; // the time of the last entry that was read
  private lastSnapshot: Promise<Bytes> = Promise.resolve(new Uint8Array(16)); // the id of the last one that was read

  constructor(
    private readonly source: Source, private cursor: Cursor,
    private readonly appendAnchor: () => Promise<void>, private readonly signal?: AbortSignal, private readonly onNewSnapshot?: () => void,
  ) {}

  async *entries(): AsyncGenerator<Entry, void> {
    let current: LogLink | undefined;
    let pages: Pages | undefined;
    let repaired = false;
    const nextPage = async (link: LogLink): Promise<Entry[]> => {
      if (link !== current) {
        await untilAborted(this.source.view(link), this.signal);
        [current, pages, this.caughtUp] = [link, undefined, false];
      }
      pages ??= new Pages(link, this.source.id, this.cursor.anchor, this.onNewSnapshot && link.reportsSnapshots ? Mode.watch : Mode.follow);
      const page = await pages.next(this.signal);
      const roster = await untilAborted(this.source.view(link, page.roster), this.signal);
      if (page.last) pages = undefined;
      if (page.error === undefined) {
        repaired = false;
        return this.readPage(link, roster, page);
      }
      if (page.error.code === 'not-found' && this.cursor.isAnchored) [this.cursor, this.lost] = [this.cursor.withAnchor(noAnchor), true];
      else if (page.error.code === 'not-in-room' && !repaired) repaired = true; // view has presented the roster
      else throw page.error;
      return [];
    };
    try {
      for (;;) {
        for (const entry of await this.source.port.retry(nextPage, this.signal)) {
          this.signal?.throwIfAborted();
          yield entry;
        }
      }
    } finally {
      pages?.stop();
    }
  }

  /** Returns the entries of a reply, with its flags on the last of them. */
  private async readPage(link: LogLink, roster: RosterView, page: LogReply): Promise<Entry[]> {
    const entries: Entry[] = [];
    if (page.snapshotID !== undefined) await this.checkSnapshot(page.snapshotID);
    const opened = await Promise.all(page.entries.map(({ frame }) => this.open(roster, frame)));
    for (const [i, { f, body }] of opened.entries()) {
      this.source.foundEmpty = false;
      if (f.type === Type.snapshot && this.onNewSnapshot) this.lastSnapshot = snapshotID(page.entries[i]!.frame);
      const content = f.type === Type.snapshot && !this.cursor.isAnchored ? this.takeSnapshot(f, body) : this.take(page.entries[i]!.seq, f, body);
      this.lost = false;
      if (content === undefined) continue;
      const former = !roster.has(content.from);
      if (former) epochs.set(content.items, view(f.payload).getUint32(this.source.id.length));
      entries.push(this.newEntry(content, former));
    }
    return page.caughtUp ? this.reachEnd(link, page, entries) : entries;
  }

  /** Returns the entries of a reply that has reached the end of the log. */
  private async reachEnd(link: LogLink, page: LogReply, entries: Entry[]): Promise<Entry[]> {
    this.source.foundEmpty ??= !this.cursor.isAnchored;
    if (page.snapshotWanted && !this.wanted) {
      this.wanted = true;
      // A snapshot expires with its anchor. The new one arrives in a later page. A watcher appends its own.
      if (!this.onNewSnapshot && Math.abs(Date.now() - this.latest) > day && (await this.appendAnchor().then(() => true, () => false))) return entries;
    }
    if (link.signal.aborted) return entries;
    this.gap ||= this.lost;
    if (this.gap || (entries.length === 0 && (!this.caughtUp || this.wanted))) {
      entries.push(this.newEntry({ from: '', time: new Date(), items: [], snapshot: false }, false));
    }
    const last = entries.pop();
    if (last !== undefined) {
      this.gap = last.gap;
      entries.push(Object.assign(this.newEntry(last, last.former), { caughtUp: true, snapshotWanted: this.wanted && this.cursor.isAnchored }));
    }
    [this.caughtUp, this.lost, this.wanted] = [true, false, false];
    return entries;
  }

  private async checkSnapshot(id: Bytes): Promise<void> {
    if (![this.source.ownSnapshot, await this.lastSnapshot].some((known) => known && equal(known, id))) this.onNewSnapshot?.();
  }

  /** Returns an entry at the current cursor, which reports the pending gap. */
  private newEntry({ from, time, items, snapshot }: Content, former: boolean): Entry {
    const { cursor, gap } = this;
    this.gap = false;
    return {
      from, time, items, snapshot, former, gap, caughtUp: false, snapshotWanted: false,
      get texts() {
        return items.map((item) => new TextDecoder('utf-8', { ignoreBOM: true }).decode(item));
      },
      get cursor() {
        return cursor.toString();
      },
    };
  }

  private async open(roster: RosterView, stored: Bytes): Promise<{ f: Frame; body: EntryBody | Bytes | SottoError }> {
    let f = newFrame(0);
    try {
      f = decodeFrame(stored);
      const body = await open(roster, this.source.id, f);
      return { f, body: f.type === Type.append ? await decodeEntry(f.sender, body) : body };
    } catch (err) {
      return { f, body: asError(err) };
    }
  }

  /** Moves the cursor past an entry, and notes gaps. It returns undefined if there is nothing to yield. */
  private take(seq: bigint, f: Frame, body: EntryBody | Bytes | SottoError): Content | undefined {
    this.gap ||= this.lost || (!this.cursor.isAnchored && !this.caughtUp && !('foundEmpty' in body && body.foundEmpty));
    this.cursor = this.cursor.withAnchor(concat(u64(seq), f.id));
    if (!('run' in body)) return this.drop(f, body instanceof SottoError ? body : malformed('it is not an entry'));
    const previous = this.cursor.last(body.run);
    if (body.number <= previous) return undefined;
    this.gap ||= body.number > previous + 1;
    this.cursor = this.cursor.after(body.run, body.number);
    this.latest = body.time.getTime();
    return body.items.length === 0 ? undefined : { from: hex(f.sender), time: body.time, items: body.items, snapshot: false };
  }

  private takeSnapshot(f: Frame, body: EntryBody | Bytes | SottoError): Content | undefined {
    try {
      if (!(body instanceof Uint8Array)) throw body;
      const { time, at, state } = decodeSnapshot(this.source.id, body);
      if (!equal(at.anchor, anchorOf(f))) throw malformed('the snapshot has two different anchors');
      this.gap ||= !at.includes(this.cursor);
      this.cursor = at;
      return { from: hex(f.sender), time, items: [state], snapshot: true };
    } catch (err) {
      [this.gap, this.cursor] = [true, this.cursor.withAnchor(anchorOf(f))];
      return this.drop(f, asError(err));
    }
  }

  private drop(f: Frame, why: SottoError): undefined {
    this.source.port.onError(new SottoError('malformed', `dropped an invalid log entry from ${hex(f.sender)} (${why.message})`));
    return undefined;
  }
}
