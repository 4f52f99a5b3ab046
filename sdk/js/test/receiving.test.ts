// What a client does by default with letters that it cannot read, that a listener fails at, or that take long.

import assert from 'node:assert/strict';
import { after, afterEach, before, mock, test, type TestContext } from 'node:test';
import { markID } from '../src/inbound/acks.js';
import { type Bytes, concat, utf8 } from '../src/util/bytes.js';
import { ContentType } from '../src/crypto/content.js';
import { keyBytes, newID } from '../src/crypto/identity.js';
import { derivedSealKey, seal } from '../src/crypto/seal.js';
import { type Client, type ClientOptions, Identity, type Letter } from '../src/index.js';
import { Flag, Type } from '../src/wire/frame.js';
import { ReceiptStatus } from '../src/wire/payload.js';
import type { Behaviour, FakeConn } from './fakerelay.js';
import { collect, Disk, mockTime, pass, settled, withFakeRelay } from './helpers.js';
import { closeClients, idleClient, newClient, type Relay, scratch, startRelay, until } from './relay.js';

let real: Relay;
before(async () => void (real = await startRelay(['--data', scratch()])));
afterEach(closeClients);
after(() => real.stop());

const [alice, bob] = [await Identity.generate(), await Identity.generate()];
const countOf = (conn: FakeConn, type: number) => conn.got.filter((f) => f.type === type).length;

async function sealedBy(from: Identity, to: Client, text: string, id: Bytes = markID(newID(), true), type: number = ContentType.text) {
  return { id, sender: from.public, ...(await seal(from, derivedSealKey(keyBytes(to.key)), id, { type, data: utf8(text) })) };
}

async function connected(t: TestContext, options: Partial<ClientOptions> = {}, behave: Behaviour = {}) {
  t.after(() => mock.timers.reset()); // before the client closes, which may need a timer
  const { relay, client } = await withFakeRelay(t, behave, options);
  const errors = collect(client, 'error');
  await client.connect();
  const conn = await relay.conn();
  const deliver = async (from: Identity, text: string, flags = 0) => {
    conn.send(Type.sealed, { flags, ...(await sealedBy(from, client, text)) });
  };
  return { relay, client, conn, errors, deliver };
}

/** Leaves letters for an identity that then loses its storage. Their sender no longer has them. */
async function strand(count: number) {
  const [identity, producer] = [await Identity.generate(), await Identity.generate()];
  await (await newClient(real, { identity, storage: new Disk() })).close();
  const sender = await newClient(real, { identity: producer });
  for (let n = 0; n < count; n++) await sender.send(identity.key, `job ${n}`, { until: 'stored' });
  await sender.close();
  return { identity, producer };
}

test('unreadable letters stay and are counted once, until discardUnreadable deletes them', async () => {
  const { identity, producer } = await strand(3);
  const storage = new Disk();
  const worker = idleClient(real, { identity, storage });
  const reports = collect(worker, 'unreadable');
  for (const logins of [1, 2]) {
    await worker.connect();
    await until(() => reports.length === 3 * logins);
    assert.equal(worker.unreadableCount, 3);
    assert.match(reports.at(-1)!.error.message, /discardUnreadable deletes such messages \(3 waiting\)/);
    worker.disconnect();
  }
  await worker.close();

  const cleaner = idleClient(real, { identity, storage, discardUnreadable: true });
  const deleted = collect(cleaner, 'unreadable');
  await cleaner.connect();
  await until(() => deleted.length === 3);
  assert.equal(cleaner.unreadableCount, 0);
  await cleaner.close();

  const next = idleClient(real, { identity, storage });
  const [messages, left] = [collect(next, 'message'), collect(next, 'unreadable')];
  await next.connect();
  await (await newClient(real, { identity: producer })).send(identity.key, 'behind them', { until: 'read' });
  assert.deepEqual([messages.length, left.length], [1, 0]);
});

test('with discardUnreadable, a letter that its sender seals again still arrives', async () => {
  const identity = await Identity.generate();
  await (await newClient(real, { identity, storage: new Disk() })).close();
  const sender = await newClient(real);
  const texts = Array.from({ length: 20 }, (_, n) => `job ${n}`);
  for (const text of texts) await sender.send(identity.key, text, { until: 'stored' });
  const worker = idleClient(real, { identity, storage: new Disk(), discardUnreadable: true });
  const messages = collect(worker, 'message');
  await worker.connect();
  await until(() => messages.length === texts.length);
  assert.deepEqual(messages.map((m) => m.text), texts);
});

test('without a listener, the console tells how many unreadable letters wait', async (t) => {
  const { identity } = await strand(12);
  const warn = t.mock.method(console, 'warn', () => undefined);
  const worker = idleClient(real, { identity, storage: new Disk() });
  await worker.connect();
  await until(() => worker.unreadableCount === 12);
  const counts = warn.mock.calls.flatMap((call) => /\((\d+) waiting\)/.exec(String(call.arguments[0]))?.[1] ?? []);
  assert.deepEqual(counts, ['1', '10']);
});

test('a readable copy ends the count of its letter', async (t) => {
  const { client, conn } = await connected(t);
  const messages = collect(client, 'message');
  const unknown = await sealedBy(alice, client, 'from a later version', undefined, 200);
  conn.send(Type.sealed, unknown);
  conn.send(Type.sealed, unknown);
  await conn.frame(Type.skip, 1);
  assert.equal(client.unreadableCount, 1);
  conn.send(Type.sealed, await sealedBy(alice, client, 'readable', unknown.id));
  await settled(() => messages.length === 1);
  assert.equal(client.unreadableCount, 0);
});

