// Deadlines, idempotency keys, retries, sealedOnly and batches.

import assert from 'node:assert/strict';
import { after, afterEach, before, mock, test, type TestContext } from 'node:test';
import { InboxLanes } from '../src/inbound/inboxlanes.js';
import { markID } from '../src/inbound/acks.js';
import { hex, random, utf8 } from '../src/util/bytes.js';
import { type Content, ContentType } from '../src/crypto/content.js';
import { encodeDeadline } from '../src/crypto/deadline.js';
import { keyBytes } from '../src/crypto/identity.js';
import { derivedSealKey, seal } from '../src/crypto/seal.js';
import { type ClientOptions, Identity, type SendOptions, type SottoError } from '../src/index.js';
import { Seen } from '../src/store/seen.js';
import { Flag, Type } from '../src/wire/frame.js';
import { ReceiptStatus } from '../src/wire/payload.js';
import type { FakeConn } from './fakerelay.js';
import { collect, Disk, mockTime, pass, settled, withFakeRelay } from './helpers.js';
import { closeClients, idleClient, newClient, type Relay, scratch, startRelay, until } from './relay.js';

let real: Relay;
before(async () => void (real = await startRelay(['--data', scratch()])));
afterEach(closeClients);
after(() => real.stop());

const hour = 3600_000;
const peer = await Identity.generate();
const late = { code: 'expired', detail: 'deadline' };
const fromNow = (ms: number) => new Date(Date.now() + ms);
const text = (s: string): Content => ({ type: ContentType.text, data: utf8(s) });
const numbers = (length: number) => Array.from({ length }, (_, i) => String(i));
const framesOf = (conn: FakeConn, type: number) => conn.got.filter((f) => f.type === type);
const sentIDs = (conn: FakeConn) => framesOf(conn, Type.sealed).map((f) => hex(f.id));
const countAcks = (conn: FakeConn) => framesOf(conn, Type.ack).reduce((n, f) => n + f.payload.length / 112, 0);
const detailsOf = (errors: Error[]) => errors.flatMap((err) => (err as SottoError).detail ?? []);

/** A storage that counts the writes of some records, and can hold them up. */
class Watched extends Disk {
  writes = 0;
  gate: (() => Promise<void>) | undefined;

  constructor(private readonly prefix: string) {
    super();
  }

  override async set(name: string, value: unknown): Promise<void> {
    if (name.startsWith(this.prefix)) {
      this.writes++;
      await this.gate?.();
    }
    return super.set(name, value);
  }
}

/** Connects a client to a fake relay, which sends no receipts and tells its time only with `answer`. */
async function connected(t: TestContext, options: Partial<ClientOptions> = {}) {
  t.after(() => mock.timers.reset()); // before the client closes, which may need a timer
  const { relay, client } = await withFakeRelay(t, {}, options);
  await client.forgetRelay(relay.url); // each has another key
  const [errors, refused] = [collect(client, 'error'), collect(client, 'refused')];
  await client.connect();
  const conn = await relay.conn();
  const deliver = async (content: Content, id = markID(random(16), true)) => {
    const sealed = await seal(peer, derivedSealKey(keyBytes(client.key)), id, content);
    conn.send(Type.sealed, { id, sender: peer.public, flags: Flag.receipt, ...sealed });
    await conn.seen();
    return id;
  };
  const answer = async (fields: object) => conn.respond(await conn.request('capabilities'), fields);
  const queue = async (o: SendOptions = {}) => (await client.send(peer.key, 'job', { until: 'queued', ...o })).id;
  return { relay, client, conn, errors, refused, deliver, answer, queue };
}

test('invalid deadlines, keys, delays and limits get clear errors, and nothing is sent', async (t) => {
  const { relay, client, conn, errors, deliver, queue } = await connected(t);
  for (const deadline of [new Date(NaN), new Date(0), new Date(253402300800000), 0, 5000, '2030']) {
    await assert.rejects(queue({ deadline } as SendOptions), /deadline must be a valid Date/);
  }
  for (const idempotencyKey of ['', 'é'.repeat(513), '\ud800', 7]) {
    await assert.rejects(queue({ idempotencyKey } as SendOptions), /idempotencyKey must be/);
  }
  await assert.rejects(queue({ deadline: fromNow(hour), protection: 'signed' }), /deadline must be sealed/);
  await assert.rejects(queue({ deadline: new Date() }), late);
  const valid = { to: peer.key, body: 'job' };
  await assert.rejects(client.sendBatch([valid, { ...valid, idempotencyKey: 'a', protection: 'clear' }]), /must be sealed/);
  for (const mayRepeat of [0, -1, 1.5, 10_001]) await assert.rejects(relay.client({ mayRepeat }), /mayRepeat must be/);
  client.on('message', (letter) => client.retryAfter(letter, Number(letter.text)));
  for (const delay of [-1, NaN, 7 * 24 * hour + 1]) await deliver(text(String(delay)));
  await settled(() => errors.filter((err) => /delay must be/.test(err.message)).length === 3);
  assert.deepEqual(sentIDs(conn), []);
});

