// Invitation links (spec invitations.md).

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after, before, test } from 'node:test';
import { inspect } from 'node:util';
import { type Bytes, hex, random, u32 } from '../src/util/bytes.js';
import { linkContent } from '../src/groups/letters.js';
import { openLog } from '../src/history/index.js';
import { type ClientOptions, Identity, parseGroupName, SottoError } from '../src/index.js';
import { decodeLink, decodeLinkLetter, encodeLink, encodeLinkLetter } from '../src/links/format.js';
import { type Link, type LinkEvents, Links, parseLink } from '../src/links/index.js';
import { Passes } from '../src/links/passes.js';
import { type Join, joinName } from '../src/links/rules.js';
import type { Sender } from '../src/outbox/sender.js';
import { type Frame, isQuiet, Type } from '../src/wire/frame.js';
import { goClient } from './gomember.js';
import { agree, filtered, recorded } from './groupsetup.js';
import { collect, Disk } from './helpers.js';
import { buildPeer, closeClients, idleClient, next, type Relay, scratch, startRelay, until } from './relay.js';
import { bytes, root } from './vectors.js';

let relay: Relay;
before(async () => void (relay = await startRelay(['--data', scratch()])));
after(() => closeClients().then(() => relay.stop()));

async function person(given: Partial<ClientOptions> = {}) {
  const options = { identity: await Identity.generate(), storage: new Disk(), ...given };
  const client = idleClient(relay, options);
  const links = new Links(client);
  const event = async <K extends keyof LinkEvents>(name: K) => (await next<LinkEvents[K]>((f) => links.on(name, f)))[0]!;
  const join = async (link: Link | string) => (await links.join(link, { name: 'Bob' })).wait();
  const errors = collect(client, 'error');
  await client.connect();
  return { client, key: client.key, links, options, event, join, errors };
}

test('the formats are those of the shared vector', () => {
  const v = JSON.parse(readFileSync(new URL('relay/client/internal/invite/testdata/vector.json', root), 'utf8'));
  const [group, nonce, secret] = [`${v.owner}/${v.group}`, bytes(v.nonce), bytes(v.secret)];
  const link = parseLink(`<${v.text.slice(0, 70)}\n ${v.text.slice(70)}>`);
  assert.deepEqual(link, {
    id: v.id, name: v.name, group, relay: v.relay, relayKey: v.relayKey, maker: v.maker, expires: new Date(v.expires * 1000),
    approval: true, readOnly: false,
  });
  assert.deepEqual([link.url, parseLink(v.text.split('=')[1]).url], [v.text, v.text]);
  assert.ok(!inspect(link).includes('#join'));
  for (const letter of [{ kind: 'request', group, nonce, secret, name: v.newcomer }, { kind: 'refusal', group, nonce, reason: 'expired' }] as const) {
    assert.deepEqual([hex(encodeLinkLetter(letter).data), decodeLinkLetter(bytes(v[letter.kind]))], [v[letter.kind], letter]);
  }
  assert.deepEqual(decodeLinkLetter(bytes(v.departure)), { kind: 'departure', group, from: v.earlier, to: v.later });
  assert.throws(() => parseLink(v.text.slice(0, -1)), /incomplete or damaged/);
  assert.throws(() => parseLink('https://relay.example/'), /lacks the part/);
});

test('neither side has to be online with the other, and a link has only its uses', async () => {
  let [ann, bob] = [await person({ url: `${relay.url}?access_token=secret` }), await person()];
  const link = await ann.links.create(await ann.client.createGroup());
  assert.deepEqual([link.relay, link.url.split('#')[0]], [relay.url, `${relay.url.replace('ws', 'http').replace(/\/$/, '')}/demo/`]);
  await ann.client.close();
  const waiting = assert.rejects((await bob.links.join(link.url, { name: 'Bob' })).wait(), { code: 'closed' });
  await bob.client.capabilities();
  await bob.client.close();
  await waiting;
  bob = await person(bob.options);
  assert.deepEqual((await bob.links.pending()).map((p) => [p.link.id, p.error]), [[link.id, undefined]]);
  await bob.client.close();

  // The request has come before the Links.
  const maker = idleClient(relay, ann.options);
  await maker.connect();
  await until(() => maker.groupKeys.hasSkipped);
  const links = new Links(maker);
  const [admitted] = await next<LinkEvents['admitted']>((f) => links.on('admitted', f));
  assert.deepEqual([admitted!.from, admitted!.name, admitted!.link], [bob.key, 'Bob', link.id]);
  await maker.close();
  bob = await person(bob.options);
  await until(() => bob.client.groups.length === 1);
  assert.deepEqual(await bob.links.pending(), []);

  ann = await person(ann.options);
  let cat = await person();
  const refused = cat.event('refused');
  await assert.rejects(cat.join(link), { reason: 'used-up' });
  assert.equal((await refused).error!.reason, 'used-up');
  await cat.client.close();
  cat = await person(cat.options);
  const [pending] = await cat.links.pending();
  await pending!.cancel();
  await assert.rejects(pending!.wait(), { code: 'cancelled' });
  assert.deepEqual([pending!.error!.reason, (await bob.join(link)).name], ['used-up', link.group]);
  const listed = (await ann.links.list(ann.client.groups[0]!)).map((s) => ({ ...s, admitted: s.admitted.map((r) => r.name) }));
  assert.deepEqual(listed, [{ link, uses: 1, used: 1, admitted: ['Bob'], status: 'used-up', shared: true }]);
  assert.deepEqual([ann, bob, cat].flatMap((p) => p.errors), []);
});

