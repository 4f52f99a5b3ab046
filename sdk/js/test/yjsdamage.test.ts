// A damaged document is never shown as whole.

import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import * as Y from 'yjs';
import { Marker, markerUpdate } from '../src/yjs/format.js';
import { type Person, World } from './historykit.js';
import { scratch, until } from './relay.js';
import { copyOf, edit, entriesOf, eventually, logOf, MiB } from './yjskit.js';

/** Opens a document that must be reported as damaged. */
async function openDamaged(t: TestContext, p: Person) {
  const opened = edit(t, p);
  let wasSynced = false;
  opened.provider.once('synced', () => (wasSynced = true));
  await until(() => p.errors.some((err) => /has expired or is damaged/.test(err.message)));
  assert.ok(!wasSynced);
  return opened;
}

async function replaceSnapshot(p: Person, state: Uint8Array): Promise<void> {
  await (await logOf(p)).snapshot((await entriesOf(p)).at(-1)!.cursor, state);
}

test('a document whose beginning has expired is reported, until a member brings a copy', async (t) => {
  const w = await World.start(t);
  const [log, original] = [await logOf(w.ann), new Y.Doc()];
  for (const [word, lifetime] of [['one', '1s'], [' two', '1h']] as const) {
    await w.restart(w.data, '--limit', `log-ttl=${lifetime}`);
    const before = Y.encodeStateVector(original);
    original.getText().insert(original.getText().length, word);
    await log.append(Y.encodeStateAsUpdate(original, before));
  }
  await eventually(async () => (await entriesOf(w.bob)).length === 1);

  const bob = await openDamaged(t, w.bob);
  edit(t, w.ann, copyOf(original));
  await bob.shows('one two');
  const cat = await w.member();
  await edit(t, cat).shows('one two');
  assert.deepEqual(cat.errors, []);
});

test('after an invalid snapshot, edits are saved but the document is not synced, until the loss is accepted', async (t) => {
  const w = await World.start(t);
  const ann = edit(t, w.ann);
  await ann.type('lost');
  ann.provider.destroy();
  await replaceSnapshot(w.ann, Uint8Array.of(9, 9, 9));

  const bob = await openDamaged(t, w.bob);
  for (const letter of 'new text') await bob.type(letter);
  const cat = await openDamaged(t, await w.member());
  assert.ok(!bob.provider.synced);
  await bob.provider.acceptLoss();
  await Promise.all([bob.shows('new text'), cat.shows('new text')]);
});

test('unsent edits do not pass for a copy, and a repair is complete when flush resolves', async (t) => {
  const w = await World.start(t);
  const ann = edit(t, w.ann);
  await ann.type('precious');
  ann.provider.destroy();
  await replaceSnapshot(w.ann, Uint8Array.of(9, 9, 9));

  const hasty = edit(t, w.bob);
  hasty.doc.getMap('marks').set('sent after destroy', 1);
  hasty.provider.destroy();
  await until(() => !hasty.provider.unsaved);
  w.bob.client.disconnect();
  edit(t, w.bob).doc.getMap('marks').set('stored', 1);
  await w.bob.client.close();
  const bob = await openDamaged(t, await w.person(w.bob.options));
  assert.equal(bob.doc.getMap('marks').size, 2);
  bob.provider.destroy();

  const cat = await w.member();
  await edit(t, w.ann, copyOf(ann.doc)).provider.flush();
  await w.ann.client.close();
  await edit(t, cat).shows('precious');
});

test('a document that an earlier provider has restored without a snapshot is whole', async (t) => {
  const w = await World.start(t);
  const [log, doc] = [await logOf(w.ann), new Y.Doc()];
  doc.getText().insert(0, 'one');
  await log.append(Y.encodeStateAsUpdate(doc));
  await log.erase();
  const before = Y.encodeStateVector(doc);
  doc.getText().insert(3, ' two');
  await log.append(Y.encodeStateAsUpdate(doc, before));
  await log.append(Y.encodeStateAsUpdate(doc));
  await edit(t, w.bob).shows('one two');
});

test('a document whose overflow log is gone is reported', async (t) => {
  const w = await World.start(t);
  const ann = edit(t, w.ann);
  ann.put('video', 5 * MiB);
  await ann.provider.flush();
  ann.provider.disconnect();
  await (await logOf(w.ann, 0)).erase();
  await openDamaged(t, await w.member());
  await replaceSnapshot(w.ann, markerUpdate(Marker.overflow)); // an earlier provider leaves out the notice
  const bob = await openDamaged(t, w.bob);
  ann.provider.connect();
  await bob.matches(ann);
});

