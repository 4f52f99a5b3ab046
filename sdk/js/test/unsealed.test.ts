// Unsealed letters, which any relay can forge and which MERK-BREP sends in any size.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { concat, isZero, utf8 } from '../src/util/bytes.js';
import { keyBytes, newID } from '../src/crypto/identity.js';
import { derivedSealKey, seal } from '../src/crypto/seal.js';
import { openSigned, signContent } from '../src/crypto/signed.js';
import { Identity } from '../src/index.js';
import { Flag, Type } from '../src/wire/frame.js';
import { collect, withFakeRelay } from './helpers.js';

test('a forgery does not hide the sealed letter with its id', { timeout: 60_000 }, async (t) => {
  const { relay, client } = await withFakeRelay(t);
  const messages = collect(client, 'message');
  await client.connect();
  const conn = await relay.conn();
  const [from, id, to] = [await Identity.generate(), newID(), keyBytes(client.key)];
  for (const n of [0, 1]) {
    conn.send(Type.data, { id, sender: from.public, payload: concat(to, utf8('forged')) });
    await conn.frame(Type.ack, n);
  }
  conn.send(Type.sealed, { id, sender: from.public, ...(await seal(from, derivedSealKey(to), id, { type: 1, data: utf8('genuine') })) });
  await conn.frame(Type.ack, 2);
  assert.deepEqual(messages.map((m) => new TextDecoder().decode(m.bytes)), ['forged', 'genuine']);
});

test('a letter over 4 MiB is received', { timeout: 60_000 }, async (t) => {
  const { relay, client } = await withFakeRelay(t);
  const messages = collect(client, 'message');
  await client.connect();
  const conn = await relay.conn();
  conn.send(Type.data, { id: newID(), sender: (await Identity.generate()).public, payload: concat(keyBytes(client.key), new Uint8Array(5 << 20)) });
  await conn.frame(Type.ack, 0);
  assert.deepEqual(messages.map((m) => m.bytes.length), [5 << 20]);
});

test('only sealed ids are marked, and no substitute gets a receipt for one', { timeout: 60_000 }, async (t) => {
  const { relay, client } = await withFakeRelay(t);
  client.on('message', () => undefined);
  await client.connect();
  const conn = await relay.conn();
  const peer = await Identity.generate();
  await client.send(peer.key, 'sealed', { until: 'queued' });
  await client.send(peer.key, 'signed', { until: 'queued', protection: 'signed' });
  const ids = [(await conn.frame(Type.sealed)).id, (await conn.frame(Type.signedData)).id];
  assert.deepEqual(ids.map((id) => Buffer.from(id.subarray(12)).toString() === 'seal'), [true, false]);
  for (const [n, id] of ids.entries()) {
    conn.send(Type.data, { id, flags: Flag.receipt, sender: peer.public, payload: keyBytes(client.key) });
    assert.equal(isZero((await conn.frame(Type.ack, n)).payload.subarray(48)), n === 0);
  }
});

test('signed content is never one of our own statements', async () => {
  const [from, to] = [await Identity.generate(), await Identity.generate()];
  const raw = (text: string) => ({ type: 0, data: utf8(text) });
  for (const text of ['sotto card v1\0keys', 'sotto handshake v2 client\0', `${from.key}:1700000000000`, `{"recipient":"${to.key}","blob":"x"}`]) {
    await assert.rejects(signContent(from, to.public, raw(text)), /own signed statements/);
    const embedded = concat(to.public, await from.sign(utf8(text)), utf8(text));
    await assert.rejects(openSigned(to.public, from.public, new Uint8Array(64), embedded), { code: 'bad-signature' });
  }
  await assert.rejects(signContent(from, utf8('sotto frame v1\0'.padEnd(32)), raw('x')), /recipient's key/);
  for (const text of ['x'.repeat(32), 'sotto voce\0']) await signContent(from, to.public, raw(text));
});
