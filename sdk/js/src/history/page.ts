import { type Bytes, equal } from '../util/bytes.js';
import { check, checkSignal, type Rule } from '../util/check.js';
import { backward, endOfLog } from './backward.js';
import { Cursor } from './cursor.js';
import { burstRuns, type Counter, maxRuns, needs, type Stamp } from './progress.js';
import type { LogRecord } from './record.js';
import { type BareRecord, type Entry, Sequencer } from './sequencer.js';
import { checkFeed, reportDropped, type Source } from './source.js';
import { checkHeld, Walk } from './walk.js';

/** A part of a feed. */
export interface Page {
  /** Those with items, the oldest first. A gap after the last is reported by one more without items. */
  entries: Entry[];
  /** The position after the page. */
  cursor: string;
  /** The log goes further back, so `earlier` may find entries. */
  more: boolean;
  /**
   * The log begins with this page, and the group is older than the relay keeps entries: any earlier ones have expired. This
   * tells a chat whose entries have all expired from that of a new group.
   */
  expired: boolean;
  /** Returns the n entries before this page. */
  earlier(n: number, signal?: AbortSignal): Promise<Page>;
}

const aCount: Rule = { wanted: 'a whole number from 0 to 10000', test: (n) => Number.isInteger(n) && Number(n) >= 0 && Number(n) <= 10_000 };

/** Where a page ends. */
export interface PageEnd {
  seq: bigint;
  /** The entry that should have this seq. Without it, the seq is only a bound. */
  anchor?: Bytes;
  /** The entries of later pages whose predecessors must be in this or an earlier one, in order. */
  unverified?: Stamp[];
  /** The ids in the notices of the pages around it. */
  deleted?: Set<string>;
  /** That of the page after it. */
  walk?: Walk;
}

/** Returns the last n entries up to `end`. `ready` waits until the log may be read, and returns the signal that ends that. */
export async function readPage(
  source: Source, ready: (signal?: AbortSignal) => Promise<AbortSignal>, end: PageEnd, n: number, signal?: AbortSignal,
): Promise<Page> {
  checkFeed(source);
  check('the number of entries', n, aCount);
  checkSignal(signal);
  const walk = end.walk?.next() ?? new Walk();
  const selection = new Selection(end.deleted ?? new Set());
  const { records, live, deleted } = selection;
  for await (const [r, isOldest] of end.seq === 0n ? [] : backward(source, walk, end.seq, n, await ready(signal))) {
    if (n > 0) reportDropped(source, r);
    selection.add(r, isOldest);
    checkHeld(records.length - live.size);
    if (live.size >= n) break;
  }
  let content = assemble(source.id, selection, end);
  let before = selection.more ? records.at(-1)!.seq - 1n : 0n;
  if (n === 0 && records[0]) { // the record only serves as the anchor
    content = { entries: [], cursor: content.cursor, unverified: end.unverified ?? [] };
    before = records[0].seq;
  } else if (before !== 0n && content.entries.some((e) => e.gap)) {
    selection.preceding = await lookBack(source, before, await ready(signal));
    content = assemble(source.id, selection, end);
  }
  const { entries, cursor, unverified } = content;
  const rest: PageEnd = { seq: before, unverified, deleted, walk };
  const more = before !== 0n;
  const expired = !more && walk.outlived;
  return { entries, cursor, more, expired, earlier: (count, stop) => readPage(source, ready, rest, count, stop) };
}

/**
 * Returns the last few entries up to a seq. A cursor goes by times to tell whether a predecessor should be in its page,
 * and writers that post at once can have one just before it that is younger than some within.
 */
async function lookBack(source: Source, upTo: bigint, signal: AbortSignal): Promise<Counter[]> {
  const found: Counter[] = [];
  const walk = new Walk();
  for await (const [{ entry }] of backward(source, walk, upTo, burstRuns, signal)) {
    if (entry !== undefined) found.push(entry.stamp);
    if (walk.entries === burstRuns) break;
  }
  return found;
}

/** Collects the records of a page, without their frames. Only the oldest copy of a live entry keeps its items. */
class Selection {
  readonly records: BareRecord[] = []; // the latest first
  readonly live = new Map<string, { items: Bytes[] }>(); // the entries with items
  more = false;
  preceding: Counter[] = []; // see Sequencer

  constructor(readonly deleted: Set<string>) {}

  /**
   * Takes the record before the others. A relay may have sent an entry just before it was deleted, and its author may have
   * stored copies.
   */
  add({ seq, anchor, signer, former, entry }: LogRecord, isOldest: boolean): void {
    const record: BareRecord = { seq, anchor, signer, former };
    this.records.push(record);
    this.more = !isOldest;
    if (entry === undefined) return;
    const { id, stamp, time, foundEmpty, deletes } = entry;
    record.entry = { id, stamp, time, foundEmpty, deletes, items: [] };
    if (deletes !== undefined) {
      this.deleted.add(deletes);
      this.omit(deletes);
    } else if (entry.items.length > 0 && !this.deleted.has(id)) {
      this.omit(id);
      record.entry.items = entry.items;
      this.live.set(id, record.entry);
    }
  }

  private omit(id: string): void {
    const entry = this.live.get(id);
    if (entry !== undefined) entry.items = [];
    this.live.delete(id);
  }
}

/** Checks the records of a page forwards. */
function assemble(log: Bytes, selection: Selection, end: PageEnd): { entries: Entry[]; cursor: string; unverified: Stamp[] } {
  const { records, more } = selection;
  const entries: Entry[] = [];
  const unverified: Stamp[] = [];
  const read = new Map<string, number>(); // the last numbers, also of the runs that the cursor forgets
  const verify = (s: Stamp): void => {
    const needed = needs(s)!;
    if (!read.has(needed.run) && sequence.cursor.progress.partial) unverified.push(s);
    else if ((read.get(needed.run) ?? 0) < needed.number) sequence.gap = true;
  };
  const sequence = new Sequencer(new Cursor(log).with({ partial: more }), true, verify);
  sequence.anyStart = more;
  sequence.preceding = selection.preceding;
  for (let i = records.length - 1; i >= 0; i--) {
    const content = sequence.take(records[i]!);
    if (content?.id !== undefined) entries.push(sequence.finish(content));
    const stamp = records[i]!.entry?.stamp;
    if (stamp) read.set(stamp.run, Math.max(read.get(stamp.run) ?? 0, stamp.number));
  }
  if (records[0] === undefined) {
    sequence.gap = end.seq !== endOfLog && end.seq !== 0n; // there were entries, and they have expired
  } else {
    sequence.gap ||= end.anchor !== undefined && !equal(end.anchor, records[0].anchor);
    for (const s of end.unverified ?? []) {
      if (sequence.judge(s) === 'afterGap') sequence.gap = true;
      else verify(s);
    }
  }
  if (sequence.gap) entries.push(sequence.finish({}));
  return { entries, cursor: sequence.cursor.toString(), unverified: unverified.slice(0, maxRuns) };
}
