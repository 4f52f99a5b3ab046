// The log of a FileStorage is a header followed by frames, and then by any number of zeros.
// Integers are big-endian, and a checksum is the first 8 bytes of a SHA-256.
//
//   header  "sotto storage v2\n" ‖ generation, 8 bytes ‖ committed u64 ‖ checksum of all that
//   frame   checksum ‖ length u32 ‖ changes
//   change  name ‖ value, each as length u32 ‖ JSON in UTF-8. Bytes are {"$bytes": base64}, and an empty value deletes.
//
// The generation is random, and is new each time the file is rewritten. A frame's checksum covers the generation,
// the frame's offset u64 and the rest of the frame, so that it is valid in one place only. Its changes take effect together.
//
// Committed is the length of the file that is known to be on disk. It tells damage from an interrupted write:
// all frames before it must be valid, and what follows it may be incomplete.
//
// Later versions must keep the size of the header and the places of the version and the checksum.

import { createHash } from 'node:crypto';
import { malformed, type SottoError } from '../errors.js';
import { newerVersion, parseName } from './recordfile.js';

const magic = 'sotto storage v2\n';
const checksumSize = 8;
const placeSize = 8 + 8;
const frameHeadSize = checksumSize + 4;
export const headerSize = magic.length + placeSize + checksumSize;

/** Sets a record to a value, or deletes the record if the value is undefined. */
export type Change = [name: string, json: string | undefined];

/** A position in one generation of the file. */
export interface Place {
  generation: bigint;
  offset: number;
}

/** A file that is being decoded. */
export interface Source {
  path: string;
  size: number;
  /** Returns a range of bytes, which must lie within the file's size. */
  read(offset: number, length: number): Buffer;
}

function checksum(...parts: Buffer[]): Buffer {
  const hash = createHash('sha256');
  for (const part of parts) hash.update(part);
  return hash.digest().subarray(0, checksumSize);
}

function encodePlace({ generation, offset }: Place): Buffer {
  const b = Buffer.allocUnsafe(placeSize);
  b.writeBigUInt64BE(generation);
  b.writeBigUInt64BE(BigInt(offset), 8);
  return b;
}

export function encodeHeader(committed: Place): Buffer {
  const content = Buffer.concat([Buffer.from(magic), encodePlace(committed)]);
  return Buffer.concat([content, checksum(content)]);
}

/** Returns how many bytes a change takes in a frame. */
export function sizeOf([name, json = '']: Change): number {
  return 4 + Buffer.byteLength(JSON.stringify(name)) + 4 + Buffer.byteLength(json);
}

export function encodeFrame(at: Place, changes: Change[]): Buffer {
  const length = changes.reduce((sum, change) => sum + sizeOf(change), 0);
  const frame = Buffer.allocUnsafe(frameHeadSize + length);
  let end = frame.writeUInt32BE(length, checksumSize);
  for (const [name, json = ''] of changes) {
    for (const field of [JSON.stringify(name), json]) {
      const size = frame.write(field, end + 4);
      end = frame.writeUInt32BE(size, end) + size;
    }
  }
  checksum(encodePlace(at), frame.subarray(checksumSize)).copy(frame);
  return frame;
}

/**
 * Passes the changes of all valid frames to `apply`, and returns where those frames end. They may end after the committed part,
 * since a power cut can undo an update of the header. The errors quote nothing from the file, because its content may be secret.
 */
export function decodeLog(source: Source, apply: (change: Change) => void): { committed: number; end: Place } {
  const { generation, offset: committed } = decodeHeader(source);
  if (source.size < committed) throw damaged(source, `it has only ${source.size} of ${committed} bytes`);
  const end = { generation, offset: headerSize };
  for (let frame = decodeFrame(source, end); frame !== undefined; frame = decodeFrame(source, end)) {
    for (const change of frame.changes) apply(change);
    end.offset += frame.size;
  }
  if (end.offset < committed) throw damaged(source, `the entry at byte ${end.offset} is invalid`);
  return { committed, end };
}

function decodeHeader(source: Source): Place {
  if (source.size < headerSize) throw damaged(source, 'its header is incomplete');
  const header = source.read(0, headerSize);
  const content = header.subarray(0, -checksumSize);
  if (!checksum(content).equals(header.subarray(-checksumSize))) throw damaged(source, 'its header is invalid');
  if (content.toString('latin1', 0, magic.length) !== magic) throw newerVersion(source.path);
  return { generation: content.readBigUInt64BE(magic.length), offset: Number(content.readBigUInt64BE(magic.length + 8)) };
}

function decodeFrame(source: Source, at: Place): { changes: Change[]; size: number } | undefined {
  const available = source.size - at.offset;
  if (available < frameHeadSize) return undefined;
  const size = frameHeadSize + source.read(at.offset, frameHeadSize).readUInt32BE(checksumSize);
  if (size > available) return undefined;
  const frame = source.read(at.offset, size);
  if (!checksum(encodePlace(at), frame.subarray(checksumSize)).equals(frame.subarray(0, checksumSize))) return undefined;
  const changes = decodeChanges(frame.subarray(frameHeadSize));
  return changes && { changes, size };
}

/** Decodes the content of a frame. It returns undefined if the content is invalid. */
export function decodeChanges(b: Buffer): Change[] | undefined {
  let at = 0;
  const nextField = (): string | undefined => {
    const start = at + 4;
    if (start > b.length) return undefined;
    at = start + b.readUInt32BE(at);
    return at > b.length ? undefined : b.toString('utf8', start, at);
  };
  const changes: Change[] = [];
  while (at < b.length) {
    const name = parseName(nextField() ?? '');
    const json = nextField();
    if (name === undefined || json === undefined) return undefined;
    changes.push([name, json === '' ? undefined : json]);
  }
  return changes;
}

function damaged({ path }: Source, cause: string): SottoError {
  return malformed(`${path} is damaged, and was left unchanged: ${cause}; ` +
    'restore the directory from a backup, or move it away to start without its identity, keys and outbox');
}
