// This file has a process of its own, in which the SDK pauses as it does in a page.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { resumeIfStarved } from '../src/util/pause.js';
import { Type } from '../src/wire/frame.js';
import { FakeRelay } from './fakerelay.js';

class SilentChannel {
  port1 = { addEventListener() {}, start() {} };
  port2 = { postMessage() {} };
}

test('when arrivals leave no turn for other tasks, a page shares its time between taking and handling them', async (t) => {
  const relay = await FakeRelay.start();
  const client = await relay.client();
  await client.connect();
  const conn = await relay.conn();
  await conn.seen();
  let [now, handled] = [0, 0];
  t.mock.method(performance, 'now', () => now);
  Object.assign(globalThis, { isSecureContext: true, MessageChannel: SilentChannel });
  t.after(() => {
    Object.assign(globalThis, { isSecureContext: false });
    now += 1000;
    resumeIfStarved();
    return client.close();
  });
  client.on('error', () => { // they are malformed
    handled++;
    now += 20;
  });
  for (let n = 0; n < 600; n++, now++) {
    conn.send(Type.message);
    await setImmediate();
  }
  assert.ok(handled >= 50 && handled <= 150, `${handled} of 600 were handled`);
});
