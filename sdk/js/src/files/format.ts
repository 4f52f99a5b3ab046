// The sizes, the header and the cryptography of a stored file (spec files.md, "Format").

import type { AESKey } from '#aes';
import { sha256Sync } from '#primitives';
import { type Bytes, concat, sha256, u16, u64, utf8, view } from '../util/bytes.js';
import { malformed, SottoError } from '../errors.js';

export const headerSize = 1024;
export const chunkSize = 64 << 10;
export const tagSize = 16;
export const sealedChunkSize = chunkSize + tagSize;
export const segmentChunks = 16;
export const segmentSize = segmentChunks * sealedChunkSize;
/** The limit for any size, offset or time. */
export const maxNumber = 2 ** 48 - 1;

const maxName = 765;
const maxType = 255;

export const damaged = (): SottoError =>
  new SottoError('unopened', 'the file does not match its reference; it was damaged or altered, so ask for it again');

/** Returns the size of the plaintext. It does not use `padme`, which is limited to 32 bits. */
export function paddedSize(content: number): number {
  const n = headerSize + content;
  const exponent = n.toString(2).length - 1;
  const step = 2 ** (exponent - exponent.toString(2).length);
  return Math.ceil(n / step) * step;
}

export const chunkCount = (content: number): number => Math.ceil(paddedSize(content) / chunkSize);

/** Returns what the relay stores for content of the given size. */
export const sealedSize = (content: number): number => paddedSize(content) + chunkCount(content) * tagSize;

export function encodeHeader(name: string, type: string): Bytes {
  const [n, t, header] = [utf8(name), utf8(type), new Uint8Array(headerSize)];
  if (n.length > maxName || t.length > maxType) throw malformed(`the name and the type of a file may have at most ${maxName} and ${maxType} bytes`);
  header.set(concat(u16(n.length), n, Uint8Array.of(t.length), t));
  return header;
}

/** Decodes the start of the first chunk. */
export function decodeHeader(b: Bytes): { name: string; type: string } {
  const n = view(b).getUint16(0);
  if (n > maxName) throw damaged();
  const text = (at: number, length: number) => new TextDecoder('utf-8', { ignoreBOM: true }).decode(b.subarray(at, at + length));
  return { name: text(2, n), type: text(3 + n, b[2 + n]!) };
}

export const idOf = (token: Bytes): Bytes => sha256Sync(concat(utf8('sotto file id v1\0'), token)).slice(0, 16);

export const initialHash = (): Bytes => sha256Sync(utf8('sotto file hash v1\0'));

export const extendHash = (hash: Bytes, digest: Bytes): Bytes => sha256Sync(concat(hash, digest));

/** A chunk that has been opened, with the hash of its plaintext. */
export interface Chunk {
  bytes: Bytes;
  digest: Bytes;
}

const nonceOf = (index: number, last: boolean): Bytes =>
  concat(new Uint8Array(3), u64(BigInt(index)), Uint8Array.of(Number(last)));

/** Writes the sealed chunk to the start of `into`, and returns the hash of its plaintext. The caller may reuse `text` at once. */
export async function sealChunk(key: AESKey, index: number, last: boolean, text: Bytes, into: Bytes): Promise<Bytes> {
  const [parts, digest] = await Promise.all([key.encrypt(nonceOf(index, last), text), sha256(text)]);
  let at = 0;
  for (const part of parts) {
    into.set(part, at);
    at += part.length;
  }
  return digest;
}

export async function openChunk(key: AESKey, index: number, last: boolean, sealed: Bytes): Promise<Chunk> {
  const bytes = await key.decrypt(nonceOf(index, last), sealed).catch(() => undefined);
  if (bytes === undefined) throw damaged();
  return { bytes, digest: await sha256(bytes) };
}
