// A call that rejects has no effect, or says that its outcome is unknown.

import assert from 'node:assert/strict';
import { after, afterEach, test } from 'node:test';
import { SharedMap } from '../src/devices/index.js';
import { openLog } from '../src/history/index.js';
import { type Client, Identity, SottoError } from '../src/index.js';
import { Links } from '../src/links/index.js';
import { fromUTF8, u16 } from '../src/util/bytes.js';
import { type Frame, Type } from '../src/wire/frame.js';
import { ReceiptStatus } from '../src/wire/payload.js';
import type { FakeConn } from './fakerelay.js';
import { filtered } from './groupsetup.js';
import { collect, Disk, withFakeRelay } from './helpers.js';
import { codes } from './inboxmodel.js';
import { closeClients, newClient, scratch, startRelay, until } from './relay.js';

const relay = await startRelay(['--data', scratch(), '--log-level', 'error']);
afterEach(closeClients);
after(() => relay.stop());

/**
 * A disk that refuses to write the names that match `full`, once `delay` has resolved. Its error has no message, as in Chromium.
 */
class FullDisk extends Disk {
  full: RegExp | undefined;
  delay: (() => Promise<unknown>) | undefined;

  override async set(name: string, value: unknown): Promise<void> {
    if (!this.full?.test(name)) return super.set(name, value);
    await this.delay?.();
    throw new DOMException('', 'QuotaExceededError');
  }
}

async function pair() {
  const storage = new FullDisk();
  const identity = await Identity.generate();
  const [ann, bob] = await Promise.all([newClient(relay, { identity, storage }), newClient(relay)]);
  const letters = collect(bob, 'message');
  await ann.send(bob.key, 'first', { until: 'read' });
  letters.length = 0;
  return { ann, bob, identity, storage, errors: collect(ann, 'error'), texts: () => letters.map(({ text }) => text) };
}

async function goOffline(client: Client): Promise<void> {
  client.disconnect();
  await until(() => !client.connected);
}

for (const status of ['queued', 'read'] as const) {
  test(`a letter that arrives before its write fails is a success (until: ${status})`, async () => {
    const { ann, bob, storage, errors, texts } = await pair();
    storage.full = /^outbox/;
    storage.delay = () => until(() => texts().length === 1);
    await ann.send(bob.key, 'once', { until: status });
    await until(() => errors.length > 0);
    assert.deepEqual(texts(), ['once']);
    assert.deepEqual(errors.map(({ message }) => message), ['internal: QuotaExceededError']);
  });
}

test('a batch that arrives before its write fails is a success', async () => {
  const { ann, bob, storage, texts } = await pair();
  storage.full = /^outbox/;
  storage.delay = () => until(() => texts().length === 2);
  await ann.sendBatch(['a', 'b'].map((body) => ({ to: bob.key, body })));
  assert.deepEqual(texts(), ['a', 'b']);
});

test('a letter whose write fails before it is sent does not arrive', async () => {
  const { ann, bob, storage, texts } = await pair();
  await goOffline(ann);
  storage.full = /^outbox/;
  await assert.rejects(ann.send(bob.key, 'never'), (err: SottoError) => err.outcome === undefined);
  storage.full = undefined;
  await ann.connect();
  await ann.send(bob.key, 'later', { until: 'read' });
  assert.deepEqual(texts(), ['later']);
});

test('a batch of which a part is sent has an unknown outcome', async () => {
  const { ann, bob } = await pair();
  const batch = [{ to: bob.key, body: 'small' }, { to: ann.key, body: new Uint8Array(5 << 20) }];
  await assert.rejects(ann.sendBatch(batch), { code: 'too-large', outcome: 'unknown' });
});

test('a letter that is left to the next client has an unknown outcome', async () => {
  const { ann, bob, identity, storage, texts } = await pair();
  await goOffline(ann);
  const failed = assert.rejects(ann.send(bob.key, 'left'), { code: 'closed', outcome: 'unknown' });
  await ann.send(bob.key, 'queued', { until: 'queued' });
  await ann.close();
  await failed;
  await newClient(relay, { identity, storage });
  await until(() => texts().includes('left'));
});

