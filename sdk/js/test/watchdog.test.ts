// A session that waits for its relay notices a dead link soon, and tolerates a slow one.

import assert from 'node:assert/strict';
import { afterEach, mock, test } from 'node:test';
import { u32 } from '../src/util/bytes.js';
import { Identity } from '../src/index.js';
import { Session } from '../src/session/session.js';
import { newFrame, Type } from '../src/wire/frame.js';
import { FakeRelay } from './fakerelay.js';

afterEach(() => mock.timers.reset());

async function turns(): Promise<void> {
  for (let i = 0; i < 20; i++) await new Promise((resolve) => setImmediate(resolve));
}

/** Sends a frame to a relay that answers nothing, and returns after how many seconds the session has ended. */
async function secondsUntilLost(upload: number, download: number, keepalive?: number): Promise<number> {
  mock.timers.enable({ apis: ['Date', 'setInterval', 'setTimeout'] });
  const relay = await FakeRelay.start({ onFrame: () => true });
  const session = new Session({
    url: relay.url, WebSocket: relay.WebSocket, identity: await Identity.generate(), allowLegacy: false,
    signal: new AbortController().signal, onFrame: () => undefined,
  });
  await session.ready;
  (await relay.conn()).send(Type.incoming, { payload: u32(download) });
  await turns();
  if (keepalive !== undefined) session.expectKeepalive(keepalive);
  if (upload > 0) session.send(newFrame(Type.request, { payload: new Uint8Array(upload) }));
  let seconds = 0;
  for (; session.open; seconds++) {
    mock.timers.tick(1000);
    await turns();
  }
  mock.timers.tick(1000);
  mock.timers.reset();
  return seconds;
}

test('a frame without an answer ends the session after 12 s', async () => {
  assert.equal(await secondsUntilLost(100, 0), 12);
});

test('data on its way gets the time that it needs at 64 kbit/s', async () => {
  for (const size of [100_000, 1 << 20]) {
    assert.ok((await secondsUntilLost(size, 0)) > size / 8000 + 10);
    assert.ok((await secondsUntilLost(100, size)) > size / 8000 + 10);
  }
});

test('three missed keepalives end the session, unless a large frame is arriving', async () => {
  assert.equal(await secondsUntilLost(0, 0, 4000), 12);
  assert.equal(await secondsUntilLost(1 << 20, 0, 4000), 12);
  assert.equal(await secondsUntilLost(100, 0, 30_000), 12);
  assert.ok((await secondsUntilLost(0, 100_000, 4000)) > 100_000 / 8000 + 10);
});
