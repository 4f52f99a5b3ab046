// Letter keys and receipt tokens.

import assert from 'node:assert/strict';
import { mock, test } from 'node:test';
import { type Card, decodeCard, newCard, newCardSecret, openKeysOf } from '../src/crypto/card.js';
import { ContentType } from '../src/crypto/content.js';
import { LetterKeys } from '../src/crypto/letterkeys.js';
import { type OpenKey, openSealed } from '../src/crypto/seal.js';
import { PrivateKey } from '../src/crypto/xwing.js';
import { Identity, type SottoError } from '../src/index.js';
import { type Bytes, concat, fromHex, hex, random, u16, u64, utf8 } from '../src/util/bytes.js';
import { decodeFrame, Flag, Type } from '../src/wire/frame.js';
import { ackToSign, decodeSealed, frameToSign, ReceiptStatus } from '../src/wire/payload.js';
import { collect, mockTime, requestIn, settled, withFakeRelay } from './helpers.js';
import { bytes, cases } from './vectors.js';

const content = { type: ContentType.text, data: utf8('letter') };

async function correspondence() {
  const [from, to, secret] = [await Identity.generate(), await Identity.generate(), newCardSecret()];
  const card = await newCard(to, 1n, 0, 1, secret);
  const letters = new LetterKeys(from);
  const seen: string[] = [];
  /** Returns the number of the next letter's key, from 1. */
  const nextKey = async (recipient: Card = card): Promise<number> => {
    const enc = hex(decodeSealed((await letters.seal(recipient, random(16), content)).payload).enc);
    return seen.includes(enc) ? seen.indexOf(enc) + 1 : seen.push(enc);
  };
  return { from, to, card, letters, nextKey, coldKeys: () => openKeysOf(card, secret) };
}

test('a key ends after 256 letters, after a minute by either clock, and when it is closed', async (t) => {
  mockTime();
  t.after(() => mock.timers.reset());
  const { letters, nextKey } = await correspondence();
  assert.deepEqual(await Promise.all([nextKey(), nextKey()]), [1, 1]);
  for (let i = 2; i < 256; i++) assert.equal(await nextKey(), 1);
  assert.equal(await nextKey(), 2);

  const now = Date.now();
  const clock = t.mock.method(Date, 'now', () => now - 60_000);
  assert.equal(await nextKey(), 3);
  clock.mock.mockImplementation(() => now);
  assert.deepEqual([await nextKey(), await nextKey()], [4, 4]);
  mock.timers.tick(60_000);
  assert.equal(await nextKey(), 5);
  clock.mock.restore();
  letters.close();
  assert.deepEqual([await nextKey(), await nextKey()], [6, 7]);
});

test('a sender keeps 1,024 keys, and no failed exchange', async (t) => {
  const { card, letters, nextKey } = await correspondence();
  t.after(() => letters.close());
  await assert.rejects(nextKey({ ...card, xwing: new Uint8Array(1216).fill(255) }), { code: 'malformed' });
  for (let i = 0; i < 1023; i++) await letters.seal({ ...card, id: u64(BigInt(i)) }, random(16), content);
  assert.deepEqual([await nextKey(), await nextKey()], [1, 1]);
  const further = { ...card, id: u16(0) };
  assert.deepEqual([await nextKey(further), await nextKey(further)], [2, 3]);
});

test('a repeated id gets another nonce', async () => {
  const { card, letters } = await correspondence();
  const id = random(16);
  const nonce = async () => hex(decodeSealed((await letters.seal(card, id, content)).payload).ciphertext.subarray(0, 12));
  assert.notEqual(await nonce(), await nonce());
});

test('the letters of letter_keys.json open in any order, with one decapsulation', async (t) => {
  const decapsulations = t.mock.method(PrivateKey.prototype, 'decapsulate');
  const all = cases('crypto/testdata/letter_keys.json');
  const card = await decodeCard(bytes(all[0]!.card));
  assert.equal(hex(card.letterKeyID), all[0]!.key_id);
  const key: OpenKey = { suite: 3, id: card.id, letterKeyID: card.letterKeyID, seed: bytes(all[0]!.recipient_private) };
  for (const c of all.toReversed()) {
    const f = decodeFrame(bytes(c.frame));
    const { data, token } = await openSealed(card.identity, f.sender, f.id, f.signature, f.payload, [key]);
    assert.deepEqual([hex(data), hex(token!)], [c.content, c.token]);
    const { tokens } = new LetterKeys(await Identity.fromSeed(bytes(c.sender_seed)));
    assert.deepEqual(await tokens.derive(card.identity, f.id), token);
  }
  assert.equal(decapsulations.mock.callCount(), 1);
});

test('the letters that 0536fc56 has sealed with one encapsulation open', async () => {
  for (const c of cases('crypto/testdata/sealed_shared.json')) {
    const f = decodeFrame(bytes(c.frame));
    const key: OpenKey = { suite: 3, id: bytes(c.key_id), seed: bytes(c.recipient_private) };
    assert.equal(hex((await openSealed(bytes(c.recipient), f.sender, f.id, f.signature, f.payload, [key])).data), c.content);
  }
});

