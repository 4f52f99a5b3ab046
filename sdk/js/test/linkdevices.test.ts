// Invitation links on several devices of one identity (spec invitations.md, "Several devices").

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after, before, test } from 'node:test';
import { fromUTF8, hex, random, utf8 } from '../src/util/bytes.js';
import { openLog } from '../src/history/index.js';
import { type ClientOptions, Identity } from '../src/index.js';
import { encodeLinkLetter } from '../src/links/format.js';
import { type Link, type LinkOptions, Links, parseLink } from '../src/links/index.js';
import { decodeRecord, encodeRecord, mergeOffers, UnknownRecord } from '../src/links/record.js';
import type { Sender } from '../src/outbox/sender.js';
import { Type } from '../src/wire/frame.js';
import { goClient } from './gomember.js';
import { changingCapabilities, recorded } from './groupsetup.js';
import { collect, Disk } from './helpers.js';
import { buildPeer, closeClients, idleClient, next, type Relay, scratch, startRelay, until } from './relay.js';
import { bytes, root } from './vectors.js';

let relay: Relay;
before(async () => void (relay = await startRelay(['--data', scratch()])));
after(() => closeClients().then(() => relay.stop()));

async function device(given: Partial<ClientOptions> = {}, at = relay) {
  const options = { identity: await Identity.generate(), storage: new Disk(), ...given };
  const client = idleClient(at, options);
  const links = new Links(client);
  const errors = collect(client, 'error');
  await client.connect();
  return { client, links, options, errors };
}

type Device = Awaited<ReturnType<typeof device>>;

/** Starts another device of an identity, with an empty storage of its own. */
function another({ options: { identity } }: Device, given: Partial<ClientOptions> = {}, at = relay): Promise<Device> {
  return device({ identity, ...given }, at);
}

/** Returns 'joined', or the reason of the refusal. */
async function join(link: Link, at = relay): Promise<string> {
  const request = await (await device({}, at)).links.join(link, { name: 'Bob' });
  return request.wait().then(() => 'joined', (err) => err.reason);
}

/** Makes a hosted group, and a link to it. */
async function hostedLink({ client, links }: Device, options: LinkOptions = {}): Promise<Link> {
  const group = await client.createGroup();
  await (await openLog(client, group, 'chat')).append('hello');
  return links.create(group, options);
}

test('the record and its merging are those of the shared vector', () => {
  const v = JSON.parse(readFileSync(new URL('relay/client/internal/invite/testdata/record.json', root), 'utf8'));
  const [a, b] = [decodeRecord(bytes(v.a)), decodeRecord(bytes(v.b))];
  assert.equal(hex(encodeRecord(a, 40_000, v.now).data), v.a);
  for (const merged of [mergeOffers(a, b), mergeOffers(b, a)]) {
    assert.equal(hex(encodeRecord(merged, 40_000, v.now).data), v.merged);
    assert.equal(hex(encodeRecord(merged, 430, v.now).data), v.mergedIn430Bytes);
  }
  for (let size = 2; size < v.a.length / 2; size++) assert.throws(() => decodeRecord(bytes(v.a).slice(0, size)), UnknownRecord);
});

test('the laptop answers a link of the phone, which then knows that it is used up', async () => {
  let phone = await device();
  const link = await hostedLink(phone);
  await phone.client.close();
  const laptop = await another(phone);
  assert.equal(await join(link), 'joined');
  await laptop.client.close();
  phone = await device(phone.options);
  assert.deepEqual([await join(link), laptop.errors, phone.errors], ['used-up', [], []]);
});

test('two devices that approve at once give away one use', async () => {
  const phone = await device();
  const link = await hostedLink(phone, { approval: true });
  const laptop = await another(phone, { secondary: true });
  const asked = next((f) => phone.links.on('request', f), 2);
  const outcomes = Promise.all([join(link), join(link)]);
  await asked;
  const requests = await laptop.links.requests();
  const approvals = [phone, laptop].map(({ links, client }, i) => links.approve(client.group(link.group), requests[i]!.from));
  const results = await Promise.all(approvals.map((approval) => approval.then(() => 'joined', (err) => err.reason)));
  assert.deepEqual([new Set(results), new Set(await outcomes)], [new Set(['joined', 'used-up']), new Set(['joined', 'used-up'])]);
});

