// The implementation of '#signatures' for Node.js. WebCrypto passes each call to the thread pool, which costs about as much as a
// signature. So calls run on this thread until they have used their share of a turn of the event loop. Only further calls go to
// the thread pool.

import { Buffer } from 'node:buffer';
import { createPrivateKey, createPublicKey, type KeyObject, sign as signSync, verify } from 'node:crypto';
import { setImmediate } from 'node:timers';
import { encodePKCS8 } from '../crypto/x25519.js';
import { base64url, type Bytes, fromBase64url } from '../util/bytes.js';
import * as inWebCrypto from '../util/signatures.js';

const share = 5; // ms
let spent: number | undefined; // the ms spent in this turn of the event loop

function hasTime(): boolean {
  return (spent ?? 0) < share;
}

function timed<T>(f: () => T): T {
  if (spent === undefined) setImmediate(() => (spent = undefined));
  spent ??= 0;
  const start = performance.now();
  const result = f();
  spent += performance.now() - start;
  return result;
}

/** Node's crypto module is not meant to take a key that is not extractable, so it gets a copy of each key. */
const copies = new WeakMap<CryptoKey, KeyObject>();

export function prepareToSign(key: CryptoKey, seed: Bytes): void {
  const encoded = encodePKCS8('Ed25519', seed);
  copies.set(key, createPrivateKey({ key: Buffer.from(encoded.buffer), format: 'der', type: 'pkcs8' }));
  encoded.fill(0);
}

export async function sign(key: CryptoKey, msg: Bytes): Promise<Bytes> {
  const copy = copies.get(key);
  if (copy === undefined || !hasTime()) return inWebCrypto.sign(key, msg);
  return new Uint8Array(timed(() => signSync(null, msg, copy)));
}

export async function importVerifier(pub: Bytes): Promise<inWebCrypto.Verifier> {
  const x = base64url(pub);
  const key = createPublicKey({ format: 'jwk', key: { kty: 'OKP', crv: 'Ed25519', x } });
  let inPool: Promise<inWebCrypto.Verifier> | undefined;
  return async (msg, sig) => {
    if (hasTime()) return timed(() => verify(null, msg, key, sig));
    inPool ??= inWebCrypto.importVerifier(fromBase64url(x)!);
    return (await inPool)(msg, sig);
  };
}
