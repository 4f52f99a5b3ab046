// Several devices of one identity, each with a storage that lasts.

import assert from 'node:assert/strict';
import { after, afterEach, before, mock, test } from 'node:test';
import { base64, fromBase64, view } from '../src/util/bytes.js';
import { Patience } from '../src/util/patience.js';
import { type Card, decodeCard, maxCardLife, sealKeyOf } from '../src/crypto/card.js';
import { openSealed, seal } from '../src/crypto/seal.js';
import { openLog } from '../src/history/index.js';
import { type Client, type ClientOptions, Identity, MemoryStorage, SottoError } from '../src/index.js';
import { Keyring } from '../src/e2ee/keyring.js';
import { collect, Disk } from './helpers.js';
import { closeClients, idleClient, newClient, type Relay, startRelay, until } from './relay.js';

let relay: Relay;
before(async () => (relay = await startRelay()));
after(() => relay.stop());
afterEach(closeClients);

/** Connects a device, and records what happens to it. */
async function device(identity: Identity, options: Partial<ClientOptions> = { sharedIdentity: true }) {
  const client = idleClient(relay, { identity, storage: new Disk(), ...options });
  const roles: string[] = [];
  client.on('connected', () => roles.push(client.secondary ? 'secondary' : 'primary'));
  const events = { roles, errors: collect(client, 'error'), drops: collect(client, 'disconnected') };
  await client.connect();
  return Object.assign(client, events);
}

/** Sends a letter, and checks that it is the next one that a client reads. */
async function reaches(from: Client, to: Client, text: string): Promise<void> {
  const texts: string[] = [];
  const off = to.on('message', (m) => texts.push(m.text));
  await from.send(to.key, text, { until: 'read' });
  off();
  assert.deepEqual(texts, [text]);
}

test('devices take turns at the primary role, and stay connected', async () => {
  const [alice, bob] = [await Identity.generate(), await newClient(relay)];
  const [phone, laptop] = [await device(alice), await device(alice)];
  await reaches(bob, phone, 'one');
  await laptop.claimPrimary();
  assert.equal(laptop.secondary, false);
  await reaches(bob, laptop, 'two');
  await until(() => laptop.roles.length === 2);

  const ordinary = await newClient(relay, { identity: alice });
  await reaches(bob, ordinary, 'three');
  await assert.rejects(phone.claimPrimary(), { code: 'denied' });
  await until(() => laptop.roles.length === 3);
  await ordinary.close();
  await reaches(bob, laptop, 'four');
  await until(() => laptop.roles.length === 4 && phone.roles.length === 2);
  assert.deepEqual([phone.roles, laptop.roles], [['primary', 'secondary'], ['secondary', 'primary', 'secondary', 'primary']]);
  assert.deepEqual([phone.errors, phone.drops, laptop.errors, laptop.drops].flat(), []);
});

test('unread letters follow the role in order, and the one being handled is not acknowledged early', async () => {
  const [alice, bob] = [await Identity.generate(), await newClient(relay)];
  const [phone, laptop] = [await device(alice), await device(alice)];
  const [onPhone, receipts] = [[] as string[], collect(bob, 'receipt')];
  let release!: () => void;
  const released = new Promise<void>((resolve) => (release = resolve));
  phone.on('message', async (m) => {
    onPhone.push(m.text);
    await released;
  });
  const texts = Array.from({ length: 20 }, (_, i) => String(i));
  for (const text of texts) await bob.send(alice.key, text);
  await until(() => onPhone.length === 1);
  await laptop.claimPrimary();
  await phone.claimPrimary();
  await phone.capabilities(); // by now the letters have come again
  const onLaptop = collect(laptop, 'message');
  await laptop.claimPrimary();
  await until(() => receipts.filter((r) => r.status === 'read').length === texts.length);
  assert.deepEqual(onLaptop.map((m) => m.text), texts);

  await phone.capabilities();
  release();
  await phone.claimPrimary();
  await bob.send(alice.key, 'last', { until: 'read' });
  assert.deepEqual(onPhone, ['0', 'last']);
});

test('an invitation that one device has left open follows the role', async () => {
  const [alice, bob] = [await Identity.generate(), await newClient(relay)];
  let questions = 0;
  const neverAnswer = () => new Promise<boolean>(() => questions++);
  const phone = await device(alice, { sharedIdentity: true, acceptGroup: neverAnswer });
  const laptop = await device(alice, { sharedIdentity: true, acceptGroup: () => true });
  const group = await bob.createGroup();
  await openLog(bob, group, 'chat');
  await bob.invite(group, alice.key);
  await until(() => questions > 0);
  await reaches(bob, phone, 'after the invitation');
  assert.deepEqual(laptop.groups, []);

  await laptop.claimPrimary();
  await until(() => laptop.groups.length === 1 && phone.groups.length === 1);
  assert.deepEqual([phone.errors, laptop.errors].flat(), []);
});