test('the outbox stops at a deadline, and fails only what has not succeeded', async (t) => {
  mockTime();
  const { relay, client, conn, refused, answer, queue } = await connected(t);
  await answer({});
  const deadline = fromNow(2000);
  await queue({ deadline });
  conn.receipt((await conn.frame(Type.sealed)).id, ReceiptStatus.handed);
  const unread = assert.rejects(queue({ deadline, until: 'read' }), late);
  conn.receipt((await conn.frame(Type.sealed, 1)).id, ReceiptStatus.stored);
  const unanswered = await queue({ deadline });
  const lasting = await queue();
  await conn.seen();
  client.disconnect();
  await settled(() => !client.connected);
  const withoutCard = assert.rejects(client.send(relay.identity.key, 'job', { deadline }), late);
  await pass(2);
  await Promise.all([unread, withoutCard]);
  assert.deepEqual(refused.map((r) => [r.id, r.error.detail]), [[unanswered, 'deadline']]);
  await client.connect();
  assert.equal(hex((await (await relay.conn(1)).frame(Type.sealed)).id), lasting);
});

test('a deadline and a key hold through a restart', async (t) => {
  mockTime();
  const options = { storage: new Disk(), identity: await Identity.generate() };
  const first = await connected(t, options);
  await first.answer({});
  const expired = await first.queue({ deadline: fromNow(1000) });
  const keyed = await first.queue({ deadline: fromNow(hour), idempotencyKey: 'a' });
  const original = await first.conn.frame(Type.sealed, 1);
  await first.client.close();
  await pass(1);
  const { conn, refused, answer, queue } = await connected(t, options);
  await answer({});
  assert.equal(await queue({ idempotencyKey: 'a' }), keyed);
  const other = await queue({ idempotencyKey: 'b' });
  conn.receipt((await conn.frame(Type.sealed)).id, ReceiptStatus.handed);
  await conn.frame(Type.sealed, 1);
  assert.deepEqual(sentIDs(conn), [keyed, other]);
  assert.deepEqual((await conn.frame(Type.sealed)).payload, original.payload);
  assert.deepEqual(refused.map((r) => r.id), [expired]);
  assert.equal((await options.storage.list('outbox/')).length, 2);
});

for (const [clock, ahead] of [["the relay's", 2 * hour], ['its own', -2 * hour]] as const) {
  test(`a recipient discards a letter that is late by ${clock} clock`, async (t) => {
    const { client, conn, errors, deliver, answer } = await connected(t);
    const letters = collect(client, 'message');
    const id = await deliver(encodeDeadline(Date.now() + ahead / 2, text('late')));
    await deliver(encodeDeadline(Date.now() + 3 * hour, text('in time')));
    await answer({ time: Date.now() + ahead });
    await settled(() => countAcks(conn) === 2);
    assert.deepEqual(letters.map((l) => l.text), ['in time']);
    assert.deepEqual(detailsOf(errors), ['deadline']);
    const acks = framesOf(conn, Type.ack).map((f) => hex(f.payload)).join('');
    assert.ok(acks.includes(hex(id) + hex(new Uint8Array(64))), 'the late letter gets a zero signature');
  });
}

test('a deadline in a later format stays at the relay', async (t) => {
  const { conn, deliver } = await connected(t);
  const newer = encodeDeadline(Date.now() + hour, text('job'));
  newer.data[0] = 2;
  await deliver(newer);
  await deliver(encodeDeadline(Date.now() + hour, { type: ContentType.groupKey, data: random(52) }));
  assert.equal(framesOf(conn, Type.skip).length, 2);
});

test('a letter keeps its deadline when it is sealed again', async () => {
  const identity = await Identity.generate();
  await (await newClient(real, { identity, storage: new Disk() })).close();
  const deadline = fromNow(hour);
  await (await newClient(real)).send(identity.key, 'job', { deadline });
  const letters = collect(await newClient(real, { identity, storage: new Disk() }), 'message');
  await until(() => letters.length > 0);
  assert.deepEqual(letters[0]!.deadline, deadline);
});

