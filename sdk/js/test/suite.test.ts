// Letters are post-quantum as soon as their recipient has connected, and show whether they are.

import assert from 'node:assert/strict';
import { mock, test } from 'node:test';
import { Identity } from '../src/index.js';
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
