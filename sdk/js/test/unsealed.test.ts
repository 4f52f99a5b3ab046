// Unsealed letters, which any relay can forge and which MERK-BREP sends in any size.

import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { markID } from '../src/inbound/acks.js';
import { concat, hex, isZero, utf8 } from '../src/util/bytes.js';
import { encrypt } from '../src/crypto/encrypted.js';
import { keyBytes, newID } from '../src/crypto/identity.js';
import { derivedSealKey, seal } from '../src/crypto/seal.js';
import { openSigned, signContent } from '../src/crypto/signed.js';
import { type ClientOptions, Identity, type SottoError } from '../src/index.js';
import { Flag, Type } from '../src/wire/frame.js';
import type { Behaviour } from './fakerelay.js';
import { collect, requestIn, settled, withFakeRelay } from './helpers.js';

const alice = await Identity.generate();
const unsealedKinds = ['clear', 'unsigned', 'legacy', 'signed', 'encrypted'];

/** Sends a client one letter of each unsealed kind under Alice's key. */
async function offerAll(t: TestContext, options: Partial<ClientOptions>, behave: Behaviour = {}) {
  const identity = await Identity.generate();
  const { relay, client } = await withFakeRelay(t, behave, { ...options, identity });
  const [messages, errors] = [collect(client, 'message'), collect(client, 'error')];
  await client.connect();
  const conn = await relay.conn();
  const to = identity.public;
  const content = { type: 1, data: utf8('unlock') };
  const embedded = async (text: string) => ({ payload: concat(to, await alice.sign(utf8(text)), utf8(text)) });
  const frames = [
    [Type.data, { payload: concat(to, utf8('unlock')) }],
    [Type.signedData, await embedded('a challenge of a v1 handshake...')],
    [Type.signedData, await embedded('\x01meant for somebody else')],
    [Type.signedData, await signContent(alice, to, content)],
    [Type.encryptedData, await encrypt(alice, to, identity.x25519.public, content)],
  ] as const;
  for (const [type, fields] of frames) conn.send(type, { id: newID(), sender: alice.public, ...fields });
  await settled(() => messages.length + errors.length === frames.length);
  const count = (type: number, size: number) => conn.got.reduce((n, f) => n + (f.type === type ? f.payload.length / size : 0), 0);
  if (behave.version !== 1) await settled(() => count(Type.skip, 48) + count(Type.ack, 112) === frames.length);
  return { handed: messages.map((m) => m.protection), errors: errors as SottoError[], skipped: count(Type.skip, 48) };
}

test('unsealed letters stay at the relay, and are reported with the option that admits them', async (t) => {
  const { handed, errors, skipped } = await offerAll(t, {});
  assert.deepEqual([handed, skipped], [[], 5]);
  for (const err of errors) {
    assert.equal(err.detail, 'not-sealed');
    assert.match(err.message, /acceptUnsealed/);
  }
});

test('acceptUnsealed and a v1 session admit all, but allowLegacy alone does not', async (t) => {
  assert.deepEqual((await offerAll(t, { acceptUnsealed: true })).handed, unsealedKinds);
  assert.deepEqual((await offerAll(t, { allowLegacy: true }, { version: 1 })).handed, unsealedKinds);
  assert.deepEqual((await offerAll(t, { allowLegacy: true })).handed, []);
});

test('a configured contact admits only what it has signed or encrypted for this client', async (t) => {
  const x25519Of = (contact: string) => (key: string) => (key === contact ? alice.x25519.public : undefined);
  const { handed, skipped } = await offerAll(t, { x25519: x25519Of(alice.key) });
  assert.deepEqual([handed, skipped], [['signed', 'encrypted'], 3]);
  assert.deepEqual((await offerAll(t, { x25519: x25519Of((await Identity.generate()).key) })).handed, []);
});

test('sealedOnly deletes what other options admit', async (t) => {
  const { handed, skipped } = await offerAll(t, { sealedOnly: true, acceptUnsealed: true, x25519: () => alice.x25519.public });
  assert.deepEqual([handed, skipped], [[], 0]);
});

test('without a listener for errors, the console is told of the first unsealed letter', async (t) => {
  const warn = t.mock.method(console, 'warn', () => undefined);
  const { relay, client } = await withFakeRelay(t);
  await client.connect();
  const conn = await relay.conn();
  for (let n = 0; n < 2; n++) conn.send(Type.data, { id: newID(), sender: alice.public, payload: keyBytes(client.key) });
  await conn.frame(Type.skip, 1);
  assert.deepEqual(warn.mock.calls.map((call) => /acceptUnsealed/.test(call.arguments[0])), [true]);
});

test('a forgery shares neither the place nor the id of a sealed letter', async (t) => {
  for (const acceptUnsealed of [false, true]) {
    const { relay, client } = await withFakeRelay(t, {}, { acceptUnsealed });
    const messages = collect(client, 'message');
    collect(client, 'error');
    await client.connect();
    const conn = await relay.conn();
    const [id, to] = [markID(newID(), true), keyBytes(client.key)];
    conn.send(Type.data, { id, sender: alice.public, payload: concat(to, utf8('forged')) });
    const sealed = await seal(alice, derivedSealKey(to), id, { type: 1, data: utf8('genuine') });
    conn.send(Type.sealed, { id, sender: alice.public, ...sealed });
    await settled(() => messages.length === (acceptUnsealed ? 2 : 1));
    assert.deepEqual(messages.filter((m) => m.id === hex(id)).map((m) => m.text), ['genuine']);
  }
});

test('a sealed letter to a client of MERK-BREP is refused after one lookup', async (t) => {
  const { relay, client } = await withFakeRelay(t, {
    onFrame(f, conn) {
      const { key, legacy } = requestIn(f);
      if (key !== alice.key || !legacy) return false;
      conn.respond(f, { legacy: true });
      return true;
    },
  });
  await client.connect();
  const conn = await relay.conn();
  const refusal = { code: 'card', detail: 'legacy-recipient', message: /option x25519, or send with protection: 'signed'/ };
  await Promise.all(['one', 'two'].map((text) => assert.rejects(client.send(alice.key, text, { until: 'queued' }), refusal)));
  await client.send(alice.key, 'three', { until: 'queued', protection: 'signed' });
  await conn.frame(Type.signedData);
  assert.equal(conn.got.filter((f) => requestIn(f).key === alice.key).length, 1);
  assert.equal(conn.got.filter((f) => f.type === Type.sealed).length, 0);
});

test('a forgery does not hide the sealed letter with its id', { timeout: 60_000 }, async (t) => {
  const { relay, client } = await withFakeRelay(t, {}, { acceptUnsealed: true });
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
  const { relay, client } = await withFakeRelay(t, {}, { acceptUnsealed: true });
  const messages = collect(client, 'message');
  await client.connect();
  const conn = await relay.conn();
  conn.send(Type.data, { id: newID(), sender: (await Identity.generate()).public, payload: concat(keyBytes(client.key), new Uint8Array(5 << 20)) });
  await conn.frame(Type.ack, 0);
  assert.deepEqual(messages.map((m) => m.bytes.length), [5 << 20]);
});

test('only sealed ids are marked, and no substitute gets a receipt for one', { timeout: 60_000 }, async (t) => {
  const { relay, client } = await withFakeRelay(t, {}, { acceptUnsealed: true });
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
