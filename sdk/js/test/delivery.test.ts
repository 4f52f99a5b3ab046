// Lost keys, shared identities and files for absent recipients, with the Go relay and the Go client.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { setTimeout as wait } from 'node:timers/promises';
import { type Client, type ClientOptions, type FileProgress, Identity, MemoryStorage } from '../src/index.js';
import { collect, Disk } from './helpers.js';
import { closeClients, GoClient, idleClient, type Relay, scratch, startRelay, until } from './relay.js';

let relay: Relay;

before(async () => {
  relay = await startRelay(['--data', scratch()]);
});

after(async () => {
  await closeClients();
  await relay.stop();
});

const large = randomBytes(5_000_000);
const small = large.subarray(0, 600_000);

/** Connects a client that records its events. */
async function login(options: Partial<ClientOptions> = {}) {
  const client = idleClient(relay, { identity: await Identity.generate(), acceptUnsealed: true, ...options });
  const events = {
    letters: collect(client, 'message'), unreadable: collect(client, 'unreadable'), files: collect(client, 'file'),
    failures: collect(client, 'refused'), ends: collect(client, 'disconnected'),
  };
  await client.connect();
  return { client, ...events };
}

/** Returns an identity that is offline, and the only storage with the keys of its published card. */
async function absent() {
  const owner = { identity: await Identity.generate({ extractable: true }), storage: new Disk() };
  const { client } = await login(owner);
  await client.cardSerial();
  await client.capabilities(); // answered after put_card
  await client.close();
  return owner;
}

/** Waits until the client has been given everything that was in its inbox. */
async function drain(client: Client): Promise<void> {
  await client.send(client.key, 'marker', { until: 'read', protection: 'signed' });
}

async function assertArrives(files: FileProgress[], data: Buffer): Promise<void> {
  await until(() => files.some((p) => p.whole || p.error));
  assert.ifError(files.at(-1)!.error);
  assert.ok(data.equals(Buffer.from(await files.at(-1)!.blob!.arrayBuffer())));
}

describe('between TypeScript clients', { concurrency: 4 }, () => {
  for (const [Kind, secondary] of [[Disk, false], [MemoryStorage, true]] as const) {
    test(`mail for a lost key is resealed (new ${Kind.name}, secondary sender: ${secondary})`, async () => {
      const [{ identity }, alice] = [await absent(), await login({ secondary })];
      const ids = [];
      for (let n = 0; n < 5; n++) ids.push((await alice.client.send(identity.key, String(n))).id);
      const bob = await login({ identity, storage: new Kind() });
      await until(() => bob.letters.length === 5);
      assert.deepEqual([bob.unreadable.map((u) => u.id), bob.letters.map((l) => l.id)], [ids, ids]);
      await drain(bob.client);
      await bob.client.close();
      if (Kind === MemoryStorage) await alice.client.send(identity.key, 'to the recovered card');
      const again = await login({ identity });
      await drain(again.client);
      assert.deepEqual([again.unreadable, alice.failures], [[], []]);
    });
  }

  test('unreadable mail stays for the holder of the key, and a restarted sender is told', async () => {
    const [owner, identity] = [await absent(), await Identity.generate()];
    const alice = await login({ identity });
    const { id } = await alice.client.send(owner.identity.key, 'kept');
    await alice.client.close();
    const [restarted, copy] = [await login({ identity }), await login({ identity: owner.identity, storage: new Disk() })];
    await until(() => restarted.failures.length > 0);
    assert.deepEqual(restarted.failures.map((f) => [f.id, f.error.code]), [[id, 'unknown-key']]);
    await copy.client.close();
    const holder = await login(owner);
    await until(() => holder.letters.some((l) => l.text === 'kept'));
    await restarted.client.send(owner.identity.key, 'readable again', { until: 'read' });
  });

  test('skipped messages block nothing and come again; discarded ones are reported', async () => {
    const [identity, alice] = [await Identity.generate(), await login()];
    const bob = await login({ identity });
    bob.client.on('message', (l) => {
      if (l.type === 'raw') bob.client.skip(l);
      else if (l.text === 'spam') bob.client.discard(l);
    });
    for (let n = 0; n < 3; n++) await alice.client.send(identity.key, new Uint8Array(3_000_000));
    await assert.rejects(alice.client.send(identity.key, 'spam', { until: 'read' }), { code: 'cancelled' });
    await drain(bob.client);
    await bob.client.close();
    const again = await login({ identity });
    await drain(again.client);
    assert.deepEqual(again.letters.map((l) => l.type), ['raw', 'raw', 'raw', 'text']);
  });

  test('a secondary client sends a large file and leaves the primary alone', async () => {
    const identity = await Identity.generate();
    const [first, second] = [await login({ identity }), await login({ identity, secondary: true })];
    const bob = await login({ acceptFile: () => true });
    await second.client.sendFile(bob.client.key, new Blob([large]), { name: 'aux.c' });
    await assertArrives(bob.files, large);
    await bob.client.send(identity.key, 'thanks', { until: 'read' });
    assert.deepEqual([first.letters.length, second.letters, first.ends], [1, [], []]);
  });

  test('a stored file survives postponing and an interrupted download, and arrives once', async () => {
    const [identity, alice] = [await Identity.generate(), await login()];
    const data = Buffer.concat([large, large]); // more than the relay's window
    await alice.client.sendFile(identity.key, new Blob([data]), { name: 'x', until: 'stored' });
    await alice.client.close();
    const postponing = await login({ identity });
    await drain(postponing.client);
    await postponing.client.close();
    let parts = 0;
    const stalling = new WritableStream({ write: () => (++parts < 5 ? undefined : new Promise(() => {})) });
    const interrupted = await login({ identity, acceptFile: () => stalling });
    await until(() => parts === 5);
    await interrupted.client.close();
    const bob = await login({ identity, acceptFile: () => true });
    await assertArrives(bob.files, data);
    await drain(bob.client);
    await bob.client.close();
    const again = await login({ identity });
    await drain(again.client);
    assert.deepEqual(again.files, []);
  });

  test('a stored file is fetched again after a slow decision', async () => {
    const [bob, alice] = [await login({ acceptFile: () => wait(6000, true) }), await login()];
    await alice.client.sendFile(bob.client.key, new Blob([small]), { name: 'x', until: 'stored' });
    await alice.client.close();
    await assertArrives(bob.files, small);
  });

  test('the sender learns that a stored file was refused', async () => {
    const [identity, alice] = [await Identity.generate(), await login()];
    await alice.client.sendFile(identity.key, new Blob([small]), { name: 'x', until: 'stored' });
    await login({ identity, acceptFile: () => false });
    await until(() => alice.failures.some((f) => f.error.code === 'cancelled'));
  });

  test('a stored file is resealed', async () => {
    const [{ identity }, alice] = [await absent(), await login()];
    await alice.client.sendFile(identity.key, new Blob([small]), { name: 'x', until: 'stored' });
    await assertArrives((await login({ identity, acceptFile: () => true })).files, small);
  });
});

