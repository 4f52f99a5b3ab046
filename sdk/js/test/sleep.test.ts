import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sleep } from '../src/util/timers.js';

test('sleeping until a time long past does not wrap around, as the delays of browsers do', async (t) => {
  const timers = t.mock.method(globalThis, 'setTimeout');
  await sleep(60_000 - 2 ** 32, new AbortController().signal);
  assert.deepEqual(timers.mock.calls.map(({ arguments: [, delay] }) => delay! | 0), [0]);
});
