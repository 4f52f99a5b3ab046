// A relay's policy or a client's storage fails for a moment.

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { after, afterEach, test, type TestContext } from 'node:test';
import { setTimeout as wait } from 'node:timers/promises';
import { openChat } from '../src/chat/index.js';
import { type Log, openLog } from '../src/history/index.js';
import { type Client, type ClientOptions, Identity, type Storage } from '../src/index.js';
import { Links } from '../src/links/index.js';
import { Backoff } from '../src/util/patience.js';
import { collect, Disk } from './helpers.js';
import { buildProgram, closeClients, newClient, type Relay, until } from './relay.js';

const child = spawn(await buildProgram('internal/test/testdata/sdk/flakyrelay'), { stdio: ['pipe', 'pipe', 'inherit'] });
const address = String(await once(child.stdout, 'data')).trim();
const relay = { url: `ws://${address}/brep` } as Relay;
const setPolicy = (state: 'up' | 'down' | 'blip') => fetch(`http://${address}/${state}`, { method: 'POST' });
afterEach(() => setPolicy('up').then(closeClients));
after(() => child.stdin.end());

const numbers = Array.from({ length: 20 }, (_, i) => String(i));

async function duringOutage(f: () => Promise<unknown>): Promise<void> {
  await setPolicy('down');
  await f();
  await wait(1500);
  await setPolicy('up');
}

/** Makes all calls for names with a prefix fail, for half a second from the first. */
function breakStorage(t: TestContext, storage: Storage, prefix: string, methods: ('get' | 'list' | 'set')[]): void {
  let end: number | undefined;
  for (const method of methods) {
    const real = storage[method].bind(storage);
    t.mock.method(storage, method, async (name: string, value: unknown) => {
      if (name.startsWith(prefix) && Date.now() < (end ??= Date.now() + 500)) throw new Error('the disk is away');
      return real(name, value);
    });
  }
}

async function team(options: Partial<ClientOptions> = {}) {
  const ann = await newClient(relay, { visible: true });
  const bob = await newClient(relay, { acceptGroup: () => true, ...options });
  const group = await ann.createGroup();
  const log = await openLog(ann, group, 'chat');
  await ann.invite(group, bob.key);
  return { ann, bob, group, log, bobsLog: await openLog(bob, bob.group(group.name), 'chat') };
}

function follow(log: Log): string[] {
  const texts: string[] = [];
  void (async () => {
    for await (const entry of log.read()) texts.push(...(entry.gap ? ['gap'] : []), ...entry.texts);
  })().catch((err: unknown) => texts.push(String(err)));
  return texts;
}

async function reconnect(client: Client): Promise<void> {
  client.disconnect();
  await client.connect();
}

test('letters, publications and entries arrive in order', async () => {
  const { ann, bob, log, bobsLog } = await team();
  const letters = collect(bob, 'message');
  const entries = follow(bobsLog);
  const heard: string[] = [];
  await bob.subscribe('news', (p) => heard.push(p.text), { clear: true });
  await log.append('before');
  const work: Promise<unknown>[] = [];
  const sendAll = async () => {
    for (const text of numbers) {
      await ann.send(bob.key, text, { until: 'queued' });
      work.push(ann.publish('news', text, { clear: true }), (await log.post(text)).stored);
    }
  };
  await duringOutage(() => sendAll().then(() => reconnect(ann)));
  await sendAll();
  await Promise.all(work);
  await until(() => letters.length + heard.length + entries.length >= 121);
  for (const got of [letters.map((l) => l.text), heard, entries.slice(1)]) assert.deepEqual(got, [...numbers, ...numbers]);
});

test('a letter that waits for a retry outlasts a failure of the store and a restart of its recipient', async () => {
  const identity = await Identity.generate();
  const [producer, worker] = [await newClient(relay), await newClient(relay, { identity })];
  const receipts = collect(producer, 'receipt');
  await producer.send(worker.key, 'job');
  await fetch(`http://${address}/store-blip`, { method: 'POST' });
  worker.on('message', (letter) => worker.retryAfter(letter, 3600_000));
  await until(() => receipts.some((receipt) => receipt.status === 'stored'));
  await producer.close();
  await worker.shutdown();
  const letters = collect(await newClient(relay, { identity }), 'message');
  await until(() => letters.length > 0);
  assert.deepEqual(letters.map((letter) => letter.text), ['job']);
});

test('the rest of a burst does not overtake its first message', async () => {
  const client = await newClient(relay);
  const log = await openLog(client, await client.createGroup(), 'chat');
  await log.append('before');
  const letters = collect(client, 'message');
  await setPolicy('blip');
  await Promise.all(numbers.map((text) => client.send(client.key, text, { until: text === '0' ? 'queued' : 'handed' })));
  await setPolicy('blip');
  await Promise.all(numbers.map((text) => log.append(text)));
  await client.flush();
  const entries = follow(log);
  await until(() => letters.length === 20 && entries.length === 21);
  assert.deepEqual([letters.map((l) => l.text), entries.slice(1)], [numbers, numbers]);
});

test('a letter does not overtake one whose put has failed', async () => {
  const [producer, worker] = [await newClient(relay), await newClient(relay)];
  const [errors, letters] = [collect(producer, 'error'), collect(worker, 'message')];
  await fetch(`http://${address}/store-blip`, { method: 'POST' });
  await producer.sendBatch(numbers.map((body) => ({ to: worker.key, body })));
  await until(() => letters.length === numbers.length);
  assert.deepEqual([letters.map((letter) => letter.text), errors.length], [numbers, 1]);
});

