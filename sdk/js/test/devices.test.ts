// What the devices of an identity share: maps and device logs.

import assert from 'node:assert/strict';
import { after, afterEach, before, test } from 'node:test';
import { fromUTF8, utf8 } from '../src/util/bytes.js';
import { DeviceLog, type DeviceLogEntry, SharedMap } from '../src/devices/index.js';
import { decodePart, encodePart, maxPartBytes, mergeParts, type Part, partCount, partOf } from '../src/devices/mapformat.js';
import { type Client, Identity } from '../src/index.js';
import { Disk } from './helpers.js';
import { closeClients, idleClient, newClient, type Relay, scratch, startRelay, until } from './relay.js';
import { seeded } from './seeded.js';

let relay: Relay;
before(async () => void (relay = await startRelay(['--data', scratch(), '--log-level', 'error'])));
afterEach(closeClients);
after(() => relay.stop());

/** Returns a function that makes an unconnected client of one identity, by default on a new device. */
async function person(at = relay) {
  const identity = await Identity.generate();
  return (storage = new Disk()) => idleClient(at, { identity, storage, sharedIdentity: true });
}

function follow(client: Client, name = 'notes') {
  const log = new DeviceLog(client, name);
  const entries: DeviceLogEntry[] = [];
  log.follow((batch) => entries.push(...batch));
  return { log, entries, texts: () => entries.map(({ data }) => fromUTF8(data)) };
}

test('offline changes of a map survive a restart, and merge by key', async () => {
  const device = await person();
  const disk = new Disk();
  const offline = device(disk);
  const early = await SharedMap.open(offline, 'settings');
  await early.set('theme', 'dark');
  await early.set('name', 'Phone');
  await offline.close();

  const laptop = device();
  const onLaptop = await SharedMap.open(laptop, 'settings');
  const changed: string[] = [];
  onLaptop.on('change', ({ keys }) => changed.push(...keys));
  await laptop.connect();
  await onLaptop.set('name', 'Laptop');
  await onLaptop.set('__proto__', { size: 3 });
  await onLaptop.flush();

  const phone = device(disk);
  const onPhone = await SharedMap.open(phone, 'settings');
  assert.equal(onPhone.get('theme'), 'dark');
  await phone.connect();
  await until(() => changed.length > 0 && onPhone.get('name') === 'Laptop' && onPhone.get('__proto__') !== undefined);
  assert.deepEqual([changed, onLaptop.get('theme'), onLaptop.get('name')], [['theme'], 'dark', 'Laptop']);
  assert.deepEqual(onPhone.keys().sort(), ['__proto__', 'name', 'theme']);
});

test('a default never undoes what another device has set or deleted', async () => {
  const device = await person();
  const [laptop, phone] = [device(), device()];
  const onLaptop = await SharedMap.open(laptop, 'm');
  await laptop.connect();
  await onLaptop.set('kept', 1);
  await onLaptop.set('gone', undefined);
  await onLaptop.flush();
  const onPhone = await SharedMap.open(phone, 'm');
  for (const key of ['kept', 'gone', 'new']) await onPhone.setDefault(key, 2);
  await phone.connect();
  await onPhone.flush();
  await until(() => onLaptop.get('new') === 2);
  for (const map of [onLaptop, onPhone]) assert.deepEqual([map.get('kept'), map.get('gone'), map.isDeleted('gone')], [1, undefined, true]);
});

test('a full map refuses a value and keeps the others, and bad arguments are named', async () => {
  const client = (await person())();
  const map = await SharedMap.open(client, 'm');
  await map.set('a', 'x'.repeat(maxPartBytes - 100));
  await assert.rejects(map.set('a', 'x'.repeat(maxPartBytes)), { code: 'quota' });
  assert.equal((map.get('a') as string).length, maxPartBytes - 100);
  await assert.rejects(map.set('b', 1n), { code: 'malformed', message: /JSON/ });
  await assert.rejects(SharedMap.open(client, 'a/b'), { code: 'malformed', message: /slash/ });
  assert.throws(() => new DeviceLog(client, ''), { code: 'malformed' });
  await client.connect();
  await map.flush();
});

