// Edits and posts that were refused are not sent later by themselves (spec yjs.md, "Refused edits").

import assert from 'node:assert/strict';
import { after, afterEach, test, type TestContext } from 'node:test';
import * as Y from 'yjs';
import type { SottoError } from '../src/index.js';
import { SottoProvider } from '../src/yjs/index.js';
import { viewOf } from './groupsetup.js';
import { Disk, gate } from './helpers.js';
import type { Person } from './historykit.js';
import { expect, open } from './logkit.js';
import { owner, person, reader, readOnly, setWriters } from './readerkit.js';
import { closeClients, idleClient, startRelay, until } from './relay.js';
import { copyOf, edit, eventually } from './yjskit.js';

const relay = await startRelay(['--log-level', 'error', '--limit', 'brep-connect-rate=1000']);
afterEach(closeClients);
after(() => relay.stop());

/** A way in which Bob loses the right to write, and gets it back. */
interface Loss {
  name: string;
  isReadOnly: boolean;
  take(ann: Person, bob: Person): Promise<unknown>;
  give(ann: Person, bob: Person): Promise<unknown>;
}

const losses: Loss[] = [
  { name: 'a dismissed admin', isReadOnly: true, take: (ann) => setWriters(ann), give: setWriters },
  {
    name: 'a removed member', isReadOnly: false,
    take: (ann, bob) => ann.client.expel(ann.group, bob.client.key),
    give: (ann, bob) => ann.client.invite(ann.group, bob.client.key),
  },
];

async function snapshotOf({ options }: Person): Promise<Disk> {
  const copy = new Disk();
  for (const [name, value] of await options.storage!.list('')) await copy.set(name, value);
  return copy;
}

/** Leaves a post in Bob's storage, takes his right to write, and closes his client. */
async function postOffline(loss: Loss): Promise<[Person, Person]> {
  const [ann, bob] = await twoWriters(loss);
  const log = await open(bob);
  bob.client.disconnect();
  await until(() => !bob.client.connected);
  await log.post('refused');
  await loss.take(ann, bob);
  await bob.client.close();
  return [ann, bob];
}

const canWrite = (p: Person): boolean => p.client.group(p.group.name).canWrite;

async function giveBack(loss: Loss, ann: Person, bob: Person): Promise<void> {
  await until(() => !canWrite(bob));
  await loss.give(ann, bob);
  await until(() => canWrite(bob));
  bob.group = bob.client.group(ann.group.name);
}

async function restart(p: Person): Promise<Person> {
  await p.client.close();
  const again = await person(relay, p.options);
  return { ...again, group: again.client.group(p.group.name) };
}

async function twoWriters({ isReadOnly }: Loss): Promise<[Person, Person]> {
  const ann = await person(relay);
  ann.group = await ann.client.createGroup({ readOnly: isReadOnly });
  await viewOf(ann.client);
  const bob = await reader(relay, ann);
  if (isReadOnly) await setWriters(ann, bob);
  await until(() => canWrite(bob));
  return [ann, bob];
}

/** Bob replaces Ann's text while he is offline, and has lost the right to write. */
async function replaceOffline(t: TestContext, loss: Loss) {
  const [ann, bob] = await twoWriters(loss);
  const anns = edit(t, ann);
  const bobs = edit(t, bob);
  await anns.type('ours');
  await bobs.shows('ours');
  bob.client.disconnect();
  await until(() => !bobs.provider.synced);
  await loss.take(ann, bob);
  bobs.text.delete(0, 4);
  bobs.text.insert(0, 'his');
  return { ann, bob, anns, bobs };
}

