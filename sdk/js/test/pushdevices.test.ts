// Several devices of one identity, each with its own storage and subscription.

import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { setTimeout as wait } from 'node:timers/promises';
import { DeviceLog } from '../src/devices/index.js';
import { openLog } from '../src/history/index.js';
import { type Client, Identity, saveIdentity } from '../src/index.js';
import { disablePush, enablePush, resumePush, silenceOthers, updatePush } from '../src/push/index.js';
import { loadFullSDK } from './bundle.js';
import { Disk } from './helpers.js';
import { fakeRegistration, fakeUser, fakeWorker } from './pushkit.js';
import { PushService } from './pushservice.js';
import { closeClients, idleClient, newClient, type Relay, scratch, startRelay, until, WebSocket } from './relay.js';
import { startReleasedRelay } from './releasedprograms.js';
import { pushFlags } from './releasedwriter.js';

const seed = new Uint8Array(32).fill(7);

async function setUp(t: TestContext) {
  const service = await PushService.start();
  const relay = await startRelay(['--data', scratch(), '--log-level', 'error', ...pushFlags(service)]);
  return setUpAt(t, relay, service);
}

async function setUpAt(t: TestContext, relay: Relay, service: PushService) {
  t.after(() => closeClients().then(() => relay.stop()).then(() => service.close()));
  fakeUser('granted');
  const [ann, identity] = [await newClient(relay), await Identity.fromSeed(seed)];

  async function device(storage = new Disk(), browser = fakeRegistration((key) => service.subscribe(key))) {
    await saveIdentity(storage, identity);
    const worker = fakeWorker(storage);
    const pushes = () => service.pushes.filter((push) => push.endpoint === browser.endpoint());
    return {
      ...browser, storage, pushes,
      /** Loads the page, which renews its subscription. */
      async open(): Promise<Client> {
        const client = idleClient(relay, { identity, storage, sharedIdentity: true, acceptGroup: () => true });
        await client.connect();
        await client.capabilities();
        await resumePush(client, browser.registration);
        return client;
      },
      /** Returns the text of the next notification, or its title if it has none. */
      async notified(): Promise<string> {
        await until(() => pushes().length > 0);
        const [push] = service.pushes.splice(service.pushes.indexOf(pushes()[0]!), 1);
        const { title, body } = await worker.push(push!.plaintext);
        assert.equal(JSON.parse(push!.plaintext).notification.data.count, 1);
        return body ?? title;
      },
    };
  }

  async function subscribedDevice() {
    const d = await device();
    const client = await d.open();
    await enablePush(client, d.registration);
    await client.close();
    return d;
  }
  return { service, relay, ann, key: identity.key, device, subscribedDevice };
}

test('a closed phone follows the lists of the laptop, which holds back only its own pushes', async (t) => {
  const { relay, ann, key, subscribedDevice } = await setUp(t);
  const [phone, laptop, cat] = [await subscribedDevice(), await subscribedDevice(), await newClient(relay)];
  const onLaptop = await laptop.open();
  const group = await ann.createGroup();
  await ann.invite(group, key);
  await until(() => onLaptop.groups.length === 1);
  const [chat, logs] = [await openLog(ann, group, 'chat'), [{ group: group.name, name: 'chat' }]];
  await updatePush(onLaptop, laptop.registration, { logs, muted: [cat.key] });
  await chat.append('the phone lacks the keys');
  assert.equal(await phone.notified(), 'New message');

  await (await phone.open()).close();
  await chat.append('its login has wiped nothing');
  assert.equal(await phone.notified(), 'New message');

  const onPhone = await phone.open();
  await openLog(onPhone, onPhone.group(group.name), 'chat');
  await updatePush(onPhone, phone.registration, { logs });
  await onPhone.close();
  await chat.append('opened');
  assert.equal(await phone.notified(), 'opened');

  await updatePush(onLaptop, laptop.registration, { logs: [] });
  assert.deepEqual(laptop.pushes(), []);
  await disablePush(onLaptop, laptop.registration);
  await onLaptop.close();
  await (await phone.open()).close();
  await chat.append('its login has brought nothing back');
  await cat.send(key, 'muted', { until: 'stored' });
  await ann.send(key, 'not muted', { until: 'stored' });
  assert.equal(await phone.notified(), 'not muted');
});

