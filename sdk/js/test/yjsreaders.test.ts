// Shared documents in groups in which only admins write (spec yjs.md, "Readers").

import assert from 'node:assert/strict';
import { after, afterEach, test, type TestContext } from 'node:test';
import * as Y from 'yjs';
import { encodeItems, setEntryHead } from '../src/history/frames.js';
import { MemoryStorage, type SottoError } from '../src/index.js';
import { utf8 } from '../src/util/bytes.js';
import { decodeFrame, encodeFrame } from '../src/wire/frame.js';
import { SottoProvider } from '../src/yjs/index.js';
import { filtered, withoutLetters } from './groupsetup.js';
import type { Person } from './historykit.js';
import { expect, forge, open, replacing, submit } from './logkit.js';
import { owner, person, reader, readOnly, replaceableRelay, setWriters } from './readerkit.js';
import { closeClients, idleClient, startRelay, until } from './relay.js';
import { copyOf, edit, entriesOf, eventually, logOf } from './yjskit.js';

const flags = ['--log-level', 'error', '--limit', 'brep-connect-rate=1000'];
const relay = await startRelay(flags);
afterEach(closeClients);
after(() => relay.stop());

const detailsOf = (p: Person) => p.errors.map((err) => (err as SottoError).detail ?? err.message);

function changesOf(provider: SottoProvider): boolean[] {
  const changes: boolean[] = [];
  provider.on('readOnly', (value) => changes.push(value));
  return changes;
}

/** Returns an editor with a change that a writer has made, and could not send before it became a reader. */
async function editBeforeDemotion(t: TestContext, ann: Person, writer: Person, change: (text: Y.Text) => void) {
  await setWriters(ann, writer);
  const editor = edit(t, writer);
  await until(() => editor.provider.synced && !editor.provider.readOnly);
  editor.provider.disconnect();
  change(editor.text);
  await setWriters(ann);
  await until(() => editor.provider.readOnly);
  editor.provider.connect();
  await assert.rejects(editor.provider.flush(), readOnly);
  return editor;
}

test('a reader can open a document first or from a copy, shows its cursor, and writes nothing', async (t) => {
  const ann = await owner(relay);
  const bob = await reader(relay, ann);
  const viewer = edit(t, bob, new Y.Doc({ gc: false }));
  await viewer.shows('');
  const editor = edit(t, ann);
  await editor.type('milk');
  await viewer.shows('milk');
  assert.deepEqual([editor.provider.readOnly, viewer.provider.readOnly], [false, true]);
  viewer.provider.awareness.setLocalState({ name: 'Bob' });
  await until(() => editor.provider.awareness.getStates().get(viewer.doc.clientID)?.name === 'Bob');
  await assert.rejects(viewer.provider.acceptLoss(), readOnly);
  viewer.provider.destroy();
  const again = edit(t, bob, copyOf(viewer.doc));
  await until(() => !again.provider.unsaved);
  await bob.client.shutdown();
  assert.deepEqual([bob.writes(), bob.errors], [0, []]);
});

test("a reader's edits cause one error, and their document stays read-only after a promotion", async (t) => {
  const ann = await owner(relay);
  const bob = await reader(relay, ann);
  const editor = edit(t, ann);
  const viewer = edit(t, bob);
  const changes = changesOf(viewer.provider);
  await editor.type('milk');
  await viewer.shows('milk');
  await assert.rejects(viewer.type(' and'), readOnly);
  bob.client.disconnect();
  await bob.client.connect();
  await assert.rejects(viewer.type(' eggs'), readOnly);
  editor.text.insert(0, 'oat ');
  await viewer.shows('oat milk and eggs');
  assert.deepEqual([viewer.provider.unsaved, bob.writes()], [true, 0]);

  await setWriters(ann, bob);
  await until(() => bob.group.canWrite);
  await assert.rejects(viewer.type('!'), readOnly);
  assert.deepEqual([changes, detailsOf(bob)], [[], ['read-only']]);
  viewer.provider.destroy();
  const sameDoc = edit(t, bob, viewer.doc);
  await assert.rejects(sameDoc.provider.flush(), readOnly);
  await assert.rejects(sameDoc.provider.acceptLoss(), readOnly);
  sameDoc.provider.destroy();
  assert.deepEqual([sameDoc.provider.readOnly, bob.writes()], [true, 0]);
  await bob.client.flush();

  const fresh = edit(t, bob);
  await fresh.shows('oat milk');
  await fresh.type('!');
  await editor.shows('oat milk!');
});

