// What a worker of a pool says to a fake relay. pool.test.ts has the real one.

import assert from 'node:assert/strict';
import { mock, test, type TestContext } from 'node:test';
import { type Bytes, concat, hex, isZero, random, u32, utf8, view } from '../src/util/bytes.js';
import { type Content, ContentType } from '../src/crypto/content.js';
import { encodeDeadline } from '../src/crypto/deadline.js';
import { keyBytes } from '../src/crypto/identity.js';
import { decodeNotice, encodeNotice } from '../src/crypto/notice.js';
import { derivedOpenKey, derivedSealKey, seal } from '../src/crypto/seal.js';
import { hostedID } from '../src/groups/letters.js';
import { markID } from '../src/inbound/acks.js';
import { Client, type ClientOptions, Identity, SottoError } from '../src/index.js';
import { openFrame } from '../src/letter.js';
import type { Admission } from '../src/outbox/admission.js';
import { SendQueues } from '../src/outbox/sendqueues.js';
import { Flag, type Frame, Type } from '../src/wire/frame.js';
import { Operation } from '../src/wire/work.js';
import type { FakeConn } from './fakerelay.js';
import { collect, Disk, gate, mockTime, pass, requestIn, settled, withFakeRelay } from './helpers.js';

const peer = await Identity.generate();
const text = (s: string): Content => ({ type: ContentType.text, data: utf8(s) });
const groupKey: Content = { type: ContentType.groupKey, data: new Uint8Array(52).fill(1) };
const [inboxFull, internal] = [10, 24]; // the relay's error codes
const operations = new Map<number, string>(Object.entries(Operation).map(([name, n]) => [n, name]));

/** Describes a worker's frames about jobs, such as `take 1`, `fail 4000` or `done`. With an id, only those about that job. */
function said(conn: FakeConn, id?: Bytes): string[] {
  const words = conn.got.flatMap(({ type, id: frameID, payload }): [Bytes, string][] => {
    if (type === Type.skip) return [[payload.subarray(32), 'skip']];
    if (type === Type.work) return [[frameID, `${operations.get(payload[32]!)} ${view(payload).getUint32(33)}`]];
    if (type !== Type.ack) return [];
    const acks = Array.from({ length: payload.length / 112 }, (_, i) => payload.subarray(112 * i, 112 * (i + 1)));
    return acks.map((ack) => [ack.subarray(32, 48), isZero(ack.subarray(48)) ? 'delete' : 'done']);
  });
  return words.filter(([about]) => id === undefined || hex(about) === hex(id)).map(([, word]) => word);
}

async function answerTo(conn: FakeConn, { id }: Pick<Frame, 'id'>): Promise<string> {
  await settled(() => said(conn, id).length > 0);
  return said(conn, id).join();
}

function takes(conn: FakeConn, count: number): Promise<void> {
  return settled(() => said(conn).findLast((word) => word.startsWith('take')) === `take ${count}`);
}

/** Returns the reason of the n-th stored notice that the worker has sent. */
async function notice(conn: FakeConn, n = 0): Promise<string> {
  const { content } = await openFrame(peer, [derivedOpenKey(peer)], await conn.frame(Type.sealed, n));
  return decodeNotice(content.data).reason;
}

type Job = Pick<Frame, 'id' | 'payload' | 'signature'>;

function hand(conn: FakeConn, job: Job, attempt = 1, flags = 0): void {
  const payload = concat(peer.public, u32(attempt), Uint8Array.of(flags));
  if (attempt > 1 || flags > 0) conn.send(Type.job, { id: job.id, payload });
  conn.send(Type.sealed, { ...job, sender: peer.public, flags: Flag.receipt });
}

async function connected(t: TestContext, options: Partial<ClientOptions> = {}) {
  t.after(() => mock.timers.reset());
  const notices: { answer?(id: Bytes): void } = {};
  const onFrame = (f: Frame, conn: FakeConn): void => {
    if (requestIn(f).t === 'capabilities') conn.respond(f, {});
    if (f.type !== Type.sealed) return;
    if (notices.answer === undefined) conn.receipt(f.id, 2);
    else notices.answer(f.id);
  };
  const { relay, client } = await withFakeRelay(t, { standby: true, pool: true, onFrame }, { pool: true, ...options });
  const errors = collect(client, 'error') as SottoError[];
  await client.connect();
  const conn = await relay.conn();
  const newJob = async (content: Content | string, id = markID(random(16), true)): Promise<Job> => {
    const to = derivedSealKey(keyBytes(client.key));
    return { id, ...(await seal(peer, to, id, typeof content === 'string' ? text(content) : content)) };
  };
  const give = async (content: Content | string, attempt = 1, flags = 0): Promise<Job> => {
    const job = await newJob(content);
    hand(conn, job, attempt, flags);
    await conn.seen();
    return job;
  };
  return { relay, client, conn, errors, notices, newJob, give };
}