test('the refusal of a letter is certain, unless an earlier attempt has had no answer', async (t) => {
  let attempts = 0;
  const onFrame = (f: Frame, conn: FakeConn): void => {
    if (f.type === Type.sealed && attempts++ > 0) conn.receipt(f.id, ReceiptStatus.refused, u16(codes.denied));
  };
  const { client } = await withFakeRelay(t, { onFrame });
  const { key } = await Identity.generate();
  await client.connect();
  const failed = assert.rejects(client.send(key, 'unanswered'), { code: 'denied', outcome: 'unknown' });
  await until(() => attempts === 1);
  client.disconnect();
  await client.connect();
  await failed;
  await assert.rejects(client.send(key, 'refused'), (err: SottoError) => err.code === 'denied' && err.outcome === undefined);
});

test('a change of a shared map that cannot be stored is undone, and can be repeated', async () => {
  const { ann, identity, storage } = await pair();
  const map = await SharedMap.open(ann, 'settings');
  await map.set('theme', 'dark');
  await map.flush();
  storage.full = /^mapchange/;
  await Promise.all([map.set('theme', 'red'), map.set('theme', 'blue'), map.set('size', 3)].map((set) => assert.rejects(set)));
  await map.flush();
  assert.deepEqual([map.keys(), map.get('theme')], [['theme'], 'dark']);

  await goOffline(ann);
  storage.full = undefined;
  await map.set('theme', 'blue');
  await ann.close();
  const reopened = await SharedMap.open(await newClient(relay, { identity, storage }), 'settings');
  assert.equal(reopened.get('theme'), 'blue');
});

test('a choice of relays that cannot be stored is undone', async () => {
  const { ann, storage } = await pair();
  storage.full = /^servers/;
  await assert.rejects(ann.addServer(`${relay.url}/other`));
  assert.equal(ann.servers.length, 1);
});

test('changes of links and groups that fail halfway have an unknown outcome', async (t) => {
  const { ann, bob, storage } = await pair();
  const links = new Links(ann);
  const hosted = await ann.createGroup();
  await openLog(ann, hosted, 'chat');
  const link = await links.create(hosted);
  const other = await links.create(hosted, { approval: true });
  await Promise.all([new Promise((resolve) => links.once('request', resolve)), new Links(bob).join(other)]);
  storage.full = /^link/;
  await assert.rejects(links.decline(hosted, bob.key), { outcome: 'unknown' });

  storage.full = undefined;
  t.mock.method(links['passes'], 'sync', () => Promise.reject(new SottoError('denied', 'by the policy')));
  await assert.rejects(links.create(hosted), { outcome: 'unknown' });
  await assert.rejects(links.revoke(hosted, link.id), { outcome: 'unknown' });

  const group = await ann.createGroup();
  await goOffline(ann);
  storage.full = /^outbox/;
  await assert.rejects(ann.invite(group, bob.key), { outcome: 'unknown' });
  assert.deepEqual(group.members, [bob.key]);
});

test('a file whose confirmation is lost has an unknown outcome', async () => {
  const bob = await newClient(relay, { acceptFile: () => true });
  const progress = collect(bob, 'file');
  const WebSocket = filtered((f, pass) => {
    if (f.type !== Type.sealed) pass(f);
  });
  const ann = await newClient(relay, { WebSocket });
  const sent = ann.sendFile(bob.key, new Blob(['small']), { name: 'a.txt' });
  await until(() => progress.some(({ whole }) => whole) && ann['outbox']['all'].size === 0);
  await Promise.all([assert.rejects(sent, { code: 'closed', outcome: 'unknown' }), ann.close()]);
});

test('a record whose confirmation is lost has an unknown outcome', async () => {
  const WebSocket = filtered((f, pass) => {
    if (f.type === Type.response && fromUTF8(f.payload)!.includes('"put_record"')) void ann.close();
    else pass(f);
  });
  const ann: Client = await newClient(relay, { WebSocket });
  await assert.rejects(ann.recordTable.update('name', () => u16(1)), { code: 'closed', outcome: 'unknown' });
});
