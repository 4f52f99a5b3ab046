// The service worker, with frames that real clients have sent.

import assert from 'node:assert/strict';
import { after, before, mock, test } from 'node:test';
import { base64url, hex, utf8 } from '../src/util/bytes.js';
import { keyBytes } from '../src/crypto/identity.js';
import { openLog } from '../src/history/index.js';
import { type Client, loadOrCreateIdentity } from '../src/index.js';
import { decodeLink, encodeLink } from '../src/links/format.js';
import { Links } from '../src/links/index.js';
import { readChoice } from '../src/push/choice.js';
import { encodeFrame, type Frame, isLetter, isQuiet, Type } from '../src/wire/frame.js';
import { agree, recorded } from './groupsetup.js';
import { Disk } from './helpers.js';
import { fakeWorker, scope } from './pushkit.js';
import { closeClients, idleClient, newClient, type Relay, scratch, startRelay, until } from './relay.js';
import { seeded } from './seeded.js';

let relay: Relay;
before(async () => void (relay = await startRelay(['--data', scratch()])));
after(() => closeClients().then(() => relay.stop()));

const bodyOf = (data: object): string => JSON.stringify({ web_push: 8030, notification: { title: 'By the relay', navigate: 'https://relay.example/', tag: 't', data: { sotto: 1, count: 2, ...data } } });
const pushOf = (f: Frame): string => bodyOf({ from: hex(f.sender), frame: base64url(encodeFrame(f)) });

/** Returns a client, and a function that returns the last frame of its that would push. */
async function sender() {
  const { WebSocket, sent } = recorded();
  const client = await newClient(relay, { WebSocket, acceptGroup: () => true });
  const loud = () => sent.filter((f) => (isLetter(f.type) && !isQuiet(f.id)) || f.type === Type.append);
  const last = async (send: Promise<unknown> | (() => unknown)): Promise<Frame> => {
    const { length } = loud();
    await (typeof send === 'function' ? send() : send);
    await until(() => loud().length > length);
    return { ...loud().at(-1)!, sender: keyBytes(client.key) };
  };
  return { client, last };
}

async function subscriber(options: { acceptUnsealed?: boolean } = {}) {
  const storage = new Disk();
  const client = idleClient(relay, { storage, identity: await loadOrCreateIdentity(storage), acceptGroup: () => true });
  return { client, storage, worker: fakeWorker(storage, options) };
}

async function subscribe(client: Client, storage: Disk, logs: { group: string; name: string }[]): Promise<void> {
  await storage.set(`push/${client.key}`, { version: 1, title: 'Stored', url: `${scope}#all`, muted: [], ...(await readChoice(client, { logs }, scope)) });
}

test('it shows no late letter, and by default no signed one', async (t) => {
  const { client: ann, last } = await sender();
  const { client: bob, storage } = await subscriber();
  const worker = fakeWorker(storage);
  const deadline = new Date(Date.now() + 3600_000);
  const command = pushOf(await last(ann.send(bob.key, 'unlock', { deadline })));
  assert.equal((await worker.push(command)).body, 'unlock');
  await worker.push(pushOf(await last(ann.send(bob.key, 'signed', { protection: 'signed' }))));
  t.mock.method(Date, 'now', () => deadline.getTime());
  await worker.push(command);
  assert.deepEqual([worker.messages.length, worker.hints.length], [1, 2]);
});

