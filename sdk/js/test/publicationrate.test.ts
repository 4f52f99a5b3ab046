import assert from 'node:assert/strict';
import { test } from 'node:test';
import { fromUTF8 } from '../src/util/bytes.js';
import { Intake } from '../src/subscription/intake.js';
import { encodeFrame, Flag, newFrame, Type } from '../src/wire/frame.js';
import { ReceiptStatus } from '../src/wire/payload.js';
import { FakeRelay } from './fakerelay.js';

test('the intake asks for more while the backlog is small, and for less when it grows', () => {
  const told: boolean[] = [];
  const intake = new Intake((fast) => told.push(fast));
  for (const [type, frames, bytes, want] of [
    [Type.sealed, 0, 0, []],
    [Type.message, 32, 0, [true]],
    [Type.message, 256, 2 << 20, []],
    [Type.message, 257, 0, [false]],
    [Type.message, 33, 0, []],
    [Type.roomMessage, 0, 0, [true]],
    [Type.roomMessage, 0, 3 << 20, [false]],
  ] as const) {
    for (let n = 0; n < 64; n++) intake.arrived(encodeFrame(newFrame(type, {})), frames, bytes);
    assert.deepEqual(told.splice(0), want);
  }
});

test('a client tells the relay when publications pile up', async (t) => {
  const relay = await FakeRelay.start();
  const client = await relay.client();
  t.after(() => client.close());
  client.on('error', () => undefined); // they are not signed
  await client.connect();
  const conn = await relay.conn();
  for (let n = 0; n < 64; n++) {
    conn.send(Type.message);
    await conn.seen();
  }
  assert.match(fromUTF8((await conn.request('set_pace')).payload)!, /"fast":true/);
  for (let n = 0; n < 400; n++) conn.send(Type.message);
  assert.match(fromUTF8((await conn.request('set_pace', 1)).payload)!, /"fast":false/);
});

test('publications that the relay does not charge for do not use up the rate', { timeout: 10_000 }, async (t) => {
  const relay = await FakeRelay.start({
    onFrame(f, conn) {
      if (f.type !== Type.publish) return false;
      conn.send(Type.receipt, { flags: Flag.uncharged, payload: Uint8Array.of(...f.id, ReceiptStatus.handed) });
      return true;
    },
  });
  const client = await relay.client();
  t.after(() => client.close());
  await client.connect();
  const conn = await relay.conn();
  conn.respond(await conn.request('capabilities'), { limits: { publications_per_second: 0.001, publication_burst: 2 } });
  await conn.seen();
  for (let n = 0; n < 5; n++) await client.publish('t', 'x', { clear: true });
  assert.equal(conn.got.filter((f) => f.type === Type.publish).length, 5);
});
