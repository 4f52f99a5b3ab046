// The frames of a log, and the bodies of its entries and snapshots (spec logs.md).

import { type Bytes, concat, equal, random, sha256, u32, u64, view } from '../util/bytes.js';
import { openGCM } from '../crypto/hpke.js';
import type { Identity } from '../crypto/identity.js';
import { padme } from '../crypto/padme.js';
import { verify } from '../crypto/verify.js';
import { malformed, SottoError } from '../errors.js';
import type { RosterView } from '../logport.js';
import { type Frame, newFrame, Type } from '../wire/frame.js';
import { frameToSign } from '../wire/payload.js';
import { Cursor, noAnchor } from './cursor.js';

/** What a READ asks for. */
export const Mode = { follow: 0, stop: 1, check: 2, watch: 4, before: 5, find: 6 } as const;

/** How many bytes of entries a READ asks for. */
export const credit = 1 << 20;

const nonceSize = 12;

/** An entry's head without its flags is a link, which names it to the same author's next entry. */
export const linkSize = 8 + 4 + 8;
export const entryHeadSize = linkSize + 1;

/** The fields that follow an entry's body, in place of its padding. Their types count from 1. */
const trailerFields = ['previous', 'deletes', 'replaces', 'admins'] as const;
export type Trailer = { [name in (typeof trailerFields)[number]]?: Bytes | undefined };

export function readFrame(log: Bytes, mode: number, anchor: Bytes = noAnchor, amount = credit, id: Bytes = random(16)): Frame {
  return newFrame(Type.read, { id, payload: concat(log, Uint8Array.of(mode), anchor, u32(amount)) });
}

/** Pads, encrypts and signs a body in the roster's epoch. With an anchor, it is a snapshot. */
export async function seal(
  author: Identity, roster: RosterView, log: Bytes, body: Bytes, { anchor, id = random(16), trailer = {} }: { anchor?: Bytes | undefined; id?: Bytes; trailer?: Trailer } = {},
): Promise<Frame> {
  const type = anchor === undefined ? Type.append : Type.snapshot;
  const header = concat(log, u32(roster.epoch), anchor ?? new Uint8Array(0));
  const after = concat(...trailerFields.flatMap((name, i) => (trailer[name] ? [Uint8Array.of(i + 1), u32(trailer[name].length), trailer[name]] : [])));
  const padded = new Uint8Array(padme(4 + body.length + after.length));
  padded.set(u32(body.length));
  padded.set(body, 4);
  padded.set(after, 4 + body.length);
  const [iv, sender] = [random(nonceSize), author.public];
  const how = { name: 'AES-GCM', iv, additionalData: concat(Uint8Array.of(type), sender, header) };
  const payload = concat(header, iv, new Uint8Array(await crypto.subtle.encrypt(how, await roster.writeKey(), padded)));
  return newFrame(type, { id, sender, payload, signature: await author.sign(frameToSign(type, id, payload)) });
}

/** Returns the id by which a relay reports an encoded SNAPSHOT frame. */
export async function snapshotID(frame: Bytes): Promise<Bytes> {
  return (await sha256(frame)).subarray(0, 16);
}

/** Returns the anchor in a SNAPSHOT frame, or zeros if the frame is too short. */
export function anchorOf(snapshot: Frame): Bytes {
  return concat(snapshot.payload.subarray(36, 60), noAnchor).slice(0, noAnchor.length);
}

/** Verifies and decrypts an APPEND or SNAPSHOT frame, and returns its body and what follows it. */
export async function open(roster: RosterView, log: Bytes, f: Frame): Promise<[body: Bytes, padding: Bytes]> {
  const size = log.length + 4 + (f.type === Type.snapshot ? noAnchor.length : 0);
  if (f.payload.length < size + nonceSize || !equal(f.payload.subarray(0, log.length), log)) throw malformed('it is not an entry of this log');
  await verify(f.sender, frameToSign(f.type, f.id, f.payload), f.signature);
  const associated = concat(Uint8Array.of(f.type), f.sender, f.payload.subarray(0, size));
  for (const key of roster.readKeys(view(f.payload).getUint32(log.length))) {
    const padded = await openGCM(await key, f.payload.subarray(size, size + nonceSize), f.payload.subarray(size + nonceSize), associated).catch(() => undefined);
    if (padded !== undefined) return cut(padded);
  }
  throw new SottoError('unopened', "none of the group's keys opens it");
}