test('a member who is online repairs an invalid or incomplete snapshot, also one that was made while it was away', async (t) => {
  const w = await World.start(t);
  const ann = edit(t, w.ann);
  await ann.type('the whole');
  const incomplete = Y.encodeStateAsUpdate(ann.doc);
  await ann.type(' text');
  for (const [state, away] of [[incomplete, false], [Uint8Array.of(9, 9, 9), false], [Uint8Array.of(0, 0), true]] as const) {
    if (away) w.ann.client.disconnect();
    await replaceSnapshot(w.bob, state);
    await w.ann.client.connect();
    const bob = edit(t, w.bob);
    await bob.shows('the whole text');
    bob.provider.destroy();
    await ann.provider.flush();
  }
});

test('an update without its basis is reported, but does not lock the document', async (t) => {
  const w = await World.start(t);
  const ann = edit(t, w.ann);
  await ann.type('text');
  const doc = new Y.Doc();
  doc.getText('other').insert(0, 'a');
  const basis = Y.encodeStateVector(doc);
  doc.getText('other').insert(1, 'b');
  await (await logOf(w.ann)).append(Y.encodeStateAsUpdate(doc, basis));
  await edit(t, w.bob).shows('text');
  assert.match(w.bob.errors.join(), /has expired or is damaged/);

  ann.put('video', 5 * MiB);
  await ann.provider.flush();
  ann.put('video', 5 * MiB);
  await eventually(async () => (await entriesOf(w.ann)).some((e) => e.snapshot && e.items[0]!.length < 20));
  await edit(t, await w.member()).shows('text');
});

test('old versions outlast the snapshots of other members, if one has asked for that', async (t) => {
  for (const keepHistory of [undefined, false]) {
    const w = await World.start(t);
    const bob = edit(t, w.bob);
    await bob.type('first draft');
    const version = Y.snapshot(bob.doc);
    bob.text.delete(0, 6);
    await bob.provider.flush();
    const ann = edit(t, w.ann, new Y.Doc({ gc: false }), { keepHistory });
    await ann.shows('draft');
    await ann.provider.flush();
    ann.provider.destroy();
    for (let i = 0; i < 20; i++) await bob.type('!');
    await eventually(async () => (await entriesOf(w.ann)).some((e) => e.snapshot && e.from === w.bob.client.key));

    const cat = edit(t, await w.member(), new Y.Doc({ gc: false }), { keepHistory });
    await cat.shows(bob.text.toString());
    assert.equal(Y.createDocFromSnapshot(cat.doc, version).getText().toString().includes('first'), keepHistory === undefined);
  }
});

for (const reopens of [false, true]) {
  test(`what a removed member writes after the relay has lost its data is dropped${reopens ? ' by a new provider' : ', whatever its clock says'}`, async (t) => {
    const w = await World.start(t);
    const cat = await w.member();
    let ann = edit(t, w.ann);
    const eve = edit(t, w.bob);
    await ann.type('ours');
    await eve.shows('ours');
    await eve.type(' and hers');
    await ann.shows('ours and hers');
    const past = Date.now() - 1000;
    w.bob.client.disconnect();
    await w.ann.client.expel(w.ann.group, w.bob.client.key);
    const witness = edit(t, cat);
    await witness.shows('ours and hers'); // what she wrote as a member stays
    witness.provider.destroy();
    await until(() => !cat.group.members.includes(w.bob.client.key));
    if (reopens) ann.provider.destroy();
    for (const p of [w.ann, cat]) p.client.disconnect();
    await w.restart(scratch());

    const clock = reopens ? undefined : t.mock.method(Date, 'now', () => past);
    await w.bob.client.connect();
    await eve.type(' LATE');
    clock?.mock.restore();
    await w.ann.client.connect();
    if (reopens) ann = edit(t, w.ann, copyOf(ann.doc));
    await until(() => w.ann.errors.some((err) => /after its removal/.test(err.message)));
    await ann.type('.');
    await ann.shows('ours and hers.');
    await eventually(async () => (await entriesOf(w.ann)).every((e) => e.from !== w.bob.client.key));
    await edit(t, await w.member()).shows('ours and hers.');
  });
}

test('what a member has written between two removals stays', async (t) => {
  const w = await World.start(t);
  const ann = edit(t, w.ann);
  await ann.type('one');
  await w.ann.client.expel(w.ann.group, w.bob.client.key);
  w.ann.client.disconnect();
  await until(() => !ann.provider.synced && w.bob.client.groups.length === 0);
  ann.provider.disconnect();
  await w.ann.client.connect();
  await w.ann.client.invite(w.ann.group, w.bob.client.key);
  await until(() => w.bob.client.groups.length > 0);
  const bob = edit(t, w.bob);
  await bob.shows('one');
  await bob.type(' two');
  await w.ann.client.expel(w.ann.group, w.bob.client.key);
  ann.provider.connect();
  await ann.shows('one two');
});