test('links that only the storage has work, and move into the record later', async () => {
  const withoutRecords = changingCapabilities((answer) => ({
    ...answer, features: answer.features.filter((name) => name !== 'records'), unavailable: { records: 'not today' },
  }));
  let phone = await device({ WebSocket: withoutRecords });
  const link = await hostedLink(phone, { uses: 2 });
  assert.equal(await join(link), 'joined');
  const status = async ({ links, client }: Device) => (await links.list(client.group(link.group))).map((s) => [s.used, s.shared]);
  assert.deepEqual(await status(phone), [[1, false]]);
  await phone.client.close();
  phone = await device({ identity: phone.options.identity, storage: phone.options.storage });
  await until(() => phone.client.recordTable.cached('links').length > 0);
  assert.deepEqual(await status(await another(phone, { secondary: true })), [[1, true]]);
});

test('a relay that has no room counts the uses of a shared link, and leaves new links to their device', async (t) => {
  const small = await startRelay(['--limit', 'record-bytes=2370']); // for the record of groups, and one link
  t.after(() => small.stop());
  const phone = await device({}, small);
  const shared = await hostedLink(phone, { uses: 2, name: 'n'.repeat(200) });
  await until(() => !phone.client.groupKeys.accepted.isBehind); // the record of groups takes its room in the background
  const own = await phone.links.create(phone.client.group(shared.group), { name: 'n'.repeat(255) });
  assert.deepEqual([await join(own, small), await join(own, small), await join(shared, small)], ['joined', 'used-up', 'joined']);
  await phone.client.close();
  const laptop = await another(phone, {}, small);
  assert.deepEqual((await laptop.links.list(laptop.client.group(shared.group))).map((s) => s.link.id), [shared.id]);
  assert.deepEqual([await join(shared, small), await join(shared, small)], ['joined', 'used-up']);
});

test('requests with unknown secrets share their lookups', async (t) => {
  const { WebSocket, sent } = recorded();
  const [ann, eve] = [await device({ WebSocket }), await device()];
  const { sender } = eve.client as unknown as { sender: Sender };
  const group = `${ann.client.key}/${hex(random(16))}`;
  const request = () => encodeLinkLetter({ kind: 'request', group, nonce: random(8), secret: random(16), name: '' });
  const ask = () => sender.send(ann.client.key, request(), { until: 'read' });
  const lookups = () => sent.filter((f) => f.type === Type.request && fromUTF8(f.payload)!.includes('list_records')).length;

  // The requests reach the book together, however long it takes to open them.
  const book = ann.links['book'];
  const held: (() => void)[] = [];
  const holding = t.mock.method(book, 'lookUp', () => new Promise<void>((resolve) => held.push(() => resolve(book.lookUp()))));
  const burst = Array.from({ length: 40 }, ask);
  await until(() => held.length === burst.length);
  holding.mock.restore();
  const start = Date.now();
  for (const release of held) release();
  await Promise.all(burst);
  assert.equal(lookups(), 1);

  await ask();
  assert.equal(lookups(), 2);
  assert.ok(Date.now() - start > 990, 'the second lookup came within a second'); // timers can fire slightly early
});

test('a Go device and a TypeScript device share records and links', async (t) => {
  const seed = random(32);
  const go = await goClient(t, await buildPeer(), relay, hex(seed));
  const { client, links } = await device({ identity: await Identity.fromSeed(seed), secondary: true });
  await client.records.update('notes', () => utf8('from TypeScript'));
  assert.equal(await go.call('record , and Go'), 'from TypeScript, and Go');
  assert.equal(fromUTF8((await client.records.read('notes'))!), 'from TypeScript, and Go');

  await go.run('create');
  const [used, revoked] = [parseLink(await go.run('link a')), parseLink(await go.run('link b'))];
  const group = client.group(used.group);
  await links.revoke(group, revoked.id);
  assert.deepEqual([await join(used), await join(revoked)], ['joined', 'revoked']);
  assert.equal(await go.run('links'), 'a used 1, open false; b used 0, open false');
  const listed = (await links.list(group)).find((s) => s.link.id === used.id)!;
  assert.deepEqual([listed.link.url, listed.used], [used.url, 1]);
});
