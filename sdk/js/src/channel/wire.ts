// The encodings of docs/spec/channel.md. Integers are big-endian.
//
//   payload    recipient 32 ‖ suite u8 ‖ to 16 ‖ from 16 ‖ kind u8 ‖ channel id 16 ‖ body
//   plaintext  flags u8 ‖ seen u64 ‖ ack u64 ‖ credit u64 ‖ offset u64 ‖ length u32 ‖ [confirmation 64] ‖ data ‖ zeros

import { type Bytes, concat, u16, view } from '../util/bytes.js';
import { channelSuite } from '../channelport.js';
import { padme, padmeFloor } from '../crypto/padme.js';

export const Kind = { open: 1, accept: 2, reject: 3, record: 4, bounce: 5, query: 6, gone: 7 } as const;
export const RecordFlag = { ping: 0x01, fin: 0x02, confirm: 0x04, abort: 0x08 } as const;
export const RejectReason = { notAllowed: 1, busy: 2 } as const;
export const AbortReason = { closed: 0, application: 1, violation: 2, busy: 3, timeout: 4 } as const;

export const headerSize = 82;
/** The header, the epoch and the record number: the associated data of a record. */
export const recordHeaderSize = headerSize + 12;
export const plaintextHeaderSize = 37;
export const tagSize = 16;
export const signatureSize = 64;
export const maxPayload = 64 << 10;
/** The size of the largest message on a channel, in bytes. */
export const maxMessage = 1 << 20;
/** The size of the length that precedes each message in a stream. */
export const lengthSize = 4;
/** How far a sender may be ahead of what the receiving application has read. */
export const creditWindow = 2 << 20;

const minPayload = 89;

/** The addressing of a channel frame. */
export interface Route {
  recipient: Bytes;
  to: Bytes;
  from: Bytes;
  id: Bytes;
}

/** A received channel frame. Its fields are views of its payload. */
export interface ChannelFrame extends Route {
  sender: Bytes;
  kind: number;
  body: Bytes;
  payload: Bytes;
}

export function encodePayload(route: Route, kind: number, ...body: Uint8Array[]): Bytes {
  return concat(route.recipient, Uint8Array.of(channelSuite), route.to, route.from, Uint8Array.of(kind), route.id, ...body);
}

/** Decodes a payload, or returns undefined if its suite or size is invalid. */
export function decodePayload(sender: Bytes, payload: Bytes): ChannelFrame | undefined {
  if (payload.length < minPayload || payload.length > maxPayload || payload[32] !== channelSuite) return undefined;
  return {
    sender, payload,
    recipient: payload.subarray(0, 32),
    to: payload.subarray(33, 49),
    from: payload.subarray(49, 65),
    kind: payload[65]!,
    id: payload.subarray(66, headerSize),
    body: payload.subarray(headerSize),
  };
}

/** Returns the route for answers to f, which shares no memory with it. */
export function replyRoute(f: ChannelFrame, from: Bytes = f.to): Route {
  return { recipient: f.sender.slice(), to: f.from.slice(), from: from.slice(), id: f.id.slice() };
}

/** Returns the BOUNCE that says that nobody here knows the channel of f. */
export function encodeNotHere(f: ChannelFrame): Bytes {
  const notHere = 12;
  return encodePayload(replyRoute(f), Kind.bounce, u16(notHere), Uint8Array.of(f.kind, 0, 0, 0, 0));
}

export function decodeBounce(f: ChannelFrame): { code: number; kind: number } {
  return { code: view(f.body).getUint16(0), kind: f.body[2]! };
}

/** Returns the unauthenticated header of a RECORD, or undefined if the frame is too short. */
export function decodeRecordHeader(f: ChannelFrame): { epoch: number; number: number } | undefined {
  if (f.payload.length < recordHeaderSize + tagSize) return undefined;
  const v = view(f.body);
  return { epoch: v.getUint32(0), number: getU64(v, 4) };
}

/** The contents of a record. */
export interface Plaintext {
  /** RecordFlag.confirm is set by the encoder if there is a confirmation. */
  flags: number;
  seen: number;
  ack: number;
  credit: number;
  offset: number;
  confirmation?: Bytes | undefined;
  data: Uint8Array;
}

/** Returns how much data fits in a record whose payload may have this size. */
export function dataRoom(payloadLimit: number, confirming: boolean): number {
  return padmeFloor(payloadLimit - recordHeaderSize - tagSize) - plaintextHeaderSize - (confirming ? signatureSize : 0);
}

export function encodePlaintext(p: Plaintext): Bytes {
  const start = plaintextHeaderSize + (p.confirmation?.length ?? 0);
  const b = new Uint8Array(padme(start + p.data.length));
  const v = view(b);
  b[0] = p.flags | (p.confirmation === undefined ? 0 : RecordFlag.confirm);
  setU64(v, 1, p.seen);
  setU64(v, 9, p.ack);
  setU64(v, 17, p.credit);
  setU64(v, 25, p.offset);
  v.setUint32(33, p.data.length);
  if (p.confirmation !== undefined) b.set(p.confirmation, plaintextHeaderSize);
  b.set(p.data, start);
  return b;
}

/** Decodes a plaintext into views of it, or returns undefined if it is malformed. */
export function decodePlaintext(b: Bytes): Plaintext | undefined {
  if (b.length < plaintextHeaderSize) return undefined;
  const v = view(b);
  const flags = b[0]!;
  const start = plaintextHeaderSize + (flags & RecordFlag.confirm ? signatureSize : 0);
  const end = start + v.getUint32(33);
  if (end > b.length) return undefined;
  return {
    flags, seen: getU64(v, 1), ack: getU64(v, 9), credit: getU64(v, 17), offset: getU64(v, 25),
    confirmation: flags & RecordFlag.confirm ? b.subarray(plaintextHeaderSize, start) : undefined,
    data: b.subarray(start, end),
  };
}

/** Reads a u64. Values above 2^53 are rounded, which no counter of a channel reaches. */
export function getU64(v: DataView, at: number): number {
  return v.getUint32(at) * 2 ** 32 + v.getUint32(at + 4);
}

export function setU64(v: DataView, at: number, n: number): void {
  v.setUint32(at, Math.floor(n / 2 ** 32));
  v.setUint32(at + 4, n >>> 0);
}