test('the key letter of a membership that has ended does not prevent joining', async () => {
  const ann = await person();
  const isSignal = (f: Frame) => f.type === Type.sealed && Buffer.from(f.id).toString('latin1').startsWith('grup');
  const WebSocket = filtered((f, pass) => isSignal(f) || pass(f)); // as if another device had read of the removal
  let bob = await person({ acceptGroup: () => true, WebSocket });
  const group = await ann.client.createGroup();
  await openLog(ann.client, group, 'notes');
  await bob.client.close();
  await ann.client.invite(group, bob.key);
  await ann.client.expel(ann.client.group(group.name), bob.key);
  const link = await ann.links.create(ann.client.group(group.name));
  await ann.client.shutdown();

  bob = await person(bob.options);
  await until(() => bob.client.group(group.name).epoch > 0);
  const request = await bob.links.join(link);
  assert.equal((await bob.links.pending()).length, 1);
  const owner = await person(ann.options);
  await request.wait();
  assert.ok(owner.client.group(group.name).members.includes(bob.key));
});

test('requests wait for approval, and can be declined or end with their link', async () => {
  const [ann, bob, cat, dan] = [await person(), await person(), await person(), await person()];
  const group = await ann.client.createGroup();
  const link = await ann.links.create(group, { approval: true, uses: 2, page: 'https://chat.example/?a' });
  const waits = [];
  for (const p of [bob, cat, dan]) {
    const asked = ann.event('request');
    waits.push(p.join(link).then((g) => g.name, (err) => err.reason));
    assert.equal((await asked).from, p.key);
  }
  assert.deepEqual((await ann.links.requests()).map((r) => r.from), [bob.key, cat.key, dan.key]);
  const joined = bob.event('joined');
  await ann.links.approve(group, bob.key);
  await ann.links.decline(group, cat.key);
  await assert.rejects(ann.links.approve(group, cat.key), { code: 'not-found' });
  await waits[1];
  await assert.rejects(cat.join(link), { reason: 'declined' });
  await ann.links.revoke(group, link.id);
  assert.deepEqual([await Promise.all(waits), (await joined).name], [[group.name, 'declined', 'revoked'], group.name]);
  assert.deepEqual([group.members, await ann.links.requests(group), (await ann.links.list(group))[0]!.link.url], [[bob.key], [], link.url]);
  await assert.rejects(bob.links.create(bob.client.groups[0]!), { code: 'denied' });
  for (const options of [{ uses: 0 }, { lifetime: -1 }, { name: 'é'.repeat(128) }, { page: '/#x' }, { relay: 'ftp://a' }]) {
    await assert.rejects(ann.links.create(group, options), { code: 'malformed' });
  }
});

test("a removal ends all admins' links, and a member's leaving does not", async () => {
  const [ann, bob, cat, dan, eve] = [await person(), await person(), await person(), await person(), await person()];
  const group = await ann.client.createGroup();
  const anns = await ann.links.create(group, { uses: 9 });
  await bob.join(anns);
  await ann.client.setAdmins(group, [bob.key]);
  await agree(ann.client, bob.client);
  const bobs = await bob.links.create(bob.client.groups[0]!, { uses: 9 });
  await cat.client.leaveGroup(await cat.join(bobs));
  await until(() => group.epoch > 1);
  await dan.join(anns);
  await eve.join(bobs);

  const { epoch } = group;
  await ann.client.expel(group, dan.key);
  await until(() => dan.client.groups.length === 0);
  for (const to of [ann.key, bob.key]) await eve.client.groupKeys.options.send(to, linkContent(3, group, u32(epoch), u32(group.epoch)), { quiet: true });
  await Promise.all([assert.rejects(dan.join(anns), { reason: 'revoked' }), assert.rejects(cat.join(bobs), { reason: 'revoked' })]);
  assert.equal((await ann.client.groupKeys.request(group, { op: 'add', keys: [dan.key], epoch })).err?.code, 'expired');
  await openLog(dan.client, await dan.join(await ann.links.create(group)), 'chat');
});