test('a map in a later format is reported and left alone', async () => {
  const client = (await person())();
  await client.connect();
  const record = `map/m/${partOf('a')}`;
  await client.records.update(record, () => utf8('[2]'));
  const map = await SharedMap.open(client, 'm');
  await map.set('a', 1);
  await assert.rejects(map.flush(), { code: 'unsupported-version' });
  assert.equal(fromUTF8((await client.records.read(record))!), '[2]');
});

test('parts merge alike in any order, and only old deletions are dropped for room', (t) => {
  const random = seeded(t);
  const part = (): Part => new Map(Array.from({ length: 400 }, () => [
    `key ${random(900)} `.padEnd(40, 'é'), { time: random(50), text: random(3) === 0 ? `${random(4)}` : '' },
  ]));
  for (let round = 0; round < 20; round++) {
    const [a, b, c] = [part(), part(), part()];
    const whole = mergeParts(mergeParts(a, b), c);
    const encoded = encodePart(whole);
    assert.deepEqual(encodePart(mergeParts(c, mergeParts(b, a))), encoded);
    assert.ok(encoded.length <= maxPartBytes);
    const kept = decodePart(encoded);
    assert.ok(kept.size < whole.size);
    for (const [key, value] of whole) if (value.text !== '') assert.deepEqual(kept.get(key), value);
    assert.deepEqual(encodePart(mergeParts(whole, kept)), encoded, 'a device that still has the deletions changes nothing');
  }
  assert.equal(new Set(Array.from({ length: 100 }, (_, i) => partOf(`contact/${i}`))).size, partCount);
  assert.deepEqual(['', 'a', 'name', 'shared'].map(partOf), [0, 1, 1, 3]);
});

test('devices that begin a log at the same moment read all of it, and do not see its groups', async () => {
  const device = await person();
  const clients = [device(), device()];
  const events: string[] = [];
  for (const client of clients) client.on('group', ({ name }) => events.push(name));
  const [phone, laptop] = clients.map((client) => follow(client));
  await Promise.all([phone!.log.append('one'), laptop!.log.append('two'), ...clients.map((client) => client.connect())]);
  await until(() => phone!.entries.length === 2 && laptop!.entries.length === 2);
  assert.deepEqual([phone!.texts().sort(), laptop!.texts().sort()], [['one', 'two'], ['one', 'two']]);
  for (const client of clients) assert.deepEqual([client.groups, await client.acceptedGroups(), events], [[], [], []]);

  const edits = ['a', 'b', 'c', 'd'];
  for (const [i, edit] of edits.entries()) await [phone, laptop][i % 2]!.log.append(edit);
  const tablet = device();
  const late = follow(tablet);
  await tablet.connect();
  await until(() => late.entries.length === 6);
  assert.deepEqual(late.texts().slice(2), edits);
});

test('letters that are acknowledged later do not hold up the next, up to a limit, and come again after a failure', async () => {
  const [ann, bob] = [(await person())(), (await person())()];
  const waiting: { text: string; resolve(value: unknown): void; reject(err: Error): void }[] = [];
  const read: string[] = [];
  const errors: string[] = [];
  ann.on('error', ({ message }) => errors.push(message));
  ann.on('message', (letter) => {
    ann.acknowledgeAfter(letter, new Promise((resolve, reject) => waiting.push({ text: letter.text, resolve, reject })));
  });
  bob.on('receipt', ({ id, status }) => status === 'read' && read.push(id));
  await Promise.all([ann.connect(), bob.connect()]);
  const sent = await Promise.all(Array.from({ length: 40 }, (_, n) => bob.send(ann.key, `${n}`, { until: 'written' })));
  await until(() => waiting.length >= 32);
  waiting[0]!.reject(new Error('no copy'));
  waiting[1]!.resolve(undefined);
  await until(() => read.length > 0 && errors.length > 0 && waiting.length >= 34);
  assert.deepEqual([read, waiting.length], [[sent[1]!.id], 34]); // two places have become free

  await until(() => {
    for (const { resolve } of waiting) resolve(undefined);
    return read.length === 39;
  });
  ann.disconnect();
  await until(() => !ann.connected);
  await ann.connect();
  await until(() => waiting.length > 40);
  assert.deepEqual(waiting.map(({ text }) => Number(text)), [...sent.keys(), 0]);
});

