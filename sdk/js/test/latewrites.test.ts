// When a letter is written to the storage, and what a call waits for.

import assert from 'node:assert/strict';
import { mock, test, type TestContext } from 'node:test';
import { Identity, type SendOptions } from '../src/index.js';
import type { StoredMessage } from '../src/store/outboxstore.js';
import { hex, u16 } from '../src/util/bytes.js';
import { decodeFrame, type Frame, Type } from '../src/wire/frame.js';
import { ReceiptStatus } from '../src/wire/payload.js';
import type { FakeConn } from './fakerelay.js';
import { Disk, mockTime, requestIn, settled, turn, withFakeRelay } from './helpers.js';
import { codes, worker } from './inboxmodel.js';

/** A disk on which writes of the outbox last until the test ends them. A write that fails still takes effect. */
class GatedDisk extends Disk {
  readonly writes: ((err?: Error) => void)[] = [];

  override async set(name: string, value: unknown): Promise<void> {
    const err = name.includes('outbox/') ? await new Promise<Error | undefined>((end) => this.writes.push(end)) : undefined;
    await super.set(name, value);
    if (err !== undefined) throw err;
  }

  async endWrites(err?: Error): Promise<void> {
    for (const end of this.writes) end(err);
    await turn();
  }

  /** Returns what the next client would send. */
  async left(): Promise<StoredMessage[]> {
    const records = (await this.list('')).filter(([name]) => name.includes('outbox/'));
    return records.flatMap(([, value]) => (value as { messages: StoredMessage[] }).messages).sort((a, b) => a.number - b.number);
  }
}

interface Call {
  id: Frame['id'];
  /** The status or the error. */
  result?: unknown;
}

async function producer(t: TestContext, durable = true) {
  const storage = new GatedDisk();
  const frames: Frame[] = [];
  let conn!: FakeConn;
  const onFrame = (f: Frame, from: FakeConn): void => {
    conn = from;
    if (requestIn(f).t === 'capabilities') conn.respond(f, {});
    if (f.type === Type.sealed) frames.push(f);
  };
  const { client } = await withFakeRelay(t, { durable, onFrame }, { storage });
  client.on('warning', () => undefined);
  await client.connect();
  mockTime();

  const start = (options: SendOptions, id: Frame['id'], to = worker.key): Call => {
    const call: Call = { id };
    client.send(to, 'job', options).then(({ status }) => (call.result = status), (err: unknown) => (call.result = err));
    return call;
  };
  /** Resolves when the relay has the letter. */
  const send = async (options: SendOptions = {}, to = worker.key): Promise<Call> => {
    const before = frames.length;
    const call = start(options, new Uint8Array(), to);
    await settled(() => frames.length > before);
    call.id = frames[before]!.id;
    return call;
  };
  const answer = async ({ id }: Call, status: number, ...rest: Frame['id'][]): Promise<void> => {
    conn.receipt(id, status, ...rest);
    await conn.seen();
    await turn();
  };
  return { client, storage, start, send, answer };
}

const idsOf = (messages: StoredMessage[]): string[] => messages.map(({ frame }) => hex(decodeFrame(frame).id));

test('a letter that is stored within 100 ms is never written', async (t) => {
  const { client, storage, send, answer } = await producer(t);
  const call = await send({ until: 'stored' });
  mock.timers.tick(99);
  await answer(call, ReceiptStatus.stored);
  assert.equal(call.result, 'stored');
  mock.timers.tick(1000);
  await client.close();
  assert.equal(storage.writes.length, 0);
});

for (const [name, options, durable] of [
  ['that is only queued', { until: 'queued' }, true], ['that waits to be read', { until: 'read' }, true],
  ['to a relay in memory', {}, false],
] as const) {
  test(`a letter ${name} is written at once`, async (t) => {
    const { storage, send } = await producer(t, durable);
    await send(options);
    assert.equal(storage.writes.length, 1);
    await storage.endWrites();
  });
}

test('outside Node, every letter is written at once, and its call waits for that', async (t) => {
  const { getBuiltinModule } = process;
  t.mock.method(process, 'getBuiltinModule', (name: string) => (name === 'node:fs' ? undefined : getBuiltinModule(name)));
  const { storage, send, answer } = await producer(t);
  const call = await send();
  await answer(call, ReceiptStatus.stored);
  assert.deepEqual([storage.writes.length, call.result], [1, undefined]);
  await storage.endWrites();
  assert.equal(call.result, 'stored');
});

for (const cause of ['100 ms', 'the connection']) {
  test(`unconfirmed letters are written with their deadline at the end of ${cause}`, async (t) => {
    const { client, storage, send } = await producer(t);
    const deadline = new Date(Date.now() + 3600_000);
    const calls = [await send({ deadline }), await send()];
    if (cause === '100 ms') mock.timers.tick(100);
    else client.disconnect();
    await settled(() => storage.writes.length === 2);
    await storage.endWrites();
    const left = await storage.left();
    assert.deepEqual(idsOf(left), calls.map(({ id }) => hex(id)));
    assert.equal(left[0]!.deadline, deadline.getTime());
  });
}

