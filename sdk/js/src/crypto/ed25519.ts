// Ed25519 (RFC 8032) with @noble's curve, for what libgcrypt cannot do. The messages are long, so WebCrypto hashes them.
// @noble's own `verify` is not used: it multiplies by the cofactor, and so accepts signatures that Go refuses.

import { edwards, type EdwardsPointCons } from '@noble/curves/abstract/edwards.js';
import { type Bytes, concat, equal, own, random, utf8 } from '../util/bytes.js';
import { d, encodeLittleEndian, l, littleEndian, p } from './curve.js';

let built: EdwardsPointCons | undefined;

/** Importing the curve from @noble/curves/ed25519.js would add 5 KiB to every page. */
function curve(): EdwardsPointCons {
  return (built ??= edwards({
    p,
    n: l,
    h: 8n,
    a: p - 1n,
    d,
    Gx: 0x216936d3cd6e53fec0a4e231fdd6dc5c692cc7609525a7b2c9562d608f25d51an,
    Gy: 0x6666666666666666666666666666666666666666666666666666666666666658n,
  }));
}

async function sha512(...parts: Bytes[]): Promise<Bytes> {
  return new Uint8Array(await crypto.subtle.digest('SHA-512', concat(...parts)));
}

async function hashToScalar(...parts: Bytes[]): Promise<bigint> {
  return littleEndian(await sha512(...parts)) % l;
}

function timesBase(scalar: bigint): Bytes {
  return own(curve().BASE.multiply(scalar).toBytes());
}

function clamp(scalar: Bytes): Bytes {
  scalar[0]! &= 248;
  scalar[31] = (scalar[31]! & 127) | 64;
  return scalar;
}

/** Returns the secret scalar of a seed. As in libsodium, it also serves as the X25519 key. */
export async function scalarOf(seed: Bytes): Promise<Bytes> {
  return clamp((await sha512(seed)).slice(0, 32));
}

/** Returns the public key of a seed. */
export async function publicKeyOf(seed: Bytes): Promise<Bytes> {
  return timesBase(littleEndian(await scalarOf(seed)) % l);
}

/**
 * Signs with the result of `scalarOf`. RFC 8032 derives the nonce from the seed, which a non-extractable identity does not
 * reveal. So it is derived as in XEdDSA, from the scalar, the message and random bytes. A verifier sees no difference.
 */
export async function signWithScalar(scalar: Bytes, msg: Bytes): Promise<Bytes> {
  const secret = littleEndian(clamp(scalar)) % l; // a stored scalar may have a bit set that X25519 ignores
  const nonce = await hashToScalar(utf8('sotto signature nonce v1\x00'), scalar, random(64), msg);
  const commitment = timesBase(nonce);
  const challenge = await hashToScalar(commitment, timesBase(secret), msg);
  return concat(commitment, encodeLittleEndian((nonce + challenge * secret) % l));
}

/** Reports whether a signature holds, as Go decides it. The key and the signature must have passed the checks of verify.ts. */
export async function verifyInScript(pub: Bytes, msg: Bytes, sig: Bytes): Promise<boolean> {
  const commitment = sig.subarray(0, 32);
  const challenge = await hashToScalar(commitment, pub, msg);
  const response = curve().BASE.multiplyUnsafe(littleEndian(sig.subarray(32)));
  const expected = response.subtract(curve().fromBytes(pub).multiplyUnsafe(challenge));
  return equal(expected.toBytes(), commitment);
}

/** Reports whether a valid key is a multiple of the base point, as every key is that was derived from a seed. */
export function hasPrimeOrder(pub: Bytes): boolean {
  return curve().fromBytes(pub).isTorsionFree();
}
