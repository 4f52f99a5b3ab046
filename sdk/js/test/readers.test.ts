// The logs and chats of groups in which only admins write (spec groups.md, "Readers").

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, afterEach, test } from 'node:test';
import { openChat } from '../src/chat/index.js';
import { openFile } from '../src/files/index.js';
import { type Client, saveIdentity, type SottoError } from '../src/index.js';
import { Links, passOf } from '../src/links/index.js';
import { enablePush, updatePush } from '../src/push/index.js';
import { filtered, withoutLetters } from './groupsetup.js';
import type { Person } from './historykit.js';
import { expect, follow, open, post } from './logkit.js';
import { fakeRegistration, fakeUser, fakeWorker } from './pushkit.js';
import { PushService } from './pushservice.js';
import { owner, person, reader, readOnly, setWriters, skipOwnCheck } from './readerkit.js';
import { buildProgram, closeClients, type Relay, scratch, startRelay, until } from './relay.js';
import { pushFlags } from './releasedwriter.js';
import { eventually } from './yjskit.js';

const service = await PushService.start();
const flags = ['--log-level', 'error', '--limit', 'brep-connect-rate=1000', ...pushFlags(service)];
const relay = await startRelay(['--data', scratch(), ...flags]);
const cluster = spawn(await buildProgram('internal/test/testdata/sdk/twonodes'), { stdio: ['pipe', 'pipe', 'inherit'] });
const addresses = String(await once(cluster.stdout, 'data')).trim().split(' ');
for (const address of addresses) await eventually(async () => (await fetch(`http://${address}/readyz`)).ok);
const nodes = addresses.map((address) => ({ url: `ws://${address}/brep` }) as Relay);
afterEach(closeClients);
after(() => Promise.all([cluster.stdin.end(), relay.stop(), service.close()]));

const contentOf = async (client: Client, ref: string) => new Response((await openFile(client, ref)).stream).text();

/** Subscribes a device to logs. `next` returns the text of its next notification. */
async function subscribe({ client, options }: Person, logs: { group: string; name: string }[]) {
  fakeUser('granted');
  await saveIdentity(options.storage!, options.identity);
  const { registration, endpoint } = fakeRegistration((key) => service.subscribe(key));
  await enablePush(client, registration, { logs });
  const pushes = () => service.pushes.filter((push) => push.endpoint === endpoint());
  let taken = 0;
  const next = async () => {
    await until(() => pushes().length > taken);
    return (await fakeWorker(options.storage!).push(pushes()[taken++]!.plaintext)).body;
  };
  return { registration, next };
}

test('a group shows its kind, and whether the client can write', async () => {
  const ann = await owner(relay);
  const bob = await reader(relay, ann);
  const ordinary = await ann.client.createGroup();
  const cat = await reader(relay, { ...ann, group: ordinary });
  assert.equal(Buffer.from(ann.group.id, 'hex').subarray(8).toString(), 'readers1');
  assert.deepEqual([ann, bob, cat].map((p) => p.group.readOnly), [true, true, false]);
  assert.deepEqual([ann, bob, cat].map((p) => p.group.canWrite), [true, false, true]);
  await cat.client.leaveGroup(cat.group);
  assert.equal(cat.group.canWrite, false);
  await assert.rejects(ann.client.createGroup({ readOnly: 'yes' as never }), { code: 'malformed' });
});

