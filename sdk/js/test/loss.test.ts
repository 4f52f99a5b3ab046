// A letter is not lost or held up in silence. scenarios.test.ts has the rules that the Go client shares.

import assert from 'node:assert/strict';
import { mock, test, type TestContext } from 'node:test';
import { type Content, ContentType } from '../src/crypto/content.js';
import { encodeDeadline } from '../src/crypto/deadline.js';
import { encodeNotice } from '../src/crypto/notice.js';
import { derivedSealKey, seal } from '../src/crypto/seal.js';
import { markID } from '../src/inbound/acks.js';
import { type Client, type ClientOptions, Identity, type Letter } from '../src/index.js';
import { type Bytes, hex, random, u16, u64, utf8 } from '../src/util/bytes.js';
import { Flag, type Frame, Type } from '../src/wire/frame.js';
import { ackToSign, ReceiptStatus } from '../src/wire/payload.js';
import type { Behaviour, FakeConn } from './fakerelay.js';
import { collect, Disk, mockTime, requestIn, settled, turn, withFakeRelay } from './helpers.js';

const peer = await Identity.generate();
const codes = { inboxFull: 10, replaced: 18, expired: 23 };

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
  const deliver = async (body: string | Content, id = markID(random(16), true)): Promise<Bytes> => {
    const content = typeof body === 'string' ? text(body) : body;
    const sealed = await seal(peer, derivedSealKey(identity.public), id, content);
    conn.send(Type.sealed, { id, sender: peer.public, flags: Flag.receipt, ...sealed });
    await conn.seen();
    return id;
  };
  const sent = () => conn.got.filter((f) => f.type === Type.sealed);
  return { relay, client, conn, deliver, sent };
}

function text(body: string): Content {
  return { type: ContentType.text, data: utf8(body) };
}

