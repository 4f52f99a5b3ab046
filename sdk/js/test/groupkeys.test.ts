// Publications around a change of keys (spec groups.md, "Publications").

import assert from 'node:assert/strict';
import { after, before, mock, test } from 'node:test';
import { HeldPublications } from '../src/groups/held.js';
import { ValueKeeper } from '../src/groups/keeper.js';
import { type Group, Identity, type Publication, type SottoError } from '../src/index.js';
import { groupOf, withoutLetters } from './groupsetup.js';
import { collect, mockTime, pass } from './helpers.js';
import { closeClients, newClient, type Relay, scratch, startRelay, until } from './relay.js';

let relay: Relay;

before(async () => {
  relay = await startRelay(['--data', scratch()]);
});

after(async () => {
  await closeClients();
  await relay.stop();
});

test('members drop what a removed member publishes under an old key, and its clearing of a retained value', async () => {
  const deaf = withoutLetters();
  const { owner, group, members: [bob, eve] } = await groupOf(relay, {}, { WebSocket: deaf.WebSocket });
  const [ofBob, ofEve] = [bob!.groups[0]!, eve!.groups[0]!];
  deaf.start();
  await owner.expel(group, eve!.key);
  await until(() => ofBob.members.length === 1);
  const heard: string[] = [];
  const errors = collect(bob!, 'error');
  await bob!.subscribe('removed', (p) => heard.push(p.text), { group: ofBob });
  await bob!.join('removed', (p) => heard.push(p.text), { group: ofBob });
  await eve!.publish('removed', 'forged', { group: ofEve, retain: true });
  await eve!.publish('removed', '', { group: ofEve, retain: true });
  await (await eve!.join('removed', () => {}, { group: ofEve })).send('forged');
  await owner.publish('removed', '', { group, retain: true });
  await owner.publish('removed', 'last', { group });
  await until(() => heard.includes('last'));
  assert.deepEqual(heard, ['', 'last']);
  assert.deepEqual(errors.map((e) => (e as SottoError).code), ['denied', 'denied', 'denied']);
});

test('the author restores retained values that a removed member has replaced or cleared', async () => {
  const deaf = withoutLetters();
  const { owner, group, members: [bob, eve] } = await groupOf(relay, {}, { WebSocket: deaf.WebSocket });
  const seen: string[] = [];
  await owner.subscribe('kept/a', (p) => seen.push(p.text), { group });
  for (const topic of ['kept/a', 'kept/b']) await owner.publish(topic, topic, { group, retain: true });
  deaf.start();
  await owner.expel(group, eve!.key);
  await owner.capabilities();
  await until(() => bob!.groups[0]!.members.length === 1);
  await eve!.publish('kept/a', 'forged', { group: eve!.groups[0]!, retain: true });
  await eve!.publish('kept/b', '', { group: eve!.groups[0]!, retain: true });
  const heard = new Set<string>();
  await bob!.subscribe('kept/+', (p) => heard.add(p.text), { group: bob!.groups[0]! });
  await until(() => heard.size === 2 && seen.length >= 2);
  assert.deepEqual([heard, seen], [new Set(['kept/a', 'kept/b']), ['kept/a', 'kept/a']]);
});

test('a value is not restored once a member has replaced it, and only so many are kept', async (t) => {
  mock.timers.enable({ apis: ['setTimeout'] });
  t.after(() => mock.timers.reset());
  const [watched, restored] = [new Set<string>(), [] as string[]];
  const keeper = new ValueKeeper({
    knowsMembers: () => true, watch: (topic, on) => (on ? watched.add(topic) : watched.delete(topic)), restore: (topic) => restored.push(topic),
  });
  const group = { epoch: 2, has: (key: string) => key !== 'eve' } as unknown as Group;
  const [value, other] = [Uint8Array.of(1), Uint8Array.of(2)];
  keeper.record('large', new Uint8Array((64 << 10) + 1), group);
  for (let i = 0; i < 70; i++) keeper.record(String(i), value, group);
  assert.deepEqual([watched.size, watched.has('large')], [64, false]);
  const authors = [['me', 'eve', 'eve'], ['eve'], ['me', 'bob', 'eve'], ['me', 'eve', 'bob'], ['me', 'eve']];
  for (const [i, keys] of authors.entries()) for (const from of keys) keeper.see(String(i), from, from === 'me' ? value : other);
  keeper.record('4', new Uint8Array(0), group);
  mock.timers.tick(1000);
  keeper.end(group);
  assert.deepEqual([restored, watched.size], [['0'], 0]);
});

test('what arrives before its key is delivered in order when the key has come', async () => {
  const deaf = withoutLetters();
  const { owner, group, members: [bob] } = await groupOf(relay, { WebSocket: deaf.WebSocket });
  deaf.start();
  await owner.expel(group, relay.key);
  await owner.publish('late', 'retained', { group, retain: true });
  const heard: string[] = [];
  await bob!.subscribe('late', (p) => heard.push(p.text), { group: bob!.groups[0]! });
  await bob!.join('late', (p) => heard.push(p.text), { group: bob!.groups[0]! });
  await owner.publish('late', 'live', { group });
  await (await owner.join('late', () => {}, { group })).send('room');
  await bob!.capabilities();
  assert.deepEqual(heard, []);
  deaf.stop();
  await until(() => heard.length === 3);
  assert.deepEqual(heard, ['retained', 'live', 'room']);
});