test('options that do not fit a pool are refused', () => {
  const cases: [RegExp, Partial<ClientOptions>][] = [
    [/pool or secondary/, { pool: true, secondary: true }],
    [/pool or acceptFile/, { pool: true, acceptFile: () => true }],
    [/pool or allowLegacy/, { pool: true, allowLegacy: true }],
    [/concurrency requires the option pool/, { concurrency: 2 }],
    [/maxAttempts requires the option pool/, { maxAttempts: 2 }],
    [/concurrency must be a whole number from 1 to 256/, { pool: true, concurrency: 257 }],
    [/maxAttempts must be a whole number/, { pool: true, maxAttempts: 0 }],
  ];
  for (const [message, options] of cases) {
    assert.throws(() => new Client({ identity: peer, url: 'ws://127.0.0.1:1', ...options }), message);
  }
});

test('a relay without pools ends the client', async (t) => {
  for (const standby of [false, true]) {
    const { client } = await withFakeRelay(t, { standby }, { pool: true });
    await assert.rejects(client.connect(), { code: 'unsupported-version', detail: 'relay-too-old', message: /with an inbox/ });
  }
});

test('a worker takes jobs only while it listens, and asks again after a reconnect without claiming the role', async (t) => {
  const { relay, client, conn, give } = await connected(t, { concurrency: 3, mayRepeat: 20 });
  await give('unasked');
  client.on('message', () => undefined)();
  await give('late');
  client.on('message', () => undefined);
  await conn.seen();
  assert.deepEqual(said(conn), ['return 0', 'take 20', 'take 0', 'return 0', 'take 20']);
  relay.behave.standby = 'waiting';
  conn.end();
  const second = await relay.conn(1);
  await takes(second, 20);
  assert.ok(!second.got.some((f) => requestIn(f).t === 'claim_primary'));
});

test('a worker does not wait for other tabs', async (t) => {
  const request = t.mock.fn(() => new Promise(() => undefined));
  const { client } = await withFakeRelay(t, { standby: true, pool: true }, { pool: true });
  const before = Object.getOwnPropertyDescriptor(globalThis, 'navigator') ?? { value: undefined };
  Object.defineProperty(globalThis, 'navigator', { value: { locks: { request } }, configurable: true });
  Reflect.set(globalThis, 'isSecureContext', true);
  const connecting = client.connect(); // a tab asks for its first lock at once
  Reflect.deleteProperty(globalThis, 'isSecureContext');
  Object.defineProperty(globalThis, 'navigator', before);
  assert.equal(request.mock.callCount(), 0);
  await connecting;
});

test("one sender's jobs run at the same time, up to the concurrency, in either role", async (t) => {
  const { client, conn, give } = await connected(t, { concurrency: 2, mayRepeat: 10 });
  const [letters, { opened, open }] = [collect(client, 'message'), gate()];
  client.on('message', () => opened);
  const begun = t.mock.method(client.receiver, 'open');
  const jobs = [await give('a'), await give('b'), await give('c')];
  assert.equal(begun.mock.callCount(), 2);
  await settled(() => letters.length === 2);
  conn.role(false);
  await conn.seen();
  assert.deepEqual(letters.map((letter) => letter.signal.aborted), [false, false]);
  open();
  for (const job of jobs) assert.equal(await answerTo(conn, job), 'done');
});

test('without mayRepeat, an acknowledgement does not wait for a timer', async (t) => {
  const { client, conn, give } = await connected(t);
  client.on('message', () => undefined);
  mockTime();
  assert.equal(await answerTo(conn, await give('a')), 'done');
});