test('an admin’s links outlast the appointment and dismissal of others, but not its own dismissal', async () => {
  const [ann, bob, cat, dan, eve] = [await person(), await person(), await person(), await person(), await person()];
  const group = await ann.client.createGroup();
  const anns = await ann.links.create(group, { uses: 9 });
  for (const member of [bob, cat, dan]) await member.join(anns);
  await ann.client.setAdmins(group, [bob.key]);
  const bobs = await bob.links.create(bob.client.groups[0]!, { uses: 9 });
  for (const others of [[cat.key], [cat.key, dan.key], [dan.key]]) await ann.client.setAdmins(group, [bob.key, ...others]);
  await eve.join(bobs);

  await ann.client.setAdmins(group, []);
  await ann.client.setAdmins(group, [bob.key]);
  const fay = await person();
  await assert.rejects(fay.join(bobs), { reason: 'revoked', message: /link has ended/ });
  await fay.join(anns);
});

test('a request is repeated quietly, a wrong secret gets no answer, and only the maker can refuse', async () => {
  const [a, b] = [recorded(), recorded()];
  const [ann, cat] = [await person(a), await person()];
  let bob = await person(b);
  const group = await ann.client.createGroup();
  const link = await ann.links.create(group, { approval: true });
  const terms = decodeLink(link.url);
  await assert.rejects(cat.join(encodeLink({ ...terms, relayKey: ann.key })), { code: 'not-here' });
  await assert.rejects(cat.join(encodeLink({ ...terms, expires: new Date(1000) })), { reason: 'expired' });
  await cat.links.join(encodeLink({ ...terms, secret: random(16) }));
  await cat.client.send(ann.key, 'after the request'); // so that the request arrives before the next
  const asked = ann.event('request');
  await bob.links.join(link);
  assert.deepEqual([(await asked).from, a.sent.filter((f) => f.type === Type.sealed)], [bob.key, []]);

  const name = joinName(bob.key, group.name);
  const join = (await bob.options.storage.get(name)) as Join;
  for (const [from, nonce] of [[cat, join.nonce], [ann, random(8)]] as const) {
    await (from.client as unknown as { sender: Sender }).sender.send(bob.key, encodeLinkLetter({ kind: 'refusal', group: group.name, nonce, reason: 'full' }), { until: 'read' });
  }
  for (const text of ['again', 'and again']) {
    await bob.client.close();
    await bob.options.storage.set(name, { ...(await bob.options.storage.get(name) as Join), name: text, made: join.made - 60_000 });
    a.sent.length = 0;
    bob = await person(bob.options);
    await until(() => a.sent.some((f) => f.type === Type.ack && hex(f.payload).includes(hex(join.nonce))));
    assert.equal((await ann.links.requests())[0]!.name, text);
    await ann.client.capabilities();
  }
  assert.deepEqual(b.sent.filter((f) => f.type === Type.sealed).slice(0, 2).map((f) => isQuiet(f.id) && hex(f.id)), [false, `${hex(join.nonce)}007368687365616c`]);

  const brief = decodeLink((await ann.links.create(group, { lifetime: 1 })).url);
  await until(() => ann.client.groupKeys.login.now() > brief.expires.getTime() + 100);
  await assert.rejects(cat.join(encodeLink({ ...brief, expires: terms.expires })), { reason: 'expired' });
});

test('a member that keeps asking causes only a few rosters', async () => {
  const [ann, eve] = [await person(), await person()];
  const group = await ann.client.createGroup();
  await openLog(ann.client, group, 'chat'); // which hosts the roster
  const link = await ann.links.create(group);
  await eve.join(link);
  const { secret } = decodeLink(link.url);
  const rosters = new Set<string>();
  for (let i = 0; i < 8; i++) {
    const request = encodeLinkLetter({ kind: 'request', group: group.name, nonce: random(8), secret, name: '' });
    await (eve.client as unknown as { sender: Sender }).sender.send(ann.key, request, { until: 'read' });
    rosters.add(hex(ann.client.groupKeys.table.get(parseGroupName(group.name))!.state.roster!.id));
  }
  assert.equal(rosters.size, 4);
});

