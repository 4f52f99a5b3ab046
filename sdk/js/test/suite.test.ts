// Letters are post-quantum as soon as their recipient has connected, and show whether they are.

import assert from 'node:assert/strict';
import { mock, test } from 'node:test';
import { decodeCard } from '../src/crypto/card.js';
import { Identity } from '../src/index.js';
import { equal } from '../src/util/bytes.js';
import { type Frame, Type } from '../src/wire/frame.js';
import { decodeSealed } from '../src/wire/payload.js';
import type { FakeConn } from './fakerelay.js';
import { collect, Disk, mockTime, pass, requestIn, settled, turn, withFakeRelay } from './helpers.js';
import { closeClients, idleClient, newClient, scratch, startRelay, until } from './relay.js';

test('a letter right after the first connect is post-quantum, and both sides see the suite', async (t) => {
  const relay = await startRelay(['--data', scratch()]);
  t.after(() => closeClients().then(() => relay.stop()));
  const alice = await newClient(relay);
  const bob = await newClient(relay, { storage: new Disk(), acceptUnsealed: true });
  const letters = collect(bob, 'message');
  assert.equal((await alice.send(bob.key, 'at once', { until: 'read' })).suite, 3);
  assert.equal((await alice.send(bob.key, 'ephemeral', { ephemeral: true })).suite, 3);
  assert.equal((await alice.send(bob.key, 'signed', { protection: 'signed', until: 'read' })).suite, undefined);
  assert.deepEqual(letters.map((l) => l.suite), [3, 3, undefined]);

  const carol = idleClient(relay, { identity: await Identity.generate() });
  const [late, receipts] = [collect(carol, 'message'), collect(alice, 'receipt')];
  assert.equal((await alice.send(carol.key, 'before any card')).suite, 2);
  await carol.connect();
  await until(() => receipts.length === 2);
  assert.deepEqual(receipts.map((r) => [r.status, r.suite]), [['stored', 2], ['read', 2]]);
  assert.equal(late[0]!.suite, 2);
});

for (const code of [undefined, 'unknown-verb', 'storage-full']) {
  test(`connecting completes with the relay's answer about the card: ${code ?? 'ok'}`, async (t) => {
    mockTime();
    const { relay, client } = await withFakeRelay(t, { onFrame: (f) => requestIn(f).t === 'put_card' });
    const events = collect(client, 'connected');
    const connecting = client.connect();
    const conn = await relay.conn();
    const put = await conn.request('put_card');
    await turn();
    assert.deepEqual([client.connected, events.length], [false, 0]);
    conn.respond(put, code === undefined ? {} : { ok: false, code });
    await connecting;
    assert.deepEqual([client.connected, events.length], [true, 1]);
  });
}

test('connecting completes if the relay never answers about the card', async (t) => {
  mockTime();
  const { relay, client } = await withFakeRelay(t, { onFrame: (f) => requestIn(f).t === 'put_card' });
  const connecting = client.connect();
  await (await relay.conn()).request('put_card');
  await pass(5);
  await connecting;
  assert.ok(client.connected);
});

test('a missing card is looked up once for a burst, and again after a second', async (t) => {
  mockTime();
  const { relay, client } = await withFakeRelay(t);
  const bob = await relay.client();
  t.after(() => bob.close());
  await client.connect();
  const burst = await Promise.all(Array.from({ length: 20 }, () => client.send(bob.key, 'early', { until: 'queued' })));
  assert.ok(burst.every((r) => r.suite === 2));
  assert.equal(relay.conns[0]!.got.filter((f) => requestIn(f).t === 'get_card').length, 1);
  await bob.connect();
  await settled(() => relay.cards.has(bob.key));
  mock.timers.tick(1000);
  assert.equal((await client.send(bob.key, 'late', { until: 'queued' })).suite, 3);
});

/** Keeps a connection alive while the mocked time passes. */
function answerPing(f: Frame, conn: FakeConn): void {
  if (f.type === Type.ping) conn.send(Type.pong, { payload: f.payload });
}

test('a running sender finds the new card of a contact after ten minutes', async (t) => {
  mockTime();
  const { relay, client } = await withFakeRelay(t, { onFrame: answerPing });
  const identity = await Identity.generate();
  const old = await relay.client({ identity, storage: new Disk() });
  const replacement = await relay.client({ identity, storage: new Disk() });
  await client.connect();
  await old.connect();
  await client.send(old.key, 'to the old card', { until: 'queued' });
  await old.close();
  await pass(1);
  await replacement.connect();
  await replacement.close();
  await pass(600);
  await client.send(old.key, 'to the new card', { until: 'queued' });

  const card = await decodeCard(relay.cards.get(old.key)!);
  const letters = () => relay.conns[0]!.got.filter((f) => f.type === Type.sealed);
  await settled(() => letters().length === 2);
  const isForNewCard = (f: Frame) => [card.id, card.letterKeyID].some((id) => equal(id, decodeSealed(f.payload).keyID));
  assert.deepEqual(letters().map(isForNewCard), [false, true]);
});

test('a repeated lookup without an answer delays a burst of letters only once', async (t) => {
  mockTime();
  let isSilent = false;
  const { relay, client } = await withFakeRelay(t, {
    onFrame: (f, conn) => (isSilent && requestIn(f).t === 'get_card') || answerPing(f, conn),
  });
  const bob = await relay.client();
  await client.connect();
  await bob.connect();
  await bob.close();
  await client.send(bob.key, 'first', { until: 'queued' });
  isSilent = true;
  await pass(600);

  const suites: unknown[] = [];
  for (let i = 0; i < 3; i++) void client.send(bob.key, 'later', { until: 'queued' }).then((r) => suites.push(r.suite));
  await relay.conns[0]!.request('get_card', 1);
  await pass(10);
  await settled(() => suites.length === 3);
  assert.deepEqual(suites, [3, 3, 3]);
});
