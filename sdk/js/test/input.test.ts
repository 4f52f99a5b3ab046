// Keys, URLs and links as people type them.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { hex } from '../src/util/bytes.js';
import { Client, fingerprint, formatPairing, Identity, MemoryStorage, parsePairing } from '../src/index.js';
import { JsonClient } from '../src/json/index.js';
import { expectedKey, forgetKey, rememberKey } from '../src/session/trust.js';
import { collect } from './helpers.js';
import { closeClients, newClient, startRelay, until, WebSocket } from './relay.js';

const identity = await Identity.generate({ extractable: true });
const { key } = identity;
const typed = (text: string) => ` ${text.toUpperCase().replace(/.{8}/g, '$& ')}\r\n`;
const urlOf = (url: string) => new Client({ url, identity, WebSocket }).server.url;

test('URLs are understood, or refused with the cause', () => {
  assert.equal(urlOf(' HTTPS://Relay.Example/Path\n'), 'wss://relay.example/Path');
  assert.equal(urlOf('"http://relay.example:81"'), 'ws://relay.example:81');
  assert.equal(urlOf('LocalHost:8080'), 'ws://localhost:8080');
  assert.equal(urlOf('relay.example:443'), 'wss://relay.example:443');
  for (const url of ['', 'relay.example', 'localhost.example', 'tcp://localhost:1', 'ws://https://a', 'ws://a b']) {
    assert.throws(() => urlOf(url), /wss:\/\//, url);
  }
});

test('keys, pairing links and identity files are understood', async () => {
  assert.equal(await fingerprint(typed(key)), await fingerprint(`0x${key}`));
  const text = formatPairing({ key: typed(key), url: 'HTTPS://A.example/Path' });
  for (const spelling of [
    ` <${text}>\n`, text.replace('sotto', 'Sotto').replace('@a.ex', '@A.\nEX'),
    `HTTPS://a.example/demo/#add=${text}`, `a.example/demo/#add=${encodeURIComponent(text)}`,
  ]) {
    assert.deepEqual(parsePairing(spelling), { key, url: 'wss://a.example/Path' });
  }
  const saved = '\ufeff' + (await identity.export()).trim().replaceAll('\n', '\r\n');
  assert.equal((await Identity.import(saved)).key, key);
});

test('a pin stored under any spelling applies to all of them', async () => {
  const other = (await Identity.generate()).key;
  for (const stored of ['wss://a.example/brep', 'wss://a.example/brep/', 'https://a.example./brep']) {
    for (const url of ['wss://a.example/brep', 'WSS://A.example:443/brep/', 'https://a.example.//%62rep?x']) {
      const storage = new MemoryStorage();
      await storage.set(`relay/${stored}`, key);
      assert.equal(hex((await expectedKey(storage, url))!), key);
      assert.equal(await expectedKey(storage, 'wss://a.example/other'), undefined);
      await assert.rejects(rememberKey(storage, url, other), { code: 'key-mismatch' });
      await forgetKey(storage, url);
      assert.deepEqual(await storage.list(''), []);
    }
  }
});

test('clients take typed keys and URLs', async (t) => {
  const relay = await startRelay();
  t.after(() => closeClients().then(() => relay.stop()));
  const url = ` HTTP://${new URL(relay.url).host}`;
  const [ann, ben] = [await newClient(relay, { url, relay: typed(relay.key) }), await newClient(relay)];
  const received = collect(ben, 'message');
  await ben.block(typed(ann.key));
  await ben.unblock(typed(ann.key));
  await ann.send(typed(ben.key), 'hello');
  await until(() => received.length === 1);

  const group = await ann.createGroup();
  await ann.invite(group, ben.key);
  await ann.expel(group, typed(ben.key));
  assert.deepEqual(group.members, []);
  await ann.promiseCard(typed(key), 1n);
  await assert.rejects(ann.send(key, 'x'), { code: 'card' });

  const json = new JsonClient({ url: `${new URL(relay.url).host}/json `, relay: typed(relay.key), identity, WebSocket });
  await json.connect();
  await json.close();
});
