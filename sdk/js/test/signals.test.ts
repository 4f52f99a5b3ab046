// A service passes one signal to all its calls, for years.

import assert from 'node:assert/strict';
import { getEventListeners } from 'node:events';
import { after, test } from 'node:test';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { openLog } from '../src/history/index.js';
import { Identity } from '../src/index.js';
import { anySignal, untilAborted } from '../src/util/abort.js';
import { turn } from './helpers.js';
import { closeClients, idleClient, newClient, startRelay } from './relay.js';

setFlagsFromString('--expose-gc');
const gc = runInNewContext('gc') as () => void;

const relay = await startRelay(['--log-level', 'error']);
after(() => closeClients().then(() => relay.stop()));

/** Returns the bytes that each call leaves on the heap. The first round lets the compiler settle. */
async function leakOf(call: () => Promise<unknown>): Promise<number> {
  const calls = 5000;
  const sizes: number[] = [];
  for (let round = 0; round < 4; round++) {
    for (let i = 0; i < calls; i++) await call();
    for (let i = 0; i < 2; i++) await turn().then(gc);
    sizes.push(process.memoryUsage().heapUsed);
  }
  return Math.min(sizes[2]! - sizes[1]!, sizes[3]! - sizes[2]!) / calls;
}

test('calls with a lasting signal leave nothing behind', async () => {
  const client = await newClient(relay);
  const { signal } = new AbortController();
  const leak = await leakOf(() => client.flush(signal));
  assert.ok(leak < 20, `${leak} bytes for each call`);

  const log = await openLog(client, await client.createGroup(), 'notes', { signal });
  await log.append('entry', signal);
  await log.latest(1, signal);
  for await (const entry of log.read('', signal)) if (entry.caughtUp) break;
  await client.send(client.key, 'letter', { signal, deadline: new Date(Date.now() + 60_000) });
  await client.sendBatch([{ to: client.key, body: 'batch' }], signal);
  await client.flush(signal);
  assert.deepEqual(getEventListeners(signal, 'abort'), []);
});

test('waiting in vain for a connection leaves nothing behind', async () => {
  const client = idleClient(relay, { identity: await Identity.generate(), token: () => new Promise<string>(() => undefined) });
  const signal = AbortSignal.abort('given up');
  const leak = await leakOf(() => client.connect(signal).catch(() => undefined));
  assert.ok(leak < 20, `${leak} bytes for each call`);
});

test('a combined signal has the reason of the source that is aborted first, also after a collection', async () => {
  const [first, second] = [new AbortController(), new AbortController()];
  const signal = anySignal([first.signal, anySignal([second.signal])]);
  const waited = untilAborted(new Promise(() => undefined), signal);
  await turn().then(gc);
  second.abort('second');
  first.abort('first');
  await assert.rejects(waited, (reason) => reason === 'second');
  assert.deepEqual([signal.reason, getEventListeners(first.signal, 'abort')], ['second', []]);
});