test("a reader's deletion is gone after a reload, and its provider follows a promotion", async (t) => {
  const ann = await owner(relay);
  const bob = await reader(relay, ann);
  const editor = edit(t, ann);
  const viewer = edit(t, bob);
  await editor.type('milk');
  await viewer.shows('milk');
  viewer.text.delete(0, 4);
  await assert.rejects(bob.client.flush(), readOnly);
  await bob.client.close();

  const again = await person(relay, bob.options);
  assert.deepEqual(await SottoProvider.listUnsaved(again.client, again.group), []);
  const reloaded = edit(t, again);
  const changes = changesOf(reloaded.provider);
  await reloaded.shows('milk');
  await setWriters(ann, again);
  await until(() => changes.length === 1);
  await reloaded.type('!');
  await editor.shows('milk!');
  await setWriters(ann);
  await until(() => changes.length === 2);
  assert.deepEqual(changes, [false, true]);
});

test("a writer's unsent edits are kept apart from those that it makes as a reader", async (t) => {
  const ann = await owner(relay);
  const bob = await reader(relay, ann, { storage: new MemoryStorage() }); // which is written to late
  const viewer = await editBeforeDemotion(t, ann, bob, (text) => {
    for (let i = 0; i < 20; i++) text.insert(0, 'x');
  });
  await assert.rejects(viewer.type('refused'), readOnly);
  viewer.provider.destroy();
  await setWriters(ann, bob);
  await edit(t, bob).provider.sendAgain();
  await edit(t, ann).shows('x'.repeat(20));
});

test("a reader's edit is reported although its document is destroyed at once", async (t) => {
  const bob = await reader(relay, await owner(relay));
  const viewer = edit(t, bob);
  await viewer.shows('');
  viewer.text.insert(0, 'eggs');
  viewer.doc.destroy();
  await Promise.resolve();
  assert.deepEqual(detailsOf(bob), ['read-only']);
});

test('a reader that edits offline gets its one error at once', async (t) => {
  const bob = await reader(relay, await owner(relay));
  const viewer = edit(t, bob);
  await viewer.shows('');
  bob.client.disconnect();
  await until(() => !bob.client.connected);
  viewer.text.insert(0, 'eggs');
  await Promise.resolve();
  assert.deepEqual(detailsOf(bob), ['read-only']);
  await bob.client.connect();
  await assert.rejects(viewer.type('!'), readOnly);
  assert.deepEqual(detailsOf(bob), ['read-only']);
});

test("a demoted writer's edit outlasts destroy and shutdown, which do not wait for a promotion", async (t) => {
  const ann = await owner(relay);
  const bob = await reader(relay, ann);
  const viewer = await editBeforeDemotion(t, ann, bob, (text) => text.insert(0, 'eggs'));
  await assert.rejects(bob.client.flush(), readOnly);
  viewer.provider.destroy();
  await assert.rejects(bob.client.flush(), readOnly);
  await assert.rejects(bob.client.shutdown(), { code: 'denied' });

  const again = await person(relay, bob.options);
  assert.deepEqual(await SottoProvider.listUnsaved(again.client, again.group), ['notes']);
  const reopened = edit(t, again);
  await reopened.shows('eggs');
  await setWriters(ann, again);
  await reopened.provider.sendAgain();
  await edit(t, ann).shows('eggs');
});

