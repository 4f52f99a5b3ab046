// An edit is saved, or the application is told.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTask } from 'node:timers/promises';
import * as Y from 'yjs';
import { Identity, MemoryStorage } from '../src/index.js';
import { FileStorage } from '../src/node/index.js';
import { SottoProvider } from '../src/yjs/index.js';
import { Disk } from './helpers.js';
import { type Person, World } from './historykit.js';
import { scratch, until } from './relay.js';
import { copyOf, edit, entriesOf, eventually, logOf } from './yjskit.js';

const storedEdits = async (p: Person) => (await p.options.storage!.list('edits/')).length;

async function memberWith(w: World, storage: NonNullable<Person['options']['storage']>): Promise<Person> {
  const p = await w.person({ identity: await Identity.generate(), storage });
  await w.ann.client.invite(w.ann.group, p.client.key);
  await until(() => p.client.groups.length > 0);
  return Object.assign(p, { group: p.client.groups[0]! });
}

async function goOffline(p: Person, { provider }: { provider: SottoProvider }): Promise<void> {
  await until(() => provider.synced);
  p.client.disconnect();
  await until(() => !provider.synced);
}

test('an edit just before the client closes reaches the relay, also before the first sync', async (t) => {
  const w = await World.start(t);
  const ann = edit(t, w.ann);
  for (const [word, waits] of [['a', true], ['b', false]] as const) {
    const p = await memberWith(w, new MemoryStorage());
    const { provider, doc } = edit(t, p);
    if (waits) await until(() => provider.synced);
    doc.getText(word).insert(0, word);
    await p.client.close();
    await until(() => ann.doc.getText(word).toString() === word);
    assert.deepEqual([provider.unsaved, p.errors], [false, []]);
  }
});

test('closing offline without a persistent storage is an error', async (t) => {
  const w = await World.start(t);
  const p = await memberWith(w, new MemoryStorage());
  const cat = edit(t, p);
  await goOffline(p, cat);
  cat.text.insert(0, 'lost');
  await p.client.close();
  assert.match(p.errors.join(), /closed with unsaved edits to "notes"/);
  await assert.rejects(cat.provider.flush(), { code: 'closed' });
});

test('offline edits wait in the storage for the next program, however many there are', async (t) => {
  const w = await World.start(t);
  const [ann, dir] = [edit(t, w.ann), scratch()];
  await ann.type('start');
  for (const [count, open] of [[3, () => FileStorage.open(dir)], [1000, ((disk) => async () => disk)(new Disk())]] as const) {
    const p = await memberWith(w, await open());
    const cat = edit(t, p);
    await goOffline(p, cat);
    for (let i = 0; i < count; i++) await nextTask(cat.text.insert(2, String(i % 10)));
    cat.text.delete(0, 1);
    cat.provider.destroy();
    await p.client.close();
    assert.ok((await storedEdits(p)) < 300);
    if (p.options.storage instanceof FileStorage) await p.options.storage.close();

    const next = await w.person({ ...p.options, storage: await open() });
    assert.deepEqual(await SottoProvider.listUnsaved(next.client, next.group), ['notes']);
    await edit(t, next).shows(cat.text.toString());
    await ann.shows(cat.text.toString());
    await eventually(async () => (await storedEdits(next)) === 0);
    assert.deepEqual([...p.errors, ...next.errors], []);
  }
});

test('the storage also gets the unsent content on which an edit builds', async (t) => {
  const w = await World.start(t);
  await edit(t, w.ann).shows('');
  w.bob.client.disconnect();
  const doc = new Y.Doc();
  doc.getText().insert(0, 'template');
  edit(t, w.bob, doc).text.insert(8, ' filled in');
  await nextTask();
  const copy = new Disk(); // as after a crash
  for (const [name, value] of await w.bob.options.storage!.list('')) await copy.set(name, value);
  await edit(t, await w.person({ ...w.bob.options, storage: copy })).shows('template filled in');
});

test('a provider that was destroyed offline sends its edits later, and no others', async (t) => {
  const w = await World.start(t);
  const [ann, bob] = [edit(t, w.ann), edit(t, w.bob)];
  await goOffline(w.bob, bob);
  bob.text.insert(0, 'before');
  bob.provider.destroy();
  bob.text.insert(0, 'after ');
  ann.doc.getMap('other').set('a', 1);
  await w.bob.client.connect();
  await ann.shows('before');
  await until(() => !bob.provider.unsaved);
  assert.deepEqual([bob.doc.getMap('other').size, ann.text.toString()], [0, 'before']);
});

test('an edit after disconnect stays unsaved while the one before it is sent', async (t) => {
  const w = await World.start(t);
  const [ann, bob] = [edit(t, w.ann), edit(t, w.bob)];
  await bob.shows('');
  bob.text.insert(0, 'one');
  bob.provider.disconnect();
  bob.text.insert(3, ' two');
  await ann.shows('one');
  await w.bob.client.close();
  assert.ok(bob.provider.unsaved);
  edit(t, await w.person(w.bob.options));
  await ann.shows('one two');
});

