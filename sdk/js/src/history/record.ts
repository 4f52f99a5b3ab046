// Stored frames that have been opened and checked.

import { base64url, type Bytes, concat, hex, u64, view } from '../util/bytes.js';
import type { Key } from '../crypto/identity.js';
import { namesAdmin } from '../crypto/roster.js';
import { asError, malformed, type SottoError } from '../errors.js';
import type { LogReply, RosterView } from '../logport.js';
import { decodeFrame, type Frame, newFrame, Type } from '../wire/frame.js';
import { decodeEntry, decodeTrailer, linkSize, millisAt, open, type Trailer } from './frames.js';
import { entryID, isBy, isID, isInLog, nameRun } from './id.js';
import type { Stamp } from './progress.js';

/** The header flags that a relay sets in the frames of a DELETE. */
const flagDeletion = 1;
const flagAdmin = 2;

export interface LogRecord {
  frame: Frame;
  size: number; // of the frame
  seq: bigint;
  anchor: Bytes;
  signer: Key;
  former: boolean;
  /** What is wrong with it. It can still have an entry. */
  error?: SottoError;
  /** The body, if it is a snapshot. */
  snapshot?: Bytes;
  entry?: RecordEntry;
}

export interface RecordEntry {
  id: string;
  /** The signer, unless that is an admin who has replaced the entry. */
  author: Bytes;
  /** With the author's run and number. */
  head: Bytes;
  previous: Bytes | undefined;
  stamp: Stamp;
  time: Date;
  foundEmpty: boolean;
  items: Bytes[];
  /** The id of an entry, if it is a valid notice. */
  deletes?: string;
  /** It is a notice or a replacement, which the relay does not replace. */
  final: boolean;
}

const unauthorized = (): SottoError => malformed('it is a deletion by somebody who is neither the author nor an admin');

export async function openRecord(roster: RosterView, log: Bytes, { seq, frame: stored }: LogReply['entries'][0]): Promise<LogRecord> {
  let frame = newFrame(0);
  let content: Partial<LogRecord>;
  try {
    frame = decodeFrame(stored);
    const [body, padding] = await open(roster, log, frame);
    content = frame.type === Type.append ? await openEntry(roster, log, frame, body, decodeTrailer(padding)) : { snapshot: body };
  } catch (err) {
    content = { error: asError(err) };
  }
  const signer = hex(frame.sender);
  const anchor = concat(u64(seq), frame.id);
  return { frame, size: stored.length, seq, anchor, signer, former: !roster.canWrite(signer), ...content };
}

async function openEntry(roster: RosterView, log: Bytes, f: Frame, body: Bytes, t: Trailer): Promise<Partial<LogRecord>> {
  const { time, foundEmpty, fresh, ...decoded } = decodeEntry(body);
  let { head, items } = decoded;
  let author = f.sender;
  if (t.replaces?.length === 32 + 12) {
    if (!(await isAdmin(roster, f, t))) throw unauthorized();
    [author, head, items] = [t.replaces.slice(0, 32), concat(t.replaces.subarray(32), head.subarray(12)), []];
  }
  const final = (f.flags & flagDeletion) !== 0;
  const number = view(head).getUint32(8);
  // Otherwise a member could store items that no admin can delete.
  if ((final && items.length > 0) || number === 0) throw malformed('it is not a valid part of a deletion');

  const name = await nameRun(author, head);
  const stamp: Stamp = { run: hex(name), number, author: hex(author.subarray(0, 8)), time: millisAt(head, 12), fresh };
  const previous = t.previous?.length === linkSize ? t.previous.slice() : undefined;
  if (previous !== undefined && view(previous).getUint32(8) !== 0) {
    const sameRun = view(previous).getBigUint64(0) === view(head).getBigUint64(0);
    stamp.previous = { run: sameRun ? stamp.run : hex(await nameRun(author, previous)), number: view(previous).getUint32(8), time: millisAt(previous, 12) };
  }
  const entry: RecordEntry = { id: base64url(entryID(log, name, head)), author, head, previous, stamp, time, foundEmpty, items, final };
  if (t.deletes === undefined || !isID(t.deletes)) return { entry };
  const isAllowed = isInLog(t.deletes, log) && ((await isBy(t.deletes, f.sender)) || (await isAdmin(roster, f, t)));
  return isAllowed ? { entry: { ...entry, deletes: base64url(t.deletes) } } : { entry, error: unauthorized() };
}

/**
 * Reports whether the signer of a frame is an admin, or was one when the relay stored it. For that the relay vouches,
 * and the owner's signature shows that it has ever been one.
 */
async function isAdmin(roster: RosterView, f: Frame, t: Trailer): Promise<boolean> {
  const signer = hex(f.sender);
  return roster.isAdmin(signer) || ((f.flags & flagAdmin) !== 0 && t.admins !== undefined && namesAdmin(t.admins, roster.admins, signer));
}