test('a queued message of a chat outlasts an outage of five minutes', async (t) => {
  const client = await newClient(relay);
  const chat = await openChat(client, await client.createGroup());
  await chat.post('before');
  let minutes = 0;
  t.mock.method(Backoff.prototype, 'pause', async function (this: Backoff) {
    this['paused'] += 60_000;
    if (++minutes === 5) await setPolicy('up');
  });
  await setPolicy('down');
  const { stored } = await chat.queue('during');
  await stored;
  assert.equal(minutes, 5);
});

test('a new device gets a group that the relay has left out of its list', async () => {
  const identity = await Identity.generate();
  const { bob } = await team({ identity });
  await bob.close();
  await setPolicy('down');
  const device = await newClient(relay, { identity });
  await setPolicy('up');
  await until(() => device.groups.length === 1);
});

test('readers survive a reconnect, unless they are closed meanwhile', async () => {
  const { ann, bob, log, bobsLog } = await team();
  const heard = follow(bobsLog);
  await bob.subscribe('news', (p) => heard.push(p.text), { clear: true });
  await bob.join('hall', (p) => heard.push(p.text), { clear: true });
  const left = await bob.join('attic', () => undefined, { clear: true });
  const watch = await bob.watch(ann.key);
  const gaps = collect(bob, 'gap');
  await duringOutage(() => reconnect(bob).then(() => left.leave().catch(() => undefined)));
  await until(() => gaps.length === 5); // three at the login, and one for each that was restored
  await ann.publish('news', 'topic', { clear: true });
  await (await ann.join('hall', () => undefined, { clear: true })).send('room');
  await log.append('log');
  await until(() => heard.length === 3);
  assert.deepEqual(new Set(heard), new Set(['topic', 'room', 'log']));
  assert.equal((await ann.join('attic', () => undefined, { clear: true })).members, 1);
  assert.ok(watch.online);
  await ann.close();
  await until(() => !watch.online);
});

test('a message to a room waits until the room is restored, but a waiting send fails at once', async () => {
  const { ann, bob } = await team();
  const heard: string[] = [];
  await ann.join('hall', (p) => heard.push(p.text), { clear: true });
  const room = await bob.join('hall', () => undefined, { clear: true });
  await duringOutage(async () => {
    await reconnect(bob);
    await assert.rejects(bob.send(ann.key, 'refused'), { code: 'internal' });
  });
  await room.send('hello');
  await until(() => heard.length === 1);
});

test('a failure that outlasts retryTimeout is reported', async () => {
  const { bob, bobsLog } = await team({ retryTimeout: 300 });
  await bobsLog.append('before');
  await setPolicy('down');
  const refusal = { code: 'internal' };
  await Promise.all(numbers.map((text) => assert.rejects(bobsLog.append(text), refusal)));
  await bob.send(bob.key, 'lost', { until: 'queued' });
  await assert.rejects(bob.flush(), refusal);
  await bob.flush();
  await assert.rejects(bobsLog.read().next(), refusal);
  await assert.rejects(bob.publish('news', 'lost', { clear: true }), refusal);
});

test('a reader survives when a new roster cannot be stored', async (t) => {
  const storage = new Disk();
  const { ann, group, log, bobsLog } = await team({ storage });
  const entries = follow(bobsLog);
  breakStorage(t, storage, 'group/', ['set']);
  await ann.invite(group, (await Identity.generate()).key);
  await log.append('after');
  await until(() => entries.length > 0);
  assert.deepEqual(entries, ['after']);
});

test('a newcomer joins although both sides fail to store that', async (t) => {
  const [annsDisk, bobsDisk] = [new Disk(), new Disk()];
  const ann = await newClient(relay, { storage: annsDisk });
  const bob = await newClient(relay, { storage: bobsDisk });
  const link = await new Links(ann).create(await ann.createGroup());
  breakStorage(t, annsDisk, 'group/', ['set']);
  breakStorage(t, bobsDisk, 'group/', ['set']);
  await (await new Links(bob).join(link)).wait(AbortSignal.timeout(50_000)); // before the request is repeated
});

test('a new device gets a group that it cannot store at first', async (t) => {
  const identity = await Identity.generate();
  const { bob } = await team({ identity });
  await bob.close();
  const storage = new Disk();
  breakStorage(t, storage, 'group/', ['set']);
  const device = await newClient(relay, { identity, storage });
  await until(() => device.groups.length === 1);
});

test('waiting letters and entries are not left behind when the storage fails at the start', async (t) => {
  const options = { identity: await Identity.generate(), storage: new Disk() };
  const { ann, bob, group, log, bobsLog } = await team(options);
  bob.disconnect();
  await bobsLog.post('queued');
  await bob.close();
  await ann.send(bob.key, 'waiting');
  breakStorage(t, options.storage, 'card/', ['list']);
  breakStorage(t, options.storage, 'append/', ['list']);
  const again = await newClient(relay, options);
  const letters = collect(again, 'message');
  await assert.rejects(openLog(again, again.group(group.name), 'chat'), /away/);
  await wait(600);
  await openLog(again, again.group(group.name), 'chat');
  const entries = follow(log);
  await until(() => letters.length === 1 && entries.length === 1);
});

test('a replica without storage waits for its group', async () => {
  const identity = await Identity.generate();
  const ann = await newClient(relay, { identity });
  const group = await ann.createGroup();
  await openLog(ann, group, 'chat');
  const newcomer = await Identity.generate();
  const start = () => newClient(relay, { identity, secondary: true });
  const [publisher, inviter, offline] = await Promise.all([start(), start(), start()]);
  offline.disconnect();
  await setPolicy('down');
  const results = Promise.allSettled([
    publisher.topics(publisher.group(group.name)).publish('news', 'first'),
    ...[inviter, offline].map((client) => client.invite(client.group(group.name), newcomer.key)),
  ]);
  await duringOutage(() => offline.connect());
  assert.deepEqual((await results).filter((result) => result.status === 'rejected'), []);
});