test('a new device opens a letter for the card from before the identity was shared, ahead of later letters', async () => {
  const [identity, storage] = [await Identity.generate(), new Disk()];
  const friendsIdentity = await Identity.generate();
  const [alone, friend] = [idleClient(relay, { identity, storage }), idleClient(relay, { identity: friendsIdentity })];
  alone.on('message', () => undefined);
  await Promise.all([alone.connect(), friend.connect()]);
  await friend.send(identity.key, 'before', { until: 'read' });
  await alone.close();
  const phone = idleClient(relay, { identity, storage, sharedIdentity: true });
  await phone.connect();
  await phone.close();
  await friend.send(identity.key, 'dinner at 7');
  await friend.close();
  const restarted = await newClient(relay, { identity: friendsIdentity }); // which finds the new card
  await restarted.send(identity.key, 'make that 8');
  await restarted.close();

  const laptop = idleClient(relay, { identity, storage: new Disk(), sharedIdentity: true });
  const events: string[] = [];
  laptop.on('message', ({ text }) => events.push(text));
  laptop.on('unreadable', () => events.push('unreadable'));
  await laptop.connect();
  await until(() => events.length >= 2);
  assert.deepEqual(events, ['dinner at 7', 'make that 8']);
});

test('a running device gets a letter whose key is shared later', async () => {
  const [identity, storage] = [await Identity.generate(), new Disk()];
  await (await newClient(relay, { identity, storage })).close();
  const friend = await newClient(relay);
  await friend.send(identity.key, 'dinner at 7');
  await friend.close();

  const laptop = idleClient(relay, { identity, storage: new Disk(), sharedIdentity: true });
  const events: string[] = [];
  laptop.on('message', ({ text }) => events.push(text));
  laptop.on('unreadable', () => events.push('unreadable'));
  await laptop.connect();
  await until(() => events.length === 1);
  const phone = idleClient(relay, { identity, storage, sharedIdentity: true });
  await phone.connect();
  await phone.close();
  await until(() => events.length === 2);
  assert.deepEqual(events, ['unreadable', 'dinner at 7']);
});

test('a device resumes where it was, and a new one gets what has not been deleted', async () => {
  const device = await person();
  const disk = new Disk();
  const first = device(disk);
  const early = follow(first);
  await first.connect();
  const secret = await early.log.append('secret');
  await early.log.append('kept');
  await until(() => early.entries.length === 2);
  assert.equal(early.entries[0]!.id, secret);
  await early.log.delete([secret]);
  await first.close();

  const [again, fresh] = [device(disk), device()];
  const [resumed, recovered] = [follow(again), follow(fresh)];
  await fresh.connect();
  await recovered.log.append('later');
  await again.connect();
  await until(() => resumed.texts().includes('later') && recovered.texts().includes('later'));
  assert.deepEqual([resumed.texts(), recovered.texts()], [['later'], ['kept', 'later']]);
});

test('entries that the application fails to take come again', async () => {
  const client = (await person())();
  const errors: string[] = [];
  client.on('error', ({ message }) => errors.push(message));
  const log = new DeviceLog(client, 'notes');
  let isFull = true;
  let taken = 0;
  log.follow((entries) => {
    if (isFull) throw new Error('the disk is full');
    taken += entries.length;
  });
  await client.connect();
  await log.append('one');
  await until(() => errors.some((message) => message.includes('the disk is full')));
  isFull = false;
  client.disconnect();
  await until(() => !client.connected);
  await client.connect();
  await until(() => taken === 1);
});

test('a relay without logs refuses an entry with the reason', async (t) => {
  const plain = await startRelay(['--no-logs', '--log-level', 'error']);
  t.after(() => closeClients().then(() => plain.stop()));
  const client = (await person(plain))();
  await client.connect();
  await assert.rejects(new DeviceLog(client, 'notes').append('one'), { code: 'unsupported-version', message: /--no-logs/ });
});
