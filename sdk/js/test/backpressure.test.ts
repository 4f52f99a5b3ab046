// A recipient that is reading slows its senders down, and strangers cannot take the room of contacts.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { setTimeout as wait } from 'node:timers/promises';
import { concat } from '../src/util/bytes.js';
import { type Client, Identity } from '../src/index.js';
import { WaitBudget } from '../src/outbox/waitbudget.js';
import { Flag, Type } from '../src/wire/frame.js';
import { ReceiptStatus } from '../src/wire/payload.js';
import { collect, mockTime, pass, settled, withFakeRelay } from './helpers.js';
import { closeClients, newClient, type Relay, scratch, startRelay, until } from './relay.js';

let relay: Relay;
let small: Relay;
let tight: Relay;

const quota = process.env.TEST_FULL_SIZE ? 1000 : 100;

before(async () => {
  const limited = (...limits: string[]) => startRelay(['--data', scratch(), '--log-level', 'error', ...limits.flatMap((limit) => ['--limit', limit])]);
  relay = await limited(`brep-inbox-per-sender=${quota}`);
  small = await limited('brep-inbox-per-sender=10', 'brep-inbox-messages=20', 'outbox-messages=2', 'window-messages=2');
  tight = await limited('brep-inbox-per-sender=64', 'outbox-messages=64', 'window-messages=16');
});

after(async () => {
  await closeClients();
  await Promise.all([relay.stop(), small.stop(), tight.stop()]);
});

const clear = { protection: 'clear' } as const;
const readsClear = { acceptUnsealed: true };
const numbers = (n: number, first = 0) => Array.from({ length: n }, (_, i) => String(first + i));
const textOf = (letter: { bytes: Uint8Array }) => Buffer.from(letter.bytes).toString();

function work(client: Client, ms: number): string[] {
  const done: string[] = [];
  client.on('message', async (letter) => {
    await wait(ms);
    done.push(textOf(letter));
  });
  return done;
}

test('letters far beyond the quota reach a slow listener in order, and delay no other recipient', async () => {
  const letters = process.env.TEST_FULL_SIZE ? 3000 : 1200;
  const [alice, bob, carol] = [await newClient(relay), await newClient(relay, readsClear), await newClient(relay)];
  const [done, refused] = [work(bob, 1), collect(alice, 'refused')];
  const all = Promise.all(numbers(letters).map((job) => alice.send(bob.key, job, { ...clear, until: 'queued' })));
  await until(() => done.length > 100);
  await alice.send(carol.key, 'hello');
  assert.ok(done.length < letters - quota - 100, 'the letter to carol has waited until the others were nearly sent');
  await all;
  await until(() => done.length + refused.length === letters);
  assert.deepEqual(done, numbers(letters));
});

test('two listeners answer each other while both sides flood', async (t) => {
  // Any reading makes up for the wait, so that a deadlock is an error, and a slow machine is not.
  const { credit } = WaitBudget.prototype;
  t.mock.method(WaitBudget.prototype, 'credit', function (this: WaitBudget, to: string, letters: number, bytes: number) {
    credit.call(this, to, 1000 * letters, bytes);
  });
  const pair = [await newClient(tight, readsClear), await newClient(tight, readsClear)];
  // The clients learn the quota, and that the other is connected.
  await Promise.all(pair.map((client, i) => client.send(pair[1 - i]!.key, '...', clear)));
  let finished = -2;
  const errors = pair.map((client) => collect(client, 'error'));
  for (const client of pair) {
    client.on('message', async (letter) => {
      await Promise.resolve();
      if (letter.bytes.length === 3) finished++;
      else await client.send(letter.from, `${textOf(letter)}.`, clear);
    });
  }
  await Promise.all(pair.flatMap((client, i) => numbers(200).map(() => client.send(pair[1 - i]!.key, '.', clear))));
  await until(() => finished === 400 || errors.flat().length > 0);
  assert.deepEqual(errors.flat(), []);
});

