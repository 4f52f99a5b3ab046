// Flushing, shutting down, and the warnings of a client.

import assert from 'node:assert/strict';
import { after, afterEach, test } from 'node:test';
import { setTimeout as wait } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import * as Y from 'yjs';
import { fromUTF8, hex, random } from '../src/util/bytes.js';
import { allowAll, Channels, type Handler } from '../src/channel/index.js';
import { openLog } from '../src/history/index.js';
import { Identity } from '../src/index.js';
import { SottoProvider } from '../src/yjs/index.js';
import { collect, Disk, mockTime, pass, settled, withFakeRelay } from './helpers.js';
import { buildPeer, closeClients, newClient, startPeer, startRelay, until } from './relay.js';

const relay = await startRelay(['--limit', 'brep-connect-rate=1000']);
afterEach(closeClients);
after(() => relay.stop());

async function replica(identity: Identity, handler: Handler) {
  const client = await newClient(relay, { identity, sharedIdentity: true });
  const channels = new Channels(client);
  void (await channels.listen('calls', allowAll)).serve(handler);
  return { client, channels };
}

for (const method of ['flush', 'shutdown'] as const) {
  test(`${method} waits for what nobody has awaited`, async () => {
    const ann = await newClient(relay);
    const bob = await newClient(relay);
    const got: unknown[] = collect(bob, 'message');
    await bob.subscribe('news', (p) => got.push(p), { clear: true });
    const group = await ann.createGroup();
    const log = await openLog(ann, group, 'chat');
    const provider = new SottoProvider(ann, group, 'note', new Y.Doc());
    await until(() => provider.synced);
    provider.doc.getText().insert(0, 'edit');
    const calls = Array.from({ length: 10 }, () => [
      ann.send(bob.key, 'letter', { until: 'queued' }),
      ann.publish('news', 'publication', { clear: true }),
      log.post('entry').then(({ stored }) => stored),
    ]);
    await ann[method]();
    assert.equal(provider.unsaved, false);
    await ann.close();
    await Promise.all(calls.flat());
    await until(() => got.length === 20);
    provider.destroy();
  });
}

test('a running listener finishes and answers, and further letters stay at the relay', async () => {
  const identity = await Identity.generate();
  const ann = await newClient(relay);
  const bob = await newClient(relay, { identity });
  const answers = collect(ann, 'message');
  for (const text of ['first', 'second']) await ann.send(bob.key, text);
  await new Promise((resolve) => bob.on('message', async (letter) => {
    resolve(bob.shutdown());
    await wait(100);
    await bob.send(ann.key, letter.text!, { until: 'queued' });
  }));
  await assert.rejects(bob.send(ann.key, 'late'), { code: 'closed' });
  const rest = collect(await newClient(relay, { identity }), 'message');
  await until(() => rest.length > 0 && answers.length > 0);
  assert.deepEqual([...answers, ...rest].map((l) => l.text), ['first', 'second']);
});

test('every call runs once while a replica shuts down', async () => {
  const identity = await Identity.generate();
  const handled: string[] = [];
  const handler = (name: string) => async () => {
    handled.push(name);
    await wait(Math.random() * 10);
  };
  await replica(identity, handler('staying'));
  const { client } = await replica(identity, handler('leaving'));
  const caller = new Channels(await newClient(relay));
  const loops = Array.from({ length: 8 }, async () => {
    for (let i = 0; i < 30; i++) await caller.call(identity.key, 'calls', '');
  });
  await until(() => handled.length > 20);
  await Promise.all([client.shutdown(), ...loops]);
  assert.deepEqual([handled.length, handled[0], handled.at(-1)], [240, 'leaving', 'staying']);
});

test('Go and TypeScript follow each other to another replica', async (t) => {
  const [identity, seed] = [await Identity.generate(), random(32)];
  const { channels } = await replica(identity, () => 'staying');
  await replica(await Identity.fromSeed(seed), () => 'successor');
  const peer = await startPeer(await buildPeer(), relay, identity.key, hex(seed));
  t.after(peer.stop);
  const ask = async (command: string) => fromUTF8(await channels.call(peer.key, 'calls', command));
  const { client } = await replica(identity, () => 'leaving');
  assert.equal(await ask('call'), 'leaving');
  assert.deepEqual(await Promise.all([client.shutdown(), ask('call')]), [undefined, 'staying']);
  assert.equal(await ask('shutdown'), 'finished');
  assert.equal(await ask('echo'), 'successor');
});

test('shutdown says what is left, and close what it drops', async () => {
  const stuck = async (storage?: Disk) => {
    const client = await newClient(relay, { storage });
    const log = await openLog(client, await client.createGroup(), 'chat');
    client.disconnect();
    await log.post('entry');
    await client.send(relay.key, 'letter', { protection: 'signed', until: 'queued' });
    return client;
  };
  await assert.rejects((await stuck()).shutdown(AbortSignal.timeout(50)), { code: 'aborted', running: 0, stored: 0, dropped: 2 });
  await assert.rejects((await stuck(new Disk())).shutdown(AbortSignal.timeout(50)), { stored: 2, dropped: 0 });
  const client = await stuck();
  const warnings = collect(client, 'warning');
  await Promise.all([assert.rejects(client.flush(), { code: 'closed' }), client.close()]);
  assert.match(warnings[0]!.message, /dropped queued messages \(2\)/);
});

test('the timeout of shutdown survives a garbage collection', { timeout: 60_000 }, async () => {
  setFlagsFromString('--expose-gc');
  const gc = runInNewContext('gc') as () => void;
  const client = await newClient(relay);
  client.disconnect();
  await client.send(relay.key, 'letter', { protection: 'signed', until: 'queued' });
  const rejected = assert.rejects(client.shutdown(AbortSignal.timeout(200)), { code: 'aborted' });
  await wait(0); // a weak reference holds its target until the end of the task
  gc();
  await rejected;
});

test("an idle client notices that a socket of one's own is dead, and says once that it has no relay", async (t) => {
  let isDown = false;
  const token = () => (isDown ? Promise.reject(new Error('the login service is down')) : Promise.resolve('token'));
  mockTime();
  const { client } = await withFakeRelay(t, {}, { token }); // that relay answers no PING
  const warnings = collect(client, 'warning');
  await client.connect();
  isDown = true;
  await pass(600);
  isDown = false;
  await pass(2);
  await settled(() => client.connected);
  assert.deepEqual(warnings.map((w) => w.kind), ['offline', 'online']);
  assert.match(warnings[0]!.message, /the login service is down/);
});
