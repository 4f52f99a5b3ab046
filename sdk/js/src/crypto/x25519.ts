// X25519 (RFC 7748) with WebCrypto.

import { base64url, type Bytes, concat, fromBase64url, fromHex, isZero, random } from '../util/bytes.js';
import { SottoError } from '../errors.js';
import { isReduced } from './curve.js';
import { publicKeyOf } from './ed25519.js';

const weak = () => new SottoError('weak-key', 'invalid X25519 key; check that it was copied correctly');

/** A key pair: the public half as its 32 bytes. */
export interface X25519Pair {
  public: Bytes;
  private: CryptoKey;
}

/** Returns the 32 bytes of a private key in PKCS #8 (RFC 8410). */
export function encodePKCS8(algorithm: 'Ed25519' | 'X25519', secret: Bytes): Bytes {
  return concat(fromHex(`302e020100300506032b65${algorithm === 'Ed25519' ? '70' : '6e'}04220420`, 16)!, secret);
}

/** Imports the 32 bytes of a private key of either kind, which must not be zero. */
export async function importPair(
  algorithm: 'Ed25519' | 'X25519', secret: Bytes, extractable: boolean,
): Promise<{ public: Bytes; private: CryptoKey }> {
  if (secret.length !== 32) throw new SottoError('malformed', 'a private key must have 32 bytes');
  if (isZero(secret)) throw weak();
  const usages: KeyUsage[] = algorithm === 'Ed25519' ? ['sign'] : ['deriveBits'];
  const encoded = encodePKCS8(algorithm, secret);
  try {
    const open = await crypto.subtle.importKey('pkcs8', encoded, algorithm, true, usages);
    const { x } = await crypto.subtle.exportKey('jwk', open);
    const key = extractable ? open : await crypto.subtle.importKey('pkcs8', encoded, algorithm, false, usages);
    return { public: fromBase64url(x!)!, private: key };
  } catch (err) {
    // WebKit on Linux rejects a key in PKCS #8 whose first byte is zero. It takes a JWK, which must have the public key.
    if (secret[0] !== 0) throw err;
    const pub = algorithm === 'Ed25519' ? await publicKeyOf(secret) : await publicKeyWithLowestBit(secret);
    const jwk = { kty: 'OKP', crv: algorithm, x: base64url(pub), d: base64url(secret) };
    return { public: pub, private: await crypto.subtle.importKey('jwk', jwk, algorithm, extractable, usages) };
  } finally {
    encoded.fill(0);
  }
}

/** Returns the public key for a private key whose first byte is zero. X25519 ignores that byte's lowest bit. */
async function publicKeyWithLowestBit(secret: Bytes): Promise<Bytes> {
  return (await importPair('X25519', concat(Uint8Array.of(1), secret.subarray(1)), true)).public;
}

/** Returns the 32 bytes of an extractable private key. */
export async function exportPrivate(key: CryptoKey): Promise<Bytes> {
  return new Uint8Array(await crypto.subtle.exportKey('pkcs8', key)).slice(16);
}

/**
 * Returns the secret shared with the holder of peer: 32 bytes. A key of low order, or
 * in no canonical form but for the ignored highest bit, is `weak-key`.
 */
export async function exchange(self: CryptoKey, peer: Bytes): Promise<Bytes> {
  if (!isReduced(peer)) throw weak();
  return exchangeUnreduced(self, peer);
}

/** Like `exchange`, but accepts a key that is not reduced modulo the prime, as X-Wing does. */
export async function exchangeUnreduced(self: CryptoKey, peer: Bytes): Promise<Bytes> {
  if (peer.length !== 32) throw weak();
  const masked = peer.slice();
  masked[31]! &= 0x7f;
  let shared: Bytes;
  try {
    const key = await crypto.subtle.importKey('raw', masked, 'X25519', false, []);
    shared = new Uint8Array(await crypto.subtle.deriveBits({ name: 'X25519', public: key }, self, 256));
  } catch {
    throw weak();
  }
  if (isZero(shared)) throw weak(); // not every engine refuses that
  return shared;
}

/** Returns a fresh pair, of which only the public half can be read. */
export async function generateX25519(): Promise<X25519Pair> {
  try {
    const pair = (await crypto.subtle.generateKey('X25519', false, ['deriveBits'])) as CryptoKeyPair;
    return { public: new Uint8Array(await crypto.subtle.exportKey('raw', pair.publicKey)), private: pair.privateKey };
  } catch {
    return importPair('X25519', random(32), false); // WebKit on Linux fails to generate about one key in 128
  }
}
