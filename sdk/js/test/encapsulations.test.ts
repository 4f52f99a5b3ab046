// Letters to one recipient share a key encapsulation.

import assert from 'node:assert/strict';
import { mock, test } from 'node:test';
import { ContentType } from '../src/crypto/content.js';
import { Encapsulations } from '../src/crypto/encapsulations.js';
import { type OpenKey, openSealed, seal } from '../src/crypto/seal.js';
import { PrivateKey } from '../src/crypto/xwing.js';
import { Identity } from '../src/index.js';
import { type Bytes, hex, random, u16, utf8 } from '../src/util/bytes.js';
import { decodeFrame, Type } from '../src/wire/frame.js';
import { decodeSealed, frameToSign, ReceiptStatus } from '../src/wire/payload.js';
import { mockTime, requestIn, withFakeRelay } from './helpers.js';
import { bytes, cases } from './vectors.js';

/** Returns a function that gives the number of a letter's encapsulation, from 1. */
function numbering(cache: Encapsulations): (recipient: number, id: number) => Promise<number> {
  let made = 0;
  return async (recipient, id) => {
    const card = { owner: u16(recipient), id: new Uint8Array(8) };
    const { enc } = await cache.get(card, u16(id), async () => ({ secret: random(32), enc: u16(++made) }));
    return enc[0]! * 256 + enc[1]!;
  };
}

test('an entry ends at a repeated id, after 256 letters, and after a minute by either clock', async (t) => {
  mockTime();
  t.after(() => mock.timers.reset());
  const number = numbering(new Encapsulations());
  assert.deepEqual(await Promise.all([number(0, 0), number(0, 1), number(1, 2), number(0, 1), number(0, 0)]), [1, 1, 2, 3, 3]);
  for (let id = 2; id < 256; id++) assert.equal(await number(0, id), 3);
  assert.equal(await number(0, 256), 4);

  const now = Date.now();
  const clock = t.mock.method(Date, 'now', () => now - 60_000);
  assert.equal(await number(0, 0), 5);
  clock.mock.mockImplementation(() => now);
  assert.deepEqual([await number(0, 1), await number(0, 2)], [6, 6]);
  mock.timers.tick(60_000);
  assert.equal(await number(0, 3), 7);
  clock.mock.restore();
});

test('a full or closed cache shares nothing more, and a failure is not remembered', async () => {
  const cache = new Encapsulations();
  const number = numbering(cache);
  await assert.rejects(cache.get({ owner: u16(0), id: new Uint8Array(8) }, u16(9), () => Promise.reject(new Error('no entropy'))));
  for (let recipient = 0; recipient < 1024; recipient++) await number(recipient, 0);
  assert.notEqual(await number(1024, 0), await number(1024, 1));
  assert.equal(await number(0, 1), 1);
  cache.close();
  assert.notEqual(await number(0, 2), await number(0, 3));
});

test('the letters of sealed_shared.json open in any order, with one decapsulation', async (t) => {
  const decapsulations = t.mock.method(PrivateKey.prototype, 'decapsulate');
  const all = cases('crypto/testdata/sealed_shared.json');
  const key: OpenKey = { suite: 3, id: bytes(all[0]!.key_id), seed: bytes(all[0]!.recipient_private) };
  for (const c of all.toReversed()) {
    const f = decodeFrame(bytes(c.frame));
    const content = await openSealed(bytes(c.recipient), f.sender, f.id, f.signature, f.payload, [key]);
    assert.equal(hex(content.data), c.content);
  }
  assert.equal(decapsulations.mock.callCount(), 1);
});

test('a damaged letter fails in the same way whether or not its secret is remembered', async () => {
  const [from, to, seed, id] = [await Identity.generate(), await Identity.generate(), random(32), random(16)];
  const newKey = (): OpenKey => ({ suite: 3, id: new Uint8Array(8).fill(1), seed, reused: true });
  const sealKey = { owner: to.public, suite: 3, id: newKey().id, public: (await PrivateKey.fromSeed(seed)).public } as const;
  const { payload } = await seal(from, sealKey, id, { type: ContentType.text, data: utf8('letter') });
  const result = async (key: OpenKey, changed: Bytes): Promise<string> => {
    const signature = await from.sign(frameToSign(Type.sealed, id, changed));
    return openSealed(to.public, from.public, id, signature, changed, [key]).then((c) => hex(c.data), (err: Error) => err.message);
  };
  const warm = newKey();
  assert.equal(await result(warm, payload), hex(utf8('letter')));
  for (const keyID of [1, 2]) { // the second is that of a reissued card
    for (const at of [41, 600, 41 + 1119, payload.length - 1]) {
      const damaged = payload.slice().fill(keyID, 33, 41);
      damaged[at]! ^= 1;
      assert.equal(await result(warm, damaged), await result(newKey(), damaged), `byte ${at}`);
    }
  }
});

test('only the letters with random ids, and those of one batch, share an encapsulation', async (t) => {
  const seen: string[] = [];
  let names = '';
  const { relay, client } = await withFakeRelay(t, {
    onFrame(f, conn) {
      if (requestIn(f).t === 'capabilities') conn.respond(f, {});
      if (f.type !== Type.sealed) return;
      const { suite, enc } = decodeSealed(f.payload);
      if (suite === 3 && !seen.includes(hex(enc))) seen.push(hex(enc));
      if (suite === 3) names += String.fromCharCode(97 + seen.indexOf(hex(enc)));
      conn.receipt(f.id, ReceiptStatus.stored);
    },
  });
  const recipient = await relay.client();
  t.after(() => recipient.close());
  await Promise.all([client.connect(), recipient.connect()]);
  const to = recipient.key;
  const take = async (work: Promise<unknown>): Promise<string> => {
    await work;
    await client.flush();
    const taken = names;
    names = '';
    return taken;
  };
  const batch = (...keys: (string | undefined)[]) => client.sendBatch(keys.map((idempotencyKey) => ({ to, body: 'x', idempotencyKey })));

  assert.equal(await take(Promise.all([client.send(to, 'x'), client.send(to, 'x', { quiet: true })])), 'aa');
  assert.equal(await take(Promise.all(['1', '2'].map((idempotencyKey) => client.send(to, 'x', { idempotencyKey })))), 'bc');
  assert.equal(await take(batch('3', undefined, '4')), 'dad');
  assert.match(await take(batch('5', 'twice', '6', 'twice')), /^efeg?$/); // the second with one key may join the first
  const before = seen.length;
  const aboutGroups = await take(client.invite(await client.createGroup(), to));
  assert.ok(aboutGroups.length > 0);
  assert.equal(seen.length, before + aboutGroups.length);
});