for (const [place, here, there] of [['a relay', relay, relay], ['a cluster', nodes[0]!, nodes[1]!]] as const) {
  test(`a reader's client refuses its writes, and so does ${place}`, async () => {
    const ann = await owner(here);
    const bob = await reader(there, ann);
    const feed = await open(bob);
    const doc = await open(bob, true);
    await setWriters(ann, bob);
    const id = await post(feed, 'his');
    await setWriters(ann);
    await (await open(ann, true)).append('hers');
    const { cursor } = await expect(doc, '', 'hers');
    for (const byRelay of [false, true]) {
      if (byRelay) skipOwnCheck(bob);
      await assert.rejects(feed.append('more'), { ...readOnly, byRelay });
      await assert.rejects(feed.delete(id), { ...readOnly, byRelay });
      await assert.rejects(doc.snapshot(cursor, 'nothing'), { ...readOnly, byRelay });
    }
    await expect(await open(ann), '', 'FORMER his');
    await expect(await open(ann, true), '', 'hers');
  });

  test(`at ${place}, promotions and demotions work before the member hears of them, and leave no gap`, async () => {
    const news = withoutLetters();
    const ann = await owner(here);
    const bob = await reader(there, ann, { WebSocket: news.WebSocket });
    const log = await open(bob);
    const stored: string[] = [];
    let count = 0;
    const postUntilRefused = async () => {
      for (;;) {
        const text = String(count++);
        await log.append(text);
        stored.push(text);
      }
    };
    news.start();
    for (let round = 0; round < 3; round++) {
      await setWriters(ann, bob);
      assert.equal(bob.group.canWrite, false);
      await log.append('promoted');
      stored.push('promoted');
      const posting = Promise.all(Array.from({ length: 8 }, () => assert.rejects(postUntilRefused(), readOnly)));
      await setWriters(ann);
      await assert.rejects(log.append('demoted'), readOnly);
      await posting;
    }
    await setWriters(ann, bob);
    await log.append('last');
    await expect(await open(ann), '', `${stored.join(' ')} last`);
  });
}

test("a reader's queued entries fail, also after a restart, and are not sent after a promotion", async () => {
  const ann = await owner(relay);
  const first = await reader(relay, ann);
  const log = await open(first);
  await log.post('online');
  await assert.rejects(first.client.flush(), readOnly);
  first.client.disconnect();
  await log.post('offline');
  await first.client.close();

  const second = await person(relay, first.options);
  await expect(await open(second), '', '');
  assert.deepEqual(second.errors.map((err) => (err as SottoError).detail), ['read-only']);
  await second.client.close();
  await setWriters(ann, second);
  await (await open(await person(relay, first.options))).append('promoted');
  await expect(await open(ann), '', 'promoted');
});

test("a reader's chat posts no introduction, and neither uploads nor erases a file", async () => {
  const news = withoutLetters();
  const ann = await owner(relay);
  const cat = await reader(relay, ann);
  const catsChat = await openChat(cat.client, cat.group, { name: 'Cat' });
  await assert.rejects(catsChat.post('hello'), readOnly);
  await assert.rejects(catsChat.postFile(new Blob(['pixels'])), readOnly);
  assert.equal(cat.writes(), 0);

  const bob = await reader(relay, ann, { WebSocket: news.WebSocket });
  const chat = await openChat(bob.client, bob.group, { name: 'Bob' });
  news.start();
  await setWriters(ann, bob);
  const message = await chat.postFile(new Blob(['pixels']));
  await setWriters(ann);
  await assert.rejects(chat.delete(message), readOnly);
  assert.equal(await contentOf(cat.client, message.file!.ref), 'pixels');

  await setWriters(ann, bob);
  await chat.post('again');
  await setWriters(ann);
  await chat.introduce();
  assert.equal(bob.group.canWrite, false, "the relay's refusal has made it compare rosters");
});

for (const isGuest of [false, true]) {
  test(`${isGuest ? 'a guest' : 'a user'} who joins by a link reads the history and its files, and gets pushes`, async (t) => {
    const token = 'Qm7vXk2pLr9sTz4wNc8dHf3jYb6gUa5e';
    const tokens = join(scratch(), 'tokens');
    writeFileSync(tokens, token, { mode: 0o600 });
    const closed = await startRelay(['--data', scratch(), '--tokens', tokens, '--guests', ...flags]);
    t.after(() => closed.stop('SIGKILL'));
    const ann = await owner(closed, { token });
    const chat = await openChat(ann.client, ann.group, { title: 'News' });
    await chat.postFile(new Blob(['pixels']));
    const link = await new Links(ann.client).create(ann.group);

    const bob = await person(closed, { token: isGuest ? passOf(link) : token });
    const group = await (await new Links(bob.client).join(link, { name: 'Bob' })).wait();
    const { messages } = await (await openChat(bob.client, group, { name: 'Bob' })).latest(10);
    assert.equal(await contentOf(bob.client, messages[0]!.file!.ref), 'pixels');
    assert.equal(group.canWrite, false);
    const notifications = await subscribe(bob, [{ group: group.name, name: 'notes' }]);
    await bob.client.close();
    await (await open(ann)).append('news');
    assert.equal(await notifications.next(), 'news');
    assert.deepEqual([ann.errors, bob.errors], [[], []]);
  });
}

