// Letters are safe without any setting. The first tests use a model of an inbox and mocked time, and the others a real relay.

import assert from 'node:assert/strict';
import { afterEach, mock, test, type TestContext } from 'node:test';
import { openChat } from '../src/chat/index.js';
import { type Client, type ClientOptions, Identity, type SendOptions, type SottoError } from '../src/index.js';
import { hex, random, u16 } from '../src/util/bytes.js';
import { Flag, type Frame, isLetter, Type } from '../src/wire/frame.js';
import { ReceiptStatus } from '../src/wire/payload.js';
import type { Behaviour, FakeConn } from './fakerelay.js';
import { batchOf, codes, producer, queue, quota, worker } from './inboxmodel.js';
import { collect, Disk, mockTime, pass, requestIn, settled, withFakeRelay } from './helpers.js';
import { buildFastForward, closeClients, freePort, newClient, scratch, startRelay, until } from './relay.js';

afterEach(closeClients);

const defaults = { storage: undefined, durable: undefined };
const stranger = await Identity.generate();

/** Returns a producer without any setting, whose last job has been refused for lack of room. */
async function withFullInbox(t: TestContext, options: Partial<ClientOptions> = {}) {
  const scene = await producer(t, { ...defaults, ...options });
  const ids = await queue(scene.client, quota + 1);
  await settled(() => scene.errors.length > 0);
  return { ...scene, ids };
}

/** Returns an object that gets the result of a promise, or its error. */
function outcomeOf<T>(promise: Promise<T>): { isOver: boolean; value?: T; error?: SottoError } {
  const outcome: { isOver: boolean; value?: T; error?: SottoError } = { isOver: false };
  void promise.then((value) => (outcome.value = value), (err) => (outcome.error = err)).finally(() => (outcome.isOver = true));
  return outcome;
}

test('a batch outlasts a store that fails for five minutes', async (t) => {
  const { inbox, client, refused } = await producer(t, defaults);
  inbox.refusal = () => codes.internal;
  const receipts = await client.sendBatch(batchOf(quota));
  await pass(300);
  inbox.refusal = () => undefined;
  await inbox.drain(quota);
  await client.flush();
  assert.deepEqual([inbox.accepted, refused], [receipts.map((r) => r.id), []]);
});

test('a batch waits while the relay cannot look up a card', async (t) => {
  let isDown = true;
  const { client } = await withFakeRelay(t, {
    onFrame: (f, conn) => {
      if (f.type === Type.sealed) conn.receipt(f.id, ReceiptStatus.stored);
      if (!isDown || requestIn(f).t !== 'get_card') return false;
      conn.respond(f, { ok: false, code: 'internal' });
      return true;
    },
  });
  await client.connect();
  mockTime();
  const batch = outcomeOf(client.sendBatch(batchOf(2)));
  await pass(300);
  isDown = false;
  await pass(20);
  await settled(() => batch.isOver);
  assert.equal(batch.value?.length, 2);
});

test('a refused letter is given up after seven days', async (t) => {
  const { inbox, client, errors, refused } = await producer(t, defaults);
  inbox.refusal = () => codes.internal;
  await queue(client, 1);
  await settled(() => errors.length > 0);
  mock.timers.setTime(Date.now() + 7 * 24 * 3600_000 - 60_000);
  await pass(20);
  assert.equal(refused.length, 0);
  await pass(80);
  assert.deepEqual(refused.map((r) => r.error.code), ['expired']);
});

test('a retry timeout shortens the wait for room, and the rest of the batch fails too', async (t) => {
  const { client, errors } = await producer(t, { ...defaults, retryTimeout: 30_000 });
  const batch = outcomeOf(client.sendBatch(batchOf(3 * quota)));
  await settled(() => errors.length > 0);
  await pass(29);
  assert.equal(batch.isOver, false);
  await pass(2);
  await settled(() => batch.isOver);
  assert.equal(batch.error?.code, 'quota');
});

test('after two minutes a full inbox holds up nothing, and its letters stay', async (t) => {
  const { inbox, client, refused, ids } = await withFullInbox(t, { pending: { messages: 1 } });
  const [late, flush] = [outcomeOf(queue(client, 1)), outcomeOf(client.flush())];
  await client.send(stranger.key, 'this recipient has room');
  await pass(118);
  assert.deepEqual([late.isOver, flush.isOver], [false, false]);
  await pass(4);
  assert.deepEqual([late.error?.code, flush.error?.code], ['quota', 'quota']);
  await assert.rejects(client.send(worker.key, 'too many'), { code: 'quota' });
  await assert.rejects(client.flush(), { code: 'quota', detail: 'waiting', message: / 1 of the queued messages/ });
  await pass(600);
  await inbox.drain(quota + 1);
  await client.flush();
  assert.deepEqual([inbox.accepted, refused], [ids, []]);
});

