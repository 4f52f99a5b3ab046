// Users return after 100 days or two years to a real relay, whose clocks the test advances.

import assert from 'node:assert/strict';
import { before, describe, test, type TestContext } from 'node:test';
import { openChat } from '../src/chat/index.js';
import { isControl } from '../src/crypto/content.js';
import { DeviceLog, SharedMap } from '../src/devices/index.js';
import { type Client, type ClientOptions, type Identity, loadOrCreateIdentity } from '../src/index.js';
import { Links } from '../src/links/index.js';
import { enablePush, resumePush } from '../src/push/index.js';
import { collect, Disk } from './helpers.js';
import { fakeRegistration, fakeUser, fakeWorker } from './pushkit.js';
import { PushService } from './pushservice.js';
import { buildFastForward, closeClients, idleClient, scratch, startRelay, until } from './relay.js';

const day = 86_400_000;
const briefLimits = ['--limit=brep-inbox-ttl=168h', '--limit=log-ttl=2160h'];
const limitsByName = { brief: briefLimits, default: [] };
const absent = { name: 'SottoError', code: 'card', detail: 'card-expired', message: /been away for over 44 days.*forgetCard/ };

type Device = Partial<ClientOptions> & { identity: Identity; storage: Disk };

let program: string;

async function newDevice(options: Partial<ClientOptions> = {}): Promise<Device> {
  const storage = new Disk();
  return { acceptGroup: () => true, ...options, storage, identity: await loadOrCreateIdentity(storage) };
}

async function setUp(t: TestContext, limits: string[] = []) {
  const service = await PushService.start();
  const push = ['--push-contact', 'mailto:ops@example.org', '--push-allow', service.host];
  const relay = await startRelay(['--data', scratch(), '--log-level', 'error', ...push, ...limits], 0, program);
  const realNow = Date.now;
  let skipped = 0;
  Date.now = () => realNow() + skipped;
  t.after(async () => {
    await closeClients();
    await relay.stop();
    service.close();
    Date.now = realNow;
  });
  /** What the clients have reported that would worry a user. */
  const alarms: string[] = [];
  const running: Client[] = [];
  const open = (device: Device): Client => {
    const client = idleClient(relay, device);
    client.on('error', (error) => alarms.push(error.message));
    client.on('clock', ({ message }) => alarms.push(message));
    for (const event of ['refused', 'unreadable'] as const) client.on(event, ({ error }) => alarms.push(error.message));
    running.push(client);
    return client;
  };
  const connect = async (device: Device): Promise<Client> => {
    const client = open(device);
    await client.connect();
    return client;
  };
  const start = async (device: Device) => {
    const client = open(device);
    const links = new Links(client);
    await client.connect();
    return { client, links };
  };
  /** Ends all clients, and lets time pass. */
  const pass = async (days: number): Promise<void> => {
    await Promise.all(running.splice(0).map((client) => client.shutdown()));
    await relay.skip!((days * day) / 1000);
    skipped += days * day;
  };
  return { service, alarms, open, connect, start, pass };
}

/** Makes a group with one message, and returns its name once all members have read that. */
async function newGroup(owner: Client, ...members: Client[]): Promise<string> {
  const group = await owner.createGroup();
  await post(owner, group.name, 'before');
  await owner.invite(group, members.map(({ key }) => key));
  for (const member of members) assert.deepEqual(await read(member, group.name), ['before']);
  return group.name;
}

async function post(client: Client, group: string, text: string): Promise<void> {
  const chat = await openChat(client, client.group(group));
  await chat.post(text);
}

async function read(client: Client, group: string): Promise<string[]> {
  const chat = await openChat(client, client.group(group));
  const { messages } = await chat.latest(100);
  return messages.map(({ text }) => text);
}

function follow(client: Client): { log: DeviceLog; texts: string[] } {
  const log = new DeviceLog(client, 'copies');
  const texts: string[] = [];
  log.follow((entries) => texts.push(...entries.map(({ data }) => Buffer.from(data).toString())));
  return { log, texts };
}

