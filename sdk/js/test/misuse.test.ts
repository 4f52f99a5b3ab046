// Calls that only plain JavaScript can make.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runInNewContext } from 'node:vm';
import {
  Client, formatPairing, Identity, IndexedDBStorage, loadOrCreateIdentity, MemoryStorage, saveIdentity,
} from '../src/index.js';
import { addressOfKey, JsonClient } from '../src/json/index.js';
import { FileStorage } from '../src/node/index.js';
import { collect } from './helpers.js';
import { closeClients, newClient, startRelay, until, WebSocket } from './relay.js';

type Case = [message: RegExp, call: () => unknown];

const untyped = (value: unknown): never => value as never;
const ignore = (): void => undefined;
const clear = { clear: true } as const;
const identity = await Identity.generate();
const { key } = identity;
// These clients never connect, so a call that is not refused at once fails the test by waiting.
const options = { url: 'ws://127.0.0.1:1', identity, WebSocket };

async function expectRefusals(cases: Case[]): Promise<void> {
  for (const [message, call] of cases) {
    await assert.rejects(async () => call(), { name: 'SottoError', code: 'malformed', message }, String(call));
  }
}

test('both constructors name the option that is wrong', async () => {
  for (const Class of [Client, JsonClient]) {
    const make = (changes: object) => (): unknown => new Class({ ...options, ...changes });
    await expectRefusals([
      [/options must be an object/, () => new Class(untyped(options.url))],
      [/identity must be an Identity/, make({ identity: undefined })],
      [/identity .* await it/, make({ identity: Identity.generate() })],
      [/option url/, make({ url: undefined })],
      [/storage .* await it/, make({ storage: Promise.resolve() })],
      [/option WebSocket/, make({ WebSocket: {} })],
      [/option token/, make({ token: {} })],
      [/backoff\.min/, make({ backoff: { min: '1s' } })],
      [/option backoff must/, make({ backoff: 100 })],
    ]);
  }
  await expectRefusals([
    [/option url/, () => new Client({ ...options, url: untyped([options.url]) })],
    [/allowLegacy/, () => new Client({ ...options, allowLegacy: untyped('false') })],
    [/acceptFile must be a function/, () => new Client({ ...options, acceptFile: untyped(true) })],
    [/pending\.bytes/, () => new Client({ ...options, pending: { bytes: -1 } })],
    [/cipher must be one of/, () => new JsonClient({ ...options, cipher: untyped('aes') })],
  ]);
});

test('Client names the argument that is wrong', async () => {
  const c = new Client(options);
  const group = await c.createGroup();
  const file = new File(['x'], 'a');
  await expectRefusals([
    [/until must be one of .*'read'/, () => c.send(key, 'x', { until: untyped('delivered') })],
    [/protection must be one of/, () => c.send(key, 'x', { protection: untyped('none') })],
    [/options must be an object/, () => c.send(key, 'x', untyped('read'))],
    [/signal must be an AbortSignal/, () => c.send(key, 'x', { signal: untyped(new AbortController()) })],
    ...[{ move: 3 }, { name: 'Ann' }, 3, null, undefined, [1]].map((body): Case => [/\{ json: value \}/, () => c.send(key, untyped(body))]),
    [/as JSON/, () => c.send(key, { json: 1n })],
    [/bytes of the file/, () => c.send(key, { name: 'a', bytes: untyped('text') })],
    [/name of the file/, () => c.send(key, untyped({ bytes: Uint8Array.of(1) }))],
    [/File or Blob/, () => c.sendFile(key, untyped(Uint8Array.of(1)), { name: 'a' })],
    [/option name/, () => c.sendFile(key, new Blob(['x']))],
    [/until must be one of/, () => c.sendFile(key, file, { until: untyped('delivered') })],
    [/onProgress/, () => c.sendFile(key, file, { onProgress: untyped(1) })],
    ...[{ move: 3 }, 3, undefined, [0.5], new DataView(new ArrayBuffer(1))].map((body): Case => [/body must be/, () => c.publish('t', untyped(body), clear)]),
    [/topic must be/, () => c.publish(untyped(undefined), 'x', clear)],
    [/pass \{ group \}/, () => c.subscribe('t', ignore, untyped(undefined))],
    [/option group/, () => c.subscribe('t', ignore, { group: untyped(group.id) })],
    [/names must be one of/, () => c.subscribe('t', ignore, { group, names: untyped('hidden') })],
    [/listener/, () => c.join('r', untyped(clear), clear)],
    [/listener/, () => c.on('message', untyped(undefined))],
    [/group .* await it/, () => c.invite(untyped(c.createGroup()), key)],
    [/game/, () => c.findMatch(untyped(1))],
    [/signal/, () => c.connect(untyped({ timeout: 1 }))],
    [/serial/, () => c.promiseCard(key, untyped(undefined))],
    [/visible/, () => c.setVisible(untyped(undefined))],
    [/key must have/, () => c.watch('ann')],
  ]);
});