test('what has waited for a key that was lost is a gap', async () => {
  const deaf = withoutLetters();
  const { owner, group, members: [bob] } = await groupOf(relay, { WebSocket: deaf.WebSocket });
  const gaps = collect(bob!, 'gap');
  await bob!.subscribe('lost', () => {}, { group: bob!.groups[0]! });
  deaf.start();
  await owner.expel(group, relay.key);
  await owner.publish('lost', 'x', { group });
  await until(() => deaf.held.length === 2); // the second one answers the member's request
  deaf.held.length = 0;
  deaf.stop();
  await owner.expel(group, relay.key);
  await until(() => bob!.groups[0]!.epoch === group.epoch && gaps.length > 0);
  assert.deepEqual(gaps, [{ topic: 'lost' }]);
});

test('publications that wait for a key are bounded, and are a gap if they do not fit or wait for long', async (t) => {
  mockTime();
  t.after(() => mock.timers.reset());
  let gaps = 0;
  const held = new HeldPublications<number>(() => gaps++);
  for (let i = 0; i < 257; i++) held.add(i, 2, 1);
  assert.equal(gaps, 1);
  held.add(-1, 3, (4 << 20) - 2);
  await pass(9);
  assert.equal(gaps, 2);
  await pass(30);
  assert.equal(gaps, 3);
  assert.deepEqual([held.take(1), held.take(2), held.take(3)], [[], [255, 256], [-1]]);
});

test('a key arrives behind more unread letters than the window holds, and no letter is lost', async () => {
  const identity = await Identity.generate();
  const { owner, group, members: [bob] } = await groupOf(relay, { identity, acceptUnsealed: true });
  const texts = Array.from({ length: 550 }, (_, i) => String(i));
  for (let i = 0; i < texts.length; i += 110) {
    const sender = await newClient(relay); // one alone would wait for the reader
    await Promise.all(texts.slice(i, i + 110).map((text) => sender.send(bob!.key, text, { protection: 'signed', until: 'stored' })));
  }
  await owner.expel(group, relay.key);
  await until(() => bob!.groups[0]!.epoch === group.epoch);
  const letters = collect(bob!, 'message');
  await until(() => letters.length === texts.length);
  assert.deepEqual(letters.map((l) => l.text), texts);

  await owner.send(bob!.key, 'acknowledged', { until: 'read' });
  await bob!.close();
  const again = collect(await newClient(relay, { identity }), 'message');
  await owner.send(bob!.key, 'last', { until: 'read' });
  assert.deepEqual(again.map((l) => l.text), ['last']);
});

test('a member that has missed a key is heard under blinded names, and gets the key again', async () => {
  const [deaf, alsoDeaf] = [withoutLetters(), withoutLetters()];
  const { owner, group, members: [bob, carol, eve] } = await groupOf(relay, { WebSocket: deaf.WebSocket }, {}, { WebSocket: alsoDeaf.WebSocket });
  const how = (c = owner) => ({ group: c.groups[0]!, names: 'blinded' }) as const;
  await bob!.publish('a/b', 'stale', { ...how(bob), retain: true });
  const heard: Publication[][] = [[], []];
  await owner.subscribe('a/b', (p) => heard[0]!.push(p), how());
  await until(() => heard[0]!.length === 1);
  heard[0]!.length = 0;
  deaf.start();
  alsoDeaf.start();
  await owner.expel(group, eve!.key);
  await until(() => deaf.held.length > 0 && carol!.groups[0]!.members.length === 2);
  deaf.held.length = 0;
  deaf.stop();
  await carol!.subscribe('a/b', (p) => heard[1]!.push(p), how(carol));
  await Promise.all([owner.capabilities(), carol!.capabilities()]);
  await eve!.publish('a/b', 'forged', how(eve));
  await bob!.publish('a/b', 'old key', how(bob));
  await until(() => bob!.groups[0]!.epoch === group.epoch);
  await bob!.publish('a/b', 'new key', how(bob));
  await until(() => heard.every((list) => list.at(-1)?.text === 'new key'));
  for (const list of heard) assert.deepEqual(list.map((p) => `${p.name} ${p.text}`), ['a/b old key', 'a/b new key']);
});

test('the names of older keys give way to other subscriptions', async (t) => {
  const small = await startRelay(['--data', scratch(), '--limit', 'brep-subscriptions=3']);
  t.after(() => small.stop());
  const owner = await newClient(small);
  const group = await owner.createGroup();
  const errors = collect(owner, 'error');
  const heard: string[] = [];
  for (const topic of ['a', 'b', 'c']) {
    await owner.subscribe(topic, (p) => heard.push(p.name), { group, names: 'flat' });
    await owner.expel(group, small.key);
  }
  await owner.capabilities();
  await owner.capabilities();
  for (const topic of ['a', 'b', 'c']) await owner.publish(topic, 'x', { group, names: 'flat' });
  await until(() => heard.length === 3);
  assert.deepEqual([heard, errors], [['a', 'b', 'c'], []]);
  await owner.close();
});
