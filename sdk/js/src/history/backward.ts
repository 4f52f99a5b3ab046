// Reads a feed from its end (spec logs.md, "Pages").

import { concat, u64 } from '../util/bytes.js';
import { malformed } from '../errors.js';
import type { LogLink, LogReply, RosterView } from '../logport.js';
import { untilAborted } from '../util/abort.js';
import { Mode, readFrame } from './frames.js';
import { type LogRecord, openRecord } from './record.js';
import type { Source } from './source.js';
import type { Walk } from './walk.js';

/** As the bound of a batch. The next seq is zero, which means the same to a relay. */
export const endOfLog = 2n ** 64n - 1n;

const maxBatch = 1024; // entries that are asked for, or opened, at once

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
      batch = await source.port.retry((link) => select(source, link, bound, count, signal), signal);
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