test("muting or leaving one of an owner's two groups leaves the other alone, on all devices", async () => {
  const ann = await owner(relay);
  const other = await ann.client.createGroup({ readOnly: true });
  const dropped = await open(ann);
  const kept = await open({ ...ann, group: other });
  const laptop = await reader(relay, ann, { sharedIdentity: true });
  await ann.client.invite(other, laptop.client.key);
  const onLaptop = follow(await open({ ...laptop, group: laptop.client.group(other.name) }));
  let phone = await person(relay, { identity: laptop.options.identity, sharedIdentity: true });
  for (const { name } of [ann.group, other]) await open({ ...phone, group: phone.client.group(name) });
  const logs = [ann.group, other].map((group) => ({ group: group.name, name: 'notes' }));
  const { registration } = await subscribe(laptop, logs);
  const notifications = await subscribe(phone, logs);
  await phone.client.close();

  await updatePush(laptop.client, registration, { logs: logs.slice(1) });
  await dropped.append('muted');
  await kept.append('one');
  assert.equal(await notifications.next(), 'one');

  await laptop.client.leaveGroup(laptop.group);
  phone = await person(relay, phone.options);
  await until(() => [laptop, phone].every((p) => p.client.groups.join() === other.name));
  await kept.append('two');
  await onLaptop.has('one two');
  await expect(await open({ ...phone, group: phone.client.groups[0]! }), '', 'one two');
});

test('a reader that writes at a relay which the group has left learns of the move', async () => {
  const ann = await owner(relay);
  const log = await open(await reader(relay, ann));
  await ann.client.close();
  const moved = await person(nodes[0]!, ann.options);
  await moved.client.moveGroup(moved.group);
  const former = await person(relay, { identity: ann.options.identity });
  await moved.client.announceMove(moved.group, former.client, nodes[0]!.url);
  await assert.rejects(log.append('hello'), { code: 'not-here', url: nodes[0]!.url });
});

test('the owner deletes a message and its file at a relay which the group has left', async () => {
  const ann = await owner(relay);
  const message = await (await openChat(ann.client, ann.group)).postFile(new Blob(['pixels']));
  await ann.client.close();
  const moved = await person(nodes[0]!, ann.options);
  await moved.client.moveGroup(moved.group);
  const former = await person(relay, { identity: ann.options.identity });
  await moved.client.announceMove(moved.group, former.client, nodes[0]!.url);
  await (await openChat(former.client, former.client.group(ann.group.name))).delete(message);
  await assert.rejects(openFile(former.client, message.file!.ref), { code: 'not-found' });
});

test('an entry whose confirmation was lost before a demotion has an unknown outcome', async () => {
  let isDeaf = false;
  const ann = await owner(relay);
  const bob = await reader(relay, ann, { WebSocket: filtered((f, pass) => isDeaf || pass(f)) });
  await setWriters(ann, bob);
  const log = await open(bob);
  await log.append('1');
  await log.append('2');
  isDeaf = true;
  const failed = assert.rejects(log.append('3'), { ...readOnly, message: /outcome is unknown/ });
  for await (const entry of (await open(ann)).read('', AbortSignal.timeout(60_000))) if (entry.texts[0] === '3') break;
  await setWriters(ann);
  bob.client.disconnect();
  isDeaf = false;
  await bob.client.connect();
  await failed;
  await assert.rejects(log.append('4'), { ...readOnly, message: /in this group$/ });
});

test('an entry whose confirmation was lost before a removal has an unknown outcome', async () => {
  let isDeaf = false;
  const ann = await owner(relay);
  const bob = await reader(relay, ann, { WebSocket: filtered((f, pass) => isDeaf || pass(f)) });
  await setWriters(ann, bob);
  const log = await open(bob);
  await log.append('1');
  await log.append('2');
  isDeaf = true;
  const failed = assert.rejects(log.append('3'), { code: 'not-in-room', outcome: 'unknown' });
  for await (const entry of (await open(ann)).read('', AbortSignal.timeout(60_000))) if (entry.texts[0] === '3') break;
  await ann.client.expel(ann.group, bob.client.key);
  bob.client.disconnect();
  isDeaf = false;
  await bob.client.connect();
  await failed;
  await assert.rejects(log.append('4'), (err: SottoError) => err.code === 'not-in-room' && err.outcome === undefined);
});