test('a shared identity opens what was sealed to its stored card, and replaces that card', async () => {
  const [alice, bob, storage] = [await Identity.generate(), await newClient(relay), new Disk()];
  await (await device(alice, { storage })).close();
  const read = bob.send(alice.key, 'to random keys', { until: 'read' });
  const phone = await device(alice, { storage, sharedIdentity: true });
  const off = phone.on('message', (m) => assert.equal(m.text, 'to random keys'));
  await read;
  off();
  assert.deepEqual(phone.errors, []);
  const laptop = await device(alice);
  await (await newClient(relay)).send(alice.key, 'to derived keys');
  const onLaptop = collect(laptop, 'message');
  await laptop.claimPrimary();
  await until(() => onLaptop.length + laptop.errors.length > 0);
  assert.deepEqual(laptop.errors, []);
});

test('a file is sent while the role moves', async () => {
  const alice = await Identity.generate();
  const [phone, laptop] = [await device(alice), await device(alice)];
  for (const claimant of [laptop, phone]) {
    const acceptFile = async () => {
      await claimant.claimPrimary();
      return true;
    };
    const bob = await newClient(relay, { acceptFile });
    await phone.sendFile(bob.key, new Blob([new Uint8Array(600_000)]), { name: 'file', until: 'read' });
  }
});

test('secondary excludes standby', async () => {
  const identity = await Identity.generate();
  assert.throws(() => idleClient(relay, { identity, secondary: true, standby: true }), /not both/);
  await assert.rejects(idleClient(relay, { identity, secondary: true }).claimPrimary(), /set standby/);
});

test('a secondary client renews a derived card, and leaves a valid one with random keys', async (t) => {
  const identity = await Identity.generate();
  let now = Date.now();
  mock.method(Date, 'now', () => now);
  t.after(() => mock.restoreAll());
  let published: unknown;
  const ask = async (verb: string, { card }: { card?: string }) => {
    if (verb === 'put_card') published = card;
    if (published === undefined) throw new SottoError('not-found', 'no card');
    return { card: published };
  };
  const announce = async (storage: MemoryStorage, secondary: boolean) => {
    const keyring = new Keyring(identity, storage, 'card/', { ask, patience: new Patience() }, assert.fail, { secondary });
    await keyring.announce();
    keyring.close();
    return base64((await keyring.announced()).encoded);
  };
  const random = await announce(new Disk(), false);
  for (let month = 1; month <= 6; month++) {
    now += 31 * 24 * 3600 * 1000;
    const derived = await announce(new MemoryStorage(), true);
    assert.equal(published, month < 3 ? random : derived);
  }
});

test('a derived card lasts as long as the one that it replaces, and its keys are tried until after its end', async (t) => {
  const identity = await Identity.generate();
  const day = 86_400_000;
  const period = maxCardLife / 2;
  const shift = Number(view(identity.public).getBigUint64(0) % BigInt(period));
  let now = 500 * period + shift - 1000; // the end of a period
  t.mock.method(Date, 'now', () => now);
  let published: Card | undefined;
  const ask = async (verb: string, fields: { card: string }) => {
    if (verb === 'get_card') return { card: base64(published!.encoded) };
    const card = await decodeCard(fromBase64(fields.card)!);
    if (published !== undefined && card.serial < published.serial) throw new SottoError('denied', 'an older card');
    published = card;
    return {};
  };
  const open = (storage: MemoryStorage) => new Keyring(identity, storage, 'card/', { ask, patience: new Patience() }, assert.fail);
  const announce = async (keyring: Keyring) => {
    await keyring.announce();
    keyring.close();
    return published!;
  };
  const random = await announce(open(new Disk()));
  const derived = await announce(open(new MemoryStorage()));
  assert.ok(derived.serial > random.serial);
  assert.equal(derived.notAfter, random.notAfter);
  assert.deepEqual((await announce(open(new MemoryStorage()))).id, derived.id);

  const id = new Uint8Array(16);
  const content = { type: 1, data: Uint8Array.of(7) };
  const { payload, signature } = await seal(identity, sealKeyOf(derived, 3), id, content);
  for (now of [now, derived.notAfter + 14 * day]) {
    const keys = await open(new MemoryStorage()).openKeys(derived.id);
    assert.deepEqual(await openSealed(identity.public, identity.public, id, signature, payload, keys), content);
  }
});