test('the first content wins, whether it is pending, stored or read', async () => {
  const producer = await newClient(real);
  const worker = idleClient(real, { identity: await Identity.generate() });
  const letters = collect(worker, 'message');
  const send = (body: string, o: SendOptions) => producer.send(worker.key, body, { idempotencyKey: 'a', ...o });
  const first = send('first', { until: 'read' });
  await send('pending', { until: 'stored' });
  await send('stored', { until: 'stored' });
  await worker.connect();
  await first;
  await send('read', {});
  await send('other', { idempotencyKey: 'b', until: 'read' });
  assert.deepEqual(letters.map((l) => l.text), ['first', 'other']);
});

test('a call hears that its letter was read while the sender was offline', async () => {
  const producer = await newClient(real);
  const worker = idleClient(real, { identity: await Identity.generate() });
  const letters = collect(worker, 'message');
  const read = producer.send(worker.key, 'job', { until: 'read' });
  await producer.flush();
  producer.disconnect();
  await worker.connect();
  await until(() => letters.length > 0);
  await worker.shutdown();
  await producer.connect();
  assert.equal((await read).status, 'read');
  assert.equal(letters.length, 1);
});

test('aborting a call does not withdraw a letter that another has joined', async (t) => {
  const storage = new Disk();
  const { queue } = await connected(t, { storage, pending: { messages: 1 } });
  const abort = new AbortController();
  const first = queue({ idempotencyKey: 'a', until: 'read', signal: abort.signal });
  await queue({ idempotencyKey: 'a' });
  abort.abort();
  await assert.rejects(first, { name: 'AbortError' });
  assert.equal((await storage.list('outbox/')).length, 1);
});

test('a repeat is acknowledged only when the first has been handled', async (t) => {
  const { client, conn, deliver } = await connected(t);
  const id = await deliver(text('second'), await deliver(text('first')));
  await deliver({ type: ContentType.json, data: utf8('{') }); // is acknowledged at once, together with any earlier ones
  const ack = await conn.frame(Type.ack);
  assert.equal(countAcks(conn), 1);
  assert.notDeepEqual(ack.payload.slice(32, 48), id);
  const letters = collect(client, 'message');
  await settled(() => countAcks(conn) === 3);
  assert.deepEqual(letters.map((l) => l.text), ['first']);
});

test('a retry comes after its delay, and the wait ends at the deadline', async (t) => {
  mockTime();
  const { client, errors, deliver, answer } = await connected(t);
  await answer({});
  const start = Date.now();
  const calls: unknown[] = [];
  client.on('message', (letter) => {
    calls.push([letter.text, letter.attempt, Date.now() - start]);
    if (letter.deadline) client.retryAfter(letter, letter.attempt === 1 ? 2000 : hour);
  });
  await deliver(encodeDeadline(start + 4500, text('first')));
  await deliver(text('second'));
  await pass(5);
  await settled(() => calls.length === 3);
  assert.deepEqual(calls, [['first', 1, 0], ['first', 2, 2000], ['second', 1, 5000]]);
  assert.deepEqual(detailsOf(errors), ['deadline']);
});

test('one sender has a limited share of the letters that wait', () => {
  for (const [size, limit] of [[1, 5096], [1 << 20, 48]] as const) {
    const lanes = new InboxLanes(() => 0);
    const job = { lane: 'application', sender: 'a', size, place: 0, run: async () => {}, setAside: () => true, drop: () => {} };
    const quota = { messages: 1000, bytes: 32 << 20 };
    lanes.pause(job, 1000);
    for (let i = 2; i < limit; i++) lanes.add(job);
    assert.equal(lanes.exceeds(job, quota), false);
    lanes.add(job);
    assert.equal(lanes.exceeds(job, quota), true);
    assert.equal(lanes.exceeds({ ...job, sender: 'b' }, quota), false);
    lanes.close();
  }
});

test('letters that the relay has stored beyond its quota keep their place behind a retry', async (t) => {
  mockTime();
  const { client, conn, deliver, answer } = await connected(t);
  await answer({ limits: { inbox_sender_messages: 2 } });
  client.once('message', (letter) => client.retryAfter(letter, 1000));
  const letters = collect(client, 'message');
  for (const body of numbers(3)) await deliver(text(body));
  await conn.frame(Type.skip, 2);
  await pass(1);
  await deliver(text('last'));
  await settled(() => letters.length >= 5);
  assert.deepEqual(letters.map((l) => l.text), ['0', '0', '1', '2', 'last']);
});