test('a later letter has the earlier ones to its recipient written, and waits for that', async (t) => {
  const { storage, send } = await producer(t);
  const first = await send();
  await send({}, (await Identity.generate()).key);
  const later = await send({ until: 'queued' });
  assert.equal(storage.writes.length, 2);
  storage.writes[1]!();
  await turn();
  assert.equal(later.result, undefined);
  await storage.endWrites();
  assert.equal(later.result, 'queued');
  assert.deepEqual(idsOf(await storage.left()), [hex(first.id), hex(later.id)]);
  mock.timers.tick(100);
  await storage.endWrites();
});

test('the writes for one recipient overlap, and no call ends before an earlier write', async (t) => {
  const { storage, send, answer } = await producer(t);
  const calls = [await send({ until: 'queued' }), await send({ until: 'queued' }), await send({ until: 'queued' })];
  assert.equal(storage.writes.length, 3);
  storage.writes[2]!();
  storage.writes[0]!();
  await turn();
  assert.deepEqual(calls.map(({ result }) => result), ['queued', undefined, undefined]);
  await storage.endWrites(new Error('the disk has failed'));
  assert.deepEqual(calls.map(({ result }) => result), ['queued', undefined, 'queued']);
  await answer(calls[1]!, ReceiptStatus.stored);
  assert.equal(calls[1]!.result, 'stored');
  assert.deepEqual(idsOf(await storage.left()), [hex(calls[0]!.id), hex(calls[2]!.id)]);
});

test('a letter that is only handed over succeeds after its write, and so does a repeat', async (t) => {
  const { storage, start, send, answer } = await producer(t);
  const first = await send({ idempotencyKey: 'a' });
  const repeat = start({ idempotencyKey: 'a' }, first.id);
  await send(); // after the repeat has joined
  await answer(first, ReceiptStatus.handed);
  assert.deepEqual([storage.writes.length, first.result, repeat.result], [1, undefined, undefined]);
  await storage.endWrites();
  assert.deepEqual([first.result, repeat.result], ['handed', 'handed']);
  mock.timers.tick(100);
  await storage.endWrites();
});

test('a repeat that is only queued has the first letter written', async (t) => {
  const { storage, start, send } = await producer(t);
  const first = await send({ idempotencyKey: 'a' });
  const repeat = start({ idempotencyKey: 'a', until: 'queued' }, first.id);
  await settled(() => storage.writes.length === 1);
  assert.equal(repeat.result, undefined);
  await storage.endWrites();
  assert.deepEqual([repeat.result, idsOf(await storage.left())], ['queued', [hex(first.id)]]);
});

for (const failure of [undefined, new Error('the disk has failed')]) {
  test(`after close, a call waits for its write, which ${failure ? 'fails' : 'succeeds'}`, async (t) => {
    const { client, storage, send } = await producer(t);
    const call = await send();
    let hasStopped = false;
    client.on('disconnected', ({ retryIn }) => (hasStopped = retryIn === undefined));
    const closed = client.close();
    await settled(() => hasStopped);
    assert.deepEqual([storage.writes.length, call.result], [1, undefined]);
    await storage.endWrites(failure);
    await closed;
    assert.match(String(call.result), failure ? /the disk has failed/ : /closed/);
  });
}

test('after a late write has failed, the relay decides on the letter', async (t) => {
  const { client, storage, send, answer } = await producer(t);
  const [stored, unconfirmed] = [await send(), await send()];
  const refused: string[] = [];
  client.on('refused', ({ id }) => refused.push(id));
  mock.timers.tick(100);
  await answer(stored, ReceiptStatus.stored);
  assert.equal(stored.result, 'stored');
  await storage.endWrites(new Error('the disk has failed'));
  assert.equal(unconfirmed.result, undefined);
  await answer(unconfirmed, ReceiptStatus.stored);
  assert.deepEqual([unconfirmed.result, refused], ['stored', []]);
  assert.deepEqual(await storage.left(), []);
});

for (const delay of [0, 100]) {
  test(`a letter that is refused or aborted after ${delay} ms leaves no record`, async (t) => {
    const { storage, send, answer } = await producer(t);
    const stop = new AbortController();
    const [refused, aborted] = [await send(), await send({ signal: stop.signal })];
    mock.timers.tick(delay);
    stop.abort();
    await answer(refused, ReceiptStatus.refused, u16(codes.denied));
    assert.deepEqual([(refused.result as { code: string }).code, aborted.result], ['denied', stop.signal.reason]);
    mock.timers.tick(100);
    assert.equal(storage.writes.length, delay === 0 ? 0 : 2);
    await storage.endWrites();
    assert.deepEqual(await storage.left(), []);
  });
}
