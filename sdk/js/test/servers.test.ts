// The list of relays, and suggesting one.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Client, Identity, MemoryStorage } from '../src/index.js';
import { closeClients, freePort, newClient, startRelay, until, WebSocket } from './relay.js';

test('added servers and the selection survive a reload', async () => {
  const [a, b, c] = ['wss://a.example/', 'wss://b.example/', 'wss://c.example/'] as const;
  const options = { url: a, identity: await Identity.generate(), storage: new MemoryStorage(), WebSocket };
  const { key } = await Identity.generate();
  await new Client(options).addServer(b);
  await new Client(options).addServer(b, key);
  await new Client(options).selectServer(b);
  const client = new Client(options);
  await client.addServer(c);
  assert.deepEqual(client.servers.map((s) => s.url), [a, b, c]);
  assert.deepEqual(client.server, { url: b, key, discovered: false });

  for (const url of [a, b]) {
    await assert.rejects(client.removeServer(url), { code: 'denied' });
    await assert.rejects(client.addServer(url), { code: 'denied' });
  }
  await assert.rejects(client.addServer('tcp://d.example/'), { code: 'malformed' });
  await assert.rejects(client.addServer(c, 'no key'), { code: 'malformed' });
  await client.removeServer(c);
  assert.deepEqual(client.servers.map((s) => s.url), [a, b]);
});

test('a relay links with one that a client suggests', async (t) => {
  const start = async () => {
    const port = await freePort();
    const relay = await startRelay(['--mesh', 'open', '--mesh-private-addresses', '--advertise', `ws://127.0.0.1:${port}/`], port);
    t.after(() => relay.stop());
    return relay;
  };
  t.after(closeClients);
  const [a, b] = [await start(), await start()];
  const client = await newClient(a);
  for (const url of ['tcp://b.example/', 'ws://b.example/' + 'x'.repeat(255)]) {
    await assert.rejects(client.suggestServer(url), { code: 'malformed' });
  }
  await client.suggestServer(b.url);
  await until(() => client.servers.some((s) => s.discovered && s.url.startsWith(b.url)));
});

test('a disconnected client stays offline, and continues after connect', async (t) => {
  const relay = await startRelay();
  t.after(() => closeClients().then(() => relay.stop()));
  const [ann, ben] = [await newClient(relay), await newClient(relay)];
  const heard: string[] = [];
  for (const client of [ann, ben]) client.on('message', (m) => heard.push(m.text));
  const down = new Promise((resolve) => ann.once('disconnected', (e) => resolve(e.retryIn)));
  ann.disconnect();
  assert.equal(await down, Infinity);
  const sent = ann.send(ben.key, 'out');
  await ben.send(ann.key, 'in', { until: 'stored' });
  assert.deepEqual([ann.connected, heard.length], [false, 0]);
  await Promise.all([ann.connect(), sent, until(() => heard.length === 2)]);
  ann.disconnect();
  await ann.connect();
  ann.disconnect(); // closing must end the wait
});

test('selecting a relay with a key pins it, and replaces no other', async (t) => {
  const relay = await startRelay();
  t.after(() => relay.stop());
  const [identity, { key }] = await Promise.all([Identity.generate(), Identity.generate()]);
  const pinned = { url: `${relay.url}/pinned`, key };
  const client = new Client({ url: [pinned, { url: relay.url }], identity, storage: new MemoryStorage(), WebSocket });
  t.after(() => client.close());
  await client.selectServer(relay.url, key);
  for (const url of [relay.url, pinned.url]) {
    await assert.rejects(client.selectServer(url, identity.key), { code: 'key-mismatch' });
  }
  await assert.rejects(client.connect(), { code: 'key-mismatch' });
});
