// A letter is not lost or held up in silence. scenarios.test.ts has the rules that the Go client shares.

import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { ContentType } from '../src/crypto/content.js';
import { derivedSealKey, seal } from '../src/crypto/seal.js';
import { markID } from '../src/inbound/acks.js';
import { type Client, type ClientOptions, Identity, type Letter } from '../src/index.js';
import { type Bytes, hex, random, u16, u64, utf8 } from '../src/util/bytes.js';
import { Flag, Type } from '../src/wire/frame.js';
import { ReceiptStatus } from '../src/wire/payload.js';
import type { Behaviour } from './fakerelay.js';
import { collect, Disk, settled, turn, withFakeRelay } from './helpers.js';

const peer = await Identity.generate();
const codes = { replaced: 18, expired: 23 };

const storesAll: Behaviour = {
  onFrame(f, conn) {
    if (f.type === Type.sealed) conn.receipt(f.id, ReceiptStatus.stored);
  },
};

async function connected(t: TestContext, behave: Behaviour = {}, options: Partial<ClientOptions> = {}) {
  const identity = await Identity.generate();
  const { relay, client } = await withFakeRelay(t, behave, { identity, ...options });
  await client.connect();
  const conn = await relay.conn();
  const deliver = async (text: string, id = markID(random(16), true)): Promise<Bytes> => {
    const sealed = await seal(peer, derivedSealKey(identity.public), id, { type: ContentType.text, data: utf8(text) });
    conn.send(Type.sealed, { id, sender: peer.public, flags: Flag.receipt, ...sealed });
    await conn.seen();
    return id;
  };
  const sent = () => conn.got.filter((f) => f.type === Type.sealed);
  return { client, conn, deliver, sent };
}

/** Returns a function that lists what has gone to console.warn. */
function watchConsole(t: TestContext): () => string[] {
  const warn = t.mock.method(console, 'warn', () => undefined);
  return () => warn.mock.calls.map((call) => String(call.arguments[0]));
}

test('a stored letter that expires is reported once, and an unknown one is not', async (t) => {
  const { client, conn, sent } = await connected(t, storesAll);
  const refused = collect(client, 'refused');
  const { id } = await client.send(peer.key, 'job', { until: 'stored' });
  for (const expired of [random(16), sent()[0]!.id, sent()[0]!.id]) {
    conn.receipt(expired, ReceiptStatus.expired, u16(codes.expired));
  }
  await conn.seen();
  assert.deepEqual(refused.map((r) => [r.id, r.to, r.error.code]), [[id, peer.key, 'expired']]);
});

test('only a letter that has waited gets a late receipt', async (t) => {
  const { client, conn, deliver, sent } = await connected(t, storesAll, { lateReceipts: true });
  const letters = collect(client, 'message');
  await deliver('live');
  conn.send(Type.waited, { payload: u64(BigInt(Date.now() - 5000)) });
  await deliver('stored');
  await settled(() => letters.length === 2);
  await turn();
  await client.flush();
  assert.equal(sent().length, 1);
});

test('a letter gets a late receipt if it has waited only before its repeat', async (t) => {
  const { client, conn, deliver, sent } = await connected(t, storesAll, { lateReceipts: true });
  const id = await deliver('job');
  conn.send(Type.waited, { payload: u64(BigInt(Date.now() - 5000)) });
  await deliver('job', id);
  collect(client, 'message');
  await conn.frame(Type.ack);
  await client.flush();
  assert.equal(sent().length, 1);
});

test('one slow letter does not keep others from the free places of acknowledgeAfter', async (t) => {
  const { client, conn, deliver } = await connected(t);
  const finishers: (() => void)[] = [];
  client.on('message', (letter) => client.acknowledgeAfter(letter, new Promise<void>((resolve) => finishers.push(resolve))));
  for (let i = 0; i < 34; i++) await deliver('job');
  assert.equal(finishers.length, 32);
  finishers[0]!();
  await conn.frame(Type.ack);
  assert.equal(finishers.length, 33);
});

test('a sender is told once that unread letters have filled its outbox', async (t) => {
  const logged = watchConsole(t);
  const { client, conn, sent } = await connected(t, { ...storesAll, durable: false }, { pending: { messages: 2 } });
  await client.send(peer.key, 'first', { until: 'stored' });
  await client.send(peer.key, 'second', { until: 'stored' });
  assert.deepEqual(logged(), []);
  const waiting = client.sendBatch(['third', 'fourth'].map((body) => ({ to: peer.key, body })));
  await settled(() => logged().length > 0);
  for (const { id } of sent()) conn.receipt(id, ReceiptStatus.expired, u16(codes.expired));
  await waiting;
  await client.flush();
  const errors = collect(client, 'error');
  await assert.rejects(client.send(peer.key, 'fifth', { deadline: new Date(Date.now() + 50) }), { detail: 'deadline' });
  assert.deepEqual(errors, []);
  assert.equal(logged().length, 1);
  assert.match(logged()[0]!, /the option pending/);
});

test('an outbox that only waits for the relay is no reason for a warning', async (t) => {
  const logged = watchConsole(t);
  const { client } = await connected(t, {}, { pending: { messages: 1 }, storage: new Disk() });
  await client.send(peer.key, 'first', { until: 'queued' });
  await assert.rejects(client.send(peer.key, 'second', { deadline: new Date(Date.now() + 200) }), { detail: 'deadline' });
  assert.deepEqual(logged(), []);
});

const failingListeners: Record<string, (client: Client, letter: Letter) => unknown> = {
  'a listener': () => Promise.reject(new Error('out of stock')),
  'the work of acknowledgeAfter': (client, letter) => client.acknowledgeAfter(letter, Promise.reject(new Error('out of stock'))),
};

for (const [name, listener] of Object.entries(failingListeners)) {
  test(`the failure of ${name} goes to the console, unless the event error has a listener`, async (t) => {
    const logged = watchConsole(t);
    const { client, conn, deliver } = await connected(t);
    client.on('message', (letter) => listener(client, letter));
    const id = await deliver('first');
    await conn.frame(Type.skip);
    const errors = collect(client, 'error');
    await deliver('second');
    await conn.frame(Type.skip, 1);
    assert.equal(errors.length, 1);
    assert.equal(logged().length, 1);
    assert.match(logged()[0]!, new RegExp(`${hex(id)}.*out of stock`));
  });
}

for (const isHeard of [false, true]) {
  test(`a worker that stops for good says so, unless the event disconnected has a listener: ${isHeard}`, async (t) => {
    const logged = watchConsole(t);
    const { client, conn } = await connected(t);
    collect(client, 'message');
    if (isHeard) collect(client, 'disconnected');
    conn.error(codes.replaced);
    conn.end(1008);
    await assert.rejects(client.capabilities(), { code: 'replaced' });
    await client.close();
    assert.deepEqual(logged().map((line) => /has stopped.*replaced/.test(line)), isHeard ? [] : [true]);
  });
}

test("shutdown works in another client's listener, and is silent", async (t) => {
  const logged = watchConsole(t);
  const { client, conn, deliver } = await connected(t);
  const other = (await connected(t)).client;
  collect(other, 'message');
  client.on('message', () => other.shutdown());
  await deliver('stop');
  await conn.frame(Type.ack);
  assert.equal(other.connected, false);
  assert.deepEqual(logged(), []);
});