test('a closed phone follows the lists of a laptop that has no notifications itself', async (t) => {
  const { relay, ann, key, device, subscribedDevice } = await setUp(t);
  const [phone, laptop, cat] = [await subscribedDevice(), await device(), await newClient(relay)];
  const onLaptop = await laptop.open();
  const group = await ann.createGroup();
  await ann.invite(group, key);
  await until(() => onLaptop.groups.length === 1);
  const chat = await openLog(ann, group, 'chat');
  await updatePush(onLaptop, laptop.registration, { logs: [{ group: group.name, name: 'chat' }] });
  await chat.append('the phone lacks the keys');
  assert.equal(await phone.notified(), 'New message');

  onLaptop.disconnect();
  await until(() => !onLaptop.connected);
  await updatePush(onLaptop, laptop.registration, { logs: [], muted: [cat.key] });
  await onLaptop.close();
  await (await laptop.open()).close();
  await chat.append('no longer listed');
  await cat.send(key, 'muted', { until: 'stored' });
  await ann.send(key, 'not muted', { until: 'stored' });
  assert.equal(await phone.notified(), 'not muted');
});

test('an entry of a device log notifies the closed devices if it asks to, and no other entry of their own does', async (t) => {
  const { device, subscribedDevice } = await setUp(t);
  const [phone, laptop] = [await subscribedDevice(), await device()];
  const [onPhone, onLaptop] = [await phone.open(), await laptop.open()];
  const log = new DeviceLog(onLaptop, 'copies');
  await log.append('quiet');
  new DeviceLog(onPhone, 'copies').follow(() => undefined);
  for (let attempt = 0; (await phone.storage.list('devicecursor/')).length === 0; attempt++) {
    assert.ok(attempt < 6000, 'the phone has not read the log');
    await wait(10);
  }
  const alone = await openLog(onLaptop, await onLaptop.createGroup(), 'chat');
  await updatePush(onPhone, phone.registration, { logs: [alone] });
  await onPhone.close();

  await alone.append('in a group without members');
  await log.append('also quiet');
  await log.append('loud', { notify: true });
  assert.equal(await phone.notified(), 'loud');
});

test('devices leave the subscription of b8e068f6 alone, until it is upgraded', async (t) => {
  const service = await PushService.start();
  const oldRelay = await startReleasedRelay('b8e068f6', pushFlags(service));
  const released = await loadFullSDK('b8e068f6');
  const storage = new Disk();
  const browser = fakeRegistration((key) => service.subscribe(key));
  const old = new released.Client({ url: oldRelay.url, WebSocket, identity: await released.Identity.fromSeed(seed), storage });
  t.after(() => old.close());
  await old.connect();
  fakeUser('granted');
  await released.enablePush(old, browser.registration);
  await old.close();

  const { ann, key, device, subscribedDevice } = await setUpAt(t, await oldRelay.upgrade(), service);
  const phone = await device(storage, browser);
  const laptop = await subscribedDevice();
  const tablet = await device();
  const onTablet = await tablet.open();
  await disablePush(onTablet, tablet.registration);
  await enablePush(onTablet, tablet.registration);
  await disablePush(onTablet, tablet.registration);
  await onTablet.close();
  await ann.send(key, 'before', { until: 'stored' });
  assert.deepEqual([await phone.notified(), await laptop.notified()], ['before', 'before']);

  await (await phone.open()).close();
  for (const text of ['after', 'once']) {
    await ann.send(key, text, { until: 'stored' });
    assert.deepEqual([await phone.notified(), await laptop.notified()], [text, text]);
  }
  assert.deepEqual(service.pushes, []);
});

test('a silenced phone gets no pushes until its page is opened', async (t) => {
  const { ann, key, subscribedDevice } = await setUp(t);
  const phone = await subscribedDevice();
  const laptop = await subscribedDevice();
  const onLaptop = await laptop.open();
  assert.equal(await silenceOthers(onLaptop), 1);
  await onLaptop.close();
  await ann.send(key, 'lost', { until: 'stored' });
  assert.equal(await laptop.notified(), 'lost');

  await (await phone.open()).close();
  await ann.send(key, 'found', { until: 'stored' });
  assert.equal(await phone.notified(), 'found');
});