for (const loss of losses) {
  test(`the edit of ${loss.name} waits for sendAgain, and so do later ones`, async (t) => {
    const { ann, bob, anns, bobs } = await replaceOffline(t, loss);
    const changes: boolean[] = [];
    bobs.provider.on('refused', (refused) => changes.push(refused));
    await bob.client.connect();
    await assert.rejects(bobs.provider.flush());
    await assert.rejects(bobs.provider.sendAgain());
    await giveBack(loss, ann, bob);
    bobs.provider.connect();
    await assert.rejects(bobs.type('!'), (err: SottoError) => err.detail === 'read-only' && err.outcome === undefined);
    await edit(t, ann).shows('ours');
    assert.deepEqual([bobs.provider.refused, bobs.provider.readOnly], [true, true]);

    await bobs.provider.sendAgain();
    await bobs.type('?');
    await anns.shows('his!?');
    assert.deepEqual(changes, [true, false]);
    await until(() => !bobs.provider.unsaved);
    await bob.client.flush();
  });

  test(`the edit of ${loss.name} is not sent after a restart, from a copy, or once it is discarded`, async (t) => {
    const { ann, bob, anns, bobs } = await replaceOffline(t, loss);
    await bob.client.connect();
    await giveBack(loss, ann, bob);
    const again = await restart(bob);
    for (const doc of [new Y.Doc(), copyOf(bobs.doc)]) {
      const reopened = edit(t, again, doc);
      await reopened.shows('his');
      await assert.rejects(reopened.provider.flush(), readOnly);
      reopened.provider.destroy();
    }
    await edit(t, again).provider.discard();
    assert.deepEqual(await SottoProvider.listUnsaved(again.client, again.group), []);
    await edit(t, again).shows('ours');
    await anns.type('.');
    await edit(t, ann).shows('ours.');
  });

  test(`the edit of ${loss.name} is refused although its document was not open`, async (t) => {
    const { ann, bob, anns } = await replaceOffline(t, loss);
    const again = await restart(bob);
    await giveBack(loss, ann, again);
    const reopened = edit(t, again);
    await assert.rejects(reopened.provider.flush(), readOnly);
    await edit(t, ann).shows('ours');
    await reopened.provider.sendAgain();
    await anns.shows('his');
  });

  test(`the queued post of ${loss.name} is dropped although its log was not open`, async () => {
    const [ann, bob] = await twoWriters(loss);
    const log = await open(bob);
    bob.client.disconnect();
    await until(() => !bob.client.connected);
    const { id } = await log.post('refused');
    await loss.take(ann, bob);
    const again = await restart(bob);
    await giveBack(loss, ann, again);
    await (await open(again)).append('later');
    await expect(await open(ann), '', 'later');
    const reports = again.errors.filter((err) => err.message.includes(id)) as SottoError[];
    assert.deepEqual(reports.map((err) => err.outcome), ['unknown']);
  });

  test(`the queued post of ${loss.name} is dropped after a crash that follows the news`, async () => {
    const [ann, bob] = await postOffline(loss);
    const client = idleClient(relay, bob.options);
    const crashed = new Promise<Disk>((resolve) => {
      client.on(loss.isReadOnly ? 'groupMembers' : 'groupRemoved', () => resolve(snapshotOf(bob)));
    });
    await client.connect();
    const storage = await crashed;
    await client.close();
    await loss.give(ann, bob);
    const again = await person(relay, { ...bob.options, storage });
    again.group = again.client.group(ann.group.name);
    await until(() => canWrite(again));
    await (await open(again)).append('later');
    await expect(await open(ann), '', 'later');
  });

  test(`${loss.name} whose edits the relay has goes on without being asked`, async (t) => {
    const [ann, bob] = await twoWriters(loss);
    const bobs = edit(t, bob);
    await bobs.type('his');
    bobs.provider.destroy();
    const reopened = edit(t, bob, copyOf(bobs.doc), { connect: false });
    await loss.take(ann, bob);
    await giveBack(loss, ann, bob);
    reopened.provider.connect();
    await reopened.provider.flush();
    await reopened.type('!');
    await edit(t, ann).shows('his!');
  });
}

test('an edit after a removal is not sent at the return', async (t) => {
  const loss = losses[1]!;
  const [ann, bob] = await twoWriters(loss);
  const bobs = edit(t, bob);
  await bobs.shows('');
  await loss.take(ann, bob);
  await until(() => !canWrite(bob));
  await assert.rejects(bobs.type('his'), { code: 'not-in-room' });
  await giveBack(loss, ann, bob);
  bobs.provider.connect();
  await assert.rejects(bobs.provider.flush(), readOnly);
  await edit(t, ann).shows('');
});

