// What a client keeps of groups that have ended, and of cards that have expired.

import assert from 'node:assert/strict';
import { after, afterEach, test } from 'node:test';
import { setTimeout as wait } from 'node:timers/promises';
import { newCard, newCardSecret } from '../src/crypto/card.js';
import { Contacts } from '../src/e2ee/contacts.js';
import { openLog } from '../src/history/index.js';
import { type Client, Identity, MemoryStorage, SottoError } from '../src/index.js';
import type { Requests } from '../src/session/requests.js';
import { u64 } from '../src/util/bytes.js';
import { groupOf } from './groupsetup.js';
import { Disk } from './helpers.js';
import { closeClients, newClient, startRelay, until } from './relay.js';

const relay = await startRelay();
afterEach(closeClients);
after(() => relay.stop());

const day = 24 * 3600 * 1000;

async function eventually(holds: () => Promise<boolean>) {
  const signal = AbortSignal.timeout(60_000);
  while (!(await holds())) await wait(10, undefined, { signal });
}

async function countListed(client: Client) {
  const { groups } = await client.groupKeys.options.ask('list_groups', {}, AbortSignal.timeout(60_000));
  return (groups as unknown[] | null)?.length ?? 0;
}

test('an ended group is not listed, and has no driver', async () => {
  const { owner, group, members } = await groupOf(relay, {});
  await openLog(owner, group, 'chat');
  await owner.expel(group, members[0]!.key);
  assert.equal(await countListed(owner), 1);
  await owner.leaveGroup(group);
  assert.equal(await countListed(owner), 0);
  for (const { groupKeys } of [owner, ...members]) {
    await until(() => groupKeys['drivers'].all().length === 0);
    assert.deepEqual(groupKeys.table.states(), []);
  }
  await assert.rejects(openLog(owner, owner.group(group.name), 'chat'), 'although the relay still has the roster');
  assert.deepEqual(owner.groups, []);
});

test('a login repeats an end that the relay has refused', async (t) => {
  const identity = await Identity.generate();
  const owner = await newClient(relay, { identity });
  const group = await owner.createGroup();
  await openLog(owner, group, 'chat');
  const refusing = t.mock.method(owner.groupKeys.options, 'ask', () => Promise.reject(new SottoError('denied', 'not now')));
  await owner.leaveGroup(group);
  refusing.mock.restore();
  assert.equal(await countListed(owner), 1);
  assert.ok(owner.groupKeys.accepted.recorded(group)!.ended > (Date.now() - day) / 1000, 'a full record drops it last');
  await owner.close();

  const next = await newClient(relay, { identity });
  await eventually(async () => (await countListed(next)) === 0);
  assert.deepEqual(next.groups, []);
});

test('a storage keeps valid cards, and the serials of expired ones', async () => {
  const options = { identity: await Identity.generate(), storage: new Disk() };
  const first = await newClient(relay, options);
  const present = await newClient(relay);
  await first.send(present.key, 'x');
  const { prefix } = first['contacts']['options'];
  await first.close();
  const absent = await Identity.generate();
  const { encoded } = await newCard(absent, 5n, Date.now() - 91 * day, Date.now() - day, newCardSecret());
  await options.storage.set(prefix + absent.key, { floor: u64(5n), card: encoded });
  const hasCard = async (key: string) => 'card' in ((await options.storage.get(prefix + key)) as object);

  const second = await newClient(relay, options);
  await eventually(async () => !(await hasCard(absent.key)));
  assert.ok(await hasCard(present.key));
  await assert.rejects(second.send(absent.key, 'x'), { code: 'card', detail: 'card-expired' });
});

test('without storage, a serial stands in for a forgotten card', async () => {
  const requests = { ask: () => Promise.reject(new SottoError('not-found', 'hidden')) } as unknown as Requests;
  const contacts = new Contacts({
    storage: new MemoryStorage(), hasStorage: false, prefix: '', requests,
    online: async () => new AbortController().signal, wrongClock: () => undefined, onError: assert.ifError,
  });
  const bob = await Identity.generate();
  const cardWith = async (serial: bigint) => (await newCard(bob, serial, Date.now(), Date.now() + day, newCardSecret())).encoded;
  contacts['writtenCards'] = 4096;
  await contacts.update(bob.key, await cardWith(5n), true);
  assert.deepEqual(await contacts['options'].storage.get(bob.key), { floor: u64(5n) });
  for (let i = 0; i < 4096; i++) await contacts.hasCard(String(i));

  await assert.rejects(contacts.cardOf(bob.key), { code: 'card' });
  assert.equal((await contacts.update(bob.key, await cardWith(4n), false)).newest, undefined);
  assert.equal((await contacts.update(bob.key, await cardWith(6n), false)).newest?.serial, 6n, 'a letter can be resealed');
});