test('JsonClient names the argument that is wrong', async () => {
  const c = new JsonClient(options);
  await expectRefusals([
    [/body must be/, () => c.send('ann', untyped({ move: 3 }))],
    [/address/, () => c.send(untyped(undefined), 'x')],
    [/option id/, () => c.send('ann', 'x', { id: untyped(1) })],
    [/ct must be a string/, () => c.publish('t', untyped({ move: 3 }))],
    [/ct must be a string/, () => c.sendRoom('r', untyped(Uint8Array.of(1)))],
    [/listener/, () => c.subscribe('t', untyped(undefined))],
    [/room/, () => c.join(untyped(1), ignore)],
    [/32 bytes/, () => addressOfKey(untyped(c.key))],
  ]);
});

test('identities and storages name the argument that is wrong', () => expectRefusals([
  [/seed must be 32 bytes/, () => Identity.fromSeed(untyped(key))],
  [/must be a string/, () => Identity.import(untyped(Buffer.from('text')))],
  [/must be a Storage/, () => loadOrCreateIdentity(untyped('directory'))],
  [/options must be an object/, () => loadOrCreateIdentity(new MemoryStorage(), untyped('name'))],
  [/must be an Identity/, () => saveIdentity(new MemoryStorage(), untyped(key))],
  [/pairing must be an object/, () => formatPairing(untyped(key))],
  [/use FileStorage/, () => new IndexedDBStorage()],
  [/FileStorage\.open/, () => Reflect.construct(FileStorage, ['directory'])],
]));

test('what has a clear meaning is accepted, even against the types', async (t) => {
  const relay = await startRelay();
  t.after(() => closeClients().then(() => relay.stop()));
  const c = await newClient(relay, untyped({ storage: null, backoff: { min: '20' }, pending: { bytes: Infinity }, secondary: 0, unknown: 1 }));
  const letters = collect(c, 'message');
  await c.send(c.key, { name: 'a', bytes: untyped(Uint8Array.of(7).buffer) }, untyped({ until: null, protection: false }));
  await c.send(c.key, 'x', { protection: untyped('encrypted') });
  await c.join('r', untyped(null), clear);
  const got: number[][] = [];
  await c.subscribe('t', (p) => got.push([...p.bytes]), clear);
  for (const body of [[1], Uint8Array.of(2).buffer, runInNewContext('Uint8Array.of(3)'), Int8Array.of(-1), null, undefined]) {
    await c.publish('t', untyped(body), untyped({ clear: 1, retain: 'yes' }));
  }
  await until(() => got.length === 6 && letters.length === 2);
  assert.deepEqual(got, [[1], [2], [3], [255], [], []]);
  assert.deepEqual(letters.map((m) => [m.protection, ...m.bytes]), [['sealed', 7], ['sealed', 120]]);

  const shy = await newClient(relay, { acceptGroup: untyped(async () => false) });
  const errors = collect(shy, 'error');
  await c.invite(await c.createGroup(), shy.key);
  await until(() => errors.length + shy.groups.length > 0);
  assert.deepEqual(shy.groups, []);
});
