import 'fake-indexeddb/auto';
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { mock, test } from 'node:test';
import { exchange, generateX25519, importPair } from '../src/crypto/x25519.js';
import { GroupKey } from '../src/crypto/group.js';
import { hex, random } from '../src/util/bytes.js';
import {
  Identity, IndexedDBStorage, loadIdentity, loadOrCreateIdentity, saveIdentity, type Storage, WebStorage,
} from '../src/index.js';
import { Records } from '../src/store/records.js';
import { Servers } from '../src/session/servers.js';
import { expectedKey } from '../src/session/trust.js';
import { Type } from '../src/wire/frame.js';
import { ReceiptStatus } from '../src/wire/payload.js';
import { FakeRelay } from './fakerelay.js';
import { collect, Disk, offlineGroups, takeKey, withFakeRelay } from './helpers.js';
import { until } from './relay.js';
import { bytes, root } from './vectors.js';

const released = JSON.parse(readFileSync(new URL('sdk/js/test/released/records.json', root), 'utf8')) as {
  written: number; key: string; friend: string; relay: string; frames: string[];
  localStorage: Record<string, string>;
  indexedDBIdentityKeys: Record<string, { algorithm: string; usages: KeyUsage[]; data: string }>;
};

async function releasedWebStorage(): Promise<Storage> {
  const values = new Map(Object.entries(released.localStorage));
  return new WebStorage({
    get length() {
      return values.size;
    },
    key: (i) => [...values.keys()][i] ?? null,
    getItem: (name) => values.get(name) ?? null,
    setItem: (name, value) => void values.set(name, value),
    removeItem: (name) => void values.delete(name),
  });
}

/** IndexedDB holds the same values, but for the identity. The database is created as the release did. */
async function releasedIndexedDB(): Promise<Storage> {
  const identity: Record<string, unknown> = { public: bytes(released.key) };
  for (const [name, { algorithm, usages, data }] of Object.entries(released.indexedDBIdentityKeys)) {
    identity[name] = await crypto.subtle.importKey(algorithm === 'HKDF' ? 'raw' : 'pkcs8', bytes(data), algorithm, false, usages);
  }
  const records = new Map(await (await releasedWebStorage()).list('')).set('identity', identity);
  const request = indexedDB.open('sotto', 1);
  request.addEventListener('upgradeneeded', () => {
    const store = request.result.createObjectStore('values');
    for (const [name, value] of records) store.put(value, name);
  });
  return new IndexedDBStorage();
}

for (const open of [releasedWebStorage, releasedIndexedDB]) {
  test(`${open.name}: the records of the release are used`, async (t) => {
    mock.timers.enable({ apis: ['Date'], now: released.written });
    t.after(() => mock.timers.reset());
    const storage = await open();
    const relay = await FakeRelay.start();
    const client = await relay.client({ storage, identity: await loadOrCreateIdentity(storage), relay: relay.identity.key });
    t.after(() => client.close());
    const [letters, errors] = [collect(client, 'message'), collect(client, 'error')];
    await client.send(released.friend, 'to the stored card', { until: 'queued' });
    await client.connect();
    assert.equal(client.key, released.key);
    assert.deepEqual(client.groups.map((g) => g.members), [[released.friend]]);
    assert.equal(client.servers[1]!.url, 'wss://other.example/');
    const conn = await relay.conn();
    const pending = await conn.frame(Type.signedData);
    assert.match(Buffer.from(pending.payload).toString(), /pending$/);
    conn.receipt(pending.id, ReceiptStatus.stored);
    assert.equal((await conn.frame(Type.sealed)).payload[32], 3);
    for (const frame of released.frames) conn.raw(new Uint8Array(Buffer.from(frame, 'base64')));
    await until(() => letters.length > 0);
    assert.deepEqual(letters.map((l) => l.text), ['unread']);
    const records = new Records(storage, assert.fail);
    assert.equal(hex((await expectedKey(records, relay.url))!), released.relay);
    assert.ok(await records.get(`json/${released.key}/friend`));
    // The upgraded group sends its member the key again, and this relay has no cards.
    assert.deepEqual(errors.filter((err) => !err.message.includes('the relay has none')), []);
  });
}

