import { type Bytes, equal } from '../bytes.js';
import { check, checkSignal, type Rule } from '../check.js';
import { backward, endOfLog } from './backward.js';
import { Cursor } from './cursor.js';
import { judge, maxRuns, type Stamp } from './progress.js';
import type { LogRecord } from './record.js';
import { type Entry, Sequencer } from './sequencer.js';
import { checkFeed, reportDropped, type Source } from './source.js';

/** A part of a feed. */
export interface Page {
  /** Those with items, the oldest first. A gap after the last is reported by one more without items. */
  entries: Entry[];
  /** The position after the page. */
  cursor: string;
  /** The log goes further back, so `earlier` may find entries. */
  more: boolean;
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
}

/** Returns the last n entries up to `end`. `ready` waits until the log may be read, and returns the signal that ends that. */
export async function readPage(
  source: Source, ready: (signal?: AbortSignal) => Promise<AbortSignal>, end: PageEnd, n: number, signal?: AbortSignal,
): Promise<Page> {
  checkFeed(source);
  check('the number of entries', n, aCount);
  checkSignal(signal);
  const records: LogRecord[] = []; // the latest first
  const [live, deleted] = [new Set<string>(), end.deleted ?? new Set<string>()];
  let more = false;
  for await (const [r, isOldest] of end.seq === 0n ? [] : backward(source, end.seq, n, await ready(signal))) {
    records.push(r);
    if (n > 0) reportDropped(source, r);
    more = !isOldest;
    if (r.entry?.deletes !== undefined) { // a relay may have sent the entry just before it was deleted, and its author may have stored copies
      deleted.add(r.entry.deletes);
      live.delete(r.entry.deletes);
    } else if (r.entry?.items.length && !deleted.has(r.entry.id)) {
      live.add(r.entry.id);
    }
    if (live.size >= n) break;
  }
  const { entries, cursor, unverified } = assemble(source.id, records, live, more, end);
  const page = (rest: PageEnd): Page => ({
    entries: n === 0 && records[0] ? [] : entries, cursor, more: rest.seq !== 0n, earlier: (count, stop) => readPage(source, ready, { ...rest, deleted }, count, stop),
  });
  if (n === 0 && records[0]) return page({ seq: records[0].seq, unverified: end.unverified ?? [] }); // the record only serves as the anchor
  return page({ seq: more ? records.at(-1)!.seq - 1n : 0n, unverified });
}

/** Checks the records of a page forwards. */
function assemble(log: Bytes, records: LogRecord[], live: Set<string>, more: boolean, end: PageEnd): { entries: Entry[]; cursor: string; unverified: Stamp[] } {
  const entries: Entry[] = [];
  const unverified: Stamp[] = [];
  const read = new Map<string, number>(); // the last numbers, also of the runs that the cursor forgets
  const verify = (s: Stamp): void => {
    const needed = s.number > 1 ? { run: s.run, number: s.number - 1 } : s.previous!;
    if (!read.has(needed.run) && sequence.cursor.progress.partial) unverified.push(s);
    else if ((read.get(needed.run) ?? 0) < needed.number) sequence.gap = true;
  };
  const sequence = new Sequencer(new Cursor(log).with({ partial: more }), true, verify);
  sequence.anyStart = more;
  for (let i = records.length - 1; i >= 0; i--) {
    const content = sequence.take(records[i]!);
    if (content?.id !== undefined && live.has(content.id)) entries.push(sequence.finish(content));
    const stamp = records[i]!.entry?.stamp;
    if (stamp) read.set(stamp.run, Math.max(read.get(stamp.run) ?? 0, stamp.number));
  }
  if (records[0] === undefined) {
    sequence.gap = end.seq !== endOfLog && end.seq !== 0n; // there were entries, and they have expired
  } else {
    sequence.gap ||= end.anchor !== undefined && !equal(end.anchor, records[0].anchor);
    for (const s of end.unverified ?? []) {
      if (judge(sequence.cursor.progress, s) === 'afterGap') sequence.gap = true;
      else verify(s);
    }
  }
  if (sequence.gap) entries.push(sequence.finish({}));
  return { entries, cursor: sequence.cursor.toString(), unverified: unverified.slice(0, maxRuns) };
}
