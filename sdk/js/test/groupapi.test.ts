// Names of groups, decisions on invitations, sealed topics, and what a relay may get wrong about groups.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { concat, utf8 } from '../src/util/bytes.js';
import { GroupKey } from '../src/crypto/group.js';
import { withLogKeys } from '../src/crypto/logkeys.js';
import { HeldPublications } from '../src/groups/held.js';
import { openLog } from '../src/history/index.js';
import { Identity, MemoryStorage, parseGroupName, type SottoError } from '../src/index.js';
import { Type } from '../src/wire/frame.js';
import { agree, filtered, groupOf, viewOf } from './groupsetup.js';
import { collect, offlineGroups, takeKey } from './helpers.js';
import { closeClients, newClient, type Relay, scratch, startRelay, until } from './relay.js';

let relay: Relay;

before(async () => {
  relay = await startRelay(['--data', scratch()]);
});

after(async () => {
  await closeClients();
  await relay.stop();
});

test('a name leads to the same handle before and after the group has arrived', async () => {
  const [owner, bob] = [await newClient(relay), await newClient(relay, { acceptGroup: () => true })];
  const group = await owner.createGroup();
  assert.deepEqual([group.name, String(group)], [`${owner.key}/${group.id}`, group.name]);
  assert.deepEqual(parseGroupName(` ${group.name.toUpperCase()}\n`), { owner: owner.key, id: group.id });
  for (const [text, message] of [[group.id, /slash/], [`${group.name}/`, /slash/], [group.name.slice(1), /owner .* 64/], [`${group.name}0`, /id .* 32/]] as const) {
    assert.throws(() => bob.group(text), { code: 'malformed', message });
  }
  const [early, joined] = [bob.group(group.name), collect(bob, 'group')];
  assert.deepEqual([early.epoch, early.members, bob.groups], [0, [], []]);
  await assert.rejects(bob.topics(early).publish('t', 'x'), { code: 'unknown-key' });
  await owner.invite(group, bob.key);
  await until(() => joined.length > 0);
  for (const same of [joined[0], bob.groups[0], bob.group(group)]) assert.equal(same, early);
});

test('opening a log joins a group that the application has not accepted', async () => {
  const [owner, bob] = [await newClient(relay), await newClient(relay)];
  const [group, errors] = [await owner.createGroup(), collect(bob, 'error')];
  await (await openLog(owner, group, 'chat')).append('first');
  await owner.invite(group, bob.key);
  await until(() => errors.length > 0);
  const entries = (await openLog(bob, bob.group(group.name), 'chat')).read();
  assert.deepEqual((await entries[Symbol.asyncIterator]().next()).value?.texts, ['first']);
  assert.deepEqual(bob.groups.map(String), [group.name]);
});

test("a slow decision names the inviter, holds up nothing, and a refusal is not final", async () => {
  const { owner, group, members: [ann] } = await groupOf(relay, {});
  await owner.setAdmins(group, [ann!.key]);
  await agree(owner, ann!);
  const asked: { inviter: string; answer(accept: boolean): void }[] = [];
  const bob = await newClient(relay, { acceptGroup: (_, id, inviter) => id !== group.id || new Promise((answer) => asked.push({ inviter, answer })) });
  owner.disconnect();
  await ann!.invite(ann!.groups[0]!, bob.key);
  await until(() => asked.length === 1);
  await ann!.invite(await ann!.createGroup(), bob.key);
  await until(() => bob.groups.length === 1);
  const errors = collect(bob, 'error');
  asked[0]!.answer(false);
  await until(() => errors.length > 0);
  bob.disconnect();
  await until(() => !bob.connected);
  await bob.connect();
  await until(() => asked.length === 2);
  asked[1]!.answer(true);
  await until(() => bob.group(group).epoch === group.epoch);
  assert.deepEqual(asked.map((a) => a.inviter), [ann!.key, ann!.key]);
});

test('a decision that is made at once sees the groups that were accepted before', async () => {
  const storage = new MemoryStorage();
  const set = storage.set.bind(storage);
  storage.set = (...args) => new Promise((resolve) => setTimeout(resolve, 20)).then(() => set(...args));
  const groups = offlineGroups(await Identity.generate(), storage, { accept: (): boolean => groups.table.list().length < 2, onError: () => {} });
  await Promise.all(Array.from({ length: 5 }, () => takeKey(groups, '1'.repeat(64), GroupKey.generate().encode())));
  assert.equal(groups.table.list().length, 2);
});