test('it opens authentic letters to its identity, and no others', async (t) => {
  const { client: ann, last } = await sender();
  const { client: bob, worker } = await subscriber({ acceptUnsealed: true });
  const { client: cat } = await subscriber();
  const early = await last(ann.send(bob.key, 'to the derived key'));
  await bob.connect();
  await bob.close();
  await ann.forgetCard(bob.key);
  const [sealed, signed] = [await last(ann.send(bob.key, 'to the card')), await last(ann.send(bob.key, 'signed', { protection: 'signed' }))];
  assert.deepEqual([early.payload[32], sealed.payload[32]], [2, 3]);
  assert.deepEqual(await worker.push(pushOf(sealed)), { title: 'letter', body: 'to the card', tag: 't', data: { sotto: 'click', url: scope } });
  for (const f of [early, signed]) await worker.push(pushOf(f));
  await worker.push(bodyOf({ from: cat.key, frame: base64url(encodeFrame(sealed)) }));
  assert.deepEqual(worker.messages.splice(0).map((m) => [m.from, m.text, m.count]), ['to the card', 'to the derived key', 'signed', 'to the card'].map((text) => [ann.key, text, 2]));

  await worker.push(pushOf(await last(() => void ann.sendFile(bob.key, new Blob(['abc']), { name: 'a.txt' }).catch(() => undefined))));
  assert.deepEqual(worker.messages.splice(0), [{ kind: 'file', name: 'a.txt', size: 3, from: ann.key, count: 2 }]);

  const invalid = [
    await last(ann.send(bob.key, 'clear', { protection: 'clear' })), await last(ann.send(cat.key, 'sealed')), await last(ann.send(cat.key, 'signed', { protection: 'signed' })),
    { ...sealed, sender: keyBytes(cat.key) }, { ...signed, signature: new Uint8Array(64) }, { ...signed, type: Type.publish },
  ];
  const next = seeded(t);
  for (let i = 0; i < 100; i++) {
    const [f, at] = [[sealed, signed][i % 2]!, next(100)];
    invalid.push({ ...f, payload: next(2) ? f.payload.subarray(0, at) : f.payload.map((x, j) => (j === at ? x ^ (1 + next(255)) : x)) });
  }
  for (const f of invalid) assert.equal((await worker.push(pushOf(f))).title, 'New message');
  assert.deepEqual([worker.messages, worker.hints[0]], [[], { count: 2, claimedFrom: ann.key, claimedGroup: undefined, claimedLog: undefined }]);
});

test('it recognizes invitations, and opens the entries of present members', async () => {
  const [ann, cat, { client: bob, storage, worker }] = [await sender(), await sender(), await subscriber()];
  const group = await ann.client.createGroup();
  await ann.client.invite(group, cat.client.key);
  await ann.client.setAdmins(group, [cat.client.key]);
  await agree(ann.client, cat.client);
  const byAdmin = await cat.last(cat.client.invite(cat.client.groups[0]!, bob.key));
  const other = await ann.client.createGroup();
  const byOwner = await ann.last(ann.client.invite(other, bob.key));
  for (const f of [byAdmin, byOwner]) await worker.push(pushOf(f));
  assert.deepEqual(worker.messages.splice(0), [
    { kind: 'invitation', group: undefined, from: cat.client.key, count: 2 }, { kind: 'invitation', group: other.name, from: ann.client.key, count: 2 },
  ]);

  await bob.connect();
  await openLog(bob, bob.group(group.name), 'chat');
  await until(() => bob.groups.length === 2);
  await subscribe(bob, storage, [{ group: group.name, name: 'chat' }]);
  const [chat, unlisted] = [await openLog(cat.client, cat.client.groups[0]!, 'chat'), await openLog(ann.client, group, 'other')];
  const entry = await cat.last(chat.append(['hello', 'again']));
  await worker.push(pushOf(entry));
  const { id } = (await chat.latest(1)).entries[0]!;
  assert.deepEqual(worker.messages.splice(0), [
    { kind: 'entry', group: group.name, log: 'chat', id, items: [utf8('hello'), utf8('again')], text: 'hello', from: cat.client.key, count: 2 },
  ]);

  const invalid = [byAdmin, byOwner, { ...entry, sender: keyBytes(ann.client.key) }, await ann.last(unlisted.append('x')), await cat.last(chat.append([]))];
  for (const f of invalid) assert.equal((await worker.push(pushOf(f))).title, 'Stored');
  await ann.client.expel(group, cat.client.key);
  await until(() => bob.group(group.name).members.length === 1);
  assert.deepEqual(await worker.push(bodyOf({ log: hex(entry.payload.subarray(0, 32)), frame: base64url(encodeFrame(entry)) })), {
    title: 'Stored', tag: 't', data: { sotto: 'click', url: `${scope}#all` },
  });
  assert.deepEqual([worker.messages, worker.hints.at(-1)], [[], { count: 2, claimedFrom: undefined, claimedGroup: group.name, claimedLog: 'chat' }]);
});

