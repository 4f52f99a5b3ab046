// What releasedwriter.ts writes with a release opens in this SDK.

import assert from 'node:assert/strict';
import { chmodSync, cpSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { mock, test, type TestContext } from 'node:test';
import { openFile, parseRef } from '../src/files/index.js';
import { Cursor } from '../src/history/cursor.js';
import { type Log, openLog } from '../src/history/index.js';
import { logID } from '../src/history/logid.js';
import { type Client, type ClientOptions, type Identity, loadIdentity, parseRecoveryKey } from '../src/index.js';
import { Links } from '../src/links/index.js';
import { FileStorage } from '../src/node/index.js';
import { pushState } from '../src/push/index.js';
import { loadFullSDK } from './bundle.js';
import { FakeRelay } from './fakerelay.js';
import { collect } from './helpers.js';
import { fakeRegistration, fakeUser, fakeWorker } from './pushkit.js';
import { PushService } from './pushservice.js';
import { closeClients, freePort, idleClient, newClient, scratch, startRelay, until } from './relay.js';
import { releasedProgram } from './releasedprograms.js';
import { attachment, pushFlags, type Role, writeRecords, type Written } from './releasedwriter.js';

type NewClient = (options: Partial<ClientOptions> & { identity: Identity }) => Client | Promise<Client>;

/** Connects a client to its storage in a directory. */
async function resume(t: TestContext, dir: string, role: Role, create: NewClient) {
  chmodSync(join(dir, role), 0o700);
  const storage = await FileStorage.open(join(dir, role));
  const client = await create({ storage, identity: (await loadIdentity(storage))! });
  t.after(() => client.close().then(() => storage.close()));
  const links = new Links(client);
  const errors = collect(client, 'error');
  await client.connect();
  return { client, storage, links, errors };
}

async function readAll(log: Log, cursor?: string): Promise<string[]> {
  const texts: string[] = [];
  for await (const entry of log.read(cursor)) {
    assert.equal(entry.gap, false);
    texts.push(...entry.texts);
    if (entry.caughtUp) break;
  }
  return texts;
}

for (const commit of ['b8e068f6']) {
  test(`the records that commit ${commit} wrote open whole`, async (t) => {
    const fixtures = new URL('../../test/released/', import.meta.url);
    const written = JSON.parse(readFileSync(new URL(`written-${commit}.json`, fixtures), 'utf8')) as Written;
    const { keys } = written;
    const dir = scratch();
    cpSync(new URL(`storage-${commit}`, fixtures), dir, { recursive: true });
    mock.timers.enable({ apis: ['Date'], now: written.time });
    t.after(() => mock.timers.reset());
    const start = (role: Role) => resume(t, dir, role, async (options) => (await FakeRelay.start()).client(options));
    const maker = await start('maker');
    const member = await start('member');
    const waiting = await start('waiting');
    const declined = await start('declined');

    for (const { client } of [maker, member]) {
      const groups = client.groups.map((g) => [g.name, g.epoch, g.members, g.admins]);
      assert.deepEqual(groups, [[written.group, written.epoch, [keys.member], [keys.member]]]);
    }
    const group = maker.client.group(written.group);
    assert.equal(Cursor.parse(await logID(group, 'chat', false), written.cursor).toString(), written.cursor);

    const links = (await maker.links.list(group)).map(({ link, uses, used, status }) => [link.url, uses, used, status]);
    const [open, guarded, revoked] = written.links;
    assert.deepEqual(links, [[open, 2, 1, 'open'], [guarded, 1, 0, 'open'], [revoked, 1, 0, 'revoked']]);
    assert.deepEqual((await maker.links.requests()).map((r) => [r.from, r.name]), [[keys.waiting, 'Waiting']]);
    assert.deepEqual((await waiting.links.pending()).map((p) => [p.link.url, p.error]), [[guarded, undefined]]);
    assert.deepEqual((await declined.links.pending()).map((p) => [p.link.url, p.error?.reason]), [[guarded, 'declined']]);

    fakeUser('granted');
    const { logs, muted } = await pushState(member.client, fakeRegistration(() => assert.fail()).registration);
    assert.deepEqual([logs, muted], [[{ group: written.group, name: 'chat' }], [keys.declined]]);

    const ref = parseRef(written.file.ref);
    assert.deepEqual([ref.relay, ref.size], [written.relay, attachment.length]);
    assert.deepEqual([ref.token, ref.expires], [written.file.token, written.file.expires]);
    assert.equal((await parseRecoveryKey(written.recoveryKey)).key, keys.member);
    assert.deepEqual([maker, member, waiting, declined].flatMap((p) => p.errors), []);
  });

  // A relay's records expire, so these are written anew.
  test(`clients and a relay of ${commit} go on after an upgrade`, async (t) => {
    const service = await PushService.start();
    t.after(() => service.close());
    const flags = ['--data', scratch(), ...pushFlags(service)];
    const port = await freePort();
    const dir = scratch();
    const old = await startRelay(flags, port, await releasedProgram(commit));
    const written = await writeRecords(await loadFullSDK(commit), old, service, dir);
    await old.stop();
    const relay = await startRelay(flags, port);
    t.after(() => closeClients().then(() => relay.stop()));
    const start = (role: Role) => resume(t, dir, role, (options) => idleClient(relay, options));

    const maker = await start('maker');
    const group = maker.client.group(written.group);
    const chat = await openLog(maker.client, group, 'chat');
    assert.deepEqual(await readAll(chat, written.cursor), ['three']);
    const file = await openFile(maker.client, written.file.ref);
    assert.deepEqual([file.name, file.type, await (await file.blob()).text()], ['a.txt', 'text/plain', attachment]);

    // The absent member's worker opens a push with the stored subscription and keys.
    service.pushes.length = 0;
    await chat.append('four');
    await until(() => service.pushes.length > 0);
    const storage = await FileStorage.open(join(dir, 'member'));
    const shown = await fakeWorker(storage).push(service.pushes[0]!.plaintext);
    await storage.close();
    assert.equal(shown.body, 'four');

    const waiting = await start('waiting');
    const [pending] = await waiting.links.pending();
    await maker.links.approve(group, written.keys.waiting);
    const history = ['one', 'two', 'three', 'four'];
    assert.deepEqual(await readAll(await openLog(waiting.client, await pending!.wait(), 'chat')), history);
    const newcomer = new Links(await newClient(relay));
    assert.equal((await (await newcomer.join(written.links[0]!)).wait()).name, written.group);

    const recovered = await newClient(relay, { identity: await parseRecoveryKey(written.recoveryKey), acceptGroup: () => true });
    await until(() => recovered.groups.length > 0);
    assert.deepEqual(await readAll(await openLog(recovered, recovered.groups[0]!, 'chat')), history);
    assert.deepEqual([maker.errors, waiting.errors], [[], []]);
  });
}