async function oneIsAway(t: TestContext, days: number, limits: string[]): Promise<void> {
  const { alarms, open, connect, pass } = await setUp(t, limits);
  const [anns, bobs, cats, dans] = await Promise.all([newDevice(), newDevice(), newDevice(), newDevice()]);
  let ann = await connect(anns);
  let bob = await connect(bobs);
  const group = await newGroup(ann, bob, await connect(cats), await connect(dans));
  await bob.shutdown();
  await ann.send(bob.key, 'waiting', { until: 'stored' });
  for (let visit = 0; visit < 3; visit++) {
    await pass(Math.ceil(days / 3));
    ann = await connect(anns);
    await post(ann, group, 'meanwhile');
  }

  await ann.setAdmins(ann.group(group), [cats.identity.key]);
  await ann.expel(ann.group(group), dans.identity.key);
  await post(ann, group, 'after');
  const second = await ann.createGroup();
  await post(ann, second.name, 'welcome');
  await ann.invite(second, bob.key);
  await assert.rejects(ann.send(bob.key, 'refused'), absent);
  await ann.forgetCard(bob.key);
  assert.equal((await ann.send(bob.key, 'anyway', { until: 'stored' })).suite, 2);

  await pass(1);
  bob = open(bobs);
  const letters = collect(bob, 'message');
  await bob.connect();
  await until(() => letters.at(-1)?.text === 'anyway' && bob.groups.length === 2);
  assert.deepEqual(letters.map(({ text }) => text), limits === briefLimits ? ['anyway'] : ['waiting', 'anyway']);
  assert.equal((await read(bob, group)).at(-1), 'after');
  assert.deepEqual(await read(bob, second.name), ['welcome']);
  assert.deepEqual(bob.group(group).admins, [cats.identity.key]);
  ann = await connect(anns);
  assert.equal((await ann.send(bob.key, 'welcome back', { until: 'read' })).suite, 3);
  await assert.rejects(read(await connect(dans), group), { code: 'not-in-room' });
  assert.deepEqual(alarms, []);
}

async function allAreAway(t: TestContext, days: number, limits: string[]): Promise<void> {
  const { service, alarms, connect, pass } = await setUp(t, limits);
  const [phone, bobs] = await Promise.all([newDevice({ sharedIdentity: true }), newDevice()]);
  const laptop = { ...phone, storage: new Disk() };
  const { registration } = fakeRegistration((key) => service.subscribe(key));
  fakeUser('granted');
  let ann = await connect(phone);
  let bob = await connect(bobs);
  const group = await newGroup(ann, bob);
  await enablePush(bob, registration, { logs: [{ group, name: 'chat' }] });
  const settings = await SharedMap.open(ann, 'settings');
  await settings.set('theme', 'dark');
  await settings.flush();
  await follow(ann).log.append('early');
  const early = follow(await connect(laptop));
  await until(() => early.texts.includes('early'));

  await pass(days);
  bob = await connect(bobs); // before the owner
  await post(bob, group, 'back');
  assert.equal((await resumePush(bob, registration)).status, 'on');
  await pass(1);
  ann = await connect(phone);
  assert.deepEqual(await read(ann, group), limits === briefLimits ? ['back'] : ['before', 'back']);
  await post(ann, group, 'me too');
  assert.equal((await ann.send(bob.key, 'hello', { until: 'stored' })).suite, 3);
  await until(() => service.pushes.length >= 2);
  const worker = fakeWorker(bobs.storage);
  for (const { plaintext } of service.pushes) await worker.push(plaintext);
  assert.deepEqual(worker.messages.map(({ kind }) => kind).sort(), ['entry', 'letter']);

  await follow(ann).log.append('late');
  for (const device of [laptop, { ...phone, storage: new Disk() }]) {
    const other = await connect(device);
    const { texts } = follow(other);
    const map = await SharedMap.open(other, 'settings');
    await until(() => texts.includes('late') && map.get('theme') === 'dark');
    assert.deepEqual(other.groups.map(({ name }) => name), [group]);
    assert.equal((await read(other, group)).at(-1), 'me too');
  }
  assert.deepEqual(alarms, []);
}

