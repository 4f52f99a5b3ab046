// The implementations that are chosen by platform, against each other. demo/test/crypto.test.mjs has those of browsers.

import assert from 'node:assert/strict';
import nodeCrypto from 'node:crypto';
import { test, type TestContext } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { type Bytes, concat, hex, sha256 } from '../src/util/bytes.js';
import * as exchanger from '../src/crypto/exchanger.js';
import * as kem from '../src/crypto/mlkem.js';
import { symmetric } from '../src/crypto/symmetric.js';
import { Identity } from '../src/crypto/identity.js';
import * as nativeAES from '../src/node/aes.js';
import * as nativeSignatures from '../src/node/signatures.js';
import * as portableAES from '../src/util/aes.js';
import * as portableSignatures from '../src/util/signatures.js';
import * as native from '../src/node/primitives.js';
import * as portable from '../src/util/primitives.js';
import { Recent } from '../src/util/recent.js';
import { seeded } from './seeded.js';
import { compareXWing } from './xwingchecks.js';

function seededBytes(t: TestContext): (length: number) => Bytes {
  const below = seeded(t);
  return (length) => Uint8Array.from({ length }, () => below(256));
}

test("X-Wing has the results of noble's, and rejects the same keys and encapsulations", async (t) => {
  const { got, want } = await compareXWing(seededBytes(t)(32));
  assert.deepEqual(got, want);
  for (const outcome of ['accepted', 'malformed', 'unopened']) assert.ok(want.includes(outcome), outcome);
});

test("Node's ML-KEM is used if there is one", async () => {
  assert.equal(await kem.mlkem(), 'encapsulate' in nodeCrypto ? kem.inNode : kem.inJavaScript);
});

test("Node's X25519 agrees with WebCrypto's", async (t) => {
  const secret = seededBytes(t)(32);
  const [inNode, inWebCrypto, peer] = await Promise.all([exchanger.inNode(secret), exchanger.inWebCrypto(secret), exchanger.inNode()]);
  assert.deepEqual(inNode.public, inWebCrypto.public);
  assert.equal(hex(await peer.exchange(inNode.public)), hex(await inWebCrypto.exchange(peer.public)));
});

test('Node.js gets its own primitives, which have the names and types of the portable ones', () => {
  assert.deepEqual(Object.keys(native satisfies typeof portable), Object.keys(portable));
  assert.equal(sha256, native.sha256);
  assert.deepEqual(Object.keys(nativeAES satisfies typeof portableAES), Object.keys(portableAES));
  assert.deepEqual(Object.keys(nativeSignatures satisfies typeof portableSignatures), Object.keys(portableSignatures));
});

test("Node's base64 and SHA-256 agree with the portable ones, also on a part of a buffer", async (t) => {
  const bytes = seededBytes(t);
  for (const size of [0, 1, 2, 3, 64, 20_000]) {
    const b = bytes(size + 2).subarray(1, -1);
    const [text, digest] = [portable.base64(b), await portable.sha256(b)];
    for (const variant of [native, portable]) {
      assert.equal(variant.base64(b), text);
      assert.deepEqual(variant.fromBase64(text), b);
      assert.equal(variant.fromBase64(text)!.buffer.byteLength, size, 'it shares no buffer');
      assert.deepEqual([await variant.sha256(b), variant.sha256Sync(b)], [digest, digest]);
      const hash = variant.createSHA256();
      hash.update(b.subarray(0, 1));
      hash.update(b.subarray(1));
      assert.deepEqual(concat(hash.digest()), digest);
    }
  }
});

test('both variants accept only canonical base64', (t) => {
  const invalid = ['QQ', 'QQ=', 'QR==', 'QQ==\n', ' QQ==', 'QQ==QQ==', '-_-_', '=', 'QUJ\u0143', null, 1234, ['QQ==']];
  for (const text of invalid as string[]) {
    assert.deepEqual([native.fromBase64(text), portable.fromBase64(text)], [undefined, undefined], text);
  }
  const below = seeded(t);
  const alphabet = 'AQgw9+/-_= \n\u0141';
  for (let i = 0; i < 5000; i++) {
    const text = Array.from({ length: below(9) }, () => alphabet[below(alphabet.length)]).join('');
    assert.deepEqual(native.fromBase64(text), portable.fromBase64(text), text);
  }
});

test("Node's HMAC and AES-GCM agree with the portable ones, and both reject altered or truncated ciphertexts", async (t) => {
  const bytes = seededBytes(t);
  for (const size of [0, 1, 16, 1000]) {
    const [raw, nonce, text] = [bytes(32), bytes(12), bytes(size)];
    const aad = size === 1 ? undefined : bytes(size);
    assert.deepEqual(native.hmac(text, raw), portable.hmac(text, raw));
    const inWebCrypto = t.mock.method(crypto.subtle, 'encrypt');
    const sealed = await symmetric.encrypt(raw, nonce, text, aad);
    assert.equal(inWebCrypto.mock.callCount(), 0);
    inWebCrypto.mock.restore();
    const keys = [await nativeAES.importAES(raw), await portableAES.importAES(raw)];
    raw.fill(0);
    for (const key of keys) {
      const reused = text.slice();
      const parts = key.encrypt(nonce, reused, aad);
      reused.fill(0);
      assert.deepEqual(concat(...(await parts)), sealed);
      const opened = await key.decrypt(nonce, sealed, aad);
      assert.deepEqual([opened, opened.buffer.byteLength], [text, size]);
      await assert.rejects(key.decrypt(nonce, sealed, bytes(3)));
      await assert.rejects(key.decrypt(nonce, sealed.map((x, i) => (i === 0 ? x ^ 1 : x)), aad));
      for (let cut = 1; cut <= 16; cut++) await assert.rejects(key.decrypt(nonce, sealed.slice(0, -cut), aad));
    }
  }
});

test("Node signs and verifies on its thread until a turn's time is used up, and then alike in WebCrypto", async (t) => {
  const bytes = seededBytes(t);
  const identity = await Identity.fromSeed(bytes(32));
  const msg = bytes(100);
  const want = await portableSignatures.sign(identity.toKeys().signing, msg);
  await setImmediate();
  let now = 0;
  t.mock.method(performance, 'now', () => (now += 2)); // so three calls use up the time
  const inPool = [t.mock.method(crypto.subtle, 'sign'), t.mock.method(crypto.subtle, 'verify')];
  const counts = () => inPool.map((method) => method.mock.callCount());

  for (const sig of await Promise.all(Array.from({ length: 5 }, () => identity.sign(msg)))) assert.deepEqual(sig, want);
  assert.deepEqual(counts(), [2, 0]);
  await setImmediate();
  const verify = await nativeSignatures.importVerifier(identity.public);
  const verdicts = await Promise.all([0, 1, 0, 1, 0].map((cut) => verify(msg.subarray(cut), want)));
  assert.deepEqual([verdicts, counts()], [[true, false, true, false, true], [2, 2]]);
});

test('Recent forgets the least recently used value, and remembers no failure', () => {
  const recent = new Recent<string, number>(2);
  let made = 0;
  const get = (key: string) => recent.get(key, () => ++made);
  assert.throws(() => recent.get('a', () => assert.fail()));
  assert.deepEqual([...'abacab'].map(get), [1, 2, 1, 3, 1, 4]);
});
