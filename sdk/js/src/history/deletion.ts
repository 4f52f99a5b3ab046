// Finds the entries that are to be deleted, and makes the frames for that (spec logs.md, "Deleting").

import { base64url, type Bytes, concat, equal, hex, u32, u64, view } from '../bytes.js';
import { type Identity, keyBytes } from '../crypto/identity.js';
import { SottoError } from '../errors.js';
import type { LogLink, RosterView } from '../logport.js';
import { untilAborted } from '../outbox.js';
import { encodeFrame, type Frame, newFrame, Type } from '../wire/frame.js';
import { backward, endOfLog } from './backward.js';
import { seal, type Trailer } from './frames.js';
import { isBy } from './id.js';
import type { RecordEntry } from './record.js';
import type { Source } from './source.js';

/** How many older entries in a row end the search for copies of an entry. Writers of earlier releases can store one twice. */
const searchMargin = 32;
const maxCopies = 16; // in one frame

/** What a search has found of an entry. */
export interface Deletion {
  id: Bytes;
  found: boolean;
  announced: boolean; // the log has a notice after its last copy
  copies: (Pick<RecordEntry, 'author' | 'head' | 'previous'> & { anchor: Bytes })[]; // those that the relay can replace
}

export function checkCanDelete(link: LogLink): void {
  if (!link.offers('delete')) throw new SottoError('unsupported-version', 'the relay cannot delete entries; it needs a newer version of sotto');
}

/** Checks that the client may delete the entries, and returns the deletions that are still needed. */
export async function findDeletions(source: Source, ids: Bytes[], signal: AbortSignal): Promise<Deletion[]> {
  const { identity } = source.port;
  const roster = await source.port.retry(async (link) => {
    const current = await untilAborted(source.view(link), signal);
    checkCanDelete(link);
    return current;
  }, signal);
  if (!roster.isAdmin(identity.key) && (await Promise.all(ids.map((id) => isBy(id, identity.public)))).includes(false)) {
    throw new SottoError('denied', "only an entry's author, the owner and the admins may delete it");
  }
  const targets = new Map(ids.map((id): [string, Deletion] => [base64url(id), { id, found: false, announced: false, copies: [] }]));
  const lowest = new Map(ids.map((id) => [runOf(id), Infinity])); // the lowest number seen of each target's run
  const isTrimmed = await search(source, targets, lowest, signal);
  for (const [text, d] of targets) {
    // Members may still have what the relay has dropped, which it does in the order of a run's numbers.
    const mayBeDropped = isTrimmed && lowest.get(runOf(d.id))! > view(d.id).getUint32(18);
    if (d.found || d.announced || (mayBeDropped && (await Promise.all(roster.keys.map((key) => isBy(d.id, keyBytes(key))))).includes(true))) continue;
    throw new SottoError('not-found', `the log has no entry with the id ${text}`);
  }
  return [...targets.values()].flatMap((d) => {
    const length = Math.ceil(d.copies.length / maxCopies) || (d.announced ? 0 : 1);
    return Array.from({ length }, (_, i) => ({ ...d, copies: d.copies.slice(i * maxCopies, (i + 1) * maxCopies) }));
  });
}

/** Fills in the targets. It returns true if it has found that the log has lost its first entries. */
async function search(source: Source, targets: Map<string, Deletion>, lowest: Map<string, number>, signal: AbortSignal): Promise<boolean> {
  let [missing, oldest, older] = [targets.size, Infinity, 0];
  let again = false; // a target was deleted before, so its author may have hidden a copy beyond the margin
  for await (const [{ entry, anchor }, isOldest] of backward(source, endOfLog, 2 * searchMargin, signal)) {
    const [announced, d] = [targets.get(entry?.deletes ?? ''), targets.get(entry?.id ?? '')];
    noteNumber(lowest, entry);
    if (announced?.found === false) again = announced.announced = true;
    if (entry !== undefined && d !== undefined) {
      if (!d.found) missing--;
      [d.found, oldest, older] = [true, Math.min(oldest, entry.stamp.time), 0];
      if (!entry.final) d.copies.push({ anchor, author: entry.author, head: entry.head, previous: entry.previous });
    } else {
      older = (entry?.stamp.time ?? 0) >= oldest ? 0 : older + 1;
    }
    if (isOldest) return !entry?.foundEmpty;
    if (missing === 0 && older >= searchMargin && !again) break;
  }
  return false;
}

/** The beginning of a run's name, as an id has it. */
const runOf = (id: Bytes): string => hex(id.subarray(6, 18));

function noteNumber(lowest: Map<string, number>, entry: RecordEntry | undefined): void {
  const run = entry?.stamp.run.slice(0, 24) ?? '';
  if (lowest.has(run)) lowest.set(run, Math.min(lowest.get(run)!, entry!.stamp.number));
}

/** Returns the DELETE frame, given the frame id, body and trailer that an APPEND of its notice would have. */
export async function sealDeletion(self: Identity, roster: RosterView, log: Bytes, d: Deletion, id: Bytes, body: Bytes, trailer: Trailer): Promise<Frame> {
  const admins = self.key === roster.keys[0] || (await isBy(d.id, self.public)) ? undefined : roster.admins;
  id[0]! ^= 0xff; // so that it is no repeat if another tab has sent its record from the storage, which lacks the deletion
  const part = (seq: Bytes, f: Frame): Bytes => concat(seq, u32(encodeFrame(f).length), encodeFrame(f));
  const parts = [part(u64(0n), await seal(self, roster, log, body, { id, trailer: { ...trailer, deletes: d.id, admins } }))];
  for (const { anchor, author, head, previous } of d.copies) {
    // Readers of earlier releases take all of an admin's replacements for one entry.
    const replaces = equal(author, self.public) ? undefined : concat(author, head.subarray(0, 12));
    const empty = replaces ? concat(u64(0n), u32(1), head.subarray(12)) : head;
    parts.push(part(anchor.slice(0, 8), await seal(self, roster, log, empty, { id: anchor.slice(8), trailer: { previous, replaces, admins } })));
  }
  return newFrame(Type.delete, { id, sender: self.public, payload: concat(...parts) });
}