test('records of an unknown version or shape are reported and kept', async (t) => {
  const [identity, friend] = [await Identity.generate(), await Identity.generate()];
  for (const value of [{ version: 9 }, null, 'text', { version: 2, others: [], selected: '' }]) {
    const storage = new Disk();
    const listed = ['servers', ...['card', 'outbox', 'seen', 'group'].map((kind) => `${kind}/${identity.key}/x`)];
    const names = [...listed, `contact/${identity.key}/${friend.key}`, 'identity'];
    for (const name of names) await storage.set(name, value);
    const { relay, client } = await withFakeRelay(t, {}, { storage, identity });
    const errors = collect(client, 'error');
    await client.connect();
    await client.addServer('wss://other.example/');
    await until(() => relay.cards.has(client.key));
    await assert.rejects(client.send(friend.key, 'x'), /left unchanged.*forgetCard/);
    await assert.rejects(client.promiseCard(friend.key, 1n), { code: 'unsupported-version' });
    await assert.rejects(loadOrCreateIdentity(storage), { code: 'identity' });
    for (const name of listed) assert.equal(errors.filter((e) => e.message.includes(name)).length, 1, name);
    for (const name of names) assert.equal(await storage.get(name), value, name);
  }
});

test('a new group key does not overwrite an unknown record', async () => {
  const [storage, key] = [new Disk(), GroupKey.generate()];
  await storage.set(`group/${released.key}/${key.id}`, { version: 9 });
  await assert.rejects(takeKey(offlineGroups(await Identity.generate(), new Records(storage, () => {})), released.key, key.encode()), { code: 'unsupported-version' });
  assert.deepEqual(await storage.get(`group/${released.key}/${key.id}`), { version: 9 });
});

test('two clients on one storage do not undo each other\'s changes', async () => {
  const storage = new Disk();
  const identity = await Identity.generate();
  const [first, second] = [offlineGroups(identity, storage), offlineGroups(identity, storage)];
  const group = await first.create();
  await first.change(group, 'add', [released.key]);
  await second.load();
  await first.change(group, 'remove', [released.key]);
  await second.change(second.table.list()[0]!, 'add', [released.friend]);
  assert.deepEqual(second.table.list().map((g) => [g.epoch, g.members]), [[group.epoch, [released.friend]]]);

  const lists = [0, 1].map(() => new Servers([{ url: 'ws://a.example/' }], storage, () => {}));
  await Promise.all(lists.map((list, i) => list.add(`ws://${i}.example/`)));
  assert.equal(((await storage.get('servers')) as { others: unknown[] }).others.length, 2);
});

function hasX25519(value: unknown): boolean {
  if (value instanceof CryptoKey) return value.algorithm.name === 'X25519';
  return typeof value === 'object' && value !== null && Object.values(value).some(hasX25519);
}

class WebKitStorage extends IndexedDBStorage {
  override async get(name: string): Promise<unknown> {
    const value = await super.get(name);
    return hasX25519(value) ? null : value;
  }
}

test('an identity is reloaded where records with X25519 keys read as null', async () => {
  for (const extractable of [false, true]) {
    const storage = new WebKitStorage(`webkit-${extractable}`);
    const made = await (await Identity.generate({ extractable })).withX25519(random(32));
    await saveIdentity(storage, made);
    const loaded = (await loadIdentity(storage))!;
    assert.deepEqual([loaded.key, loaded.derived.private.extractable], [made.key, extractable]);
    assert.deepEqual(await exchange(loaded.derived.private, made.x25519.public), await exchange(loaded.x25519.private, made.derived.public));
    assert.deepEqual((await storage.list('')).map(([name]) => name), ['identity']);
  }
});

test('X25519 works where generating fails and keys must not begin with zero, as in WebKit', async (t) => {
  const secret = random(32).fill(0, 0, 1);
  const expected = await importPair('X25519', secret, false);
  const { importKey } = crypto.subtle;
  t.mock.method(crypto.subtle, 'generateKey', () => Promise.reject(new Error('OperationError')));
  t.mock.method(crypto.subtle, 'importKey', (format: string, data: Uint8Array, ...rest: unknown[]) =>
    format === 'pkcs8' && data[16] === 0 ? Promise.reject(new Error('DataError')) : Reflect.apply(importKey, crypto.subtle, [format, data, ...rest]));
  assert.deepEqual((await importPair('X25519', secret, false)).public, expected.public);
  assert.equal((await generateX25519()).public.length, 32);
});

test('IndexedDB is written with strict durability, and persistence is requested', async (t) => {
  const persist = t.mock.fn(() => new Promise(() => {})); // the user does not answer
  Object.defineProperty(globalThis, 'navigator', { value: { storage: { persist } }, configurable: true });
  const transaction = t.mock.method(IDBDatabase.prototype, 'transaction');
  await new IndexedDBStorage('strict').set('a', 1);
  assert.deepEqual(transaction.mock.calls.at(-1)!.arguments, ['values', 'readwrite', { durability: 'strict' }]);
  assert.equal(persist.mock.callCount(), 1);
});
