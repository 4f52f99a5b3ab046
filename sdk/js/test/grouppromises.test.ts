// The promises of groups (spec groups.md, "Rules"), through the public API and with the Go relay.

import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { setTimeout as wait } from 'node:timers/promises';
import { openLog } from '../src/history/index.js';
import { type ClientOptions, Identity } from '../src/index.js';
import { Type } from '../src/wire/frame.js';
import { filtered, withoutLetters } from './groupsetup.js';
import { collect, Disk } from './helpers.js';
import { type Person, World } from './historykit.js';
import { scratch, until } from './relay.js';

const keysOf = (...people: Person[]) => new Set(people.map((p) => p.client.key));
const lists = (p: Person, ...members: Person[]) => p.group.members.length === members.length && p.group.members.every((m) => keysOf(...members).has(m));

async function stranger(w: World, options: Partial<ClientOptions> = {}): Promise<Person> {
  return w.person({ identity: await Identity.generate(), storage: new Disk(), ...options });
}

/** Adds a member whose client has these options. */
async function member(w: World, options: Partial<ClientOptions>): Promise<Person> {
  const p = await stranger(w, options);
  await w.ann.client.invite(w.ann.group, p.client.key);
  await until(() => p.client.groups[0]?.members.includes(p.client.key) === true);
  p.group = p.client.groups[0]!;
  return p;
}

/** Makes bob an admin. The owner is ann. */
async function appoint({ ann, bob }: World, ...others: Person[]): Promise<void> {
  await ann.client.setAdmins(ann.group, [bob.client.key]);
  await until(() => [bob, ...others].every((p) => p.group.admins.length === 1));
  for (const p of [bob, ...others]) await openLog(p.client, p.group, 'chat');
}

function shiftClock(t: TestContext, ms: number): () => void {
  const { now } = Date;
  const shifted = t.mock.method(Date, 'now', () => now() + ms);
  return () => shifted.mock.restore();
}

/** The owner removes eve while she and the admin are offline. The relay restarts empty, and those two return first. */
async function removalAndEmptyRelay(t: TestContext) {
  const w = await World.start(t);
  const [{ ann, bob }, eve, carol] = [w, await w.member(), await w.member()];
  await appoint(w, eve, carol);
  for (const p of [bob, eve, carol]) p.client.disconnect();
  await ann.client.expel(ann.group, eve.client.key);
  await ann.client.send(eve.client.key, 'behind the removal', { until: 'stored' });
  ann.client.disconnect();
  await w.restart(scratch());
  await Promise.all([bob.client.connect(), eve.client.connect()]);
  return { w, ann, bob, eve, carol };
}

/** Checks that what the owner publishes now reaches one member, and that the other one cannot read it. */
async function onlyReader({ ann }: World, reader: Person, removed: Person): Promise<void> {
  const heard: string[] = [];
  await reader.client.subscribe('t', () => heard.push('reader'), { group: reader.group });
  await removed.client.subscribe('t', () => heard.push('removed'), { group: removed.group }).catch(() => undefined);
  await ann.client.publish('t', 'secret', { group: ann.group });
  await until(() => heard.includes('reader'));
  await removed.client.capabilities();
  assert.deepEqual(heard, ['reader']);
}

test('a removed member gets no key although an admin has added somebody at an emptied relay', async (t) => {
  const { w, ann, bob, eve, carol } = await removalAndEmptyRelay(t);
  const [dave, epochs] = [await stranger(w), [] as number[]];
  eve.client.on('group', (group) => epochs.push(group.epoch));
  await bob.client.invite(bob.group, dave.client.key);
  await ann.client.connect();
  await until(() => [ann, bob].every((p) => lists(p, bob, carol, dave)) && ann.group.epoch === bob.group.epoch);
  await onlyReader(w, bob, eve);
  assert.deepEqual(epochs, []);
});

test('a removal holds although an admin has removed somebody else at an emptied relay', async (t) => {
  const { w, ann, bob, eve, carol } = await removalAndEmptyRelay(t);
  await until(() => Date.now() / 1000 >= ann.group.epoch + 1);
  await bob.client.expel(bob.group, carol.client.key);
  await ann.client.connect();
  await until(() => [ann, bob].every((p) => lists(p, bob)) && ann.group.epoch === bob.group.epoch);
  await onlyReader(w, bob, eve);
});

test('the owner removes an admin that changes the roster faster than the owner can answer', async (t) => {
  const w = await World.start(t);
  const { ann, bob } = w;
  await appoint(w);
  await ann.client.close();
  const far = await w.person({ ...ann.options, WebSocket: filtered((f, pass) => setTimeout(() => pass(f), 30)) });
  const [pawn, fight] = [(await Identity.generate()).key, new AbortController()];
  t.after(() => fight.abort());
  void (async () => {
    while (!fight.signal.aborted) await Promise.all([bob.client.invite(bob.group, pawn), wait(10)]);
  })().catch(() => undefined);
  await until(() => far.group.members.includes(pawn));
  await far.client.expel(far.group, bob.client.key);
  await until(() => bob.client.groups.length === 0);
  assert.deepEqual([far.group.members, far.group.admins], [[pawn], []]);
});

test('a member that was offline during a removal drops what the removed member has retained since', async (t) => {
  const w = await World.start(t);
  const [{ ann, bob }, deaf] = [w, withoutLetters()];
  const eve = await member(w, { WebSocket: deaf.WebSocket });
  await appoint(w, eve);
  const heard: string[] = [];
  await bob.client.subscribe('t', (p) => heard.push(p.text), { group: bob.group });
  bob.client.disconnect();
  deaf.start();
  await ann.client.expel(ann.group, eve.client.key);
  await eve.client.publish('t', 'forged', { group: eve.group, retain: true });
  await bob.client.connect();
  await bob.client.capabilities();
  await ann.client.publish('t', 'last', { group: ann.group });
  await until(() => heard.includes('last'));
  assert.deepEqual(heard, ['last']);
});

