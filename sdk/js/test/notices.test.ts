// What a client answers to mail that it cannot read, and which notices it acts on.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as wait } from 'node:timers/promises';
import { type Bytes, concat, u16, utf8 } from '../src/util/bytes.js';
import { type Card, newCard, newCardSecret } from '../src/crypto/card.js';
import type { Content } from '../src/crypto/content.js';
import { encrypt } from '../src/crypto/encrypted.js';
import { keyBytes, newID } from '../src/crypto/identity.js';
import { encodeNotice } from '../src/crypto/notice.js';
import { derivedSealKey, seal } from '../src/crypto/seal.js';
import { Identity } from '../src/index.js';
import { Flag, type Frame, newFrame, Type } from '../src/wire/frame.js';
import { frameToSign, ReceiptStatus } from '../src/wire/payload.js';
import { collect, Disk, requestIn, withFakeRelay } from './helpers.js';
import { until } from './relay.js';

const cardOf = (of: Identity, serial: bigint) => newCard(of, serial, Date.now(), Date.now() + 3_600_000, newCardSecret());
const unreadable = (id: Bytes, card: Card) => encodeNotice({ reason: 'unreadable', id, card: card.encoded });
const text = { type: 1, data: utf8('x') };

async function sealed(from: Identity, to: string, content: Content): Promise<Frame> {
  const id = newID();
  return newFrame(Type.sealed, { id, sender: from.public, ...(await seal(from, derivedSealKey(keyBytes(to)), id, content)) });
}

test('authentic mail of an unknown suite, content type or X25519 key is skipped', async (t) => {
  const { relay, client } = await withFakeRelay(t);
  const told = collect(client, 'unreadable');
  await client.connect();
  const [conn, bob] = [await relay.conn(), await Identity.generate()];
  const suite = await sealed(bob, client.key, text);
  suite.payload[32] = 9;
  suite.signature = await bob.sign(frameToSign(Type.sealed, suite.id, suite.payload));
  const key = newFrame(Type.encryptedData, { id: newID(), sender: bob.public, ...(await encrypt(bob, keyBytes(client.key), bob.x25519.public, text)) });
  for (const [n, f] of [suite, await sealed(bob, client.key, { ...text, type: 99 }), key].entries()) {
    conn.send(f.type, f);
    await until(() => told.length > n);
    assert.deepEqual((await conn.frame(Type.skip, n)).payload, concat(f.sender, f.id));
  }
  await client.close();
  assert.ok(!conn.got.some((f) => f.type === Type.ack));
});

test('a message is resealed only on its recipient\'s notice, to a newer card, once', async (t) => {
  const { relay, client } = await withFakeRelay(t);
  const failures = collect(client, 'refused');
  const [bob, eve] = [await Identity.generate(), await Identity.generate()];
  relay.cards.set(bob.key, (await cardOf(bob, 5n)).encoded);
  await client.connect();
  const conn = await relay.conn();
  const frames = (type: number) => conn.got.filter((f) => f.type === type);
  const tell = async (from: Identity, about: Frame, card: Card) => {
    const acks = frames(Type.ack).length;
    conn.send(Type.sealed, await sealed(from, client.key, unreadable(about.id, card)));
    await conn.frame(Type.ack, acks);
  };
  for (let n = 0; n < 3; n++) {
    await client.send(bob.key, 'x', { until: 'queued' });
    conn.receipt((await conn.frame(Type.sealed, n)).id, 2);
  }
  const [first, second, third] = frames(Type.sealed);
  await tell(eve, first, await cardOf(eve, 9n));
  await tell(bob, second, await cardOf(eve, 9n));
  await tell(bob, third, await cardOf(bob, 4n));
  const newer = await cardOf(bob, 6n);
  void conn.frame(Type.sealed, 3).then((resealed) => conn.receipt(resealed.id, 2));
  await tell(bob, first, newer);
  await tell(bob, first, newer);
  await tell(bob, { ...first, id: newID() }, newer);
  assert.deepEqual(
    frames(Type.sealed).slice(3).map((f) => [f.id, f.flags, f.payload.slice(32, 41)]),
    [[first.id, Flag.receipt | Flag.storeFirst, concat(Uint8Array.of(3), newer.id)]],
  );
  assert.deepEqual(failures.map((f) => f.error.code), ['unknown-key', 'unknown-key', 'unknown-key']);
});