for (const connect of [true, false]) {
  test(`a viewer's edit from before the group has loaded is not sent at a promotion (connect: ${connect})`, async (t) => {
    const ann = await owner(relay);
    const bob = await reader(relay, ann);
    await bob.client.close();
    bob.client = idleClient(relay, bob.options);
    bob.group = bob.client.group(ann.group.name);
    const viewer = edit(t, bob, new Y.Doc(), { connect });
    viewer.text.insert(0, 'early');
    await bob.client.connect();
    await giveBack(losses[0]!, ann, bob);
    viewer.provider.connect();
    await assert.rejects(viewer.provider.flush(), readOnly);
    await edit(t, ann).shows('');
  });
}

test("an edit in a viewer's copy is not sent at a promotion", async (t) => {
  const ann = await owner(relay);
  const bob = await reader(relay, ann);
  const copy = new Y.Doc();
  copy.getText().insert(0, 'early');
  const viewer = edit(t, bob, copy);
  await assert.rejects(viewer.provider.flush(), readOnly);
  await giveBack(losses[0]!, ann, bob);
  await assert.rejects(viewer.provider.flush(), readOnly);
  await edit(t, ann).shows('');
});

test('sending again with a provider that has stopped causes no error afterwards', async (t) => {
  const loss = losses[1]!;
  const { ann, bob, anns, bobs } = await replaceOffline(t, loss);
  await bob.client.connect();
  await until(() => bobs.provider.refused && bobs.provider.status === 'disconnected');
  await giveBack(loss, ann, bob);
  const late: Error[] = [];
  bobs.provider.on('error', (err) => bobs.provider.refused || late.push(err));
  await bobs.provider.sendAgain();
  await anns.shows('his');
  assert.deepEqual(late, []);
});

test('marking a post as refused does not bring it back once it has been deleted', async (t) => {
  const [ann, bob] = await postOffline(losses[1]!);
  const storage = bob.options.storage!;
  const list = storage.list.bind(storage);
  t.mock.method(storage, 'list', async (prefix: string) => {
    const found = await list(prefix);
    if (prefix.startsWith('append/')) for (const [name] of found) await storage.delete(name); // as another tab would
    return found;
  });
  const { client } = await person(relay, bob.options);
  await until(() => !client.group(ann.group.name).canWrite);
  await client.flush();
  assert.deepEqual(await list('append/'), []);
});

test('a refusal that cannot be stored has an unknown outcome', async (t) => {
  const { bob, bobs } = await replaceOffline(t, losses[0]!);
  const storage = bob.options.storage!;
  await eventually(async () => (await storage.list('edits/')).length > 0);
  const set = storage.set.bind(storage);
  t.mock.method(storage, 'set', async (name: string, value: unknown) => {
    if (/^(edits|refused)\//.test(name)) throw new Error('the disk is full');
    return set(name, value);
  });
  await bob.client.connect();
  await assert.rejects(bobs.provider.flush(), { ...readOnly, outcome: 'unknown' });
  assert.ok(bob.errors.some((err) => /the disk is full; the outcome is unknown/.test(err.message)));
});

test('flush reports a refusal only when that is stored', async (t) => {
  const { bob, bobs } = await replaceOffline(t, losses[0]!);
  const storage = bob.options.storage!;
  const set = storage.set.bind(storage);
  const disk = gate();
  t.mock.method(storage, 'set', async (name: string, value: { refused?: boolean }) => {
    if (value.refused) await disk.opened;
    return set(name, value);
  });
  let isTold = false;
  const failed = assert.rejects(bobs.provider.flush().finally(() => (isTold = true)), readOnly);
  await bob.client.connect();
  await until(() => bob.errors.length > 0);
  const wasToldEarly = isTold;
  disk.open();
  await failed;
  assert.equal(wasToldEarly, false);
});

test('a failed flush has an unknown outcome if the edit can still arrive', async (t) => {
  const [ann, bob] = await twoWriters(losses[1]!);
  const bobs = edit(t, bob);
  await bobs.shows('');
  bob.client.disconnect();
  const failed = assert.rejects(bobs.type('his'), { code: 'closed', outcome: 'unknown' });
  const again = await restart(bob);
  await failed;
  await assert.rejects(bobs.provider.flush(), { outcome: 'unknown' });
  edit(t, again);
  await edit(t, ann).shows('his');
});
