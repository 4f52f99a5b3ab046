// Groups in which only admins write, with the SDKs and relays of releases that do not know them.

import assert from 'node:assert/strict';
import { after, afterEach, test, type TestContext } from 'node:test';
import * as Y from 'yjs';
import { chatLog, openChat } from '../src/chat/index.js';
import { type FullSDK, loadFullSDK, loadSDKWithYjs } from './bundle.js';
import type { Person } from './historykit.js';
import { expect, open } from './logkit.js';
import { owner, person, reader, readOnly, replaceableRelay, setWriters, skipOwnCheck } from './readerkit.js';
import { closeClients, startRelay, until, WebSocket } from './relay.js';
import { releasedProgram } from './releasedprograms.js';
import { edit, logOf } from './yjskit.js';

const relay = await startRelay(['--log-level', 'error', '--limit', 'brep-connect-rate=1000']);
afterEach(closeClients);
after(() => relay.stop());

const refusal = { code: 'denied', message: /only the owner and the admins can write in this group/ };

async function releasedMember(t: TestContext, sdk: Pick<FullSDK, 'Client' | 'Identity'>, inviter: Person) {
  const client = new sdk.Client({ url: relay.url, WebSocket, identity: await sdk.Identity.generate(), acceptGroup: () => true });
  t.after(() => client.close());
  client.on('error', () => undefined);
  await client.connect();
  await inviter.client.invite(inviter.group, client.key);
  await until(() => client.groups.length === 1);
  return { client, group: client.groups[0]! };
}

for (const commit of ['b8e068f6', 'd6342203']) {
  test(`a reader of ${commit} reads the chat and a document, and its writes fail with the relay's sentence`, async (t) => {
    const ann = await owner(relay);
    await (await openChat(ann.client, ann.group)).post('news');
    const sdk = await loadFullSDK(commit);
    const bob = await releasedMember(t, sdk, ann);
    const log = await sdk.openLog(bob.client, bob.group, chatLog);
    assert.match((await log.latest(1)).entries[0]!.texts[0]!, /news/);
    await assert.rejects(log.append('reply'), refusal);

    await edit(t, ann).type('milk');
    const withYjs = await loadSDKWithYjs(commit);
    const viewer = edit(t, await releasedMember(t, withYjs, ann), new Y.Doc(), {}, withYjs.SottoProvider);
    await viewer.shows('milk');
    await assert.rejects(viewer.type('!'), refusal);
  });

  test(`readers remain readers when an admin of ${commit} adds and removes members`, async (t) => {
    const ann = await owner(relay);
    const bob = await reader(relay, ann);
    const removed = await reader(relay, ann);
    const admin = await releasedMember(t, await loadFullSDK(commit), ann);
    await setWriters(ann, admin);
    await until(() => admin.group.admins.length === 1);
    const added = await reader(relay, admin);
    await admin.client.expel(admin.group, removed.client.key);
    for (const p of [bob, added]) {
      await assert.rejects((await open(p)).append('hello'), readOnly);
      skipOwnCheck(p);
      await assert.rejects((await open(p)).append('hello'), { ...readOnly, byRelay: true });
    }
  });

  test(`a read-only group is not created at a relay of ${commit}, hosted there or moved there`, async (t) => {
    const old = await startRelay(['--log-level', 'error'], 0, await releasedProgram(commit));
    t.after(() => old.stop('SIGKILL'));
    const ann = await owner(relay);
    const unhosted = await ann.client.createGroup({ readOnly: true });
    await ann.client.close();
    const there = await person(old, ann.options);
    const { client } = there;
    const tooOld = { code: 'unsupported-version', message: /ask its operator to upgrade sotto/ };
    await assert.rejects(client.createGroup({ readOnly: true }), tooOld);
    await assert.rejects(open({ ...there, group: client.group(unhosted.name) }), tooOld);
    await assert.rejects(client.moveGroup(client.group(ann.group.name)), tooOld);
    assert.equal(client.groups.length, 2);
    await client.close();
    const back = await person(relay, ann.options);
    await (await open({ ...back, group: back.client.group(ann.group.name) })).append('still here');
  });
}

test("if a relay stores a reader's entries, a post is marked, and an edit is dropped", async (t) => {
  const host = await replaceableRelay(t);
  const ann = await owner(host);
  const eve = await reader(host, ann);
  await setWriters(ann, eve);
  await setWriters(ann);
  const newcomer = await reader(host, ann); // which knows only roughly when that was
  await until(() => eve.group.members.length === 2);
  await host.replace(await releasedProgram('d6342203'));
  const editor = edit(t, ann);
  const viewer = edit(t, newcomer);
  await editor.type('ours');
  await viewer.shows('ours');
  await assert.rejects((await open(eve)).append('honest'), readOnly);
  skipOwnCheck(eve);
  await (await open(eve)).append('hers');
  await expect(await open(ann), '', 'FORMER hers');

  const forged = new Y.Doc();
  forged.getText().insert(0, 'hers');
  await (await logOf(eve)).append(Y.encodeStateAsUpdate(forged));
  await until(() => [ann, newcomer].every((p) => /made as a reader/.test(p.errors.join())));
  await viewer.shows('ours');
  await editor.shows('ours');
});
