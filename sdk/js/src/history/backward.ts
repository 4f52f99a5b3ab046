// Reads a feed from its end (spec logs.md, "Pages").

import { type Bytes, concat, u64 } from '../util/bytes.js';
import { malformed } from '../errors.js';
import type { LogLink, LogReply, RosterView } from '../logport.js';
import { untilAborted } from '../util/abort.js';
import { noAnchor } from './cursor.js';
import { Mode, readFrame } from './frames.js';
import { type LogRecord, openRecord } from './record.js';
import { Follower } from './replies.js';
import type { Source } from './source.js';
import { Walk } from './walk.js';

/** As the bound of a batch. The next seq is zero, which means the same to a relay. */
export const endOfLog = 2n ** 64n - 1n;

const maxBatch = 1024; // entries that are asked for, or opened, at once
const maxBatchBytes = 32 << 20; // that are kept of a log that has to be read from its start

/** The last entries up to a seq. */
interface Batch {
  entries: LogReply['entries']; // the oldest first
  atStart: boolean; // the log has no earlier one
  outlived?: boolean | undefined; // see LogReply
  roster: RosterView;
}

const unasked = (): Error => malformed('the relay sent other entries than were asked for');

/**
 * Yields the records up to a seq, the latest first, and says of each whether it is the log's oldest. It expects that about n
 * are needed; with zero, they may serve only as anchors. It throws when the walk does.
 */
export async function* backward(
  source: Source, walk: Walk, upTo: bigint, n: number, signal: AbortSignal,
): AsyncGenerator<[LogRecord, boolean], void> {
  let batch: Batch | undefined;
  for (n = Math.min(n, maxBatch); !batch?.atStart || batch.entries.length > 0; n = Math.min(2 * n, maxBatch)) {
    if (!batch?.entries.length) {
      const [bound, count] = [upTo, n];
      batch = await source.port.retry((link) => (link.offers('pages') ? select(source, link, bound, count, signal) : scan(source, link, bound, signal)), signal);
    }
    const { entries, roster, atStart } = batch;
    walk.outlived = batch.outlived === true;
    const records = await Promise.all(entries.splice(-Math.max(n, 1)).map((stored) => openRecord(roster, source.id, stored)));
    for (let r = records.pop(); r !== undefined; r = records.pop()) {
      upTo = r.seq - 1n;
      walk.pass(r);
      yield [r, atStart && entries.length + records.length === 0];
    }
  }
}

/** Has the relay select the batch. */
async function select(source: Source, link: LogLink, upTo: bigint, n: number, signal: AbortSignal): Promise<Batch> {
  await untilAborted(source.view(link), signal);
  const anchor = concat(u64(BigInt.asUintN(64, upTo + 1n)), new Uint8Array(16));
  for (let repaired = false; ; repaired = true) {
    const { entries, error, caughtUp, outlived, roster: seen } = await link.call(readFrame(source.id, Mode.before, anchor, n), signal);
    const roster = await untilAborted(source.view(link, seen), signal);
    if (error?.code === 'not-in-room' && !repaired) continue; // view has presented the roster
    if (error !== undefined) throw error;
    if (entries.some((e, i) => e.seq <= (entries[i - 1]?.seq ?? 0n) || e.seq > upTo) || (entries.length === 0 && !caughtUp)) throw unasked();
    return { entries, atStart: caughtUp, outlived, roster };
  }
}

/** Reads the log from its start, for a relay that cannot select. */
async function scan(source: Source, link: LogLink, upTo: bigint, signal: AbortSignal): Promise<Batch> {
  const follower = new Follower(source, link, Mode.follow, signal);
  const start = (): { entries: Batch['entries']; atStart: boolean; anchor: Bytes; bytes: number } => ({ entries: [], atStart: true, anchor: noAnchor, bytes: 0 });
  const scanned = new Walk();
  try {
    for (let b = start(); ;) {
      const next = await follower.next(b.anchor);
      if (next === undefined) {
        b = start();
        continue;
      }
      const [roster, page] = next;
      for (const e of page.entries) {
        if (e.seq > upTo) return { ...b, roster };
        if (e.seq <= (b.entries.at(-1)?.seq ?? 0n)) throw unasked();
        scanned.count(e.frame.length);
        b.entries.push(e);
        b.anchor = concat(u64(e.seq), e.frame.subarray(8, 24));
        for (b.bytes += e.frame.length; b.bytes > maxBatchBytes; b.atStart = false) b.bytes -= b.entries.shift()!.frame.length;
      }
      if (page.caughtUp) return { ...b, roster };
    }
  } finally {
    follower.stop();
  }
}
