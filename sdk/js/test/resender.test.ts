// Which refused letters are sent again, and how often.

import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { u16 } from '../src/util/bytes.js';
import { type ClientOptions, Identity } from '../src/index.js';
import { Type } from '../src/wire/frame.js';
import { ReceiptStatus } from '../src/wire/payload.js';
import { collect, mockTime, pass, settled, withFakeRelay } from './helpers.js';

const codes = { overloaded: 8, denied: 17, internal: 24 };
const peer = await Identity.generate();

/** Returns a client that has sent the letters a, b and c, and has no receipts yet. */
async function start(t: TestContext, options: Partial<ClientOptions> = {}) {
  const { relay, client } = await withFakeRelay(t, {}, options);
  client.on('error', () => undefined); // ignores the report that messages are waiting
  client.on('warning', () => undefined); // of the letters that a test leaves queued
  await client.connect();
  const conn = await relay.conn();
  const frames = () => conn.got.filter((f) => f.type === Type.data);
  const send = (text: string, to = peer.key) => client.send(to, text, { protection: 'clear', until: 'queued' });
  for (const text of 'abc') await send(text);
  await settled(() => frames().length === 3);
  mockTime();
  return {
    client, conn, send,
    refused: collect(client, 'refused'),
    sent: () => frames().map((f) => Buffer.from(f.payload.subarray(32))).join(''),
    answer: async (n: number, code?: keyof typeof codes) => {
      if (code) conn.receipt(frames()[n]!.id, ReceiptStatus.refused, u16(codes[code]));
      else conn.receipt(frames()[n]!.id, ReceiptStatus.stored);
      await conn.seen();
    },
  };
}

test('only the first letter is repeated, and after a retry timeout each gets one attempt', async (t) => {
  const { sent, answer, refused } = await start(t, { retryTimeout: 120_000 });
  for (let second = 0, answered = 0; second < 160; second++) {
    while (answered < sent().length) await answer(answered++, 'internal');
    if (second === 60) assert.match(sent(), /^abca{5,20}$/);
    if (second === 115) assert.deepEqual(refused, []);
    await pass(1);
  }
  assert.match(sent(), /^abca+bc$/);
  assert.equal(refused.length, 3);
});

test('other recipients are not held, and denied is final', async (t) => {
  const { client, send, sent, answer, refused } = await start(t);
  for (const n of [0, 1, 2]) await answer(n, 'overloaded');
  await send('d');
  await send('X', client.key);
  await settled(() => sent() === 'abcX');
  await pass(3);
  await answer(4, 'denied');
  await pass(3);
  assert.equal(sent(), 'abcXab');
  await answer(5);
  await settled(() => sent() === 'abcXabc');
  await answer(6);
  await settled(() => sent() === 'abcXabcd');
  assert.deepEqual(refused.map((r) => r.error.code), ['denied']);
});

test('a letter that was overtaken is sent again, whichever receipt comes first', async (t) => {
  const { client, sent, answer, refused } = await start(t);
  await answer(0, 'internal');
  await pass(3);
  await answer(2);
  await answer(1, 'internal');
  for (const n of [3, 4]) {
    await pass(3);
    await answer(n);
  }
  await client.flush();
  assert.deepEqual([sent(), refused], ['abcab', []]);
});

test('a letter that was handed over and then dropped is repeated', async (t) => {
  const { conn, sent, answer } = await start(t);
  for (const n of [0, 1, 2]) conn.receipt((await conn.frame(Type.data, n)).id, ReceiptStatus.handed);
  for (const n of [0, 1, 2]) await answer(n, 'internal');
  await pass(3);
  await answer(3);
  await pass(3);
  assert.equal(sent(), 'abcab');
});

test('a relay that ends each session with internal gets few logins', async (t) => {
  mockTime();
  const { relay, client } = await withFakeRelay(t, {}, { backoff: {} });
  const ends = collect(client, 'disconnected');
  await client.connect();
  for (const [n, least] of [2000, 4000, 8000].entries()) {
    await settled(() => client.connected);
    (await relay.conn(n)).end(1011);
    await settled(() => ends.length > n);
    assert.ok(ends[n]!.retryIn! >= least);
    await pass(Math.ceil(ends[n]!.retryIn! / 1000));
  }
});