/** Returns the body of an entry, whose head `setEntryHead` fills in. */
export function encodeItems(items: Bytes[]): Bytes {
  const body = new Uint8Array(items.reduce((size, item) => size + 4 + item.length, entryHeadSize));
  let at = entryHeadSize;
  for (const item of items) {
    body.set(u32(item.length), at);
    body.set(item, at + 4);
    at += 4 + item.length;
  }
  return body;
}

export function setEntryHead(body: Bytes, run: Bytes, number: number, time: number, foundEmpty: boolean): void {
  body.set(concat(run, u32(number), u64(BigInt(time))));
  setEntryFlags(body, foundEmpty, false);
}

/** `fresh` says that the entry has not been sent before. */
export function setEntryFlags(body: Bytes, foundEmpty: boolean, fresh: boolean): void {
  body[linkSize] = (foundEmpty ? 1 : 0) | (fresh ? 2 : 0);
}

export const startsRun = (body: Bytes): boolean => view(body).getUint32(8) === 1;

export function decodeEntry(body: Bytes): { head: Bytes; time: Date; foundEmpty: boolean; fresh: boolean; items: Bytes[] } {
  if (body.length < entryHeadSize || view(body).getUint32(8) === 0) throw malformed('the entry has no number');
  const items: Bytes[] = [];
  for (let rest = body.subarray(entryHeadSize); rest.length > 0;) [items[items.length], rest] = cut(rest);
  const flags = body[linkSize]!;
  return { head: body.slice(0, entryHeadSize), time: timeAt(body, 12), foundEmpty: (flags & 1) !== 0, fresh: (flags & 2) !== 0, items };
}

/** Ignores unknown fields, and what follows a malformed one. */
export function decodeTrailer(b: Bytes): Trailer {
  const trailer: Trailer = {};
  while (b.length >= 5 && b[0] !== 0 && view(b).getUint32(1) <= b.length - 5) {
    const [name, [value, rest]] = [trailerFields[b[0]! - 1], cut(b.subarray(1))];
    if (name !== undefined) trailer[name] = value;
    b = rest;
  }
  return trailer;
}

export function encodeSnapshot(at: Cursor, state: Bytes): Bytes {
  const cursor = at.encodeV1();
  return concat(u64(BigInt(Date.now())), u32(cursor.length), cursor, state);
}

export function decodeSnapshot(log: Bytes, body: Bytes): { time: Date; at: Cursor; state: Bytes } {
  const [cursor, state] = cut(body.subarray(8));
  return { time: timeAt(body, 0), at: Cursor.decodeV1(log, cursor).with({ claimed: Math.max(1, millisAt(body, 0)) }), state };
}

/** Reads a time as a cursor holds it. */
export const millisAt = (b: Bytes, at: number): number => Math.min(Number(view(b).getBigUint64(at)), 2 ** 48 - 1);

/** Reads a time. One that a Date cannot hold becomes the latest that it can. */
function timeAt(b: Bytes, at: number): Date {
  return new Date(Math.min(Number(view(b).getBigUint64(at)), 8.64e15));
}

/** Splits off a field that begins with its length. */
function cut(b: Bytes): [field: Bytes, rest: Bytes] {
  const end = b.length < 4 ? Infinity : 4 + view(b).getUint32(0);
  if (end > b.length) throw malformed('a field is longer than the entry');
  return [b.subarray(4, end), b.subarray(end)];
}
