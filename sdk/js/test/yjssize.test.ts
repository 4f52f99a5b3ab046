// Size does not trap a document.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as Y from 'yjs';
import { openLog } from '../src/history/index.js';
import { SottoError } from '../src/index.js';
import { Compactor } from '../src/yjs/compactor.js';
import { Follower } from '../src/yjs/follower.js';
import { Appender } from '../src/yjs/logs.js';
import { World } from './historykit.js';
import { scratch, until } from './relay.js';
import { edit, entriesOf, eventually, MiB, storedBytes } from './yjskit.js';

test('a document of 16 MiB is carried, with a warning; a larger one is refused until content is deleted', async (t) => {
  const w = await World.start(t);
  const [ann, bob] = [edit(t, w.ann), edit(t, w.bob)];
  const warnings: Error[] = [];
  ann.provider.on('warning', (warning) => warnings.push(warning));
  bob.provider.on('warning', () => undefined);
  await bob.shows('');
  const events: boolean[] = [];
  bob.provider.on('synced', (synced) => events.push(synced));
  ann.put('video', 16 * MiB);
  await ann.type('text');
  assert.match(warnings.join(), /has 16.0 MiB/);
  await bob.matches(ann);
  assert.deepEqual(events, []);

  ann.put('more', 2 * MiB);
  await assert.rejects(ann.type('!'), { code: 'too-large' });
  assert.ok(ann.provider.unsaved);
  ann.files.delete('video');
  await until(() => !ann.provider.unsaved);
  await bob.matches(ann);
  await eventually(async () => (await storedBytes(w.ann)) < 2.1 * MiB);
  await edit(t, await w.member()).matches(ann);
  assert.deepEqual([w.ann.errors.length, w.bob.errors, warnings.length], [1, [], 1]);
});

test('photos that were added offline arrive, and come back after the relay has lost them', async (t) => {
  const w = await World.start(t);
  const ann = edit(t, w.ann);
  await ann.type('album');
  w.ann.client.disconnect();
  for (let i = 0; i < 5; i++) ann.put(`photo ${i}`, 1_000_000);
  await w.ann.client.connect();
  for (const restored of [false, true]) {
    if (restored) await w.restart(scratch());
    const bob = edit(t, w.bob);
    await bob.matches(ann);
    bob.provider.destroy();
  }

  await ann.provider.flush();
  ann.provider.destroy();
  await (await openLog(w.ann.client, w.ann.group, 'notes', { document: true })).erase();
  assert.equal(await storedBytes(w.ann), 0);
});

test('a large document that has filled its log can be saved again', async (t) => {
  for (const [name, start] of [['the log', () => World.start(t, '--limit', `log-bytes=${10 * MiB}`)], ['the share', () => World.inMemory(t, 10 * MiB)]] as const) {
    const w = await start();
    const [log, doc] = [await openLog(w.ann.client, w.ann.group, 'notes', { document: true }), new Y.Doc()];
    const change = async (key: string, size: number) => {
      const updated = new Promise<Uint8Array>((resolve) => doc.once('update', resolve));
      doc.getMap('files').set(key, new Uint8Array(size));
      await log.append(await updated);
    };
    for (let i = 0; i < 6; i++) await change(`photo ${i}`, 1_000_000);
    await assert.rejects(async () => {
      for (;;) await change('cover', 500_000);
    }, /full|quota/);
    for (let size = 1 << 18; size >= 1; size >>= 1) await log.append(Uint8Array.from({ length: size + 1 }, () => 0)).catch(() => undefined);

    const bob = edit(t, w.bob);
    await until(() => bob.provider.synced);
    for (let i = 1; i < 6; i++) bob.files.delete(`photo ${i}`);
    await bob.type(name);
    await edit(t, w.ann).matches(bob);
  }
});