test('each outcome of a listener is reported, and nothing is retried here', async (t) => {
  const { client, conn, errors, give } = await connected(t);
  const attempts: number[] = [];
  client.on('message', (letter) => {
    attempts.push(letter.attempt);
    if (letter.text === 'retry') return client.retryAfter(letter, 1234.5);
    if (letter.text === 'later') return client.skip(letter);
    if (letter.text === 'discard') return client.discard(letter);
    if (letter.text === 'work') return client.acknowledgeAfter(letter, Promise.reject(new Error('broken')));
    throw new Error('broken');
  });
  const cases: [string, number, string][] = [
    ['throw', 1, 'fail 1000'], ['throw', 3, 'fail 16000'], ['throw', 9, 'fail 3600000'], ['work', 2, 'fail 4000'],
    ['retry', 1, 'fail 1235'], ['later', 10, 'skip'], ['discard', 1, 'discard 0'],
    ['throw', 10, 'bury 1'], ['retry', 10, 'bury 1'],
  ];
  for (const [what, attempt, answer] of cases) assert.equal(await answerTo(conn, await give(what, attempt)), answer, what);
  assert.equal(await answerTo(conn, await give('beyond the limit', 11)), 'bury 1');
  assert.equal(await answerTo(conn, await give('repeat of a discarded job', 1, 1)), 'discard 0');
  assert.deepEqual(attempts, cases.map(([, attempt]) => attempt));
  for (let n = 0; n < 5; n++) assert.equal(await notice(conn, n), 'discarded');
  assert.deepEqual([/broken/, /used up its attempts/].map((p) => errors.filter(({ message }) => p.test(message)).length), [5, 3]);
});

test('a delay ends at the deadline, and a late job is discarded', async (t) => {
  const { client, conn, give } = await connected(t);
  client.on('message', () => assert.fail('broken'));
  mockTime();
  assert.equal(await answerTo(conn, await give(encodeDeadline(Date.now() + 5000, text('soon')), 5)), 'fail 5001');
  assert.equal(await answerTo(conn, await give(encodeDeadline(Date.now() - 1, text('late')))), 'discard 0');
  assert.equal(await notice(conn), 'late');
});

test('a late job takes no place while it waits for the receipt of its notice', async (t) => {
  const { client, conn, give, notices } = await connected(t);
  client.on('message', () => undefined);
  notices.answer = () => undefined;
  const late = await give(encodeDeadline(Date.now() - 1, text('late')));
  await takes(conn, 2);
  assert.equal(await answerTo(conn, await give('in time')), 'done');
  assert.deepEqual(said(conn, late.id), []);
  conn.receipt((await conn.frame(Type.sealed)).id, 2);
  await answerTo(conn, late);
  assert.deepEqual(said(conn).slice(-2), ['take 1', 'discard 0']);
});

for (const ending of ['returns', 'throws']) {
  test(`a listener that ${ending} after its connection has ended`, async (t) => {
    const { relay, client, conn, errors, give } = await connected(t, { concurrency: 2, maxAttempts: 1 });
    const [letters, { opened, open }] = [collect(client, 'message'), gate()];
    client.on('message', async (letter) => {
      await opened;
      if (ending === 'throws') letter.signal.throwIfAborted();
    });
    const job = await give('a');
    await settled(() => letters.length === 1);
    conn.end();
    const second = await relay.conn(1);
    await takes(second, 1); // the other place is still in use
    assert.ok(letters[0]!.signal.aborted);
    hand(second, job);
    await takes(second, 2); // the repeat needs no place of its own
    open();
    assert.equal(await answerTo(second, job), 'done');
    assert.equal(letters.length, ending === 'returns' ? 1 : 2);
    assert.deepEqual([errors, second.got.filter((f) => f.type === Type.sealed)], [[], []]);
  });
}

test('shutdown returns the jobs that have not begun, finishes the others, and leaves', async (t) => {
  const { client, conn, give } = await connected(t, { mayRepeat: 5, maxAttempts: 1 });
  const [letters, { opened, open }] = [collect(client, 'message'), gate()];
  client.on('message', () => opened.then(() => assert.fail('broken')));
  await give('running');
  await give('waiting');
  await settled(() => letters.length === 1);
  const stopped = client.shutdown();
  await conn.seen();
  assert.deepEqual(said(conn), ['take 5', 'take 0', 'return 0']);
  await give('late');
  open();
  await stopped;
  assert.deepEqual(said(conn), ['take 5', 'take 0', 'return 0', 'return 0', 'bury 1', 'leave 0']);
  assert.equal(await notice(conn), 'discarded');
});