test("a listener that throws is called again, ahead of its sender's later letters", async (t) => {
  mockTime();
  const { client, errors, deliver } = await connected(t);
  const calls: string[] = [];
  client.on('message', ({ text, attempt }) => {
    calls.push(`${text} ${attempt}`);
    if (text === 'unlock' && attempt < 3) throw new Error('the database is down');
  });
  await deliver(alice, 'unlock');
  await deliver(alice, 'lock');
  await deliver(bob, 'other');
  await settled(() => calls.includes('other 1'));
  await pass(2);
  await settled(() => calls.includes('lock 1'));
  assert.deepEqual(calls, ['unlock 1', 'other 1', 'unlock 2', 'unlock 3', 'lock 1']);
  assert.equal(errors.length, 2);
});

test('after ten attempts the letter is skipped, and a quota and a window of later ones follow in order', async (t) => {
  mockTime();
  const answerPings: Behaviour['onFrame'] = (f, conn) => void (f.type === Type.ping && conn.send(Type.pong, { payload: f.payload }));
  const { client, conn, deliver } = await connected(t, {}, { onFrame: answerPings });
  const times: number[] = [];
  const handled: string[] = [];
  client.on('message', ({ text }) => {
    if (text !== 'poison') return handled.push(text);
    times.push(Date.now());
    throw new Error('it always fails');
  });
  const later = Array.from({ length: 1000 + 256 }, (_, n) => String(n));
  for (const text of ['poison', ...later]) await deliver(alice, text, Flag.storeFirst);
  await conn.frame(Type.skip, later.length);
  while (times.length < 10) {
    assert.deepEqual(handled, []);
    conn.send(Type.ping, { payload: new Uint8Array(8) });
    await pass(1);
  }
  mock.timers.reset();
  await settled(() => handled.length === later.length);
  assert.deepEqual(handled, later);
  assert.equal(times.length, 10);
  assert.equal(Math.round((times[9]! - times[0]!) / 60_000), 2);
});

test("a standby client aborts a listener's signal when it loses the role, without the option durable", async (t) => {
  const { client, conn, deliver } = await connected(t, { standby: true }, { standby: true });
  const letters: Letter[] = [];
  client.on('message', (letter) => new Promise((resolve) => {
    letters.push(letter);
    letter.signal.addEventListener('abort', resolve);
  }));
  await deliver(alice, 'job');
  await settled(() => letters.length === 1);
  conn.role(false);
  await conn.seen();
  assert.equal(letters[0]!.signal.aborted, true);
});

test("one sender's 1,100 slow jobs do not hold up another's", async (t) => {
  mockTime();
  t.mock.method(performance, 'now', () => Date.now());
  const { client, conn, deliver } = await connected(t);
  const started: string[] = [];
  const finishers: (() => void)[] = [];
  client.on('message', (letter) => {
    started.push(letter.text);
    client.acknowledgeAfter(letter, new Promise<void>((resolve) => finishers.push(resolve)));
  });
  const jobs = Array.from({ length: 1100 }, (_, n) => String(n));
  for (const [n, text] of [...jobs, 'urgent'].entries()) {
    for (let seconds = 0; n - countOf(conn, Type.skip) >= 256; seconds++) { // the relay's window is full
      assert.ok(seconds < 5, 'the client does not look ahead');
      await conn.seen();
      await pass(1);
    }
    await deliver(text === 'urgent' ? bob : alice, text, Flag.storeFirst);
  }
  await conn.seen();
  mock.timers.reset();
  finishers[0]!();
  await settled(() => started.length === 33);
  assert.deepEqual(started, [...jobs.slice(0, 32), 'urgent']);
  for (const finish of finishers) finish();
});

test('slow jobs that the relay has not stored stay in the window, since it could refuse them', async (t) => {
  mockTime();
  t.mock.method(performance, 'now', () => Date.now());
  const { client, conn, deliver } = await connected(t);
  client.on('message', (letter) => client.acknowledgeAfter(letter, new Promise(() => undefined)));
  for (let n = 0; n < 130; n++) await deliver(alice, String(n), n === 129 ? Flag.storeFirst : 0);
  await conn.seen();
  await pass(3);
  await conn.seen();
  assert.equal(countOf(conn, Type.skip), 1);
});

for (const sign of ['letter', 'receipt']) {
  test(`a ${sign} of a contact ends the memory that it had no card`, async (t) => {
    mockTime(); // so that it does not end by itself
    const { relay, client, conn, deliver } = await connected(t);
    const first = await client.send(alice.key, 'before', { until: 'queued' });
    const contact = await relay.client({ identity: alice });
    t.after(() => contact.close());
    await contact.connect();
    const other = markID(newID(), true);
    if (sign === 'letter') await deliver(alice, 'here I am');
    else conn.receipt(other, ReceiptStatus.acknowledged, concat(alice.public, new Uint8Array(64)));
    await conn.seen();
    const second = await client.send(alice.key, 'after', { until: 'queued' });
    assert.deepEqual([first.suite, second.suite], [2, 3]);
  });
}