for (const [storage, counts] of [[undefined, { stored: 0, dropped: 1 }], [new Disk(), { stored: 1, dropped: 0 }]] as const) {
  test(`shutdown counts the letters without room, stored: ${counts.stored}`, async (t) => {
    const { client } = await withFullInbox(t, { storage });
    const rejected = assert.rejects(client.shutdown(), { code: 'quota', ...counts });
    await pass(125);
    await rejected;
  });
}

test('beyond the limit of held letters, one counts as queued only when the relay has it', async (t) => {
  const { inbox, client } = await producer(t, { ...defaults, pending: { messages: 1 } });
  inbox.refusal = () => codes.internal;
  await queue(client, 4);
  await inbox.conn.seen();
  const beyond = outcomeOf(queue(client, 1));
  await pass(60);
  assert.equal(beyond.isOver, false);
  inbox.refusal = () => undefined;
  await inbox.drain(5);
  await settled(() => beyond.isOver);
  assert.equal(beyond.value?.[0], inbox.accepted[4]);
});

test('a batch waits at a full inbox while an unrelated listener runs', async (t) => {
  const { inbox, client, errors } = await producer(t, { ...defaults, acceptUnsealed: true });
  let isRunning = false;
  client.on('message', () => new Promise(() => (isRunning = true)));
  inbox.conn.send(Type.data, { id: random(16), sender: worker.public, payload: Uint8Array.from(Buffer.from(`${client.key}00`, 'hex')) });
  await settled(() => isRunning);
  const batch = outcomeOf(client.sendBatch(batchOf(3 * quota)));
  await settled(() => errors.length > 0);
  await pass(30);
  await inbox.drain(3 * quota);
  assert.equal(batch.value?.length, 3 * quota);
  mock.timers.reset(); // a client with a running listener needs a timer to close
});

for (const [obstacle, seconds] of [['an outage', 5], ['no room', 0], ['no connection', 0]] as const) {
  test(`close counts what it drops because of ${obstacle}`, async (t) => {
    const { inbox, client, errors } = await producer(t, defaults);
    inbox.refusal = () => (obstacle === 'no room' ? codes.quota : codes.internal);
    await queue(client, 1);
    await settled(() => errors.length > 0);
    if (obstacle === 'no connection') client.disconnect();
    const closing = outcomeOf(client.close());
    if (seconds > 0) {
      await pass(seconds - 1);
      assert.equal(closing.isOver, false);
      await pass(1);
    }
    await settled(() => closing.isOver);
    assert.deepEqual([closing.value, await client.close()], [1, 0]);
  });
}

test('close waits neither for what the storage keeps, nor for awaited or ephemeral letters', async (t) => {
  const { relay, client } = await withFakeRelay(t, {}, { storage: new Disk() });
  client.on('warning', () => undefined);
  await client.connect();
  mockTime();
  await client.send(worker.key, 'kept', { until: 'queued' });
  await client.send(worker.key, 'ephemeral', { until: 'queued', ephemeral: true });
  const awaited = assert.rejects(client.send(worker.key, 'awaited', { ephemeral: true }), { code: 'closed' });
  await (await relay.conn()).frame(Type.sealed, 2);
  assert.equal(await client.close(), 1);
  await awaited;
});

test('a letter that has failed leaves the storage when that works again', async (t) => {
  const storage = new Disk();
  const { relay, client } = await withFakeRelay(t, {}, { storage });
  client.on('warning', () => undefined);
  await client.connect();
  mockTime();
  const stored = async () => (await storage.list('')).length;
  const stop = new AbortController();
  const sent = assert.rejects(client.send(worker.key, 'unlock', { until: 'read', signal: stop.signal }));
  await (await relay.conn()).frame(Type.sealed);
  const before = await stored();
  const failing = mock.method(storage, 'delete', () => Promise.reject(new Error('the disk is busy')));
  stop.abort();
  await sent;
  await pass(1000);
  failing.mock.restore();
  assert.equal(await stored(), before);
  await pass(10_000);
  assert.equal(await stored(), before - 1);
});