test("the client's flush succeeds once a later provider has sent a demoted writer's edit", async (t) => {
  const ann = await owner(relay);
  const bob = await reader(relay, ann);
  const viewer = await editBeforeDemotion(t, ann, bob, (text) => text.insert(0, 'eggs'));
  viewer.provider.destroy();
  await assert.rejects(bob.client.flush(), readOnly);
  await setWriters(ann, bob);
  await edit(t, bob).provider.sendAgain();
  await bob.client.flush();
  await edit(t, ann).shows('eggs');
});

test("a demoted writer's discarded deletion is not sent at its promotion", async (t) => {
  const ann = await owner(relay);
  const bob = await reader(relay, ann);
  const editor = edit(t, ann);
  await editor.type('milk');
  for (const isReopened of [false, true]) {
    let viewer = await editBeforeDemotion(t, ann, bob, (text) => text.delete(0, 4));
    if (isReopened) {
      viewer.provider.destroy();
      viewer = edit(t, bob);
    }
    await viewer.provider.discard();
    assert.deepEqual(await SottoProvider.listUnsaved(bob.client, bob.group), []);
    await bob.client.flush();
  }
  await setWriters(ann, bob);
  const promoted = edit(t, bob);
  await promoted.shows('milk');
  await until(() => !promoted.provider.readOnly);
  await promoted.type('!');
  await editor.shows('milk!');
});

test('a provider that is made before its client has loaded the group reports that it can write', async (t) => {
  const ann = await owner(relay);
  await ann.client.close();
  const client = idleClient(relay, ann.options);
  const changes = changesOf(edit(t, { client, group: client.group(ann.group.name) }).provider);
  await client.connect();
  await until(() => changes.length > 0);
  assert.deepEqual(changes, [false]);
  await client.close();

  const offline = idleClient({ ...relay, url: `${relay.url}/missing` }, ann.options);
  const offlineChanges = changesOf(edit(t, { client: offline, group: offline.group(ann.group.name) }).provider);
  offline.connect().catch(() => undefined);
  await until(() => offlineChanges.length > 0);
});

test("a newcomer gets all of a demoted writer's confirmed edits, and the writer keeps the rest", async (t) => {
  const news = withoutLetters();
  const ann = await owner(relay);
  const bob = await reader(relay, ann, { WebSocket: news.WebSocket });
  const witness = edit(t, ann);
  const writer = edit(t, bob);
  await witness.shows('');
  await writer.shows('');
  await setWriters(ann, bob);
  await until(() => !writer.provider.readOnly);
  news.start();
  await writer.type('promoted');
  let confirmed = 'promoted';
  const typing = assert.rejects(async () => {
    for (;;) {
      await writer.type('.');
      confirmed += '.';
    }
  }, readOnly);
  await setWriters(ann);
  await typing;
  const cat = await reader(relay, ann);
  const newcomer = edit(t, cat);
  await newcomer.shows(confirmed);
  await witness.shows(confirmed);
  assert.deepEqual([writer.provider.readOnly, writer.provider.unsaved], [true, true]);

  news.stop();
  await setWriters(ann, bob);
  await writer.provider.sendAgain();
  await newcomer.shows(`${confirmed}.`);
  assert.deepEqual([ann.errors, cat.errors, detailsOf(bob)], [[], [], ['read-only']]);
});

test('among twenty readers, the writer is asked for the snapshot', async (t) => {
  const small = await startRelay([...flags, '--limit', 'log-entries=16']);
  t.after(() => small.stop('SIGKILL'));
  const ann = await owner(small);
  const readers = await Promise.all(Array.from({ length: 20 }, () => reader(small, ann)));
  const viewers = readers.map((p) => edit(t, p, new Y.Doc(), { awareness: false }));
  for (const viewer of viewers) await viewer.shows('');
  // A provider would also make a snapshot unasked.
  const log = await logOf(ann);
  const doc = new Y.Doc();
  for await (const entry of log.read('', AbortSignal.timeout(60_000))) {
    if (entry.snapshotWanted) {
      await log.snapshot(entry.cursor, Y.encodeStateAsUpdate(doc));
      break;
    }
    if (doc.getText().length === 10) continue;
    doc.getText().insert(0, 'x');
    await log.append(Y.encodeStateAsUpdate(doc));
  }
  for (const viewer of viewers) await viewer.shows(doc.getText().toString());
  for (const p of readers) assert.deepEqual([p.writes(), p.errors], [0, []]);
});