describe('with the Go client', { concurrency: 4 }, () => {
  test('its notice makes this client reseal', async () => {
    const [{ identity }, alice, go] = [await absent(), await login(), new GoClient(relay)];
    go.useIdentity(await identity.export());
    await alice.client.send(identity.key, 'second try');
    assert.match(await go.receive(1), /second try/);
  });

  test('it reseals on this client\'s notice', async () => {
    const [owner, go] = [await absent(), new GoClient(relay)];
    const holder = await login(owner);
    holder.client.on('message', (l) => holder.client.skip(l));
    await go.key(); // creates its identity
    const sent = go.run('send', '--until', 'read', '-m', 'second try', owner.identity.key);
    await Promise.race([sent, until(() => holder.letters.length > 0)]);
    const bob = await login({ identity: owner.identity });
    await sent;
    assert.deepEqual([bob.unreadable.length, bob.letters.map((l) => l.text)], [1, ['second try']]);
  });

  test('it receives a stored file', async () => {
    const [alice, go, dir] = [await login(), new GoClient(relay), scratch()];
    await alice.client.sendFile(await go.key(), new Blob([large]), { name: 'Re: offer.pdf', until: 'stored' });
    await alice.client.close();
    await go.receive(1, '--dir', dir);
    assert.ok(large.equals(readFileSync(join(dir, 'Re: offer.pdf'))));
  });

  test('it leaves a file at the relay', async () => {
    const [identity, go] = [await Identity.generate(), new GoClient(relay)];
    await go.key(); // creates its identity
    writeFileSync(go.path('backup-10:30:00.sql'), large);
    await go.run('send', identity.key, go.path('backup-10:30:00.sql'));
    const bob = await login({ identity, acceptFile: () => true });
    await assertArrives(bob.files, large);
    assert.equal(bob.files[0]!.name, 'backup-10:30:00.sql');
  });
});

test('a client that closes just after its listener has returned acknowledges the letter', async () => {
  const [alice, identity, storage] = [await login(), await Identity.generate(), new MemoryStorage()];
  const set = storage.set.bind(storage);
  storage.set = (name, value) => wait(5).then(() => set(name, value));
  const first = idleClient(relay, { identity, storage });
  const received = new Promise((resolve) => first.on('message', resolve));
  await first.connect();
  await alice.client.send(identity.key, 'one');
  await received;
  await first.close();
  await alice.client.send(identity.key, 'two');
  const second = await login({ identity }); // its storage does not know the first letter
  await until(() => second.letters.length > 0);
  assert.equal(second.letters[0]!.text, 'two');
});

test('a letter that waits for the login is left to the next client when this one closes', async (t) => {
  const [alice, bob] = [await login(), await absent()];
  await alice.client.send(bob.identity.key, 'one');
  const first = idleClient(relay, bob);
  const letters = collect(first, 'message');
  let endLogin!: () => void;
  t.mock.method(first.groupKeys, 'publishCard', () => new Promise<void>((resolve) => (endLogin = resolve)));
  const deliver = t.mock.method(first['messageListeners'], 'deliver');
  first.connect().catch(() => undefined);
  await until(() => deliver.mock.callCount() > 0);
  await first.close();
  endLogin();
  await deliver.mock.calls[0]!.result;

  const second = await login(bob);
  await alice.client.send(bob.identity.key, 'two');
  await until(() => second.letters.at(-1)?.text === 'two');
  assert.deepEqual([letters.length, second.letters.length], [0, 2]);
});