test('a letter that is damaged or signed by another is refused, whether or not its key is remembered', async () => {
  const { from, to, card, letters, coldKeys } = await correspondence();
  const id = random(16);
  const { payload } = await letters.seal(card, id, content);
  const result = async (keys: OpenKey[], changed: Bytes, signer = from, as = id): Promise<string> => {
    const signature = await signer.sign(frameToSign(Type.sealed, as, changed));
    return openSealed(to.public, signer.public, as, signature, changed, keys).then(() => 'opened', (err: SottoError) => err.code);
  };
  for (const reused of [false, true]) {
    const cold = async () => (await coldKeys()).map((key) => ({ ...key, reused }));
    const warm = await cold();
    assert.equal(await result(warm, payload), 'opened');
    assert.equal(await result(warm, payload, await Identity.generate()), 'unopened');
    assert.equal(await result(warm, payload, from, random(16)), 'unopened');
    for (const at of [0, 32, 33, 41, 600, 1160, 1161, 1173, payload.length - 17, payload.length - 1]) {
      const damaged = payload.slice();
      damaged[at]! ^= 1;
      assert.notEqual(await result(warm, damaged), 'opened', `byte ${at}`);
      assert.equal(await result(warm, damaged), await result(await cold(), damaged), `byte ${at}`);
    }
  }
});

test("only the application's letters have a letter key", async (t) => {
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

  assert.equal(await take(Promise.all([client.send(to, 'x'), client.send(to, 'x', { idempotencyKey: '1' })])), 'aa');
  assert.equal(await take(client.sendBatch([{ to, body: 'x' }, { to, body: 'x', idempotencyKey: '2' }])), 'aa');
  const aboutGroups = await take(client.invite(await client.createGroup(), to));
  assert.match(aboutGroups, /^bc?d?$/);
});

test('a token confirms only its own letter', async (t) => {
  const identity = await Identity.generate();
  const { relay, client } = await withFakeRelay(t, {}, { identity });
  const errors = collect(client, 'error');
  await client.connect();
  const [bob, conn] = [await Identity.generate(), await relay.conn()];
  const tokens = new LetterKeys(identity).tokens;
  const read = client.send(bob.key, 'x', { until: 'read' });
  const { id } = await conn.frame(Type.sealed);
  const token = await tokens.derive(bob.public, id);
  for (const wrong of [concat(await tokens.derive(bob.public, random(16)), new Uint8Array(48)), concat(token, random(48))]) {
    conn.receipt(id, ReceiptStatus.acknowledged, bob.public, wrong);
  }
  await settled(() => errors.length === 2);
  assert.deepEqual(errors.map((err) => (err as SottoError).code), ['bad-signature', 'bad-signature']);
  conn.receipt(id, ReceiptStatus.acknowledged, bob.public, token, new Uint8Array(48));
  assert.equal((await read).status, 'read');
});

test("the read receipt of an earlier client's letter answers its repeat, unless it is forged", async (t) => {
  const [identity, bob] = [await Identity.generate(), await Identity.generate()];
  const earlier = await withFakeRelay(t, {}, { identity });
  await earlier.client.connect();
  const queue = (idempotencyKey: string) => earlier.client.send(bob.key, 'x', { idempotencyKey, until: 'queued' });
  const [read, forged] = [fromHex((await queue('read')).id, 16)!, fromHex((await queue('forged')).id, 16)!];

  const { relay, client } = await withFakeRelay(t, {}, { identity });
  await client.connect();
  const conn = await relay.conn();
  const token = await new LetterKeys(identity).tokens.derive(bob.public, read);
  for (const id of [read, forged]) conn.receipt(id, ReceiptStatus.acknowledged, bob.public, token, new Uint8Array(48));
  await conn.seen();
  const repeat = async (idempotencyKey: string) => (await client.send(bob.key, 'x', { idempotencyKey, until: 'queued' })).status;
  assert.deepEqual([await repeat('read'), await repeat('forged')], ['read', 'queued']);
});

for (const receiptTokens of [true, false]) {
  test(`a recipient ${receiptTokens ? 'returns the token if the relay offers that' : 'signs otherwise'}`, async (t) => {
    const identity = await Identity.generate();
    const { relay, client } = await withFakeRelay(t, { receiptTokens }, { identity });
    collect(client, 'message');
    await client.connect();
    const [alice, conn, id] = [await Identity.generate(), await relay.conn(), concat(random(12), utf8('seal'))];
    const letters = new LetterKeys(alice);
    const card = await decodeCard(relay.cards.get(client.key)!);
    conn.send(Type.sealed, { flags: Flag.receipt, id, sender: alice.public, ...(await letters.seal(card, id, content)) });
    const proof = receiptTokens
      ? concat(await letters.tokens.derive(card.identity, id), new Uint8Array(48))
      : await identity.sign(ackToSign(alice.public, id));
    assert.deepEqual((await conn.frame(Type.ack)).payload, concat(alice.public, id, proof));
  });
}
