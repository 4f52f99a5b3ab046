// The SDK on a WebCrypto that has the faults of WebKit on Linux. demo/test/engines runs it on the real one.

import assert from 'node:assert/strict';
import nodeCrypto, { createPublicKey } from 'node:crypto';
import { syncBuiltinESMExports } from 'node:module';
import { mock, test } from 'node:test';
import { base64url, type Bytes, hex } from '../src/util/bytes.js';
import { scalarOf } from '../src/crypto/ed25519.js';
import { Identity } from '../src/crypto/identity.js';
import { isSigned } from '../src/crypto/verify.js';
import { importPair } from '../src/crypto/x25519.js';
import { formatRecoveryKey, loadIdentity, MemoryStorage, parseRecoveryKey, saveIdentity } from '../src/index.js';
import { mixedOrderSignature, seeded, type Signed } from './enginechecks.js';

const { subtle } = crypto;

/** Makes a method of WebCrypto reject the arguments for which `fails` is true. */
function breakMethod(name: 'importKey' | 'sign' | 'verify', fails: (args: unknown[]) => boolean): void {
  const original = subtle[name];
  mock.method(subtle, name, (...args: unknown[]) =>
    (fails(args) ? Promise.reject(new Error(`${name} has failed`)) : Reflect.apply(original, subtle, args)));
}

Object.assign(Error.prototype, { line: 1 });
Object.defineProperty(globalThis, 'navigator', { value: { platform: 'MacIntel' }, configurable: true }); // a disguise
breakMethod('importKey', ([format, data]) => format === 'pkcs8' && (data as Bytes)[16] === 0);
for (const name of ['sign', 'verify'] as const) breakMethod(name, (args) => (args.at(-1) as Bytes).length > 65_000);

// In Node.js, the SDK also signs and verifies with Node's own module.
const { verify } = nodeCrypto;
for (const name of ['sign', 'verify'] as const) {
  const original = nodeCrypto[name];
  mock.method(nodeCrypto, name, (...args: unknown[]) => {
    assert.ok((args[1] as Bytes).length <= 65_000, `${name} has failed`);
    return Reflect.apply(original, nodeCrypto, args);
  });
}
syncBuiltinESMExports();

function holdsInOpenSSL({ pub, msg, sig }: Signed): boolean {
  return verify(null, msg, createPublicKey({ format: 'jwk', key: { kty: 'OKP', crv: 'Ed25519', x: base64url(pub) } }), sig);
}

const long = seeded('message', 100_000);

test('a stored identity signs a long message, and only that message verifies', async () => {
  for (const extractable of [false, true]) {
    const storage = new MemoryStorage();
    await saveIdentity(storage, await Identity.fromSeed(seeded('stored', 32), { extractable }));
    const identity = (await loadIdentity(storage))!;
    const sig = await identity.sign(long);
    assert.ok(holdsInOpenSSL({ pub: identity.public, msg: long, sig }));
    assert.ok(await isSigned(identity.public, long, sig));
    assert.ok(!(await isSigned(identity.public, long.subarray(1), sig)));
  }
});

test('an identity signs whose X25519 key an earlier release stored with its lowest bit set', async () => {
  const seed = seeded('earlier', 32);
  const scalar = await scalarOf(seed);
  scalar[0]! |= 1;
  const keys = (await Identity.fromSeed(seed, { extractable: true })).toKeys();
  const identity = Identity.fromKeys({ ...keys, derived: (await importPair('X25519', scalar, true)).private });
  assert.ok(holdsInOpenSSL({ pub: identity.public, msg: long, sig: await identity.sign(long) }));
});

test('signatures with points of mixed order are judged as OpenSSL and Go judge them', async () => {
  const verdicts = new Set<boolean>();
  for (let i = 0; i < 24; i++) {
    const signed = mixedOrderSignature(`mixed ${i}`, 66_000);
    verdicts.add(holdsInOpenSSL(signed));
    assert.equal(await isSigned(signed.pub, signed.msg, signed.sig), holdsInOpenSSL(signed), `case ${i}`);
  }
  assert.equal(verdicts.size, 2);
});

test('keys that begin with zero are restored from a recovery key and from a file', async () => {
  const [seed, separate] = [seeded('seed', 32).fill(0, 0, 2), seeded('separate', 32).fill(0, 0, 1)];
  const identity = await Identity.fromSeed(seed, { extractable: true });
  assert.ok(holdsInOpenSSL({ pub: identity.public, msg: seed, sig: await identity.sign(seed) }));
  assert.equal((await parseRecoveryKey(await formatRecoveryKey(identity))).key, identity.key);
  const file = await (await identity.withX25519(separate)).export();
  assert.ok(file.includes(hex(separate)));
  assert.equal((await Identity.import(file)).key, identity.key);
});