test('an owner that has only its identity gets the group back, with its history', async (t) => {
  const w = await World.start(t);
  const { ann, bob } = w;
  await (await openLog(ann.client, ann.group, 'chat')).append('first');
  await ann.client.expel(ann.group, w.relay.key);
  await until(() => bob.group.epoch === ann.group.epoch);
  await openLog(bob.client, bob.group, 'chat');
  await ann.client.close();
  const { client } = await w.person({ identity: ann.options.identity, storage: new Disk(), acceptGroup: () => false });
  await until(() => client.groups[0]?.epoch === bob.group.epoch);
  for await (const entry of (await openLog(client, client.groups[0]!, 'chat')).read()) {
    assert.deepEqual(entry.texts, ['first']);
    break;
  }
  await client.expel(client.groups[0]!, bob.client.key);
  await until(() => bob.client.groups.length === 0);
});

test('somebody whose invitation to a hosted group was lost gets the group at the next login', async (t) => {
  const w = await World.start(t);
  await appoint(w);
  const dave = await stranger(w, { WebSocket: filtered((f, pass) => f.type === Type.sealed || pass(f)) });
  dave.client.disconnect();
  await w.ann.client.invite(w.ann.group, dave.client.key);
  await dave.client.connect();
  await until(() => dave.client.groups[0]?.epoch === w.ann.group.epoch);
});

test('the owner repeats an invitation to an unhosted group that was lost', async (t) => {
  const w = await World.start(t);
  const [{ ann }, dave] = [w, await stranger(w)];
  dave.client.disconnect();
  await ann.client.invite(ann.group, dave.client.key);
  await ann.client.send(dave.client.key, 'behind the invitation', { until: 'stored' });
  await ann.client.close();
  await w.restart(scratch());
  shiftClock(t, 90_000);
  await Promise.all([dave.client.connect(), w.person(ann.options)]);
  await until(() => dave.client.groups.length === 1);
});

for (const hosted of [false, true]) {
  test(`somebody who leaves ${hosted ? 'a hosted' : 'an unhosted'} group and is invited again at once gets it back`, async (t) => {
    const w = await World.start(t);
    const [{ bob }, deaf] = [w, withoutLetters()];
    if (hosted) await openLog(w.ann.client, w.ann.group, 'chat');
    await w.ann.client.close();
    const ann = await w.person({ ...w.ann.options, WebSocket: deaf.WebSocket });
    deaf.start();
    await bob.client.leaveGroup(bob.group);
    await until(() => deaf.held.length > 0);
    await ann.client.invite(ann.group, bob.client.key);
    deaf.stop();
    await until(() => bob.client.groups[0]?.epoch === ann.group.epoch);
    assert.deepEqual(ann.group.members, [bob.client.key]);
  });
}

test('a group gets a log after a removal under a clock that was a year ahead', async (t) => {
  const { ann, bob, relay } = await World.start(t);
  const correct = shiftClock(t, 365 * 24 * 3600_000);
  await ann.client.expel(ann.group, relay.key);
  correct();
  await (await openLog(ann.client, ann.group, 'chat')).append('x');
  await (await openLog(bob.client, bob.group, 'chat')).append('y');
});

test('a member of a group of 250 downloads at most 30 KB for one change', async (t) => {
  const w = await World.start(t);
  const { ann, bob } = w;
  const [last, ...others] = await Promise.all(Array.from({ length: 249 }, async () => (await Identity.generate()).key));
  await ann.client.invite(ann.group, others);
  await openLog(ann.client, ann.group, 'chat');
  const log = await openLog(bob.client, bob.group, 'chat');
  collect(bob.client, 'message');
  let bytes = 0;
  bob.tamper = (frame) => ((bytes += frame.length), frame);
  for (const [change, count] of [['invite', 250], ['expel', 249]] as const) {
    await ann.client.send(bob.client.key, 'behind the last change', { until: 'read' });
    bytes = 0;
    await ann.client[change](ann.group, last!);
    await until(() => bob.group.members.length === count && bob.group.epoch === ann.group.epoch);
    await log.append('x');
    assert.ok(bytes <= 30_000, `${bytes} bytes for ${change}`);
  }
});

test('a reader in a large group outlasts an emptied relay, and ends when it leaves', async (t) => {
  const w = await World.start(t);
  const { ann, bob } = w;
  const chat = await openLog(ann.client, ann.group, 'chat');
  await ann.client.invite(ann.group, await Promise.all(Array.from({ length: 10 }, async () => (await Identity.generate()).key)));
  await until(() => bob.group.members.length === 11);
  const entries = (await openLog(bob.client, bob.group, 'chat')).read();
  await entries.next();
  const next = entries.next();
  ann.client.disconnect();
  await w.restart(scratch());
  await bob.client.connect(); // he has no key block with which to restore the roster
  await bob.client.capabilities();
  await ann.client.connect();
  await chat.append('hello');
  let entry = (await next).value;
  while (entry?.items.length === 0) entry = (await entries.next()).value;
  assert.deepEqual(entry?.texts, ['hello']);

  ann.client.disconnect(); // so that the relay's roster stays
  const ended = assert.rejects(async () => {
    for await (const e of entries) assert.deepEqual(e.items, []);
  }, { code: 'not-in-room' });
  await bob.client.leaveGroup(bob.group);
  await ended;
});
