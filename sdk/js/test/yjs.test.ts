import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as Y from 'yjs';
import { random } from '../src/util/bytes.js';
import { openLog } from '../src/history/index.js';
import { World } from './historykit.js';
import { scratch, until } from './relay.js';
import { edit, entriesOf, eventually } from './yjskit.js';

test('a burst of edits becomes one entry, and reopening uploads nothing', async (t) => {
  const w = await World.start(t);
  const [ann, bob] = [edit(t, w.ann), edit(t, w.bob)];
  await ann.shows('');
  for (const size of [100, 1234]) {
    for (let i = 0; i < size; i++) ann.text.insert(0, 'x');
    ann.text.delete(3, 2);
    await ann.provider.flush();
    await bob.shows(ann.text.toString());
  }
  bob.provider.destroy();
  await edit(t, w.bob, bob.doc).provider.flush();
  assert.equal((await entriesOf(w.ann)).length, 2);

  ann.text.insert(0, 'last words');
  ann.provider.destroy();
  await until(() => bob.text.toString().startsWith('last words'));
  assert.deepEqual([...w.ann.errors, ...w.bob.errors], []);
});

test('edits and deletions that were made offline are merged, with the events of y-websocket', async (t) => {
  const w = await World.start(t);
  const [ann, bob] = [edit(t, w.ann), edit(t, w.bob)];
  const events: unknown[] = [];
  const onSynced = (synced: boolean) => events.push(synced);
  bob.provider.on('synced', onSynced);
  bob.provider.on('status', ({ status }) => events.push(status));
  await ann.type('one two');
  await bob.shows('one two');
  w.bob.client.disconnect();
  await until(() => !bob.provider.synced);
  bob.text.delete(0, 4);
  await ann.type(' three');
  await w.bob.client.connect();
  await Promise.all([ann.shows('two three'), bob.shows('two three')]);

  bob.provider.off('synced', onSynced);
  bob.provider.disconnect();
  await assert.rejects(bob.type('!'), { code: 'closed' });
  bob.provider.connect();
  await ann.shows('two three!');
  assert.deepEqual(events, ['connected', true, false, 'disconnected', 'connected', true, 'disconnected', 'connecting', 'connected']);
});

test('awareness reaches those who come later, and ends with the provider', async (t) => {
  const w = await World.start(t);
  const ann = edit(t, w.ann);
  ann.provider.awareness.setLocalStateField('name', 'Ann');
  await ann.type('x');
  const bob = edit(t, w.bob);
  const states = bob.provider.awareness.getStates();
  await until(() => states.get(ann.doc.clientID)?.name === 'Ann' && ann.provider.awareness.getStates().has(bob.doc.clientID));
  const removals: unknown[] = [];
  bob.provider.awareness.on('change', ({ removed }: { removed: number[] }, origin: unknown) => removed.length > 0 && removals.push(origin));
  ann.provider.destroy();
  await until(() => !states.has(ann.doc.clientID));
  assert.notDeepEqual(removals, ['timeout']);
});

test('snapshots keep a small log from filling up', async (t) => {
  const w = await World.start(t, '--limit', 'log-entries=6');
  const [ann, bob] = [edit(t, w.ann), edit(t, w.bob)];
  for (const letter of 'abcdefghijklmnopqrst') await ann.type(letter);
  await bob.shows('abcdefghijklmnopqrst');
  await edit(t, await w.member()).shows('abcdefghijklmnopqrst');
  assert.ok((await entriesOf(w.ann))[0]!.snapshot);
  assert.deepEqual([...w.ann.errors, ...w.bob.errors], []);
});

test('a long log is shortened by the next member that opens it', async (t) => {
  const w = await World.start(t);
  const log = await openLog(w.ann.client, w.ann.group, 'notes', { document: true });
  const doc = new Y.Doc();
  const appended: Promise<void>[] = [];
  doc.on('update', (update: Uint8Array) => appended.push(log.append(update)));
  for (let i = 0; i < 500; i++) doc.getText().insert(0, 'x');
  await Promise.all(appended);
  const bob = edit(t, w.bob);
  await eventually(async () => (await entriesOf(w.ann)).length === 1);
  assert.ok((await entriesOf(w.ann))[0]!.snapshot);
  await edit(t, w.ann).shows(bob.text.toString());
});

test("a member's copy restores what the relay has lost", async (t) => {
  const w = await World.start(t);
  const ann = edit(t, w.ann);
  await ann.type('one');
  const backup = await w.restart();
  await ann.type(' two');
  for (const data of [backup, scratch()]) {
    await w.restart(data);
    const bob = edit(t, w.bob);
    await bob.shows('one two');
    bob.provider.destroy();
  }
});

test('invalid and oversized updates are reported, and block nothing', async (t) => {
  const w = await World.start(t);
  const [ann, bob] = [edit(t, w.ann), edit(t, w.bob)];
  const errors: Error[] = [];
  ann.provider.on('error', (err) => err.detail === 'read-only' || errors.push(err)); // the guide's comparison compiles
  await (await openLog(w.bob.client, w.bob.group, 'notes', { document: true })).append([Uint8Array.of(9, 9, 9), random(0)]);
  await bob.type('text');
  await ann.shows('text');
  assert.match(errors[1]!.message, /invalid Yjs update from/);
  assert.equal(w.bob.errors.length, 2); // without a listener

  ann.doc.getMap('files').set('large', new Uint8Array(18 << 20));
  await assert.rejects(ann.provider.flush(), { code: 'too-large' });
  await bob.type(' more');
  await ann.shows('text more');
  assert.match(errors.at(-1)!.message, /document has grown too large/);
  ann.doc.getMap('files').delete('large');
  await ann.type('!');
  await bob.shows('text more!');
});

test('the provider of a removed member stops with an error', async (t) => {
  const w = await World.start(t);
  const [ann, bob] = [edit(t, w.ann), edit(t, w.bob)];
  await ann.type('old');
  await bob.shows('old');
  await w.ann.client.expel(w.ann.group, w.bob.client.key);
  await ann.type(' new');
  await until(() => bob.provider.status === 'disconnected');
  await assert.rejects(bob.type('?'), { code: 'not-in-room' });
  assert.equal(bob.text.toString(), 'old?');
  assert.match(w.bob.errors.join(), /not-in-room/);
});