describe('long absences', { skip: process.platform !== 'linux' && 'the relay can skip time only on Linux' }, () => {
  before(async () => {
    program = await buildFastForward();
  });

  for (const days of [100, 730]) {
    for (const [lifetimes, limits] of Object.entries(limitsByName)) {
      // By default the two scenarios take turns, so that each meets both durations and both kinds of lifetimes.
      const isTurnOfOne = (days === 100) === (lifetimes === 'brief');
      if (isTurnOfOne || process.env.TEST_FULL_SIZE) {
        test(`one member is away for ${days} days, with ${lifetimes} lifetimes`, (t) => oneIsAway(t, days, limits));
      }
      if (!isTurnOfOne || process.env.TEST_FULL_SIZE) {
        test(`everybody is away for ${days} days, with ${lifetimes} lifetimes`, (t) => allAreAway(t, days, limits));
      }
    }
  }

  test('a letter outlasts a restart of a relay whose slow clock has been corrected', async (t) => {
    const args = ['--data', scratch(), '--log-level', 'error'];
    let relay = await startRelay(args, 0, program);
    const realNow = Date.now;
    t.after(async () => {
      await closeClients();
      await relay.stop();
      Date.now = realNow;
      delete process.env.SKIPPED_SECONDS;
    });
    const error = 10 * day;
    Date.now = () => realNow() + error;
    await relay.skip!(error / 1000, 'wall');
    const [anns, bobs] = await Promise.all([newDevice(), newDevice()]);
    const ann = idleClient(relay, anns);
    await ann.connect();
    await ann.send(bobs.identity.key, 'fresh', { until: 'stored' });
    await ann.shutdown();

    await relay.stop();
    process.env.SKIPPED_SECONDS = String(error / 1000);
    relay = await startRelay(args, 0, program);
    const bob = idleClient(relay, bobs);
    const letters = collect(bob, 'message');
    await bob.connect();
    await until(() => letters.length === 1);
  });

  test('a job without storage posts to a group that nobody has used for a year', async (t) => {
    const { alarms, connect, pass } = await setUp(t, briefLimits);
    const [anns, jobs] = await Promise.all([newDevice(), newDevice()]);
    const group = await newGroup(await connect(anns), await connect(jobs));
    await pass(365);
    await post(await connect({ identity: jobs.identity, secondary: true } as Device), group, 'alert');
    assert.deepEqual(await read(await connect(anns), group), ['alert']);
    assert.deepEqual(alarms, []);
  });

  for (const [limits, kept] of [[briefLimits, 7], [[], 14]] as const) {
    for (const days of [kept - 1, kept + 1]) {
      test(`the maker of a link has ${kept} days to come online, and takes ${days}`, async (t) => {
        const { start, pass } = await setUp(t, [...limits]);
        const [anns, bobs] = await Promise.all([newDevice(), newDevice()]);
        const ann = await start(anns);
        const link = await ann.links.create(await ann.client.createGroup());
        await ann.client.shutdown();
        const { links } = await start(bobs);
        const request = await links.join(link, { name: 'Bob' });
        assert.equal(Math.round(((await links.deadline(request)).getTime() - Date.now()) / day), kept);
        await pass(days);
        const [waiting] = await (await start(bobs)).links.pending();
        await start(anns);
        if (days < kept) assert.equal((await waiting!.wait()).name, link.group);
        else await assert.rejects(waiting!.wait(), { reason: 'expired', message: /did not answer.*ask for a new one/ });
      });
    }
  }

  test('somebody who was removed while away joins again by a link', async (t) => {
    const { alarms, open, connect, start, pass } = await setUp(t);
    const [anns, bobs] = await Promise.all([newDevice(), newDevice()]);
    const group = await newGroup(await connect(anns), await connect(bobs));
    await pass(1);
    const remover = await connect(anns);
    await remover.expel(remover.group(group), bobs.identity.key);
    await pass(30);
    const ann = await start(anns);
    const link = await ann.links.create(ann.client.group(group));
    await pass(1);
    await (await start(bobs)).links.join(link);
    await pass(1);
    const bob = open(bobs);
    const links = new Links(bob);
    await bob.groupKeys.load(); // as when the relay cannot be reached
    const [request] = await links.pending();
    assert.ok(request, 'the old key has ended the request');
    await bob.connect();
    await start(anns);
    await request.wait();
    assert.deepEqual(await read(bob, group), ['before']);
    assert.deepEqual(alarms, []);
  });

  test('a device that has become shared opens a letter that has waited for two years', async (t) => {
    const { alarms, open, connect, pass } = await setUp(t);
    const [anns, bobs] = await Promise.all([newDevice(), newDevice()]);
    await (await connect(bobs)).shutdown();
    await (await connect(anns)).send(bobs.identity.key, 'waiting', { until: 'stored' });
    await pass(730);
    const bob = open({ ...bobs, sharedIdentity: true });
    const letters = collect(bob, 'message');
    await bob.connect();
    await until(() => letters.length + alarms.length > 0);
    assert.deepEqual(alarms, []);
  });

  test('a request that has waited for 100 days admits nobody, and worries nobody', async (t) => {
    const { alarms, open, start, pass } = await setUp(t);
    const [anns, bobs] = await Promise.all([newDevice(), newDevice()]);
    const ann = await start(anns);
    const link = await ann.links.create(await ann.client.createGroup());
    await pass(1);
    await (await start(bobs)).links.join(link);
    await pass(100);
    const maker = open(anns);
    const links = new Links(maker);
    const receive = t.mock.method(maker.groupKeys, 'receiveForLinks');
    await maker.connect();
    await until(() => receive.mock.callCount() > 0);
    await receive.mock.calls[0]!.result;
    assert.deepEqual([maker.group(link.group).members, await links.requests(), alarms], [[], [], []]);
    const [request] = await (await start(bobs)).links.pending();
    await assert.rejects(request!.wait(), { reason: 'expired' });
  });

  for (const [lifetimes, limits] of Object.entries(limitsByName)) {
    test(`somebody who was admitted in time is a member on returning after 100 days, with ${lifetimes} lifetimes`, async (t) => {
      const { open, start, pass } = await setUp(t, limits);
      const [anns, bobs] = await Promise.all([newDevice(), newDevice({ acceptGroup: () => false })]);
      let ann = await start(anns);
      const group = await newGroup(ann.client);
      const link = await ann.links.create(ann.client.group(group));
      await pass(1);
      await (await start(bobs)).links.join(link);
      await pass(1);
      ann = await start(anns);
      await until(() => ann.client.group(group).members.length === 1);
      await pass(100);
      const bob = open(bobs);
      const [request] = await new Links(bob).pending();
      assert.equal(request!.error, undefined);
      await bob.connect();
      assert.equal((await request!.wait()).name, group);
    });
  }

  test('a restored identity and the owner hear nothing of a key letter for the lost device', async (t) => {
    const { alarms, connect, pass } = await setUp(t);
    const [anns, bobs] = await Promise.all([newDevice(), newDevice()]);
    await (await connect(bobs)).shutdown();
    let ann = await connect(anns);
    const group = await newGroup(ann);
    await ann.invite(ann.group(group), bobs.identity.key);
    await pass(100);
    ann = await connect(anns);
    const bob = await connect({ ...bobs, storage: new Disk() });
    assert.deepEqual(await read(bob, group), ['before']);
    collect(ann, 'message');
    await bob.send(ann.key, 'after the notice', { until: 'read' });
    assert.deepEqual(alarms, []);
  });

  test('a key for somebody whose card has expired unseen travels only in the key block', async (t) => {
    const { connect, pass } = await setUp(t);
    const [anns, bobs] = await Promise.all([newDevice(), newDevice()]);
    await connect(bobs);
    await pass(100);
    const ann = await connect(anns);
    const group = await newGroup(ann);
    const send = t.mock.method(ann['sender'], 'send');
    await ann.invite(ann.group(group), bobs.identity.key);
    assert.ok(send.mock.callCount() > 0 && send.mock.calls.every((call) => isControl(call.arguments[1])));
    const bob = await connect(bobs);
    await until(() => bob.groups.length === 1);
  });

  test('a copied storage gets advice when the other copy has renewed the card', async (t) => {
    const { alarms, connect, pass } = await setUp(t);
    const [anns, bobs] = await Promise.all([newDevice(), newDevice()]);
    await connect(bobs);
    await pass(50);
    const copy = { ...bobs, storage: new Disk() };
    for (const [name, value] of await bobs.storage.list('')) await copy.storage.set(name, value);
    await (await connect(bobs)).shutdown();
    await (await connect(anns)).send(bobs.identity.key, 'for the other copy', { until: 'stored' });
    await connect(copy);
    await until(() => alarms.length > 0);
    assert.match(alarms[0]!, /if several devices use this identity, set the option sharedIdentity on each/);
  });
});
