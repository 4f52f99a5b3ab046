// Pools of workers at a real relay, also with workers and producers in Go.

import assert from 'node:assert/strict';
import { after, afterEach, before, test } from 'node:test';
import { WebSocket as Socket } from 'ws';
import { hex, random } from '../src/util/bytes.js';
import {
  type Client, type ClientOptions, type DeadLetter, deadLetters, deleteDead, Identity, type Letter, revive, type SottoError,
  type WebSocketClass,
} from '../src/index.js';
import { goClient } from './gomember.js';
import { collect, Disk, gate } from './helpers.js';
import { buildPeer, closeClients, idleClient, newClient, type Relay, scratch, startRelay, until } from './relay.js';

let relay: Relay;
let program: string;
before(async () => void ([relay, program] = await Promise.all([startRelay(['--data', scratch()]), buildPeer()])));
after(() => relay.stop());
afterEach(closeClients);

type Listener = (letter: Letter, client: Client) => unknown;

/**
 * Connects a worker, and records its letters and errors. `cut` ends its connection abruptly. After `slowDown`, its frames are
 * delayed by more than the one second that a client other than a worker waits when it closes.
 */
async function worker(identity: Identity, listener: Listener = () => undefined, options: Partial<ClientOptions> = {}) {
  const sockets: Socket[] = [];
  class Recorded extends Socket {
    constructor(url: string) {
      super(url);
      sockets.push(this);
    }
  }
  const client = idleClient(relay, { identity, pool: true, WebSocket: Recorded as unknown as WebSocketClass, ...options });
  const [letters, errors] = [collect(client, 'message'), collect(client, 'error') as SottoError[]];
  client.on('message', (letter) => listener(letter, client));
  await client.connect();
  const slowDown = (): void => {
    const socket = sockets.at(-1)!;
    for (const method of ['send', 'close'] as const) {
      const call = socket[method].bind(socket) as (...args: unknown[]) => void;
      socket[method] = (...args: unknown[]): void => void setTimeout(call, 1200, ...args);
    }
  };
  return Object.assign(client, { letters, errors, slowDown, cut: () => sockets.at(-1)!.terminate() });
}

async function setUp(): Promise<{ pool: Identity; producer: Client }> {
  return { pool: await Identity.generate(), producer: await newClient(relay) };
}

const texts = (letters: Letter[]): string[] => letters.map((letter) => letter.text);
const attempts = (letters: Letter[]): number[] => letters.map((letter) => letter.attempt);
const read = { until: 'read' } as const;

/** Lists the dead jobs once there are `count` of them. A sender hears of a burial shortly before the job is listed. */
async function dead(client: Client, count: number): Promise<DeadLetter[]> {
  for (let tries = 0; ; tries++) {
    const list: DeadLetter[] = [];
    for await (const job of deadLetters(client)) list.push(job);
    if (list.length === count) return list;
    assert.ok(tries < 5000, `${list.length} dead jobs instead of ${count}`);
  }
}

test('workers share the jobs of one sender, and each job runs once', async () => {
  const { pool, producer } = await setUp();
  const { opened, open } = gate();
  const workers = await Promise.all([1, 2, 3].map((concurrency) => worker(pool, () => opened, { concurrency })));
  const jobs = Array.from({ length: 60 }, (_, i) => String(i));
  const sent = Promise.all(jobs.map((job) => producer.send(pool.key, job, read)));
  await until(() => workers.every((w, i) => w.letters.length === i + 1));
  open();
  await sent;
  assert.deepEqual(workers.flatMap((w) => texts(w.letters)).toSorted(), jobs.toSorted());
  assert.deepEqual(workers.flatMap((w) => w.errors), []);
});

test('the relay counts the attempts across workers, and other jobs pass one that waits', async () => {
  const { pool, producer } = await setUp();
  const first = await worker(pool, (letter) => assert.notEqual(letter.text, 'flaky'));
  const flaky = producer.send(pool.key, 'flaky', read);
  await producer.send(pool.key, 'good', read);
  await first.shutdown();
  const second = await worker(pool, (letter, client) => letter.attempt < 4 && client.retryAfter(letter, 0));
  await flaky;
  assert.deepEqual(texts(first.letters).slice(0, 2), ['flaky', 'good']);
  assert.deepEqual(attempts([...first.letters, ...second.letters].filter(({ text }) => text === 'flaky')), [1, 2, 3, 4]);
});