for (const options of [{}, { standby: true, mayRepeat: 10 }]) {
  test(`a stalled sender blocks nobody, and keeps its order through a reconnect: ${JSON.stringify(options)}`, async () => {
    const [stalled, other] = [await newClient(real), await newClient(real)];
    const worker = idleClient(real, { identity: await Identity.generate(), acceptUnsealed: true, ...options });
    const jobs = numbers(270); // more than the relay's window
    await stalled.sendBatch(jobs.map((body) => ({ to: worker.key, body, protection: 'clear' })));
    await stalled.flush();
    const handled: string[] = [];
    const attempts: number[] = [];
    worker.on('message', (letter) => {
      if (letter.from === stalled.key && handled.length < 2) {
        attempts.push(letter.attempt);
        worker.retryAfter(letter, 20);
      } else {
        handled.push(letter.text);
      }
    });
    await worker.connect();
    await other.send(worker.key, 'before', { until: 'read' });
    worker.disconnect();
    await until(() => !worker.connected);
    await worker.connect();
    await other.send(worker.key, 'after');
    await until(() => handled.length >= jobs.length + 2);
    assert.deepEqual(handled, ['before', 'after', ...jobs]);
    assert.deepEqual(attempts, attempts.map((_, i) => i + 1));
  });
}

test('shutdown leaves the letters that wait for a retry to the next client, in order', async () => {
  const identity = await Identity.generate();
  const [producer, worker] = [await newClient(real), await newClient(real, { identity })];
  await producer.send(worker.key, 'first');
  await producer.send(worker.key, 'second');
  await worker.capabilities(); // is answered after both
  worker.on('message', (letter) => worker.retryAfter(letter, hour));
  const tried = collect(worker, 'message');
  await until(() => tried.length > 0);
  await worker.shutdown();
  const letters = collect(await newClient(real, { identity }), 'message');
  await until(() => letters.length === 2);
  assert.deepEqual(letters.map((l) => [l.text, l.attempt]), [['first', 1], ['second', 1]]);
});

test('sealedOnly discards all other letters, and confirms none of them', async () => {
  const [producer, worker] = [await newClient(real), await newClient(real, { sealedOnly: true })];
  const [letters, errors, receipts] = [collect(worker, 'message'), collect(worker, 'error'), collect(producer, 'receipt')];
  for (const protection of ['clear', 'signed'] as const) await producer.send(worker.key, protection, { protection });
  await producer.send(worker.key, 'sealed', { until: 'read' });
  assert.deepEqual(letters.map((l) => l.text), ['sealed']);
  assert.deepEqual(detailsOf(errors), ['not-sealed', 'not-sealed']);
  assert.equal(receipts.filter((r) => r.status === 'read').length, 1);
});

test('a batch takes one write, and the next client sends its rest in order', async (t) => {
  const storage = new Watched('outbox/');
  const options = { storage, identity: await Identity.generate() };
  const first = await connected(t, options);
  const [batch, single] = await Promise.all([
    first.client.sendBatch(numbers(50).map((body) => ({ to: peer.key, body }))), first.queue(),
  ]);
  assert.equal(storage.writes, 2);
  first.conn.receipt((await first.conn.frame(Type.sealed)).id, ReceiptStatus.stored);
  await first.conn.seen();
  await assert.rejects(first.client.shutdown(AbortSignal.abort()), { stored: 50, dropped: 0 });

  const { client, conn } = await connected(t, options);
  for (let n = 0; n < 50; n++) conn.receipt((await conn.frame(Type.sealed, n)).id, ReceiptStatus.stored);
  assert.deepEqual(sentIDs(conn), [...batch.slice(1).map((r) => r.id), single]);
  await client.shutdown();
  assert.deepEqual(await storage.list('outbox/'), []);
});

test('a batch can exceed the outbox, and fails if it cannot be stored', async (t) => {
  const jobs = numbers(10).map((body) => ({ to: peer.key, body }));
  assert.equal((await (await newClient(real, { pending: { messages: 2 } })).sendBatch(jobs)).length, 10);
  const storage = new Watched('outbox/');
  const { client, queue } = await connected(t, { storage });
  await queue(); // which looks up the card
  client.disconnect(); // or the letters would be on their way, and go on without the storage
  storage.gate = () => Promise.reject(new Error('the disk is full'));
  await assert.rejects(client.sendBatch(jobs), /the disk is full$/);
});