for (const flood of [70, 100]) {
  // With 70 letters, the answer has few letters ahead of it, and none of them waits yet.
  test(`${flood} letters without a receipt leave the end of the quota to a listener's answer`, async (t) => {
    const sent: string[] = [];
    const { client, relay: fake } = await withFakeRelay(t, {
      onFrame: (f) => void (f.type === Type.data && sent.push(textOf({ bytes: f.payload.subarray(32) }))),
    });
    await client.connect();
    const conn = await fake.conn();
    conn.respond(await conn.request('capabilities'), { limits: { inbox_sender_messages: 64 } });
    await conn.seen();
    mockTime(); // or the missing receipts would end the session
    const { key } = await Identity.generate();
    const send = (text: string) => client.send(key, text, clear).catch(() => undefined); // it fails when the client closes

    numbers(40).forEach(send);
    await settled(() => sent.length === 40);
    numbers(flood - 40, 40).forEach(send);
    if (flood === 100) await settled(() => client['outbox'].schedule.lane(key).hasWaiters);
    void client['sender'].queues.listen(key, () => send('answer'));
    await settled(() => sent.length > 62);
    assert.deepEqual(sent, [...numbers(62), 'answer']);
  });
}

test('the whole quota is sent together once a receipt has shown that the recipient is absent', async (t) => {
  let sent = 0;
  const { client, relay: fake } = await withFakeRelay(t, {
    onFrame: (f, conn) => {
      if (f.type === Type.data && ++sent === 1) conn.receipt(f.id, ReceiptStatus.stored);
    },
  });
  await client.connect();
  const conn = await fake.conn();
  conn.respond(await conn.request('capabilities'), { limits: { inbox_sender_messages: 64 } });
  await conn.seen();
  mockTime();
  const { key } = await Identity.generate();
  await client.send(key, 'first', clear);
  for (const job of numbers(70)) client.send(key, job, clear).catch(() => undefined); // it fails when the client closes
  const lane = client['outbox'].schedule.lane(key);
  await settled(() => lane.hasWaiters);
  assert.equal(lane.open.messages, 63);
});

test('a quota that an earlier client has filled delays letters, and keeps their order', async () => {
  const [a, b] = [await Identity.generate(), await Identity.generate()];
  const first = await newClient(small, { identity: a });
  for (const job of numbers(10)) await first.send(b.key, job, clear);
  await assert.rejects(first.send(b.key, 'absent', clear), { code: 'quota', message: /brep-inbox-per-sender.*send again/ });
  await first.close();
  const [alice, bob] = [await newClient(small, { identity: a }), await newClient(small, { ...readsClear, identity: b })];
  const all = Promise.all(numbers(40, 10).map((job) => alice.send(b.key, job, clear)));
  const lane = () => alice['outbox'].schedule.lanes.get(b.key);
  await until(() => lane()?.noRoom !== undefined && lane()!.inFlight === 0);
  const done = work(bob, 2);
  await all;
  await until(() => done.length === 50);
  assert.deepEqual(done, numbers(50));
});

test('the quota is an error once a connected recipient has acknowledged nothing for 10 s', async (t) => {
  let attempts = 0;
  const { client } = await withFakeRelay(t, {
    onFrame: (f, conn) => {
      if (f.type !== Type.data) return;
      attempts++;
      conn.send(Type.receipt, { flags: Flag.recipientConnected, payload: concat(f.id, Uint8Array.of(4, 0, 9)) });
    },
  });
  await client.connect();
  const refused = collect(client, 'refused');
  mockTime();
  const rejected = assert.rejects(client.send((await Identity.generate()).key, 'job', clear), { code: 'quota' });
  await settled(() => attempts > 0);
  await pass(9);
  assert.equal(refused.length, 0);
  assert.ok(attempts > 1);
  await pass(3);
  await settled(() => refused.length > 0);
  await rejected;
});

test('a contact has room that strangers cannot take', async () => {
  const identity = await Identity.generate();
  const [bob, friend] = [await newClient(small, { identity }), await newClient(small)];
  await bob.reserve(friend.key);
  await bob.disconnect();
  for (const stranger of [await newClient(small), await newClient(small)]) {
    for (const spam of numbers(10)) await stranger.send(bob.key, spam, { ...clear, until: 'stored' });
  }
  await assert.rejects((await newClient(small)).send(bob.key, 'spam', clear), { code: 'inbox-full' });
  assert.equal((await friend.send(bob.key, 'hello')).status, 'stored');
  // Use a secondary session. A primary session would skip the spam, which makes room in the inbox until the relay has noticed the
  // session's end.
  await (await newClient(small, { identity, secondary: true })).unreserve(friend.key);
  await assert.rejects(friend.send(bob.key, 'hello', { until: 'stored' }), { code: 'inbox-full' });
});