test('at most 256 decisions are open, and 64 for one inviter', async () => {
  const [asked, errors] = [[] as string[], [] as SottoError[]];
  const groups = offlineGroups(await Identity.generate(), new MemoryStorage(), {
    accept: (_, __, inviter) => new Promise(() => asked.push(inviter)), onError: (err) => errors.push(err),
  });
  for (let i = 0; i < 270; i++) await takeKey(groups, String(Math.floor(i / 65)).repeat(64), GroupKey.generate().encode());
  assert.deepEqual([asked.length, asked.lastIndexOf(asked[0]!) + 1, errors.length], [256, 64, 14]);
  assert.match(errors[0]!.message, /too many calls of acceptGroup/);
});

test("a group's topics and rooms are sealed, whatever the options say", async () => {
  const { owner, group, members: [bob] } = await groupOf(relay, {});
  const [ofOwner, ofBob, eve] = [owner.topics(group, 'blinded'), bob!.topics(bob!.groups[0]!, 'blinded'), await newClient(relay)];
  const [heard, seen] = [[] as string[], [] as string[]];
  const careless = { clear: true, group: undefined, names: 'clear' } as object;
  await ofBob.subscribe('plans', (p) => heard.push(p.text), careless);
  await ofBob.join('den', (p) => heard.push(p.text), careless);
  await eve.subscribe('#', (p) => seen.push(p.name + p.text), { clear: true });
  await (await eve.join('den', (p) => seen.push(p.text), { clear: true })).send('not sealed');
  await ofOwner.publish('plans', 'secret plan', careless);
  await (await ofOwner.join('den', () => {}, careless)).send('secret word');
  await until(() => heard.length === 2 && seen.length === 2);
  assert.deepEqual(heard, ['secret plan', 'secret word']);
  assert.doesNotMatch(seen.join(), /plans|secret/);
  assert.throws(() => owner.topics(group, 'hidden' as 'flat'), { code: 'malformed' });
});

test('an invalid list or roster from the relay is an error, and changes nothing', async () => {
  let damaging = false;
  const WebSocket = filtered((f, pass) => {
    const text = Buffer.from(f.payload).toString();
    if (damaging && f.type === Type.response) return pass({ ...f, payload: utf8(text.replace('"used":true', '"used":1')) });
    pass(damaging && f.type === Type.logReply && f.payload.length > 500 ? { ...f, payload: f.payload.with(-1, f.payload.at(-1)! ^ 1) } : f);
  });
  const { owner, group, members: [bob] } = await groupOf(relay, { WebSocket });
  await viewOf(bob!);
  const [errors, mine] = [collect(bob!, 'error'), bob!.groups[0]!];
  bob!.disconnect();
  await until(() => !bob!.connected);
  await owner.invite(group, relay.key);
  damaging = true;
  await bob!.connect();
  await until(() => /invalid list of groups: row 1/.test(errors.join()) && /invalid roster/.test(errors.join()));
  await assert.rejects(openLog(bob!, mine, 'chat'), { code: 'malformed' });
  assert.deepEqual([bob!.groups, mine.epoch, mine.state!.roster!.keyBlock.length], [[mine], 1, 0]);
});

test('an epoch keeps four log keys, and only the current key displaces one', () => {
  const key = (n: number) => ({ epoch: 5, key: concat(new Uint8Array(31), Uint8Array.of(n)) });
  const numbers = (more: number[]) => withLogKeys([1, 2, 3].map(key), more.map(key)).map((k) => k.key[31]);
  assert.deepEqual([numbers([2]), numbers([4, 5, 6])], [[1, 2, 3], [1, 2, 3, 6]]);
  assert.deepEqual(withLogKeys([1, 2, 3, 4].map(key), [key(5)]), [1, 2, 3, 5].map(key));
});

test('publications that wait for a comparison keep their order, and are bounded', () => {
  let gaps = 0;
  const held = new HeldPublications<number>(() => gaps++);
  for (let i = 0; i <= 16_384; i++) held.pause(i, 1);
  const taken = held.take(0);
  assert.deepEqual([gaps, taken.length, taken[0], taken.at(-1)], [1, 16_384, 1, 16_384]);
});