test('a late repeat of an answered request changes no hosted roster', async (t) => {
  const [ann, bob] = [await person(), await person()];
  const group = await ann.client.createGroup();
  await openLog(ann.client, group, 'chat'); // which hosts the roster
  const link = await ann.links.create(group);
  const joined = await bob.join(link);
  const { secret } = decodeLink(link.url);
  const { login, table } = ann.client.groupKeys;
  const state = () => table.get(parseGroupName(group.name))!.state;
  const changesRoster = async (nonce: Bytes) => {
    const rosterID = hex(state().roster!.id);
    const request = encodeLinkLetter({ kind: 'request', group: group.name, nonce, secret, name: '' });
    await (bob.client as unknown as { sender: Sender }).sender.send(ann.key, request, { until: 'read' });
    return hex(state().roster!.id) !== rosterID;
  };
  const nonce = random(8);
  assert.ok(await changesRoster(nonce));
  t.mock.method(login, 'now', () => Date.now() + 60_000);
  const addGuest = t.mock.method(Passes.prototype, 'addGuest');
  assert.ok(!(await changesRoster(nonce)), 'while the key is listed');
  assert.equal(addGuest.mock.callCount(), 1);

  await bob.client.leaveGroup(joined);
  await until(() => state().members.length === 0);
  assert.ok(!(await changesRoster(nonce)), 'after it has left');
  assert.equal(addGuest.mock.callCount(), 1);
  assert.ok(await changesRoster(random(8)), 'a new nonce is a new request');
});

test('failed attempts to add a key do not use up its link', async (t) => {
  const [ann, bob] = [await person({ retryTimeout: 0 }), await person()];
  const group = await ann.client.createGroup();
  const link = await ann.links.create(group);
  const { groupKeys } = ann.client;
  const request = groupKeys.request.bind(groupKeys);
  const failing = t.mock.method(groupKeys, 'request', (...args: Parameters<typeof request>) => (args[1].op === 'add' ? Promise.reject(new Error('the disk is full')) : request(...args)));
  for (let i = 1; i <= 5; i++) {
    await bob.links.join(link);
    await until(() => ann.errors.length === i);
  }
  failing.mock.restore();
  assert.equal((await bob.join(link)).name, group.name);
});

test('Go and TypeScript admit and refuse each other, and believe a departure', async (t) => {
  const program = await buildPeer();
  const [go, go2, ann, bob, cat] = [await goClient(t, program, relay), await goClient(t, program, relay), await person(), await person(), await person()];
  await go.run('create');
  const link = parseLink(await go.run('link Café'));
  const group = await ann.join(link);
  assert.deepEqual([link.name, parseGroupName(link.group).owner], ['Café', go.key]);
  await assert.rejects(bob.join(link), { reason: 'used-up' });
  await go.run(`admin ${ann.key}`);
  await until(() => group.admins.length === 1);

  const [anns, revoked, gos] = [await ann.links.create(group, { uses: 2 }), await ann.links.create(group), await go.run('link x')];
  await ann.links.revoke(group, revoked.id);
  await assert.rejects(go2.run(`join ${revoked.url}`), /was revoked/);
  const admitted = ann.event('admitted');
  await go2.run(`join ${anns.url}`);
  assert.equal((await admitted).name, 'Zoë');
  // Whichever of the two removes the leaving member has to tell the other.
  await go2.run('leave');
  await until(() => group.epoch > 1);
  await bob.join(anns);
  await cat.join(gos);
});

test('an admission that was interrupted is reported when it is finished', async (t) => {
  const [ann, bob] = [await person(), await person()];
  const link = await ann.links.create(await ann.client.createGroup());
  const { groupKeys } = ann.client;
  const request = groupKeys.request.bind(groupKeys);
  t.mock.method(groupKeys, 'request', async (...args: Parameters<typeof request>) => {
    const done = await request(...args);
    if (args[1].op === 'add') throw new SottoError('closed', 'the page was closed');
    return done;
  });
  await bob.join(link);
  await ann.client.close();
  const again = idleClient(relay, ann.options);
  const admitted = next<LinkEvents['admitted']>((f) => new Links(again).on('admitted', f));
  await again.connect();
  assert.equal((await admitted)[0].from, bob.key);
});