for (const mayRepeat of [1, 10]) {
  test(`with mayRepeat ${mayRepeat}, no more letters than that are handled and not stored`, async (t) => {
    mockTime();
    const storage = new Watched('seen');
    let open!: () => void;
    const opened = new Promise<void>((resolve) => (open = resolve));
    storage.gate = () => opened;
    const options = { storage, identity: await Identity.generate() };
    const first = await connected(t, { ...options, mayRepeat });
    const letters = collect(first.client, 'message');
    const ids = [];
    for (const body of numbers(23)) ids.push(await first.deliver(text(body)));
    await settled(() => letters.length >= mayRepeat);
    await pass(1);
    assert.equal(letters.length, mayRepeat);
    open();
    await settled(() => letters.length === 23);
    mock.timers.reset();
    await first.client.close();
    assert.equal(storage.writes, mayRepeat === 1 ? 23 : 5);

    const second = await connected(t, options);
    const again = collect(second.client, 'message');
    for (const id of ids) await second.deliver(text('repeat'), id);
    await settled(() => countAcks(second.conn) === 23);
    assert.deepEqual(again, []);
  });
}

test('a batch of ids is written after 100 ms, and deleted only when newer ones displace it', async (t) => {
  t.mock.timers.enable({ apis: ['Date', 'setTimeout'] });
  const storage = new Disk();
  const options = { storage, prefix: 'seen/', batchPrefix: 'seenbatch/', mayRepeat: 100, onError: assert.fail };
  const seen = new Seen(options);
  for (const key of numbers(3)) seen.addToBatch(key);
  t.mock.timers.tick(100);
  assert.equal((await storage.list('')).length, 1);
  t.mock.timers.tick(365 * 24 * hour);
  const later = new Seen(options);
  await later.load();
  assert.ok(numbers(3).every((key) => later.has(key)));
  await storage.set('seenbatch/newer', { version: 1, at: Date.now(), keys: numbers(50_000).map((key) => `newer ${key}`) });
  await new Seen(options).load();
  assert.deepEqual((await storage.list('')).map(([name]) => name), ['seenbatch/newer']);
});

test('nothing overtakes a letter of its batch that has failed for lack of room', async (t) => {
  const { client, conn, refused, queue } = await connected(t, { pending: { messages: 2 }, retryTimeout: 0 });
  const batch = client.sendBatch(numbers(20).map((body) => ({ to: peer.key, body })));
  await conn.frame(Type.sealed, 1);
  await new Promise(setImmediate); // a real relay cannot answer within the task that has sent a frame
  for (const f of framesOf(conn, Type.sealed)) conn.receipt(f.id, ReceiptStatus.refused, Uint8Array.of(0, 9));
  await assert.rejects(batch, { code: 'quota' });
  await conn.seen();
  assert.equal(refused.length, 2);
  const next = await queue();
  assert.equal(hex((await conn.frame(Type.sealed, 2)).id), next);
});

test('the sender of a discarded letter is told again when it repeats the key', async () => {
  const [producer, worker] = [await newClient(real), await newClient(real)];
  const letters = collect(worker, 'message');
  worker.on('message', (letter) => (letter.text === 'unwanted' ? worker.discard(letter) : undefined));
  const send = (body: string) =>
    producer.send(worker.key, body, { idempotencyKey: body, until: 'read', signal: AbortSignal.timeout(30_000) });
  await assert.rejects(send('unwanted'), /discarded/);
  // These follow the letter and the notice, so the relay is done with both.
  await send('wanted');
  producer.on('message', () => undefined);
  await worker.send(producer.key, 'answer', { until: 'read' });
  await assert.rejects(send('unwanted'), /discarded/);
  assert.deepEqual(letters.map((l) => l.text), ['unwanted', 'wanted']);
});

test('a letter whose id would begin like that of a signal still reports its discard', async () => {
  const [ann, bob] = await Promise.all([1, 2].map((n) => Identity.fromSeed(new Uint8Array(32).fill(n))));
  const producer = await newClient(real, { identity: ann! });
  const refused = collect(producer, 'refused');
  // This key derives an id that begins with the marker "grup".
  const { id } = await producer.send(bob!.key, 'job', { idempotencyKey: '8s4jk' });
  assert.equal(id, '007275708d41302cb9e6f2067365616c', 'as in Go');
  const worker = idleClient(real, { identity: bob! });
  worker.on('message', (letter) => worker.discard(letter));
  await worker.connect();
  await until(() => refused.length === 1);
});