async function confirmRead(conn: FakeConn, f: Frame): Promise<void> {
  conn.receipt(f.id, ReceiptStatus.acknowledged, peer.public, await peer.sign(ackToSign(f.sender, f.id)));
  await conn.seen();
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
    await settled(() => errors.length > 0); // the error is about the second letter, or about the next attempt at the first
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

test('a stored letter that is evicted is reported, also to a call that waits for it to be read', async (t) => {
  const { client, conn, sent } = await connected(t, storesAll);
  const refused = collect(client, 'refused');
  await client.send(peer.key, 'first', { until: 'stored' });
  const waiting = assert.rejects(client.send(peer.key, 'second', { until: 'read' }), { code: 'inbox-full' });
  await client.flush();
  for (const { id } of sent()) conn.receipt(id, ReceiptStatus.refused, u16(codes.inboxFull));
  await waiting;
  assert.deepEqual(refused.map((r) => [r.id, r.error.code]), sent().map((f) => [hex(f.id), 'inbox-full']));
});

/** A storage whose writes to the outbox wait until the test ends them. */
class HeldDisk extends Disk {
  readonly writes: { resolve(): void; reject(err: Error): void }[] = [];

  override async set(name: string, value: unknown): Promise<void> {
    if (name.includes('outbox')) await new Promise<void>((resolve, reject) => this.writes.push({ resolve, reject }));
    return super.set(name, value);
  }
}

/** A relay that tells its time, for which letters with a deadline wait, and gives no receipts. */
const tellsTime: Behaviour = {
  onFrame(f, conn) {
    if (requestIn(f).t === 'capabilities') conn.respond(f, { time: Date.now() });
  },
};

/** Returns how many letters the client has acknowledged. */
function countAcks(conn: FakeConn): number {
  const entrySize = 32 + 16 + 64;
  return conn.got.filter((f) => f.type === Type.ack).reduce((count, f) => count + f.payload.length / entrySize, 0);
}

const unwanted = { discarded: text('unwanted'), late: encodeDeadline(1, text('late')) };

/** Connects a client that discards all letters but those with the text `wanted`. */
async function discarding(t: TestContext, options: Partial<ClientOptions>) {
  const rig = await connected(t, tellsTime, options);
  rig.client.on('message', (letter) => {
    if (letter.text !== 'wanted') rig.client.discard(letter);
  });
  return rig;
}

for (const [reason, content] of Object.entries(unwanted)) {
  test(`a ${reason} letter and its repeat are acknowledged only when their notices are stored`, async (t) => {
    const storage = new HeldDisk();
    const { conn, deliver } = await discarding(t, { storage });
    const id = markID(random(16), true);
    for (const round of [0, 1]) {
      await deliver(content, id);
      await settled(() => storage.writes.length > round);
      const wanted = await deliver('wanted');
      assert.deepEqual((await conn.frame(Type.ack, 2 * round)).payload.subarray(32, 48), wanted);
      storage.writes[round]!.resolve();
      assert.deepEqual((await conn.frame(Type.ack, 2 * round + 1)).payload.subarray(32, 48), id);
    }
  });
}

test('a discarded letter stays at the relay if its notice cannot be stored', async (t) => {
  const storage = new HeldDisk();
  const { conn, deliver } = await discarding(t, { storage });
  await deliver('unwanted');
  await settled(() => storage.writes.length > 0);
  storage.writes[0]!.reject(new Error('the disk is full'));
  await conn.frame(Type.skip);
  assert.equal(countAcks(conn), 0);
});

test('late letters do not wait for the storage one after another', async (t) => {
  const storage = new HeldDisk();
  const { conn, deliver } = await discarding(t, { storage });
  for (let i = 0; i < 50; i++) await deliver(unwanted.late);
  await settled(() => storage.writes.length === 50);
  for (const write of storage.writes) write.resolve();
  await settled(() => countAcks(conn) === 50);
});

test('a full outbox delays the acknowledgement of discarded letters only once', async (t) => {
  const { client, conn, deliver, sent } = await discarding(t, { pending: { messages: 1 } });
  await client.send(peer.key, 'fills the outbox', { until: 'queued' });
  await deliver('unwanted');
  await conn.frame(Type.ack);
  await deliver('unwanted');
  const wanted = await deliver('wanted');
  await settled(() => countAcks(conn) === 3);
  const last = conn.got.filter((f) => f.type === Type.ack).at(-1)!;
  assert.deepEqual(last.payload.subarray(-80, -64), wanted, 'the second discarded letter was not overtaken');
  for (let i = 0; i < 3; i++) conn.receipt((await conn.frame(Type.sealed, i)).id, ReceiptStatus.stored);
  assert.equal(sent().length, 3, 'the notices follow when there is room');
});

test('for two minutes, the sender answers the repeat of a letter that was read', async (t) => {
  const { client, conn, sent } = await connected(t, storesAll);
  const submit = (until: 'stored' | 'read') => client.send(peer.key, 'job', { idempotencyKey: 'job', until });
  const first = await submit('stored');
  await confirmRead(conn, sent()[0]!);
  assert.deepEqual(await submit('read'), { ...first, status: 'read' });
  assert.equal(sent().length, 1);
  mockTime();
  mock.timers.setTime(Date.now() + 120_000);
  assert.equal((await submit('stored')).status, 'stored');
  assert.equal(sent().length, 2);
});

for (const [reason, code] of [['discarded', 'cancelled'], ['late', 'expired']] as const) {
  test(`the sender answers the repeat of a ${reason} letter, and a batch goes on past it`, async (t) => {
    const { client, conn, deliver, sent } = await connected(t, storesAll);
    const { id } = await client.send(peer.key, 'job', { idempotencyKey: 'job', until: 'stored' });
    await deliver(encodeNotice({ reason, id: sent()[0]!.id }));
    await conn.frame(Type.ack);
    await assert.rejects(client.send(peer.key, 'job', { idempotencyKey: 'job', until: 'read' }), { code });

    const refused = collect(client, 'refused');
    await client.send(peer.key, 'job', { idempotencyKey: 'job', until: 'queued' });
    const batch = await client.sendBatch(['job', 'next'].map((body) => ({ to: peer.key, body, idempotencyKey: body })));
    await assert.rejects(client.flush(), { code });
    assert.deepEqual(refused.map((r) => [r.id, r.error.code]), [[id, code], [id, code]]);
    assert.deepEqual(sent().map((f) => hex(f.id)), batch.map((r) => r.id));
  });
}

test('a stored letter is sent again after a reconnect, as long as a call waits for it to be read', async (t) => {
  const { relay, client, conn, sent } = await connected(t, storesAll);
  const abort = new AbortController();
  const keyed = { idempotencyKey: 'shared', until: 'read', signal: abort.signal } as const;
  const abandoned = Promise.allSettled([client.send(peer.key, 'job', keyed), client.send(peer.key, 'job', keyed)]);
  await client.send(peer.key, 'stored', { until: 'stored' });
  const waiting = client.send(peer.key, 'awaited', { until: 'read' });
  await client.flush();
  abort.abort();
  await abandoned;
  conn.end();
  const next = await relay.conn(1);
  const repeat = await next.frame(Type.sealed);
  assert.deepEqual(repeat, sent().at(-1));
  await confirmRead(next, repeat);
  assert.equal((await waiting).status, 'read');
});

test('calls that wait for an absent reader take no room, and their repeats come last', async (t) => {
  const storage = new Disk();
  const { relay, client, conn } = await connected(t, storesAll, { storage, pending: { messages: 2, bytes: 1000 } });
  for (let i = 0; i < 20; i++) client.send(peer.key, 'awaited', { until: 'read' }).catch(() => undefined);
  await client.flush();
  assert.deepEqual((await storage.list('')).filter(([name]) => name.includes('outbox')), []);
  client.disconnect();
  conn.end();
  const { id } = await client.send(peer.key, 'new', { until: 'queued' });
  relay.behave = {};
  await client.connect();
  const next = await relay.conn(1);
  const first = await next.frame(Type.sealed);
  assert.equal(hex(first.id), id);
  next.receipt(first.id, ReceiptStatus.stored);
  await next.frame(Type.sealed, 1);
  await client.send(peer.key, 'while the repeats have no receipt', { until: 'queued' });
});