test('a job that keeps failing is dead, and a secondary client revives or deletes it', async () => {
  const { pool, producer } = await setUp();
  let isBroken = true;
  const w = await worker(pool, (letter, client) => isBroken && client.retryAfter(letter, 0), { maxAttempts: 2 });
  const large = 'x'.repeat(2_500_000); // it is listed in parts
  const bodies = ['small', large, 'unwanted'];
  for (const body of bodies) await assert.rejects(producer.send(pool.key, body, read), { code: 'cancelled' });

  const admin = await newClient(relay, { identity: pool, secondary: true });
  const list = await dead(admin, 3);
  for (const { from, cause, letter } of list) {
    assert.deepEqual([from, cause, letter?.from], [producer.key, 'attempts', producer.key]);
  }
  assert.ok(list.every(({ letter }, i) => letter?.text === bodies[i]));
  isBroken = false;
  await deleteDead(admin, list[2]!);
  await assert.rejects(revive(admin, list[2]!), { code: 'not-found' });
  await revive(admin, list[0]!);
  await until(() => w.letters.length === 7);
  const { from, id, text, attempt } = w.letters[6]!;
  assert.deepEqual([from, id, text, attempt], [producer.key, list[0]!.id, 'small', 1]);
  assert.deepEqual((await dead(w, 1)).map((job) => job.id), [list[1]!.id]);
});

test('a listing ends although the jobs that it revives die again', async () => {
  const { pool, producer } = await setUp();
  // Send before the worker starts, since a notice can overtake a receipt.
  for (const body of ['a', 'b']) await producer.send(pool.key, body);
  const w = await worker(pool, () => assert.fail('broken'), { maxAttempts: 1 });
  await dead(w, 2);
  const listed: unknown[] = [];
  for await (const job of deadLetters(w)) {
    if (listed.push(job.letter?.text) > 2) break;
    await revive(w, job);
    await dead(w, 2);
  }
  assert.deepEqual(listed, ['a', 'b']);
});

test('a job that is not sealed is dead, and has content only for a client that admits it', async () => {
  const { pool, producer } = await setUp();
  const w = await worker(pool);
  await producer.send(pool.key, 'signed', { protection: 'signed' });
  assert.deepEqual((await dead(w, 1)).map(({ cause, letter }) => [cause, letter]), [['not-sealed', undefined]]);
  await w.close();
  const tolerant = await worker(pool, undefined, { acceptUnsealed: true });
  const [job] = await dead(tolerant, 1);
  assert.equal(job!.letter?.text, 'signed');
  await revive(tolerant, job!);
  await until(() => tolerant.letters.length === 1);
});

test("a job for a former card is sealed again, or opened by a worker with the identity's storage", async () => {
  for (const keepsStorage of [false, true]) {
    const { pool, producer } = await setUp();
    const storage = new Disk();
    await (await newClient(relay, { identity: pool, storage })).close();
    const receipts = collect(producer, 'receipt');
    const sent = producer.send(pool.key, 'old', read);
    await until(() => receipts.length > 0);
    const w = await worker(pool, undefined, keepsStorage ? { storage } : {});
    await sent;
    assert.deepEqual(texts(w.letters), ['old']);
    assert.equal(w.errors.some(({ code }) => code === 'unknown-key'), !keepsStorage);
    await dead(w, 0); // the unreadable copy is deleted when the resealed copy has finished
  }
});

test("a worker learns another's former card without ending its running jobs", async () => {
  const { pool, producer } = await setUp();
  const storage = new Disk();
  await (await newClient(relay, { identity: pool, storage })).close();
  for (const job of ['long', 'short']) await producer.send(pool.key, job, { protection: 'signed' });
  await producer.send(pool.key, 'old');
  const { opened, open } = gate();
  const listener: Listener = ({ text }) => (text === 'long' ? gate().opened : opened);
  const w = await worker(pool, listener, { acceptUnsealed: true, concurrency: 2 });
  await until(() => w.letters.length === 2);
  const former = await newClient(relay, { identity: pool, storage, pool: true }); // without a listener, it takes no job
  await until(() => former.recordTable.cached('cards').length > 0);
  await w.requests.ask('capabilities'); // by now the worker knows that the records have changed
  open();
  await until(() => w.letters.length === 3);
  assert.deepEqual([w.letters[2]!.text, w.letters.some(({ signal }) => signal.aborted), w.errors], ['old', false, []]);
});

test('the repeat of a finished or a discarded job gets the first result from a new worker, and does not run', async () => {
  const { pool, producer } = await setUp();
  const identity = await Identity.generate();
  const sendBoth = async (): Promise<void> => {
    const sender = await newClient(relay, { identity });
    await sender.send(pool.key, 'good', { ...read, idempotencyKey: 'good' });
    await assert.rejects(sender.send(pool.key, 'bad', { ...read, idempotencyKey: 'bad' }), { code: 'cancelled' });
    await producer.send(pool.key, 'after', read); // by now the relay has finished the discarded job
    await sender.close();
  };
  const first = await worker(pool, (letter, client) => letter.text === 'bad' && client.discard(letter));
  await sendBoth();
  await first.shutdown();
  const second = await worker(pool);
  await sendBoth();
  assert.deepEqual([texts(first.letters), texts(second.letters)], [['good', 'bad', 'after'], ['after']]);
});