for (const method of ['close', 'disconnect'] as const) {
  test(`${method} leaves, and aborts the signal of a running job`, async (t) => {
    const { client, conn, give } = await connected(t);
    const letters = collect(client, 'message');
    client.on('message', () => gate().opened);
    const job = await give('a');
    await settled(() => letters.length === 1);
    await client[method]();
    await settled(() => said(conn).at(-1) === 'leave 0');
    assert.deepEqual([said(conn, job.id), letters[0]!.signal.aborted], [[], true]);
  });
}

test('a failure during close counts for nothing', async (t) => {
  const { client, conn, give } = await connected(t);
  client.on('message', async () => {
    void client.close();
    throw new Error('broken');
  });
  assert.equal(await answerTo(conn, await give('a')), 'return 0');
});

test('what another client would skip is buried, and a forgery is deleted', async (t) => {
  const { client, conn, newJob, give } = await connected(t);
  const letters = collect(client, 'message');
  assert.equal(await answerTo(conn, await give({ type: 99, data: random(4) })), 'bury 2');
  const clear = { id: random(16), sender: peer.public, payload: concat(keyBytes(client.key), utf8('clear')) };
  conn.send(Type.data, clear);
  assert.equal(await answerTo(conn, clear), 'bury 3');
  const forged = { ...(await newJob('forged')), signature: random(64) };
  hand(conn, forged);
  assert.equal(await answerTo(conn, forged), 'delete');

  const id = markID(random(16), true);
  const unknownKey = { ...derivedSealKey(keyBytes(client.key)), id: random(8) };
  hand(conn, { id, ...(await seal(peer, unknownKey, id, text('unknown'))) });
  assert.equal(await notice(conn), 'unreadable');
  assert.deepEqual([said(conn, id), letters], [['bury 2'], []]);
  const types = conn.got.map((f) => f.type);
  assert.ok(types.lastIndexOf(Type.work) < types.indexOf(Type.sealed), 'the notice follows the burial');
});

test("a letter that is not the application's takes no place, however long its handling lasts", async (t) => {
  const { client, conn, newJob, give } = await connected(t);
  const [refused, letters] = [collect(client, 'refused'), collect(client, 'message')];
  const discarded = await give(encodeNotice({ reason: 'discarded', id: random(16) }));
  assert.deepEqual([await answerTo(conn, discarded), refused.length], ['delete', 1]);

  const { opened, open } = gate();
  const receive = t.mock.method(client.groupKeys, 'receive', () => opened);
  mockTime();
  const slow = await give(groupKey);
  await settled(() => receive.mock.callCount() === 1);
  await pass(60);
  assert.deepEqual([said(conn, slow.id), said(conn).at(-1)], [[], 'take 2']);
  assert.equal(await answerTo(conn, await give('job')), 'done');
  open();
  await answerTo(conn, slow);
  assert.deepEqual([said(conn).slice(-2), letters.length], [['take 1', 'delete'], 1]);

  receive.mock.mockImplementation(() => Promise.reject(new SottoError('timeout', 'broken')));
  for (const [id, answer] of [[hostedID(), 'delete'], [random(16), 'bury 2']] as const) {
    hand(conn, await newJob(groupKey, id));
    assert.equal(await answerTo(conn, { id }), answer);
  }
});

test('an unanswered letter about a group holds up neither the next session nor a shutdown', async (t) => {
  const { relay, client, conn, give } = await connected(t);
  client.on('message', () => undefined);
  const receive = t.mock.method(client.groupKeys, 'receive', () => gate().opened);
  const slow = await give(groupKey);
  await takes(conn, 2);
  conn.end();
  const second = await relay.conn(1);
  await takes(second, 1);
  hand(second, slow);
  await takes(second, 2);
  await client.shutdown();
  assert.deepEqual([receive.mock.callCount(), said(second)], [2, ['take 1', 'take 2', 'take 0', 'leave 0']]);
});

