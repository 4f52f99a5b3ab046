// Letters leave room on the link for channels.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Congestion } from '../src/channel/congestion.js';
import { Channels } from '../src/channel/index.js';
import { Identity } from '../src/index.js';
import { LetterShare } from '../src/outbox/lettershare.js';
import { newPending } from '../src/outbox/message.js';
import { newFrame, Type } from '../src/wire/frame.js';
import { turn, withFakeRelay } from './helpers.js';
import { until } from './relay.js';

test('with channels, a large letter waits until the one before it has a receipt or has failed', async (t) => {
  const { relay, client } = await withFakeRelay(t);
  await client.connect();
  const channels = new Channels(client);
  t.after(() => channels.close());
  const conn = await relay.conn(0);
  const to = (await Identity.generate()).key;
  const letters = () => conn.got.filter((f) => f.type === Type.data);
  for (let i = 0; i < 3; i++) client.send(to, new Uint8Array(100_000), { protection: 'clear' }).catch(() => undefined);
  await until(() => letters().length > 0);
  for (let i = 0; i < 20; i++) await turn();
  assert.equal(letters().length, 1);
  conn.error(17, 'denied', letters()[0]!.id);
  await until(() => letters().length === 2);
  conn.receipt(letters()[1]!.id, 1);
  await until(() => letters().length === 3);
});

test('the share grows only while receipts are prompt', async () => {
  for (const [took, want] of [[50, 3], [5000, 1]] as const) {
    const share = new LetterShare();
    const letter = () => newPending(newFrame(Type.data, { payload: new Uint8Array(100_000) }), { kind: 'letter' });
    for (let i = 0; i < 3; i++) {
      const p = letter();
      share.sent(p, 0);
      if (i === 2) share.sent(letter(), 0);
      share.confirmed(p, took);
    }
    const hasRoom = () => Promise.race([share.room(100_000, new AbortController().signal).then(() => true), turn().then(() => false)]);
    while (await hasRoom()) share.sent(letter(), 0);
    assert.equal(share.bytes, want * 100_000);
  }
});

test('a window does not give way to letters that fill the queue', () => {
  for (const [competing, grows] of [[0, false], [256 << 10, true]] as const) {
    const congestion = new Congestion();
    const before = congestion.window;
    congestion.competing = competing;
    congestion.measured(10);
    congestion.measured(2000);
    congestion.acknowledged(before / 2, before);
    assert.equal(congestion.window > before, grows);
  }
});
