import { type Bytes, hex } from '../util/bytes.js';
import type { Entry } from '../history/index.js';
import { Assembler } from './assembler.js';
import { Changes } from '../util/changes.js';
import { isEmptyUpdate, newBookmark } from './format.js';
import { interrupted, lacksRoom } from './limits.js';
import type { Appender } from './logs.js';

/** What an entry takes besides its items. */
const entryOverhead = 220;

export interface FollowerEvents {
  onItem(item: Bytes, entry: Entry): void;
  /** Called after the items of an entry. `wasLive` says whether the end of the log had been reached before. */
  onEntry(entry: Entry, wasLive: boolean): void;
  onNewSnapshot(): void;
}

/** A position in a log, and how many bytes had been read by then. */
export interface Position {
  cursor: string;
  read: number;
}

/** Reads one log of a document from its start, and knows how much it holds. */
export class Follower {
  /** Whether it has reached the end of the log on this connection. */
  caughtUp = false;
  /** Whether the log has any update. */
  hasContent = false;
  /** Whether the relay has asked for a snapshot. */
  isAsked = false;
  /** The bytes of all entries so far. */
  read = 0;
  /** The size of the state in its snapshot. */
  snapshotSize = 0;
  private live = false;
  private trimmed = 0; // how many of those bytes the log no longer has
  private contentEnd = 0; // the value of `read` after the last update
  private last: Entry | undefined;
  private ownRead: number; // how many of the appender's entries it is known to have read
  private interruptions = 0;
  private readonly bookmarks = new Set<string>(); // that are awaited
  private readonly changes = new Changes();
  private readonly assembler: Assembler | undefined;

  constructor(readonly appender: Appender, isOverflow: boolean, private readonly signal: AbortSignal) {
    this.ownRead = appender.confirmed;
    this.assembler = isOverflow ? new Assembler(appender.abandoned) : undefined;
  }

  /** What a newcomer would download. */
  get bytes(): number {
    return this.read - this.trimmed;
  }

  /** Whether an update is being uploaded in parts. */
  get isBusy(): boolean {
    return this.assembler?.busySince(Date.now()) !== undefined;
  }

  /** The size of the cursor that a snapshot would contain. */
  get cursorSize(): number {
    return this.last?.cursor.length ?? 0;
  }

  /** Reads until the signal is aborted, or the log fails. */
  async run(events: FollowerEvents): Promise<void> {
    for await (const entry of this.appender.log.watch('', this.signal, events.onNewSnapshot)) {
      if (entry.snapshot) {
        [this.trimmed, this.snapshotSize] = [this.read, entry.items[0]!.length];
        this.interruptions++; // it may have replaced a bookmark
      }
      if (entry.items.length > 0) this.read += entry.items.reduce((sum, item) => sum + item.length, entryOverhead);
      for (const item of entry.items) this.take(item, entry, events);
      const wasLive = this.live;
      this.last = entry;
      this.isAsked ||= entry.snapshotWanted;
      if (entry.caughtUp) this.live = this.caughtUp = true;
      events.onEntry(entry, wasLive);
      this.changes.notify();
    }
  }

  private take(item: Bytes, entry: Entry, events: FollowerEvents): void {
    if (item.length <= 10 && isEmptyUpdate(item)) return void this.bookmarks.delete(hex(item));
    const time = this.live ? Date.now() : Math.min(Date.now(), entry.time.getTime());
    const whole = this.assembler && !entry.snapshot ? this.assembler.add(item, entry.from, time, () => this.last?.cursor ?? '') : item;
    if (whole === undefined) return;
    [this.hasContent, this.contentEnd] = [true, this.read];
    events.onItem(whole, entry);
  }

  disconnected(): void {
    this.caughtUp = false;
    this.interruptions++;
    this.changes.notify();
  }

  /** Waits until the entries that this provider has appended have been read. */
  async settle(): Promise<void> {
    if (this.ownRead !== this.appender.confirmed) await this.readToEnd();
  }

  /** Appends a bookmark and waits for it. Without room for one, it returns at once. */
  private async readToEnd(): Promise<void> {
    const [bookmark, { interruptions }, { confirmed }] = [newBookmark(), this, this.appender];
    const name = hex(bookmark);
    this.bookmarks.add(name);
    try {
      await this.appender.append(bookmark);
      await this.changes.until(() => !this.bookmarks.has(name) || this.interruptions !== interruptions, this.signal);
      if (this.bookmarks.has(name)) throw interrupted();
      this.ownRead = Math.max(this.ownRead, confirmed + 1);
    } catch (err) {
      if (!lacksRoom(err)) throw err;
    } finally {
      this.bookmarks.delete(name);
    }
  }

  /** Returns the latest position for a snapshot. That keeps its anchor, which should therefore be small and new. */
  async anchor(): Promise<Position> {
    await this.readToEnd();
    const busySince = this.assembler?.busySince(Date.now());
    return busySince === undefined ? { cursor: this.last?.cursor ?? '', read: this.read } : { cursor: busySince, read: this.trimmed };
  }

  /** Replaces the entries up to a position with a state. */
  async snapshot({ cursor, read }: Position, state: Uint8Array): Promise<void> {
    if (cursor === '') return;
    await this.appender.log.snapshot(cursor, state, this.signal);
    this.trimmed = read - state.length - entryOverhead;
    [this.isAsked, this.snapshotSize] = [false, state.length];
    this.hasContent = this.contentEnd > read || !isEmptyUpdate(state);
  }
}
