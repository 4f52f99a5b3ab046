// The one place that verifies signatures. WebCrypto's engines differ in what they
// make of small-order and non-canonical keys and points, with which anybody can make
// signatures that hold (spec brep.md, "Keys"). So those are refused here first.

import { importVerifier, type Verifier } from '#signatures';
import { type Bytes, hex } from '../util/bytes.js';
import { SottoError } from '../errors.js';
import { Recent } from '../util/recent.js';
import { isReducedScalar, isStrictKey, isStrictPoint } from './curve.js';
import { hasPrimeOrder, verifyInScript } from './ed25519.js';
import { longestForLibgcrypt, mayBeLibgcrypt } from './libgcrypt.js';

/** A key that has passed the check. It is imported when it first verifies a signature. */
interface CheckedKey {
  imported?: Verifier;
  hasPrimeOrder?: boolean;
}

const checkedKeys = new Recent<string, CheckedKey>(1024);

function checked(pub: Uint8Array): CheckedKey {
  return checkedKeys.get(hex(pub), () => {
    if (!isStrictKey(pub)) throw new SottoError('weak-key', 'invalid Ed25519 key; check that it was copied correctly');
    return {};
  });
}

/** Throws `weak-key` unless pub is the canonical encoding of a point of large order. */
export function checkKey(pub: Uint8Array): void {
  checked(pub);
}

/**
 * Throws unless sig is the Ed25519 signature by pub over msg: `weak-key` for a pub
 * that checkKey refuses, else `bad-signature`.
 */
export async function verify(pub: Bytes, msg: Bytes, sig: Bytes): Promise<void> {
  if (!(await holds(pub, msg, sig))) throw new SottoError('bad-signature', 'invalid signature');
}

async function holds(pub: Bytes, msg: Bytes, sig: Bytes): Promise<boolean> {
  const key = checked(pub);
  if (sig.length !== 64 || !isStrictPoint(sig.subarray(0, 32)) || !isReducedScalar(sig.subarray(32))) return false;
  if (await mayBeLibgcrypt()) {
    // It does not reduce the challenge, so for a key of mixed order it accepts other signatures than Go does.
    key.hasPrimeOrder ??= hasPrimeOrder(pub);
    if (msg.length > longestForLibgcrypt || !key.hasPrimeOrder) return verifyInScript(pub, msg, sig);
  }
  key.imported ??= await importVerifier(pub);
  return key.imported(msg, sig);
}

/** Reports whether verify would return. */
export async function isSigned(pub: Bytes, msg: Bytes, sig: Bytes): Promise<boolean> {
  return verify(pub, msg, sig).then(() => true, () => false);
}
