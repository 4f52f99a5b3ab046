// Finds the entries that are to be deleted, and makes the frames for that (spec logs.md, "Deleting").

import { base64url, type Bytes, concat, equal, hex, isZero, u32, u64, view } from '../util/bytes.js';
import { type Identity, keyBytes } from '../crypto/identity.js';
import { SottoError } from '../errors.js';
import type { LogLink, RosterView } from '../logport.js';
import { untilAborted } from '../util/abort.js';
import { unsupported } from '../session/unsupported.js';
import { encodeFrame, type Frame, newFrame, Type } from '../wire/frame.js';
import { backward, endOfLog } from './backward.js';
import { entryHeadSize, linkSize, Mode, readFrame, seal, type Trailer } from './frames.js';
import { frameID, idSize, isBy } from './id.js';
import { openRecord, type RecordEntry } from './record.js';
import { type Source, verifyMove } from './source.js';
import { checkHeld, Walk } from './walk.js';

/**
 * The search for copies of an entry ends after this many older entries in a row. An entry without a trailer may be stored twice.
 */
export const searchMargin = 32;
const maxCopies = 16; // in one frame
const concurrentLookups = 16;

/** What has been found of an entry. */
interface Deletion {
  id: Bytes;
  found: boolean;
  announced: boolean; // the log has a notice after its last copy
  copies: Bytes[]; // those that the relay can replace
  first?: Bytes; // the anchor of the oldest copy
}

/** What a search has seen of a target's run. */
interface Run {
  lowest: number;
  highest: number;
  end?: Bytes; // the anchor of the highest number
}

/** A copy of an entry is described by anchor ‖ author ‖ head ‖ the link of its predecessor, or zeros. */
const copySize = 24 + 32 + entryHeadSize + linkSize;

export function checkCanDelete(link: LogLink): void {
  if (!link.offers('delete')) throw unsupported('the relay cannot delete entries', link.whyNot('delete'));
}

/** Checks that the client may delete the entries, and returns the targets that are still needed, as `sealDeletion` takes them. */
export async function findDeletions(source: Source, ids: Bytes[], signal: AbortSignal): Promise<Bytes[]> {
  const all = new Map(ids.map((id): [string, Deletion] => [base64url(id), { id, found: false, announced: false, copies: [] }]));
  const roster = await source.port.retry(async (link) => {
    const current = await checkAllowed(source, link, ids, signal);
    const missing = [...all.values()].filter((d) => !d.found);
    while (missing.length > 0) await Promise.all(missing.splice(0, concurrentLookups).map((d) => lookUp(source, link, current, d, signal)));
    return current;
  }, signal);
  const targets = new Map([...all].filter(([, d]) => !d.found));
  const runs = new Map(ids.map((id): [string, Run] => [runOf(id), { lowest: Infinity, highest: 0 }]));
  const isTrimmed = targets.size > 0 && await search(source, targets, runs, signal);
  for (const [text, d] of targets) {
    // Members may still have what the relay has dropped, which it does in the order of a run's numbers.
    const mayBeDropped = isTrimmed && runs.get(runOf(d.id))!.lowest > numberOf(d.id);
    if (d.found || d.announced || (mayBeDropped && (await authorOf(d.id, roster)))) continue;
    throw new SottoError('not-found', `the log has no entry with the id ${text}`);
  }
  return [...all.values()].flatMap((d) => {
    const length = Math.ceil(d.copies.length / maxCopies) || (d.announced ? 0 : 1);
    return Array.from({ length }, (_, i) => concat(d.id, ...d.copies.slice(i * maxCopies, (i + 1) * maxCopies)));
  });
}

/** Returns the anchor of an entry. If the relay has lost the entry, it is that of the last earlier one of its run, if any. */
export async function findEntry(source: Source, id: Bytes, signal: AbortSignal): Promise<{ found: boolean; anchor?: Bytes }> {
  const target: Deletion = { id, found: false, announced: false, copies: [] };
  const roster = await source.port.retry(async (link) => {
    const current = await untilAborted(source.view(link), signal);
    if (link.offers('delete')) await lookUp(source, link, current, target, signal);
    return current;
  }, signal);
  const run: Run = { lowest: Infinity, highest: 0 };
  const targets = new Map([[base64url(id), target]]);
  const isTrimmed = !target.found && await search(source, targets, new Map([[runOf(id), run]]), signal);
  if (target.found) return { found: true, anchor: target.first };
  if (await authorOf(id, roster)) return { found: false, anchor: run.highest < numberOf(id) ? run.end : undefined };
  if (isTrimmed && run.lowest > numberOf(id)) return { found: false };
  throw new SottoError('not-found', `the log has no entry with the id ${base64url(id)}`);
}

async function checkAllowed(source: Source, link: LogLink, ids: Bytes[], signal: AbortSignal): Promise<RosterView> {
  const { identity } = source.port;
  const roster = await untilAborted(source.view(link), signal);
  checkCanDelete(link);
  const isOwner = identity.key === roster.keys[0];
  if (isOwner || !(await Promise.all(ids.map((id) => isBy(id, identity.public)))).includes(false)) return roster;
  return untilAborted(adminView(source, link), signal);
}