for (const [outcome, answer] of [['discarded', 'discard 0'], ['dead', 'bury 1']]) {
  const failing = async (t: TestContext, options: Partial<ClientOptions> = {}) => {
    const world = await connected(t, { maxAttempts: 1, ...options });
    world.client.on('message', (letter) => (outcome === 'dead' ? assert.fail('broken') : world.client.discard(letter)));
    return world;
  };

  test(`a ${outcome} job does not run again because the storage cannot keep its notice`, async (t) => {
    const storage = new Disk();
    const { conn, give, notices } = await failing(t, { storage });
    t.mock.method(storage, 'set', () => Promise.reject(new Error('the disk is full')));
    notices.answer = (id) => setTimeout(() => conn.receipt(id, 2), 0);
    assert.equal(await answerTo(conn, await give('a')), answer);
    assert.equal(await notice(conn), 'discarded');
  });

  test(`a ${outcome} job is kept while the relay refuses its notice temporarily`, async (t) => {
    const { conn, give, notices } = await failing(t);
    mockTime();
    notices.answer = (id) => conn.error(internal, '', id);
    const job = await give('a');
    await notice(conn);
    await pass(600);
    assert.deepEqual(said(conn, job.id), []);
    notices.answer = (id) => conn.receipt(id, 2);
    await pass(60);
    assert.equal(await answerTo(conn, job), answer);
  });

  test(`a ${outcome} job is not kept for a sender whose inbox is full`, async (t) => {
    const { conn, give, notices } = await failing(t);
    notices.answer = (id) => conn.error(inboxFull, '', id);
    assert.equal(await answerTo(conn, await give('a')), answer);
  });

  test(`a ${outcome} job frees its place if the connection ends before the receipt of its notice`, async (t) => {
    const { relay, conn, give, notices } = await failing(t);
    notices.answer = () => undefined;
    await give('a');
    await notice(conn);
    conn.end();
    const second = await relay.conn(1);
    await takes(second, 1);
    assert.deepEqual(said(second), ['take 1']);
  });

  test(`close waits for the slow receipt of a ${outcome} job's notice`, async (t) => {
    const { client, conn, give, notices } = await failing(t);
    mockTime();
    notices.answer = (id) => setTimeout(() => conn.receipt(id, 2), 4000);
    await give('a');
    await notice(conn);
    await Promise.all([client.close(), pass(5)]);
    assert.deepEqual(said(conn).slice(-2), [answer, 'leave 0']);
  });
}

test('the attempt that an earlier session has announced does not apply to a revived job', async (t) => {
  const { relay, client, conn, newJob } = await connected(t);
  const letters = collect(client, 'message');
  const job = await newJob('a');
  conn.send(Type.job, { id: job.id, payload: concat(peer.public, u32(11), Uint8Array.of(0)) });
  conn.end();
  const second = await relay.conn(1);
  await takes(second, 1);
  hand(second, job);
  assert.deepEqual([await answerTo(second, job), letters[0]?.attempt], ['done', 1]);
});

test('a job is not deleted because the storage with its key has failed', async (t) => {
  const storage = new Disk();
  const { client, conn } = await connected(t, { storage });
  client.on('message', () => undefined);
  t.mock.method(storage, 'list', () => Promise.reject(new SottoError('malformed', 'the file is damaged')));
  const id = markID(random(16), true);
  hand(conn, { id, ...(await seal(peer, { ...derivedSealKey(keyBytes(client.key)), id: random(8) }, id, text('a'))) });
  assert.equal(await answerTo(conn, { id }), 'fail 1000');
});

test('the worker with the role marks its letters too, and gets replies without a listener', async (t) => {
  const { client, conn, newJob } = await connected(t);
  const sent = client.send(peer.key, 'a', { until: 'read' });
  const { id, flags } = await conn.frame(Type.sealed);
  assert.ok(!client.secondary && flags & Flag.secondary);
  const reply = await newJob(encodeNotice({ reason: 'discarded', id }));
  conn.send(Type.sealed, { ...reply, sender: peer.public, flags: Flag.ephemeral | Flag.secondary });
  await assert.rejects(sent, { code: 'cancelled' });
});

test('a listener is still recognized when it sends after another one has returned', async () => {
  const queues = new SendQueues({ hasBlocked: true, isBlocked: () => false } as unknown as Admission);
  const { opened, open } = gate();
  let caller: string | undefined;
  const first = queues.listen('a', async () => {
    await opened;
    caller = await queues.run('c', async (sending) => sending.caller?.from);
  });
  await queues.listen('b', async () => undefined);
  open();
  await first;
  assert.equal(caller, 'a');
});
