// What '#primitives' is in Node.js. util/primitives.ts documents the functions.
// The results are plain arrays, because a Buffer's `slice` does not copy.

import { Buffer } from 'node:buffer';
import { createCipheriv, createDecipheriv, createHash, createHmac } from 'node:crypto';
import type { Hash } from '../util/primitives.js';

type Bytes = Uint8Array<ArrayBuffer>;

const tagSize = 16;

export function base64(b: Uint8Array): string {
  return Buffer.from(b.buffer, b.byteOffset, b.length).toString('base64');
}

export function fromBase64(s: string): Bytes | undefined {
  if (typeof s !== 'string') return undefined; // it may come from a peer's JSON
  const decoded = Buffer.from(s, 'base64'); // which skips what is not base64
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

export async function encrypt(key: Bytes, nonce: Bytes, plaintext: Bytes, aad?: Bytes): Promise<Bytes> {
  const cipher = createCipheriv('aes-256-gcm', key, nonce);
  if (aad !== undefined) cipher.setAAD(aad);
  const ciphertext = new Uint8Array(plaintext.length + tagSize);
  ciphertext.set(cipher.update(plaintext));
  cipher.final(); // GCM holds back no bytes
  ciphertext.set(cipher.getAuthTag(), plaintext.length);
  return ciphertext;
}

export async function decrypt(key: Bytes, nonce: Bytes, ciphertext: Bytes, aad?: Bytes): Promise<Bytes> {
  const cipher = createDecipheriv('aes-256-gcm', key, nonce, { authTagLength: tagSize });
  if (aad !== undefined) cipher.setAAD(aad);
  cipher.setAuthTag(ciphertext.subarray(-tagSize));
  const plaintext = cipher.update(ciphertext.subarray(0, -tagSize));
  cipher.final(); // throws unless the tag is right
  return new Uint8Array(plaintext);
}