test('a reader repairs a lost document only once it is promoted', async (t) => {
  const host = await replaceableRelay(t);
  const ann = await owner(host);
  const bob = await reader(host, ann);
  const editor = edit(t, ann);
  const viewer = edit(t, bob);
  await editor.type('milk');
  await viewer.shows('milk');
  editor.provider.destroy();
  await host.replace();
  await viewer.provider.flush();
  await viewer.shows('milk');
  assert.deepEqual([viewer.provider.unsaved, bob.writes(), bob.errors], [false, 0, []]);
  await setWriters(ann, bob);
  await eventually(async () => (await entriesOf(ann)).length > 0);
  await edit(t, ann).shows('milk');
});

test("what Yjs deletes after concurrent formatting is not a reader's edit", async (t) => {
  const ann = await owner(relay);
  const bob = await reader(relay, ann);
  const viewer = edit(t, bob);
  await viewer.shows('');
  let cleanups = 0;
  viewer.doc.on('update', (_, origin) => origin === viewer.provider || cleanups++);
  const log = await logOf(ann);
  const original = new Y.Doc();
  original.getText().insert(0, 'milk');
  for (const doc of [copyOf(original), copyOf(original)]) {
    doc.getText().format(0, 4, { bold: true });
    await log.append(Y.encodeStateAsUpdate(doc));
  }
  await until(() => cleanups > 0);
  await viewer.provider.flush();
  viewer.text.delete(0, 1);
  await assert.rejects(viewer.provider.flush(), readOnly);
});

/** Returns a group with a dismissed writer, and a function with which the relay seems to store an entry of hers. */
async function withHostileRelay() {
  let tamper = (frame: Buffer) => frame;
  const WebSocket = filtered((f, pass) => pass(decodeFrame(new Uint8Array(tamper(Buffer.from(encodeFrame(f)))))));
  const ann = await owner(relay, { WebSocket });
  const eve = await reader(relay, ann);
  await setWriters(ann, eve);
  await setWriters(ann);
  const newcomer = await reader(relay, ann, { WebSocket }); // which knows only roughly when that was
  await until(() => eve.group.members.length === 2 && eve.group.epoch === ann.group.epoch);

  // The real relay stores an entry of the owner, which the others then get as the reader's.
  const storeAsReader = async (item: Uint8Array) => {
    const body = encodeItems([new Uint8Array(item)]);
    setEntryHead(body, new Uint8Array(8), 1, Date.now(), true);
    const placeholder = await forge(ann, body);
    tamper = replacing(placeholder, await forge(eve, body));
    await submit(ann, placeholder);
  };
  return { ann, newcomer, storeAsReader };
}

test("if a relay stores a reader's entry, it is marked", async () => {
  const { ann, storeAsReader } = await withHostileRelay();
  await storeAsReader(utf8('hers'));
  await expect(await open(ann, true), '', 'FORMER hers');
});

test("if a relay stores a reader's edit, it is dropped", async (t) => {
  const { ann, newcomer, storeAsReader } = await withHostileRelay();
  const editor = edit(t, ann);
  const viewer = edit(t, newcomer);
  await editor.type('ours');
  await viewer.shows('ours');

  const forged = new Y.Doc();
  forged.getText().insert(0, 'hers');
  await storeAsReader(Y.encodeStateAsUpdate(forged));
  await until(() => [ann, newcomer].every((p) => /made as a reader/.test(p.errors.join())));
  await viewer.shows('ours');
  await editor.shows('ours');
});