test('the refusal of a resealed copy is no eviction if the earlier frame had no receipt', async (t) => {
  const { relay, client } = await withFakeRelay(t);
  const bob = await Identity.generate();
  relay.cards.set(bob.key, (await cardOf(bob, 5n)).encoded);
  await client.connect();
  const conn = await relay.conn();
  const failures = collect(client, 'refused');
  await client.send(bob.key, 'x', { until: 'queued' });
  const { id } = await conn.frame(Type.sealed);
  conn.send(Type.sealed, await sealed(bob, client.key, unreadable(id, await cardOf(bob, 6n))));
  for (const n of [1, 2]) {
    await until(() => conn.got.filter((f) => f.type === Type.sealed).length > n);
    conn.receipt(id, ReceiptStatus.stored);
    conn.receipt(id, ReceiptStatus.refused, u16(10)); // inbox-full
  }
  await until(() => failures.length > 0);
  assert.deepEqual(failures.map((f) => f.error.code), ['inbox-full'], 'the second time, it was evicted');
});

test('a secondary client that the relay has not confirmed leaves letters alone', async (t) => {
  const { relay, client } = await withFakeRelay(t, {}, { secondary: true });
  const letters = collect(client, 'message');
  await client.connect();
  const [conn, bob] = [await relay.conn(), await Identity.generate()];
  conn.send(Type.sealed, await sealed(bob, client.key, text));
  await conn.frame(Type.skip);
  client.send(bob.key, 'x', { until: 'stored' }).catch(() => {});
  assert.equal((await conn.frame(Type.sealed)).flags, Flag.receipt | Flag.storeFirst);
  assert.deepEqual(letters, []);
});

test('the sender hears of an unreadable letter only when the relay has the card for resealing', async (t) => {
  let isFailing = true;
  const { relay, client } = await withFakeRelay(t, {
    onFrame: (f, conn) => {
      if (!isFailing || requestIn(f).t !== 'put_card') return false;
      conn.respond(f, { ok: false, code: 'internal' });
      return true;
    },
  });
  const told = collect(client, 'unreadable');
  collect(client, 'error');
  await client.connect();
  const [conn, bob] = [await relay.conn(), await Identity.generate()];
  const letter = await sealed(bob, client.key, text);
  letter.payload[33]! ^= 1; // This is in the id of the key.
  letter.signature = await bob.sign(frameToSign(Type.sealed, letter.id, letter.payload));
  conn.send(Type.sealed, letter);
  await until(() => told.length > 0);
  isFailing = false;
  await conn.frame(Type.sealed);
  assert.ok(relay.cards.has(client.key));
});

test('the card is published with stored_files', async (t) => {
  const { relay, client } = await withFakeRelay(t);
  await client.connect();
  assert.equal(requestIn(await (await relay.conn()).request('put_card')).stored_files, true);
});

test('no file is stored for a recipient whose card lacks stored_files', async (t) => {
  const { relay, client } = await withFakeRelay(t);
  const [older, unknown] = [await Identity.generate(), await Identity.generate()];
  relay.cards.set(older.key, (await cardOf(older, 1n)).encoded);
  await client.connect();
  const conn = await relay.conn();
  conn.respond(await conn.request('capabilities'), { time: Date.now() });
  for (const [n, to] of [older, unknown].entries()) {
    client.sendFile(to.key, new Blob(['x']), { name: 'x' }).catch(() => {});
    assert.equal((await conn.frame(Type.sealed, n)).flags & Flag.storeFirst, to === older ? 0 : Flag.storeFirst);
  }
});

test('a notice is acknowledged only after the receipt for the resealed message, even across a restart', async (t) => {
  const [owner, bob] = [{ identity: await Identity.generate(), storage: new Disk() }, await Identity.generate()];
  const { relay, client } = await withFakeRelay(t, {}, owner);
  await client.connect();
  const first = await relay.conn();
  await client.send(bob.key, 'x', { until: 'queued' });
  const { id } = await first.frame(Type.sealed);
  first.receipt(id, 2);
  const notice = await sealed(bob, client.key, unreadable(id, await cardOf(bob, 1n)));
  first.send(Type.sealed, notice);
  await first.frame(Type.sealed, 1);
  await wait(50);
  await client.close();

  const restarted = await relay.client(owner);
  t.after(() => restarted.close());
  const failures = collect(restarted, 'refused');
  await restarted.connect();
  const second = await relay.conn(1);
  second.send(Type.sealed, notice);
  assert.equal((await second.frame(Type.sealed)).flags, Flag.receipt | Flag.storeFirst);
  await wait(50);
  assert.ok(![...first.got, ...second.got].some((f) => f.type === Type.ack));
  second.receipt(id, 2);
  await second.frame(Type.ack);
  assert.deepEqual(failures, []);
});

test('a repeated notice of discarding is reported again', async (t) => {
  const { relay, client } = await withFakeRelay(t);
  const failures = collect(client, 'refused');
  await client.connect();
  const conn = await relay.conn();
  const notice = await sealed(await Identity.generate(), client.key, encodeNotice({ reason: 'discarded', id: newID() }));
  for (let n = 0; n < 2; n++) {
    conn.send(Type.sealed, notice);
    await conn.frame(Type.ack, n);
  }
  assert.equal(failures.length, 2);
});