test('replacing a picture again and again fits into a small share', async (t) => {
  const w = await World.inMemory(t, 5 * MiB);
  const [ann, bob] = [edit(t, w.ann), edit(t, w.bob)];
  for (let i = 0; i < 12; i++) {
    ann.put('picture', MiB);
    await ann.provider.flush();
  }
  await bob.matches(ann);
  await eventually(async () => (await storedBytes(w.ann)) < 2.1 * MiB);
  assert.deepEqual([...w.ann.errors, ...w.bob.errors], []);
});

test('an upload that the share cannot hold leaves room for later edits', async (t) => {
  const w = await World.inMemory(t, 5 * MiB);
  const [ann, bob] = [edit(t, w.ann), edit(t, w.bob)];
  await ann.type('one');
  ann.put('video', 8 * MiB);
  await assert.rejects(ann.provider.flush(), { code: 'quota' });
  const upload = t.mock.method(Appender.prototype, 'appendParts');
  await assert.rejects(ann.type('!'), /no room to save the document/);
  assert.equal(upload.mock.callCount(), 0);
  ann.files.delete('video');
  for (const word of [' two', ' three']) {
    ann.put('photo', 3 * MiB); // the share cannot hold two
    await ann.type(word);
  }
  await bob.matches(ann);
});

test('a large document is replaced in the overflow logs, at a relay with small messages too', async (t) => {
  const w = await World.start(t, '--limit', `brep-payload-bytes=${MiB / 2}`);
  const [ann, bob] = [edit(t, w.ann), edit(t, w.bob)];
  for (let i = 0; i < 5; i++) {
    ann.put('picture', 2 * MiB);
    await Promise.all([ann.type('a'), bob.type('b')]);
  }
  await bob.matches(ann);
  await eventually(async () => (await storedBytes(w.ann)) < 4.1 * MiB);
  await edit(t, await w.member()).matches(ann);
  assert.deepEqual([...w.ann.errors, ...w.bob.errors], []);
});

test('members who replace a large document at the same time come to rest', async (t) => {
  const w = await World.start(t, '--limit', `brep-payload-bytes=${MiB / 8}`);
  const editors = [edit(t, w.ann), edit(t, w.bob), edit(t, await w.member())];
  for (const editor of editors) await editor.shows('');
  for (const editor of editors) editor.put('picture', MiB);
  for (const editor of editors) await editor.provider.flush();
  await eventually(async () => (await storedBytes(w.ann)) < 1.1 * MiB);
  for (const editor of editors) await editor.matches(editors[0]!);
});

test('clearing the parts of a refused state spares the upload of another member', async (t) => {
  const w = await World.start(t);
  const [ann, bob] = [edit(t, w.ann), edit(t, w.bob)];
  for (let i = 0; i < 5; i++) {
    ann.put(`photo ${i}`, MiB);
    await ann.provider.flush();
  }
  const upload = t.mock.method(Appender.prototype, 'appendParts', async () => {
    upload.mock.restore();
    const anchor = t.mock.method(Follower.prototype, 'anchor', async function (this: Follower) {
      anchor.mock.restore();
      bob.put('video', 5 * MiB);
      await bob.provider.flush();
      await w.bob.client.close();
      return this.anchor();
    });
    throw new SottoError('quota', 'no room');
  });
  await assert.rejects(ann.provider.acceptLoss(), { code: 'quota' }); // it forces a snapshot
  await w.ann.client.close();
  await edit(t, await w.person(w.ann.options)).matches(bob);
});

test('a note that was typed slowly costs a newcomer little more than its size', async (t) => {
  const w = await World.start(t);
  const checkSoon = t.mock.method(Compactor.prototype, 'checkSoon', () => undefined); // a snapshot midway could leave too little for another
  const ann = edit(t, w.ann);
  for (let i = 0; i < 40; i++) await ann.type('x');
  checkSoon.mock.restore();
  ann.provider.destroy();
  await eventually(async () => (await entriesOf(w.ann)).length === 1);
  await edit(t, w.bob).matches(ann);
});
