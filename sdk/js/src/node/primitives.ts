// The implementation of '#primitives' for Node.js. util/primitives.ts documents the functions. The results are plain arrays,
// because a Buffer's `slice` does not copy.

import { Buffer } from 'node:buffer';
import { createHash, createHmac } from 'node:crypto';
import type { Hash } from '../util/primitives.js';

type Bytes = Uint8Array<ArrayBuffer>;

export function base64(b: Uint8Array): string {
  return Buffer.from(b.buffer, b.byteOffset, b.length).toString('base64');
}

export function fromBase64(s: string): Bytes | undefined {
  if (typeof s !== 'string') return undefined; // it may come from a peer's JSON
  const decoded = Buffer.from(s, 'base64'); // Buffer.from skips characters that are not base64
  return decoded.toString('base64') === s ? new Uint8Array(decoded) : undefined;
}

export async function sha256(b: Uint8Array): Promise<Bytes> {
  return sha256Sync(b);
}

export function sha256Sync(b: Uint8Array): Bytes {
  return new Uint8Array(createHash('sha256').update(b).digest());
}

export function createSHA256(): Hash {
  return createHash('sha256');
}

export function hmac(key: Bytes, data: Bytes): Bytes {
  return new Uint8Array(createHmac('sha256', key).update(data).digest());
}