test('it recognizes a request to join only by a stored secret, and a refusal only by its request', async () => {
  const [{ client: ann, last }, { client: bob, worker }] = [await sender(), await subscriber()];
  const [anns, bobs] = [new Links(ann), new Links(bob)];
  await bob.connect();
  const [group, other] = [await bob.createGroup(), await ann.createGroup()];
  const [link, revoked] = [await bobs.create(group), await anns.create(other)];
  await anns.revoke(other, revoked.id);
  const [refusal, request] = [await last(bobs.join(revoked)), await last(anns.join(link, { name: 'Ann' }))];
  await bob.close();
  for (const f of [refusal, request]) await worker.push(pushOf(f));
  assert.deepEqual(worker.messages.splice(0), [
    { kind: 'joinRefusal', group: other.name, reason: 'revoked', from: ann.key, count: 2 }, { kind: 'joinRequest', group: group.name, name: 'Ann', from: ann.key, count: 2 },
  ]);
  const guessed = encodeLink({ ...decodeLink(link.url), group: `${bob.key}/${'0'.repeat(32)}` });
  assert.equal((await worker.push(pushOf(await last(anns.join(guessed))))).title, 'New message');
});

test('it shows a notification whatever fails', async (t) => {
  const logged = t.mock.method(console, 'error', () => undefined);
  const [{ client: ann, last }, { client: bob, storage, worker }] = [await sender(), await subscriber()];
  const body = pushOf(await last(ann.send(bob.key, 'hi')));
  await ann.close();
  for (const bad of ['', 'null', '{"notification":7}', bodyOf({ frame: '*', count: -1, from: {} }), bodyOf({ frame: 'AAAA' }), body.replace('"sotto":1', '"sotto":2'), { data: null }]) {
    assert.equal((await worker.push(bad)).title, 'New message');
  }
  assert.deepEqual(await worker.push({ notification: JSON.parse(body).notification }), { title: 'letter', body: 'hi', tag: 't', navigate: scope, data: { sotto: 'click', url: scope } });

  const broken = Object.assign(new Disk(), { get: () => Promise.reject(new Error('damaged')) });
  const failing = [
    () => fakeWorker(broken), () => fakeWorker(storage, { show: () => assert.fail() }), () => fakeWorker(storage, { show: () => ({ title: 'x', body: assert.fail as never }) }),
  ];
  for (const make of failing) assert.equal((await make().push(body)).title, 'New message');
  assert.equal(logged.mock.callCount(), failing.length);
  assert.equal((await fakeWorker(new Disk()).push(body)).title, 'New message');

  await bob.close();
  mock.timers.enable({ apis: ['setTimeout'] });
  t.after(() => mock.timers.reset());
  assert.equal((await fakeWorker(storage, { show: () => new Promise(() => mock.timers.tick(5000)) }).push(body)).title, 'New message');
});

test('a click tells and focuses an open page, or opens the URL', async () => {
  const worker = fakeWorker(new Disk(), { fallback: () => ({ url: '#chat' }) });
  const { data } = await worker.push('');
  const done: unknown[] = [];
  const page = (url: string) => ({ url, focus: async () => done.push(url), postMessage: (message: unknown) => done.push(message) });
  const click = (fields: object) => worker.fire('notificationclick', { notification: { ...fields, close: () => done.push('closed') } });
  worker.clients.pages = [page('https://app.example/blog/')];
  await click({ data: 'of the application' });
  await click({ data });
  assert.deepEqual([worker.clients.opened, done.splice(0)], [[`${scope}#chat`], ['closed']]);
  worker.clients.pages.push(page(scope));
  await click({ data });
  assert.deepEqual([worker.clients.opened.length, done], [1, ['closed', { sotto: 'click', url: `${scope}#chat` }, scope]]);
});