test('close counts a queued letter that is refused meanwhile, but no awaited one', async (t) => {
  const { relay, client } = await withFakeRelay(t);
  await client.connect();
  const conn = await relay.conn();
  const awaited = assert.rejects(client.send(worker.key, 'awaited'), { code: 'denied' });
  await queue(client, 1);
  const closing = client.close();
  for (const n of [0, 1]) conn.receipt((await conn.frame(Type.sealed, n)).id, ReceiptStatus.refused, u16(codes.denied));
  await awaited;
  assert.equal(await closing, 1);
});

test('close hands over no letters while it waits', async (t) => {
  const { inbox, client } = await producer(t, { ...defaults, acceptUnsealed: true });
  const letters = collect(client, 'message');
  inbox.refusal = () => codes.internal;
  await queue(client, 1);
  const closing = outcomeOf(client.close());
  inbox.conn.send(Type.data, { id: random(16), sender: worker.public, payload: Uint8Array.from(Buffer.from(`${client.key}00`, 'hex')) });
  await inbox.conn.seen();
  inbox.refusal = () => undefined;
  await pass(4);
  await settled(() => closing.isOver);
  assert.deepEqual([closing.value, letters, inbox.accepted.length], [0, [], 1]);
  mock.timers.reset(); // a client with unread letters needs a timer to close
});

/** Returns a client whose relay answers each letter with a status, and a function that lists the frames of letters. */
async function withAnswer(t: TestContext, status: number, behave: Behaviour & { legacy?: boolean } = {}) {
  const onFrame = (f: Frame, conn: FakeConn): boolean => {
    if (isLetter(f.type)) conn.receipt(f.id, status);
    if (requestIn(f).t === 'capabilities') conn.respond(f, {});
    if (requestIn(f).t !== 'get_card' || !behave.legacy) return false;
    conn.respond(f, { legacy: true });
    return true;
  };
  const { relay, client } = await withFakeRelay(t, { ...behave, onFrame });
  await client.connect();
  mockTime();
  const frames = () => relay.conns.flatMap((conn) => conn.got).filter((f) => isLetter(f.type) || f.type === Type.lifetime);
  return { relay, client, frames };
}

for (const durable of [true, false]) {
  test(`which letters are stored first at a relay that is durable: ${durable}, and handed is a result`, async (t) => {
    const { client, frames } = await withAnswer(t, ReceiptStatus.handed, { durable });
    const choices: SendOptions[] = [{}, { until: 'stored' }, { protection: 'signed' }, { ephemeral: true }];
    for (const options of choices) assert.equal((await client.send(worker.key, 'x', options)).status, 'handed');
    await queue(client, 1);
    await client.flush();
    assert.deepEqual(frames().map((f) => (f.flags & Flag.storeFirst) !== 0), [true, true, durable, false, true]);
  });
}

for (const [status, legacy, copies] of [['handed', false, 1], ['stored', true, 1], ['stored', false, 2]] as const) {
  test(`a relay in memory gets ${copies} of an unsealed letter that it has ${status}, known legacy: ${legacy}`, async (t) => {
    const { relay, client, frames } = await withAnswer(t, ReceiptStatus[status], { durable: false, legacy });
    await client.send(worker.key, 'x', { protection: 'clear' });
    await pass(16);
    relay.conns[0]!.end();
    await pass(2);
    await relay.conn(1);
    await client.send(worker.key, 'last', { protection: 'signed' });
    assert.equal(frames().filter((f) => f.type === Type.data).length, copies);
  });
}

test('a deadline gives a letter its lifetime, and its expiry is a missed deadline', async (t) => {
  const { relay, client, frames } = await withAnswer(t, ReceiptStatus.stored);
  const refused = collect(client, 'refused');
  const exponents = [[10_000, 0], [60_000, 0], [60_001, 1], [120_000, 1], [180_000, 2], [3600_000, 6]] as const;
  for (const [ms, exponent] of exponents) {
    const { id } = await client.send(worker.key, 'poll', { deadline: new Date(Date.now() + ms) });
    const [lifetime, letter] = frames().slice(-2) as [Frame, Frame];
    assert.deepEqual([lifetime.type, hex(lifetime.id), [...lifetime.payload], hex(letter.id)], [0x39, id, [exponent], id]);
  }
  await pass(60);
  for (const f of [frames()[0]!, frames().at(-1)!]) relay.conns[0]!.receipt(f.id, ReceiptStatus.expired, u16(23));
  await settled(() => refused.length === 2);
  assert.deepEqual(refused.map(({ error }) => [error.code, error.detail]), [['expired', 'deadline'], ['expired', undefined]]);
});

async function realRelay(t: TestContext, args: string[] = [], port = 0, program?: string) {
  const relay = await startRelay(['--log-level', 'error', ...args], port, program);
  t.after(() => closeClients().then(() => relay.stop()));
  return relay;
}