test('while a worker shuts down, another gets the jobs that it had not begun', async () => {
  const { pool, producer } = await setUp();
  const { opened, open } = gate();
  const old = await worker(pool, () => opened, { mayRepeat: 10 });
  const [running, ...others] = ['a', 'b', 'c'].map((job) => producer.send(pool.key, job, read));
  await until(() => old.letters.length === 1);
  const stopped = old.shutdown();
  const fresh = await worker(pool);
  await Promise.all(others);
  open();
  await Promise.all([running, stopped]);
  assert.deepEqual([texts(old.letters), texts(fresh.letters).toSorted(), attempts(fresh.letters)], [['a'], ['b', 'c'], [1, 1]]);
});

test('closing never counts as an attempt, but a job that keeps losing its worker dies', async () => {
  const { pool, producer } = await setUp();
  await (await worker(pool)).close();
  await producer.send(pool.key, 'poison');
  for (let life = 0; life < 4; life++) {
    const w = await worker(pool, () => gate().opened, { maxAttempts: 1 });
    await until(() => w.letters.length === 1);
    await w.close();
  }
  const w = await worker(pool, ({ signal }) => {
    setImmediate(() => w.cut());
    return new Promise((_, reject) => signal.addEventListener('abort', reject));
  }, { maxAttempts: 1 });
  await until(() => w.errors.length > 0);
  assert.deepEqual([attempts(w.letters), (await dead(w, 1))[0]!.cause], [[1, 1, 1], 'attempts']);
});

test('close waits until the relay has read the last answer, also over a slow link', async () => {
  const { pool, producer } = await setUp();
  const w = await worker(pool, (): void => w.slowDown());
  await producer.send(pool.key, 'first');
  await until(() => w.letters.length === 1);
  await w.close();
  w.cut();
  const next = await worker(pool);
  await producer.send(pool.key, 'second', read);
  assert.deepEqual(texts(next.letters), ['second']);
});

test('a job that finishes after its connection was lost does not run again on that worker', async () => {
  const { pool, producer } = await setUp();
  const { opened, open } = gate();
  const w = await worker(pool, () => opened);
  const sent = producer.send(pool.key, 'job', read);
  await until(() => w.letters.length === 1);
  w.cut();
  await until(() => w.letters[0]!.signal.aborted);
  open();
  await sent;
  assert.equal(w.letters.length, 1);
});

test('a pool waits for an ordinary client, and then keeps such clients out', async () => {
  const { pool, producer } = await setUp();
  const ordinary = await newClient(relay, { identity: pool, sharedIdentity: false });
  const w = await worker(pool);
  await until(() => w.errors.length > 0);
  assert.match(w.errors[0]!.message, /the pool gets no jobs/);
  await ordinary.close();
  await producer.send(pool.key, 'job', read);
  await assert.rejects(newClient(relay, { identity: pool }), { code: 'denied' });
});

test('a pool refuses files, also one that was left before its first worker', async () => {
  const { pool, producer } = await setUp();
  const refused = collect(producer, 'refused');
  let transfer = '';
  // Until its first worker has published a card, nothing shows that a key is a pool.
  await producer.sendFile(pool.key, new File([new Uint8Array(600_000)], 'a.bin'), {
    until: 'stored', onStart: (id) => (transfer = id),
  });
  const w = await worker(pool);
  await until(() => refused.some(({ id, error }) => id === transfer && error.code === 'cancelled'));
  for (const size of [10, 600_000]) {
    await assert.rejects(producer.sendFile(pool.key, new File([new Uint8Array(size)], 'a.bin')), { code: 'cancelled' });
  }
  await producer.send(pool.key, 'job', read);
  assert.deepEqual([texts(w.letters), await dead(w, 0)], [['job'], []]);
});

test('workers in Go and here share a pool, its counts and its dead jobs', async (t) => {
  const seed = random(32);
  const pool = await Identity.fromSeed(seed);
  const [go, producer] = [await goClient(t, program, relay), await newClient(relay)];
  const answers = collect(producer, 'message');
  const { opened, open } = gate();
  const w = await worker(pool, async (letter, client) => {
    if (letter.text !== 'fails') return;
    await opened;
    client.retryAfter(letter, 0);
    void client.shutdown();
  });
  assert.equal(await go.call(`job ${pool.key} from-go ${Date.now() + 3600_000}`), 'read');
  const failed = assert.rejects(producer.send(pool.key, 'fails', read), { code: 'cancelled' });
  await until(() => w.letters.length === 2);

  await go.call(`pool ${hex(seed)}`);
  await producer.send(pool.key, 'for-go', read);
  open();
  await failed;
  await until(() => answers.length === 3);
  assert.deepEqual([texts(w.letters), texts(answers)], [['from-go', 'fails'], ['for-go 1', 'fails 2', 'fails 3']]);
  const [job] = await dead(await newClient(relay, { identity: pool, secondary: true }), 1);
  assert.deepEqual([job!.from, job!.cause, job!.letter?.text], [producer.key, 'attempts', 'fails']);
});
