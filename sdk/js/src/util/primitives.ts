// Base64 and SHA-256 for every platform but Node.js, which gets node/primitives.ts instead.
// Import them as '#primitives'. The conditions in src/package.json choose the file, and tsc copies that to its output.

import { hmac as hmacWith } from '@noble/hashes/hmac.js';
import { sha256 as inScript } from '@noble/hashes/sha2.js';

type Bytes = Uint8Array<ArrayBuffer>;

/** Returns standard base64, with padding. */
export function base64(b: Uint8Array): string {
  let s = '';
  for (let i = 0; i < b.length; i += 0x2000) s += String.fromCharCode(...b.subarray(i, i + 0x2000));
  return btoa(s);
}

/** Returns the bytes of canonical standard base64; undefined for all else. */
export function fromBase64(s: string): Bytes | undefined {
  let text: string;
  try {
    text = atob(s);
  } catch {
    return undefined;
  }
  const b = Uint8Array.from(text, (c) => c.charCodeAt(0));
  return base64(b) === s ? b : undefined;
}

/** Returns the SHA-256 of b. */
export async function sha256(b: Uint8Array): Promise<Bytes> {
  const unshared = b.buffer instanceof ArrayBuffer ? (b as Bytes) : new Uint8Array(b);
  return new Uint8Array(await crypto.subtle.digest('SHA-256', unshared));
}

/** Like `sha256`, for short inputs and callers that cannot wait. */
export function sha256Sync(b: Uint8Array): Bytes {
  return inScript(b) as Bytes;
}

export interface Hash {
  update(b: Uint8Array): void;
  /** May be called only once. */
  digest(): Uint8Array;
}

/** Starts a SHA-256 of data that arrives in parts. */
export function createSHA256(): Hash {
  return inScript.create();
}

/** Returns the HMAC-SHA256. */
export function hmac(key: Bytes, data: Bytes): Bytes {
  return hmacWith(inScript, key, data) as Bytes;
}