/** Compares rosters, and returns the result if the client, which is not the owner, may delete the entries of others. */
export async function adminView(source: Source, link: LogLink): Promise<RosterView> {
  if ((await verifyMove(source, link)) !== undefined) {
    throw new SottoError('denied', 'the group has moved, so only its author and the owner may delete an entry at this relay');
  }
  const roster = await source.view(link);
  if (roster.isAdmin(source.port.identity.key)) return roster;
  throw new SottoError('denied', "only an entry's author, the owner and the admins may delete it");
}

async function authorOf(id: Bytes, roster: RosterView): Promise<Bytes | undefined> {
  const keys = roster.keys.map(keyBytes);
  return keys[(await Promise.all(keys.map((key) => isBy(id, key)))).indexOf(true)];
}

/** Adds the relay's entry to a deletion unless it was resent, in which case it need not be the only copy. */
async function lookUp(source: Source, link: LogLink, roster: RosterView, d: Deletion, signal: AbortSignal): Promise<void> {
  const author = await authorOf(d.id, roster);
  if (author === undefined) return;
  const read = readFrame(source.id, Mode.find, concat(u64(0n), frameID(d.id)));
  const { entries: [stored], roster: seen } = await link.call({ ...read, payload: concat(read.payload, author) }, signal);
  if (stored === undefined) return; // after a refusal, the search finds the entry or the cause
  const { entry, anchor } = await openRecord(await untilAborted(source.view(link, seen), signal), source.id, stored);
  if (entry?.id === base64url(d.id) && entry.stamp.fresh && !d.found) addCopy(d, entry, anchor);
}

function addCopy(d: Deletion, { author, head, previous, final }: RecordEntry, anchor: Bytes): void {
  d.found = true;
  d.first = anchor;
  if (!final) d.copies.push(concat(anchor, author, head, previous ?? new Uint8Array(linkSize)));
}

/** Fills in the targets. It returns true if it has found that the log is empty, or has lost its first entries. */
async function search(
  source: Source, targets: Map<string, Deletion>, runs: Map<string, Run>, signal: AbortSignal,
): Promise<boolean> {
  let [missing, oldest, older] = [targets.size, Infinity, 0];
  let copies = 0; // of all targets
  let again = false; // a target was deleted before, so its author may have hidden a copy beyond the margin
  for await (const [{ entry, anchor }, isOldest] of backward(source, new Walk(), endOfLog, 2 * searchMargin, signal)) {
    const [announced, d] = [targets.get(entry?.deletes ?? ''), targets.get(entry?.id ?? '')];
    noteNumber(runs, entry, anchor);
    if (announced?.found === false) again = announced.announced = true;
    if (entry !== undefined && d !== undefined) {
      if (!d.found) missing--;
      [oldest, older] = [Math.min(oldest, entry.stamp.time), 0];
      addCopy(d, entry, anchor);
      copies++;
      checkHeld(copies);
    } else {
      older = (entry?.stamp.time ?? 0) >= oldest ? 0 : older + 1;
    }
    if (isOldest) return !entry?.foundEmpty;
    if (missing === 0 && older >= searchMargin && !again) return false;
  }
  return true;
}

/** The beginning of a run's name, as an id has it. */
const runOf = (id: Bytes): string => hex(id.subarray(6, 18));
const numberOf = (id: Bytes): number => view(id).getUint32(18);

function noteNumber(runs: Map<string, Run>, entry: RecordEntry | undefined, anchor: Bytes): void {
  const run = runs.get(entry?.stamp.run.slice(0, 24) ?? '');
  if (entry === undefined || run === undefined) return;
  run.lowest = Math.min(run.lowest, entry.stamp.number);
  if (entry.stamp.number >= run.highest) {
    run.highest = entry.stamp.number;
    run.end = anchor;
  }
}

/** Returns the DELETE frame for an entry's id followed by its copies, given the frame id, body and trailer that an APPEND of the notice would have. */
export async function sealDeletion(self: Identity, roster: RosterView, log: Bytes, target: Bytes, id: Bytes, body: Bytes, trailer: Trailer): Promise<Frame> {
  const deletes = target.slice(0, idSize);
  const admins = self.key === roster.keys[0] || (await isBy(deletes, self.public)) ? undefined : roster.admins;
  const part = (seq: Bytes, f: Frame): Bytes => concat(seq, u32(encodeFrame(f).length), encodeFrame(f));
  const parts = [part(u64(0n), await seal(self, roster, log, body, { id, trailer: { ...trailer, deletes, admins } }))];
  for (let at = idSize; at + copySize <= target.length; at += copySize) {
    const copy = target.subarray(at, at + copySize);
    const [anchor, author, head, link] = [copy.slice(0, 24), copy.slice(24, 56), copy.slice(56, -linkSize), copy.slice(-linkSize)];
    const previous = isZero(link) ? undefined : link;
    // All of an admin's replacements have the same run and number, and name the original in their trailer.
    const replaces = equal(author, self.public) ? undefined : concat(author, head.subarray(0, 12));
    const empty = replaces ? concat(u64(0n), u32(1), head.subarray(12)) : head;
    parts.push(part(anchor.slice(0, 8), await seal(self, roster, log, empty, { id: anchor.slice(8), trailer: { previous, replaces, admins } })));
  }
  return newFrame(Type.delete, { id, sender: self.public, payload: concat(...parts) });
}
