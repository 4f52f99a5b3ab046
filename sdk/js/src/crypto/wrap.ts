// X25519 private keys in a form that every browser can store. WebKit accepts an X25519 CryptoKey
// for IndexedDB, but reads the whole record back as null. Any script of the origin can decrypt this form.
// An identity's derived X25519 key is also its Ed25519 scalar, so that script can then sign as the identity.

import { type Bytes, random } from '../util/bytes.js';
import { SottoError } from '../errors.js';
import { exportPrivate, importPair, type X25519Pair } from './x25519.js';

/** A private key, encrypted with a non-extractable AES key. */
export interface WrappedKey {
  key: CryptoKey;
  iv: Bytes;
  ciphertext: Bytes;
}

/** A non-extractable key cannot be wrapped later, so that is done when it is imported. */
const prepared = new WeakMap<CryptoKey, WrappedKey>();

/** Imports a private key so that `wrap` works on it. */
export async function importWrappable(secret: Bytes, extractable: boolean): Promise<X25519Pair> {
  const pair = await importPair('X25519', secret, extractable);
  if (!extractable) prepared.set(pair.private, await encrypt(secret));
  return pair;
}

export async function wrap(key: CryptoKey): Promise<WrappedKey> {
  const wrapped = key.extractable ? await encrypt(await exportPrivate(key)) : prepared.get(key);
  if (wrapped === undefined) {
    throw new SottoError('identity', 'this storage cannot hold X25519 keys; import the identity from its file first');
  }
  return wrapped;
}

export async function unwrap(wrapped: WrappedKey, extractable: boolean): Promise<X25519Pair> {
  return importWrappable(await decrypt(wrapped), extractable);
}

/** Returns the bytes of a key on which `wrap` works, and otherwise undefined. */
export async function reveal(key: CryptoKey): Promise<Bytes | undefined> {
  if (key.extractable) return exportPrivate(key);
  const wrapped = prepared.get(key);
  return wrapped && decrypt(wrapped);
}

async function decrypt({ key, iv, ciphertext }: WrappedKey): Promise<Bytes> {
  return new Uint8Array(await crypto.subtle.decrypt({ name: 'AES-GCM', iv }, key, ciphertext));
}

async function encrypt(secret: Bytes): Promise<WrappedKey> {
  const key = await crypto.subtle.generateKey({ name: 'AES-GCM', length: 256 }, false, ['encrypt', 'decrypt']);
  const iv = random(12);
  return { key, iv, ciphertext: new Uint8Array(await crypto.subtle.encrypt({ name: 'AES-GCM', iv }, key, secret)) };
}