test('connect works after destroy, and unsaved says when the relay lacks something', async (t) => {
  const w = await World.start(t);
  const [ann, bob] = [edit(t, w.ann), edit(t, w.bob)];
  const events: boolean[] = [];
  bob.provider.on('unsaved', (unsaved) => events.push(unsaved));
  bob.provider.destroy();
  bob.provider.connect();
  const flushed = bob.type('one');
  assert.ok(bob.provider.unsaved);
  await flushed;
  assert.deepEqual([bob.provider.unsaved, events, (await entriesOf(w.ann)).length], [false, [true, false], 1]);

  bob.provider.destroy();
  bob.text.insert(3, ' two');
  bob.provider.connect();
  assert.ok(bob.provider.unsaved);
  await ann.shows('one two');
  await until(() => !bob.provider.unsaved);
});

test('a provider that reconnects sends what another tab has left', async (t) => {
  const w = await World.start(t);
  const bob = edit(t, w.bob);
  await bob.shows(''); // outside a browser, a tab would not hear that the relay has got the roster
  const tab = await w.person({ ...w.bob.options, secondary: true });
  const other = edit(t, tab);
  await Promise.all([goOffline(w.bob, bob), goOffline(tab, other)]);
  other.text.insert(0, 'from the other tab');
  await tab.client.close();
  await w.bob.client.connect();
  await edit(t, w.ann).shows('from the other tab');
  await eventually(async () => (await storedEdits(w.bob)) === 0);
});

test('flush waits for what a restored relay has lost, although the edit itself is confirmed', async (t) => {
  const w = await World.start(t);
  const ann = edit(t, w.ann);
  await ann.type('one');
  const backup = await w.restart();
  await ann.type(' two');
  w.ann.tamper = () => undefined;
  const flushed = ann.type(' three');
  await eventually(async () => (await entriesOf(w.bob)).some((e) => e.texts[0]!.includes('three')));
  w.ann.client.disconnect();
  delete w.ann.tamper;
  await w.restart(backup);
  await w.ann.client.connect();
  await flushed;
  await w.ann.client.close();
  await edit(t, w.bob).shows('one two three');
});

test('stored edits outlast providers that stop before they have loaded them', async (t) => {
  const w = await World.start(t);
  const first = edit(t, w.bob);
  await first.type('base');
  const cached = copyOf(first.doc);
  await goOffline(w.bob, first);
  first.text.insert(4, ' offline');
  await w.bob.client.close();

  const p = await w.person(w.bob.options);
  const [disconnected, destroyed] = [edit(t, p, cached).provider, edit(t, p).provider];
  disconnected.disconnect();
  destroyed.destroy();
  await nextTask();
  await p.client.close();
  assert.ok(!destroyed.unsaved);
  await edit(t, await w.person(w.bob.options)).shows('base offline');
});

test('what happens to the document after destroy does not change the last burst', async (t) => {
  const w = await World.start(t);
  const [ann, bob] = [edit(t, w.ann), edit(t, w.bob)];
  await bob.type('>');
  for (const letter of 'twenty small edits..') bob.text.insert(bob.text.length, letter);
  bob.provider.destroy();
  bob.text.delete(0, bob.text.length);
  bob.text.insert(0, 'private');
  await ann.shows('>twenty small edits..');
});

test('opening and closing a document offline does not multiply its upload', async (t) => {
  const w = await World.start(t);
  let bob = edit(t, w.bob);
  await goOffline(w.bob, bob);
  bob.put('photo', 100_000);
  for (let i = 0; i < 5; i++) {
    bob.provider.destroy();
    const { files } = (bob = edit(t, w.bob));
    await until(() => files.has('photo'));
  }
  const entries = (await logOf(w.ann)).read();
  await entries.next();
  await w.bob.client.connect();
  await bob.provider.flush();
  await bob.type('the end');
  let photos = 0;
  for await (const { texts: [text = ''] } of entries) {
    if (text.includes('photo')) photos++;
    if (text.includes('the end')) break;
  }
  assert.equal(photos, 1);
});

test('a storage that fails is reported once, and does not keep edits from the relay', async (t) => {
  const w = await World.start(t);
  const storage = new Disk();
  const p = await memberWith(w, storage);
  const cat = edit(t, p);
  await goOffline(p, cat);
  const set = t.mock.method(storage, 'set', () => Promise.reject(new Error('disk full')));
  for (const letter of 'abc') await nextTask(cat.text.insert(cat.text.length, letter));
  assert.deepEqual(p.errors.map(String), ['SottoError: internal: the storage cannot keep unsaved edits (internal: disk full)']);
  set.mock.restore();
  await p.client.close();
  await edit(t, await w.person(p.options)).shows('abc');
});

test('a document from a second copy of Yjs is refused', async (t) => {
  const w = await World.start(t);
  const foreign = { transact() {}, on() {} } as unknown as Y.Doc;
  assert.throws(() => new SottoProvider(w.ann.client, w.ann.group, 'notes', foreign), /second copy of Yjs/);
});

test('many open documents cause no warning of Node', async (t) => {
  const w = await World.start(t);
  const warnings: string[] = [];
  process.on('warning', ({ name }) => warnings.push(name));
  const providers = Array.from({ length: 30 }, (_, i) => new SottoProvider(w.ann.client, w.ann.group, `note ${i}`, new Y.Doc()));
  for (const { doc } of providers) doc.getText().insert(0, 'x');
  await Promise.all(providers.map((p) => p.flush()));
  for (const p of providers) p.destroy();
  assert.ok(!warnings.includes('MaxListenersExceededWarning'));
});
