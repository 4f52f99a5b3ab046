// The header of a brep frame (spec brep.md, "Frame"), which the payload follows.
// Integers are big-endian.
//
//   offset  size  field
//        0     1  magic, 0x58
//        1     1  version, 1
//        2     1  type
//        3     1  flags
//        4     4  payload length
//        8    16  message id
//       24    32  sender, an Ed25519 public key
//       56    64  signature, Ed25519, or zero

import { type Bytes, concat, equal, own, u32, utf8, view } from '../util/bytes.js';
import { SottoError, malformed } from '../errors.js';

export const headerSize = 120;
export const typeOffset = 2;

/** What relays accept by default. */
export const maxPayload = 4 << 20;

/** Frame types; from 0x10 up for extended sessions only (spec native.md, "Frame types"). */
export const Type = {
  handshake: 0x01,
  data: 0x02,
  nodeInfo: 0x03,
  signedData: 0x04,
  encryptedData: 0x05,
  request: 0x10,
  response: 0x11,
  publish: 0x12,
  message: 0x13,
  roomSend: 0x14,
  roomMessage: 0x15,
  receipt: 0x16,
  ack: 0x17,
  error: 0x18,
  ping: 0x19,
  pong: 0x1a,
  goAway: 0x1b,
  sealed: 0x1c,
  skip: 0x1d,
  incoming: 0x1e,
  waited: 0x1f,
  append: 0x30,
  snapshot: 0x31,
  roster: 0x32,
  read: 0x33,
  erase: 0x34,
  delete: 0x36,
  logReply: 0x35,
  file: 0x37,
  fileReply: 0x38,
  lifetime: 0x39,
  job: 0x3a,
  work: 0x3b,
} as const;

/** Header flags (spec native.md, "Header fields"). */
export const Flag = {
  receipt: 1 << 0, // the sender wants a receipt
  ephemeral: 1 << 1, // never to be stored
  retain: 1 << 2, // to be retained, or sent because it was
  secondary: 1 << 2, // of a direct message: from a secondary session or, if ephemeral, a reply to one
  quiet: 1 << 2, // of an APPEND: it causes no push
  storeFirst: 1 << 3, // passes through the inbox even if the recipient is online
  retains: 1 << 3, // of a live MESSAGE: it has replaced or cleared the retained value of its topic
  errorID: 1 << 0, // of an ERROR: the payload ends with an id
  recipientConnected: 1 << 0, // of a RECEIPT
  recipientReading: 1 << 1, // likewise
  uncharged: 1 << 2, // of a RECEIPT: the publication did not count against the publication rate
  outOfTurn: 1 << 3, // on a RECEIPT: refused only because an earlier message has failed
} as const;

/** One frame. Keys and signatures are not checked. */
export interface Frame {
  type: number;
  flags: number;
  id: Bytes; // 16; zero for none
  sender: Bytes; // 32
  signature: Bytes; // 64; zero when unused
  payload: Bytes;
  time?: number; // of a letter that a session has received, in ms; see Letter.time
  waited?: number; // since when that has waited, by the relay's clock, or zero
}

/** Returns a frame; what is not given is zero. */
export function newFrame(type: number, fields: Partial<Frame> = {}): Frame {
  return {
    type,
    flags: 0,
    id: new Uint8Array(16),
    sender: new Uint8Array(32),
    signature: new Uint8Array(64),
    payload: new Uint8Array(0),
    ...fields,
  };
}

/** Encodes a frame. */
export function encodeFrame(f: Frame): Bytes {
  return concat(
    Uint8Array.of(0x58, 1, f.type, f.flags), u32(f.payload.length), f.id, f.sender, f.signature, f.payload,
  );
}

/** Decodes bytes that must be exactly one frame, whose fields then are parts of them. */
export function decodeFrame(bytes: Uint8Array): Frame {
  const b = own(bytes);
  if (b.length > 0 && b[0] !== 0x58) throw malformed('not a brep frame; check that the URL serves the brep dialect');
  if (b.length > 1 && b[1] !== 1) throw new SottoError('unsupported-version', 'unsupported frame version; upgrade the client');
  if (b.length < headerSize) throw malformed('the frame is shorter than a brep header');
  if (view(b).getUint32(4) !== b.length - headerSize) throw malformed('the payload length does not match the frame');
  return {
    type: b[typeOffset]!,
    flags: b[3]!,
    id: b.subarray(8, 24),
    sender: b.subarray(24, 56),
    signature: b.subarray(56, 120),
    payload: b.subarray(headerSize),
  };
}

/** Says whether frames of this type carry a message from one client to another. */
export function isLetter(type: number): boolean {
  return type === Type.data || type === Type.signedData || type === Type.encryptedData || type === Type.sealed;
}

/** Reports whether a letter is from a secondary session, which only replies reach. */
export function wantsReply(f: Frame): boolean {
  return (f.flags & (Flag.secondary | Flag.ephemeral)) === Flag.secondary;
}

const quietMarker = /* @__PURE__ */ Uint8Array.of(0x73, 0x68, 0x68); // "shh"

/** Reports whether a direct message with this id causes no push (spec push.md, "Quiet frames"). */
export function isQuiet(id: Bytes): boolean {
  return equal(id.subarray(9, 12), quietMarker);
}

/** Returns a copy of id with the marker of a quiet message, or without one that it has by chance. */
export function markQuiet(id: Bytes, quiet: boolean): Bytes {
  const marked = id.slice();
  if (quiet) marked.set(quietMarker, 9);
  else if (isQuiet(id)) marked[9] = 0;
  return marked;
}

/** Returns a random or derived id without the marker of a letter about a group, if it has one by chance. */
export function clearGroupMarker(id: Bytes): Bytes {
  const cleared = id.slice();
  if (['rost', 'grup', 'join'].some((marker) => equal(id.subarray(0, 4), utf8(marker)))) cleared[0] = 0;
  return cleared;
}

export function isStoredFirst(f: Frame): boolean {
  return (f.flags & Flag.storeFirst) !== 0;
}
