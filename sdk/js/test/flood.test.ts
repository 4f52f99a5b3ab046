// This file has a process of its own, in which the SDK pauses as it does in a page.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { resumePaused } from '../src/pause.js';
import { Type } from '../src/wire/frame.js';
import { FakeRelay } from './fakerelay.js';

test('a page handles publications although their arrivals leave no turn for other tasks', async (t) => {
  const relay = await FakeRelay.start();
  const client = await relay.client();
  t.after(() => {
    Object.assign(globalThis, { isSecureContext: false });
    resumePaused();
    return client.close();
  });
  await client.connect();
  const conn = await relay.conn();
  await conn.seen();
  class Starved {
    port1 = { addEventListener() {}, start() {} };
    port2 = { postMessage() {} };
  }
  Object.assign(globalThis, { isSecureContext: true, MessageChannel: Starved });
  let handled = 0;
  client.on('error', () => handled++); // they are malformed
  for (let n = 0; n < 3000; n++) {
    conn.send(Type.message);
    await setImmediate();
  }
  assert.ok(handled > 1000, `only ${handled} were handled`);
});
