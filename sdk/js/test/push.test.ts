// From a sender through the real relay and a push service on loopback to the worker's notification.

import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { openLog } from '../src/history/index.js';
import { type Client, loadOrCreateIdentity } from '../src/index.js';
import { Links } from '../src/links/index.js';
import { disablePush, enablePush, pushState, resumePush, updatePush } from '../src/push/index.js';
import { collect, Disk } from './helpers.js';
import { fakeRegistration, fakeUser, fakeWorker } from './pushkit.js';
import { PushService } from './pushservice.js';
import { closeClients, idleClient, newClient, scratch, startRelay, until } from './relay.js';

const contact = 'mailto:ops@example.org';

async function setUp(t: TestContext) {
  const service = await PushService.start();
  const relay = await startRelay(['--data', scratch(), '--log-level', 'error', '--push-contact', contact, '--push-allow', service.host]);
  t.after(() => closeClients().then(() => relay.stop()).then(() => service.close()));
  fakeUser('granted');
  const storage = new Disk();
  const options = { storage, identity: await loadOrCreateIdentity(storage), acceptGroup: () => true };
  const worker = fakeWorker(storage);
  /** Passes the next push to the worker. */
  const notified = async () => {
    await until(() => service.pushes.length + service.errors.length > 0);
    assert.deepEqual(service.errors, []);
    const { body, subject, plaintext } = service.pushes.shift()!;
    assert.deepEqual([body.length, subject], [2560, contact]);
    const { title, body: text } = await worker.push(plaintext);
    return [title, text];
  };
  return { service, relay, worker, notified, page: () => idleClient(relay, options), ...fakeRegistration((key) => service.subscribe(key)) };
}

/** Closes a visible client, and waits until the relay has noticed. */
async function leave(client: Client, witness: Client): Promise<void> {
  await client.setVisible(true);
  const watch = await witness.watch(client.key);
  await client.close();
  await until(() => !watch.online);
}

test('a closed page is notified of what is loud, and later receives everything', async (t) => {
  const { service, relay, worker, notified, page, registration } = await setUp(t);
  const [ann, cat] = [await newClient(relay), await newClient(relay)];
  let bob = page();
  const links = new Links(bob);
  await bob.connect();
  const group = await ann.createGroup();
  await ann.invite(group, bob.key);
  const [chat, other] = [await openLog(ann, group, 'chat'), await openLog(ann, group, 'other')];
  await enablePush(bob, registration, { title: 'Something new', logs: [await openLog(bob, bob.group(group.name), 'chat')] });
  await updatePush(bob, registration, { muted: [cat.key] });
  const link = await links.create(await bob.createGroup());
  await leave(bob, ann);

  await cat.send(bob.key, 'muted', { until: 'stored' });
  await ann.send(bob.key, 'quiet', { quiet: true, until: 'stored' });
  await chat.append('quiet', { quiet: true });
  await other.append('not listed');
  await ann.invite(group, cat.key);
  await chat.append('done');
  assert.deepEqual(await notified(), ['entry', 'done']);
  await ann.send(bob.key, 'hello');
  assert.deepEqual(await notified(), ['letter', 'hello']);
  await ann.send(bob.key, 'long'.repeat(500));
  assert.deepEqual(await notified(), ['Something new', undefined]);
  await ann.invite(await ann.createGroup(), bob.key);
  assert.deepEqual(await notified(), ['invitation', undefined]);
  await new Links(ann).join(link);
  assert.deepEqual(await notified(), ['joinRequest', undefined]);
  assert.deepEqual([worker.messages.map((m) => m.count), worker.hints.map((h) => h.claimedFrom)], [[1, 1, 1, 1], [ann.key]]);

  bob = page();
  const [letters, reopened] = [collect(bob, 'message'), new Links(bob)];
  await bob.connect();
  await until(() => letters.length === 4 && bob.groups.length === 3 && ann.groups.length === 3);
  assert.deepEqual([(await reopened.list(bob.group(link.group)))[0]!.used, service.pushes], [1, []]);
});

test('an endpoint that the relay refuses changes nothing, and one that is gone is replaced', async (t) => {
  const { service, relay, notified, page, registration, endpoint } = await setUp(t);
  const ann = await newClient(relay);
  let bob = page();
  await bob.connect();
  await enablePush(bob, registration);
  const unlisted = await PushService.start();
  t.after(() => unlisted.close());
  await assert.rejects(enablePush(bob, fakeRegistration((key) => unlisted.subscribe(key)).registration, { muted: [ann.key] }), /denied: the relay refuses this browser's push service/);
  assert.deepEqual(await pushState(bob, registration), { status: 'on', logs: [], muted: [] });
  await leave(bob, ann);

  const gone = endpoint()!;
  service.expire(gone);
  await ann.send(bob.key, 'lost');
  await until(() => service.gone === 1);
  bob = page();
  await bob.connect();
  // The relay may not have recorded the answer yet.
  for (let n = 0; n < 1000 && endpoint() === gone; n++) await resumePush(bob, registration);
  await leave(bob, ann);
  await ann.send(bob.key, 'found');
  assert.deepEqual(await notified(), ['letter', 'found']);

  bob = page();
  await bob.connect();
  await disablePush(bob, registration);
  assert.deepEqual([endpoint(), (await pushState(bob, registration)).status], [undefined, 'off']);
});