const numbers = (count: number) => Array.from({ length: count }, (_, i) => `${i}`);
const jobsFor = (to: string, count: number) => numbers(count).map((body) => ({ to, body }));

async function assertReceives(client: Client, texts: string[]): Promise<void> {
  const letters = collect(client, 'message');
  await until(() => letters.length >= texts.length);
  assert.deepEqual(letters.map((letter) => letter.text), texts);
}

test('a letter to a busy recipient survives the relay', async (t) => {
  const [args, port, identity] = [['--data', scratch()], await freePort(), await Identity.generate()];
  const relay = await realRelay(t, args, port);
  const [sender, busy] = [await newClient(relay), await newClient(relay, { identity })];
  await sender.send(busy.key, 'job');
  await sender.shutdown();
  await relay.stop('SIGKILL');
  await busy.close();
  await assertReceives(await newClient(await realRelay(t, args, port), { identity }), ['job']);
});

test('a batch of 1,200 outlasts the absence of its recipient', async (t) => {
  const [relay, identity] = [await realRelay(t, ['--data', scratch()]), await Identity.generate()];
  const sender = await newClient(relay);
  const errors = collect(sender, 'error');
  const batch = sender.sendBatch(jobsFor(identity.key, 1200));
  await until(() => errors.length > 0);
  await assertReceives(await newClient(relay, { identity }), numbers(1200));
  await batch;
  await sender.flush();
});

test('a batch that is followed by close arrives', async (t) => {
  const relay = await realRelay(t, ['--data', scratch()]);
  const [sender, recipient] = [await newClient(relay), await newClient(relay)];
  await sender.sendBatch(jobsFor(recipient.key, 100));
  assert.equal(await sender.close(), 0);
  await assertReceives(recipient, numbers(100));
});

test('close sends the queued messages of a chat', async (t) => {
  const relay = await realRelay(t);
  const client = await newClient(relay);
  const chat = await openChat(client, await client.createGroup());
  const { stored } = await chat.queue('bye');
  assert.equal(await client.close(), 0);
  await stored;
});

test('send waits near the quota for a recipient that is reading', async (t) => {
  const relay = await realRelay(t, ['--data', scratch(), '--limit', 'brep-inbox-per-sender=8']);
  const [sender, recipient] = [await newClient(relay), await newClient(relay)];
  recipient.on('message', () => new Promise((resolve) => setTimeout(resolve, 20)));
  const received = assertReceives(recipient, numbers(40));
  for (const job of numbers(40)) await sender.send(recipient.key, job);
  await received;
});

test('a batch to 1,500 new recipients is queued', async (t) => {
  const sender = await newClient(await realRelay(t, ['--data', scratch()]));
  const recipients = await Promise.all(numbers(1500).map(() => Identity.generate()));
  const receipts = await sender.sendBatch(recipients.map(({ key }) => ({ to: key, body: 'news' })));
  await sender.flush();
  assert.equal(receipts.length, 1500);
});

test('a worker that has lost its disk with a full inbox gets new jobs', async (t) => {
  const relay = await realRelay(t, ['--data', scratch(), '--limit', 'brep-inbox-per-sender=8']);
  const [from, to] = [await Identity.generate(), await Identity.generate()];
  await (await newClient(relay, { identity: to, storage: new Disk() })).close();
  const earlier = await newClient(relay, { identity: from });
  await earlier.sendBatch(jobsFor(to.key, 8));
  await earlier.shutdown();
  const recipient = await newClient(relay, { identity: to, storage: new Disk() });
  const received = assertReceives(recipient, numbers(3));
  await until(() => recipient.unreadableCount === 8);
  await (await newClient(relay, { identity: from })).sendBatch(jobsFor(to.key, 3));
  await received;
});

test('late commands do not fill an inbox', { skip: process.platform !== 'linux' }, async (t) => {
  const relay = await realRelay(t, ['--data', scratch(), '--limit', 'brep-inbox-per-sender=2'], 0, await buildFastForward());
  const sender = await newClient(relay);
  const refused = collect(sender, 'refused');
  const poll = () => sender.send(worker.key, 'poll', { deadline: new Date(Date.now() + 50_000) });
  await Promise.all([poll(), poll()]);
  await assert.rejects(poll(), { code: 'quota' });
  for (let i = 0; i < 4; i++) {
    await relay.skip!(45);
    await sender.capabilities(); // the relay closes a connection after 75 s of silence, and an offline sender hears of no expiry
  }
  await until(() => refused.length === 3);
  assert.equal((await poll()).status, 'stored');
});
