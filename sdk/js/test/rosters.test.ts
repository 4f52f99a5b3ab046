// Rosters, admins, leaving and removal with the Go relay, and what happens when somebody fails (spec groups.md).

import assert from 'node:assert/strict';
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test, type TestContext } from 'node:test';
import { type Bytes, concat, hex, u32, u64 } from '../src/util/bytes.js';
import { ContentType } from '../src/crypto/content.js';
import { groupAddress, signRoster } from '../src/crypto/roster.js';
import { encodeLetter } from '../src/groups/letters.js';
import type { SignalKind } from '../src/groups/machine/events.js';
import { latest } from '../src/groups/machine/state.js';
import { type Client, type ClientOptions, type Group, Identity, loadOrCreateIdentity, MemoryStorage, type SottoError } from '../src/index.js';
import { FileStorage } from '../src/node/index.js';
import { encodeFrame, newFrame, Type } from '../src/wire/frame.js';
import { addMembers, agree, filtered, groupOf, logKeyOf, viewOf, withoutLastingCards, withoutLetters } from './groupsetup.js';
import { collect, Disk, offlineGroups, turn } from './helpers.js';
import { closeClients, freePort, idleClient, newClient, type Relay, scratch, startRelay, until } from './relay.js';

let relay: Relay;

before(async () => {
  relay = await startRelay(['--data', scratch()]);
});

after(async () => {
  await closeClients();
  await relay.stop();
});

const stranger = async () => (await Identity.generate()).key;
const own = async (): Promise<Pick<ClientOptions, 'identity'> & { storage: Disk }> => ({ identity: await Identity.generate(), storage: new Disk() });

async function backup(storage: MemoryStorage): Promise<Disk> {
  const copy = new Disk();
  for (const [name, value] of await storage.list('')) await copy.set(name, value);
  return copy;
}

/** Sends a signal as a modified client would, and waits until it has been handled. */
async function forge(from: Client, to: Client, kind: SignalKind, group: Group, epoch: number): Promise<void> {
  const { content, id } = encodeLetter({ kind, peer: to.key, epoch }, group.owner, await groupAddress(group.owner, group.id));
  await from['sender'].send(to.key, content, { until: 'read' }, { id: Promise.resolve(id!) });
}

/** Returns the roster that the relay shows a client. */
async function rosterAtRelay(client: Client, group: Group) {
  const [address, { rosters }] = [await groupAddress(group.owner, group.id), client['groupKeys']['drivers']['around']];
  const fetch = { type: 'fetch' as const, whole: true, joined: true, candidates: [], adding: [], invitation: false };
  return (await client.logPort.retry((link) => rosters.fetch(link, address, fetch))).roster;
}

/** Returns a group whose first member is an admin. */
async function withAdmin(at: Relay, ...options: Partial<ClientOptions>[]) {
  const made = await groupOf(at, ...options);
  await made.owner.setAdmins(made.group, [made.members[0]!.key]);
  await agree(made.owner, ...made.members);
  return made;
}

test('members learn the roster, the removed one is told, and the relay learns nothing', async () => {
  const { owner, group, members: [bob, eve] } = await groupOf(relay, {}, {});
  const [ofBob, ofEve] = [bob!.groups[0]!, eve!.groups[0]!];
  const [changes, removals, errors] = [collect(bob!, 'groupMembers'), collect(eve!, 'groupRemoved'), collect(eve!, 'error')];
  await eve!.subscribe('t', () => {}, { group: ofEve });
  const room = await eve!.join('r', () => {}, { group: ofEve });
  await assert.rejects(bob!.invite(ofBob, await stranger()), { code: 'denied' });
  await assert.rejects(bob!.expel(ofBob, eve!.key), { code: 'denied' });
  await owner.expel(group, eve!.key);
  await until(() => changes.length + removals.length === 2);
  assert.deepEqual([changes, ofBob.members, removals, eve!.groups], [[ofBob], [bob!.key], [ofEve], []]);
  assert.deepEqual(errors.map((e) => (e as SottoError).code), ['not-in-room', 'not-in-room']);
  const how = { group: ofEve };
  for (const call of [() => room.send('x'), () => eve!.publish('t', 'x', how), () => eve!.subscribe('t', () => {}, how), () => eve!.join('r', () => {}, how)]) {
    await assert.rejects(call, { code: 'not-in-room' });
  }
  assert.equal(await rosterAtRelay(owner, group), undefined);

  await owner.invite(group, eve!.key);
  await agree(owner, bob!, eve!);
});

test('an admin invites and removes while the owner is away, but cannot touch other admins', async () => {
  const { owner, group, members: [ann, bob, eve] } = await withAdmin(relay, {}, {}, {});
  await assert.rejects(owner.setAdmins(group, [await stranger()]), { code: 'not-found' });
  await owner.setAdmins(group, [ann!.key, bob!.key]);
  const first = await logKeyOf(owner, 1);
  owner.disconnect();
  const ofAnn = ann!.groups[0]!;
  await ann!.expel(ofAnn, eve!.key);
  await until(() => eve!.groups.length === 0);
  const [dave] = await addMembers(relay, ann!, {});
  await agree(ann!, bob!, dave!);
  assert.equal(await logKeyOf(dave!, 1), first);
  for (const key of [owner.key, bob!.key]) await assert.rejects(ann!.expel(ofAnn, key), { code: 'denied' });
  await assert.rejects(ann!.setAdmins(ofAnn, []), { code: 'denied' });
  const refuser = await newClient(relay);
  const errors = collect(refuser, 'error');
  await ann!.invite(ofAnn, refuser.key);
  await until(() => errors.length > 0);
  assert.deepEqual([(errors[0] as SottoError).code, refuser.groups], ['denied', []]);

  await owner.connect();
  await owner.expel(group, bob!.key);
  await agree(owner, ann!, dave!);
  assert.deepEqual([group.admins, group.members.length], [[ann!.key], 3]);
  await owner.setAdmins(group, []);
  await assert.rejects(ann!.invite(ofAnn, eve!.key), { code: 'denied' });
});

test('a member that was offline learns of a new admin before it reads the removal by that admin', async () => {
  const { owner, group, members: [ann, eve] } = await groupOf(relay, {}, {});
  eve!.disconnect();
  await until(() => !eve!.connected);
  await owner.invite(group, relay.key);
  await owner.setAdmins(group, [ann!.key]);
  await owner.send(eve!.key, 'behind the roster', { until: 'stored' });
  owner.disconnect();
  await ann!.expel(ann!.groups[0]!, eve!.key);
  await ann!.send(eve!.key, 'behind the removal', { until: 'stored' });
  await eve!.connect();
  await until(() => eve!.groups.length === 0);
});

test('a member leaves, an admin removes it, and only a new invitation brings it back', async () => {
  const { owner, group, members: [ann, bob] } = await withAdmin(relay, {}, {});
  await assert.rejects(owner.leaveGroup(group), { code: 'denied' });
  owner.disconnect();
  const [ofAnn, removals] = [ann!.groups[0]!, collect(bob!, 'groupRemoved')];
  await bob!.leaveGroup(bob!.groups[0]!);
  assert.deepEqual([bob!.groups, removals.length], [[], 1]);
  await until(() => ofAnn.members.length === 1 && ofAnn.epoch > 1);
  await ann!.invite(ofAnn, bob!.key);
  await owner.connect(); // and finds the outdated request to leave
  await forge(bob!, owner, 'leaveSignal', group, 1);
  await agree(owner, ann!, bob!);
  await ann!.leaveGroup(ofAnn);
  await until(() => group.admins.length === 0);
  assert.deepEqual([group.members, ann!.groups], [[bob!.key], []]);
});

test('the owner can leave once it has removed everybody', async () => {
  const options = await own();
  const owner = await newClient(relay, options);
  const [group, removals] = [await owner.createGroup(), collect(owner, 'groupRemoved')];
  const [bob] = await addMembers(relay, owner, {});
  await viewOf(owner);
  await assert.rejects(owner.leaveGroup(group), { code: 'denied', message: /remove them first/ });
  await owner.expel(group, bob!.key);
  await owner.leaveGroup(group);
  await until(() => bob!.groups.length === 0);
  await owner.close();
  assert.deepEqual([removals, (await newClient(relay, options)).groups], [[group], []]);
});

test('signals from those who may not send them have no effect', async () => {
  const { owner, group, members: [ann, bob, carol] } = await withAdmin(relay, {}, {}, {});
  await owner.setAdmins(group, [ann!.key, carol!.key]);
  await agree(owner, ann!, bob!, carol!);
  const eve = await newClient(relay);
  for (const [from, to, epoch] of [[eve, bob, 2], [bob, ann, 2], [ann, carol, 2], [ann, owner, 2], [owner, bob, 1]] as const) {
    await forge(from!, to!, 'removedSignal', group, epoch);
  }
  for (const signal of ['askSignal', 'leaveSignal', 'hostSignal', 'changedSignal', 'needKeySignal'] as const) await forge(eve, owner, signal, group, 1);
  await forge(bob!, eve, 'changedSignal', group, 1);
  await agree(owner, ann!, bob!, carol!);
  assert.deepEqual([group.epoch, group.members.length, eve.groups], [1, 3, []]);
});

test('a roster is refused if its epoch is far ahead, or it does not come from the owner', async () => {
  const { owner, group, members: [bob, eve] } = await groupOf(relay, {}, {});
  const errors = collect(bob!, 'error');
  for (const [from, epoch] of [[owner, 2 ** 32 - 1], [eve!, 1]] as const) {
    const roster = await signRoster(owner.logPort.identity, { ...group.state!.roster!, serial: 9, epoch, relay: relay.key, members: new Map([[bob!.key, 1]]) });
    await from['sender'].send(bob!.key, { type: ContentType.roster, data: concat(latest(group.state)!.encode(), roster.encoded) }, { until: 'read' });
  }
  assert.match(errors.join('\n'), /more than a day ahead.*\n.*not come from the group's owner/);
  assert.equal(bob!.groups[0]!.members.length, 2);
});

test('a member that opens a log has the owner host the roster, and a secondary client changes it', async () => {
  const options = await own();
  const owner = await newClient(relay, options);
  const group = await owner.createGroup();
  const [bob, eve] = await addMembers(relay, owner, {}, {});
  const view = await viewOf(bob!);
  assert.deepEqual([view.epoch, ...[owner, eve!, relay].map(({ key }) => view.canWrite(key))], [1, true, true, false]);
  assert.equal(await viewOf(bob!), await viewOf(bob!));
  const tab = await newClient(relay, { ...options, secondary: true });
  await tab.expel(tab.groups[0]!, eve!.key);
  await agree(tab, bob!);
  const seen = tab.groups[0]!.state!.roster!.id;
  assert.equal((await owner.logPort.retry((link) => owner.logPort.view(link, group, seen))).canWrite(eve!.key), false);
  assert.equal(await logKeyOf(bob!, group.epoch), await logKeyOf(owner, group.epoch));
});

test('two admins change the roster at once, and both changes hold', async () => {
  const { owner, group, members: [ann, bob, eve, mallory] } = await withAdmin(relay, {}, {}, {}, {});
  const added = [await stranger(), await stranger()];
  const ofAnn = ann!.groups[0]!;
  await Promise.all([owner.expel(group, eve!.key), ann!.expel(ofAnn, mallory!.key), owner.invite(group, added[0]!), ann!.invite(ofAnn, added[1]!)]);
  await agree(owner, ann!, bob!);
  assert.deepEqual(new Set(group.members), new Set([ann!.key, bob!.key, ...added]));
});

test('logs have a key at every moment of a removal', async () => {
  const { owner, group } = await withAdmin(relay, {});
  const removal = owner.expel(group, relay.key);
  while ((await owner.logPort.retry((link) => owner.logPort.view(link, group))).epoch === 1) await turn();
  await removal;
});

test("logs get the newest roster although a letter overtakes the relay's reply", async () => {
  let held: (() => void)[] | undefined;
  const WebSocket = filtered((f, pass) => (held && f.type === Type.logReply ? held.push(() => pass(f)) : pass(f)));
  const { owner, group, members: [, bob] } = await withAdmin(relay, {}, { WebSocket });
  await viewOf(bob!);
  const replies: typeof held = (held = []);
  await owner.expel(group, relay.key);
  await until(() => replies.length > 0);
  const view = viewOf(bob!);
  await owner.expel(group, relay.key);
  await until(() => bob!.groups[0]!.epoch === group.epoch);
  held = undefined;
  for (const pass of replies) pass();
  assert.equal((await view).epoch, group.epoch);
});

test('a member returns after two removals without any letter, while the owner is away', async () => {
  const deaf = withoutLetters();
  const { owner, group, members: [, bob] } = await withAdmin(relay, {}, { WebSocket: deaf.WebSocket });
  bob!.disconnect();
  deaf.start();
  await owner.expel(group, relay.key);
  const between = group.epoch;
  await owner.expel(group, relay.key);
  const keys = [await logKeyOf(owner, between), await logKeyOf(owner, group.epoch)];
  owner.disconnect();
  await bob!.connect();
  await until(() => bob!.groups[0]!.epoch === group.epoch);
  assert.deepEqual([await logKeyOf(bob!, between), await logKeyOf(bob!, group.epoch)], keys);
});

for (const hosted of [false, true]) {
  test(`an owner that is restored to a backup from ${hosted ? 'after' : 'before'} hosting continues the relay's roster`, async () => {
    const options = await own();
    const first = await newClient(relay, options);
    const group = await first.createGroup();
    const [bob, eve, mallory] = await addMembers(relay, first, {}, {}, {});
    if (hosted) await viewOf(first);
    const storage = await backup(options.storage);
    await viewOf(first);
    await first.expel(group, eve!.key);
    await first.close();
    const second = await newClient(relay, { ...options, storage });
    await second.expel(second.groups[0]!, mallory!.key);
    await agree(second, bob!);
    assert.deepEqual(bob!.groups[0]!.members, [bob!.key]);
  });
}

test('a restored owner that removes a member while it is offline learns from the others that the roster is hosted', async () => {
  const options = await own();
  const first = await newClient(relay, options);
  await first.createGroup();
  const [bob, eve] = await addMembers(relay, first, {}, {});
  const storage = await backup(options.storage);
  await viewOf(bob!);
  await first.close();
  const second = idleClient(relay, { ...options, storage });
  const connected = second.connect();
  second.disconnect();
  await until(() => second.groups.length > 0);
  const removal = second.expel(second.groups[0]!, eve!.key);
  await until(() => second.groups[0]!.epoch > 1);
  await Promise.all([second.connect(), connected, removal]);
  await until(() => bob!.groups[0]!.members.length === 1);
  assert.equal((await viewOf(bob!)).canWrite(eve!.key), false);
});

test('an invitation that a client was fetching when it closed reaches the next one', async () => {
  const { owner, members: [ann] } = await withAdmin(relay, {});
  owner.disconnect();
  let asked = false;
  const options = { ...(await own()), acceptGroup: () => true };
  const first = await newClient(relay, { ...options, WebSocket: filtered((f, pass) => (f.type === Type.logReply ? (asked = true) : pass(f))) });
  await ann!.invite(ann!.groups[0]!, first.key);
  await until(() => asked);
  await first.close();
  await agree(ann!, await newClient(relay, options));
});

test('members follow a restored owner whose roster is not hosted', async () => {
  const options = await own();
  const first = await newClient(relay, options);
  const group = await first.createGroup();
  const [bob, eve] = await addMembers(relay, first, {}, {});
  const storage = await backup(options.storage);
  await addMembers(relay, first, {}, {});
  await agree(first, bob!);
  await first.close();
  const second = await newClient(relay, { ...options, storage });
  await second.expel(second.groups[0]!, eve!.key);
  await until(() => bob!.groups[0]!.epoch > group.epoch);
  assert.deepEqual(bob!.groups[0]!.members, [bob!.key]);
});

test('an admin that crashes after the relay has accepted its change tells the members when it is back', async () => {
  const options = await own();
  const { owner, members: [ann, bob, eve] } = await withAdmin(relay, options, {}, {});
  owner.disconnect();
  await viewOf(ann!);
  const storage = await backup(options.storage);
  const set = options.storage.set.bind(options.storage);
  options.storage.set = (name, value) => ((value as Group).members?.includes(eve!.key) === false ? Promise.reject(new Error('crash')) : set(name, value));
  await assert.rejects(ann!.expel(ann!.groups[0]!, eve!.key), /crash/);
  await ann!.close();
  const again = await newClient(relay, { ...options, storage });
  await until(() => eve!.groups.length === 0);
  await agree(again, bob!);
});

test('a member without a lasting card that has lost its card keys has no key until another member is online', async () => {
  const options = { ...(await own()), WebSocket: withoutLastingCards };
  const { owner, group, members: [ann, bob] } = await withAdmin(relay, { WebSocket: withoutLastingCards }, options);
  await bob!.close();
  await ann!.expel(ann!.groups[0]!, relay.key);
  await agree(owner, ann!);
  await Promise.all([owner.close(), ann!.close()]); // they would seal their letters again
  for (const [name] of await options.storage.list('card/')) await options.storage.delete(name);
  const again = await newClient(relay, options);
  await assert.rejects(again.logPort.retry((link) => again.logPort.view(link, group)), { code: 'unknown-key' });
  await assert.rejects(again.publish('t', 'x', { group: again.groups[0]! }), { code: 'unknown-key' });
  const admin = await newClient(relay, { identity: ann!.logPort.identity, storage: ann!['storage'] });
  await until(() => again.groups[0]!.epoch === group.epoch);
  assert.equal(await logKeyOf(again, group.epoch), await logKeyOf(admin, group.epoch));
});

test('a member without a usable card does not block a change', async () => {
  const { owner, group, members: [ann, eve] } = await withAdmin(relay, {}, {});
  const cardless = await stranger();
  await owner.invite(group, cardless);
  await owner.promiseCard(cardless, 1n);
  const errors = collect(owner, 'error');
  await owner.expel(group, eve!.key);
  await agree(owner, ann!);
  assert.deepEqual([group.members, errors], [[ann!.key, cardless], []]);
});

/** Returns a relay that can be started again with other data. */
async function restorable(t: TestContext) {
  const [port, identity] = [await freePort(), join(scratch(), 'identity')];
  let data = scratch();
  const start = (...flags: string[]) => startRelay(['--data', data, '--identity', identity, ...flags], port);
  let running = await start();
  t.after(() => running.stop());
  /** Starts it with the data of a backup, or else with its own, and returns a backup of what it had. */
  const restart = async (from?: string, ...flags: string[]): Promise<string> => {
    await running.stop('SIGKILL');
    const copy = scratch();
    cpSync(data, copy, { recursive: true, filter: (path) => !path.endsWith('.sock') });
    data = from ?? data;
    running = await start(...flags);
    return copy;
  };
  return { at: running, restart };
}

test('an ordinary member repairs a relay that was restored or emptied', async (t) => {
  const { at, restart } = await restorable(t);
  const { owner, group, members: [ann, bob, eve] } = await withAdmin(at, {}, {}, {});
  const old = await restart();
  await owner.expel(group, eve!.key);
  await owner.expel(group, at.key);
  await agree(owner, bob!);
  await viewOf(bob!);
  await Promise.all([owner.close(), ann!.close()]);
  for (const data of [old, scratch()]) {
    await restart(data);
    await viewOf(bob!);
    assert.deepEqual((await rosterAtRelay(bob!, group))!.id, group.state!.roster!.id);
  }
});

test('a removal holds although another admin has changed the roster of a restored relay', async (t) => {
  const { at, restart } = await restorable(t);
  const deaf = withoutLetters();
  const { owner, group, members: [ann, eve] } = await withAdmin(at, { WebSocket: deaf.WebSocket }, {});
  ann!.disconnect();
  const old = await restart();
  await owner.expel(group, eve!.key);
  owner.disconnect();
  await restart(old);
  await ann!.connect();
  const added = await stranger();
  await ann!.invite(ann!.groups[0]!, added);
  const removedIn = group.epoch;
  deaf.start(); // or the owner's resent letter could make her repair it first, and take her newcomer for removed too
  await owner.connect();
  await until(() => group.epoch > removedIn);
  deaf.stop();
  await agree(owner, ann!);
  assert.deepEqual(new Set(group.members), new Set([ann!.key, added]));
});

test('topics work as before when the relay of a hosted roster is downgraded', async (t) => {
  const { at, restart } = await restorable(t);
  const { owner, group, members: [ann] } = await withAdmin(at, {});
  const heard: string[] = [];
  await ann!.subscribe('t', (p) => heard.push(p.text), { group: ann!.groups[0]! });
  await restart(undefined, '--no-logs');
  await assert.rejects(viewOf(owner), { code: 'unsupported-version' });
  await owner.publish('t', 'x', { group, retain: true });
  await until(() => heard.includes('x'));
  await assert.rejects(owner.expel(group, ann!.key), { code: 'unsupported-version' });
});

test('a hosted roster, its keys and a removal survive in a FileStorage', async () => {
  const dir = scratch();
  const session = async (use: (client: Client) => Promise<unknown>) => {
    const storage = await FileStorage.open(dir);
    const client = await newClient(relay, { storage, identity: await loadOrCreateIdentity(storage), acceptGroup: () => true });
    await use(client).finally(() => client.close().then(() => storage.close()));
  };
  const { owner, group, members: [ann] } = await withAdmin(relay, {});
  await session(async (bob) => {
    await owner.invite(group, bob.key);
    await owner.expel(group, relay.key);
    await agree(owner, bob);
  });
  await session(async (bob) => {
    assert.deepEqual([bob.groups[0]!.admins, bob.groups[0]!.state!.logKeys], [[ann!.key], group.state!.logKeys]);
    await owner.expel(group, bob.key);
    await until(() => bob.groups.length === 0);
  });
  await session(async (bob) => assert.deepEqual(bob.groups, []));
});

test('a relay that answers with an older or forged roster changes nothing', async () => {
  let answer: Bytes | undefined;
  const WebSocket = filtered((f, pass) => {
    if (f.type !== Type.logReply || answer === undefined) return pass(f);
    const entry = encodeFrame(newFrame(Type.roster, { payload: concat(Uint8Array.of(0), answer) }));
    pass({ ...f, payload: concat(Uint8Array.of(1), new Uint8Array(18), u64(1n), u32(entry.length), entry) });
  });
  const { owner, group, members: [, bob, eve] } = await withAdmin(relay, {}, { WebSocket }, {});
  const old = concat(group.state!.roster!.encoded, group.state!.roster!.keyBlock);
  await owner.expel(group, eve!.key);
  await agree(owner, bob!);
  await viewOf(bob!);
  const compare = (seen: number) => bob!.logPort.retry((link) => bob!.logPort.view(link, group, new Uint8Array(16).fill(seen)));
  answer = old;
  assert.equal((await compare(1)).canWrite(eve!.key), false);
  answer = old.with(group.state!.roster!.admins.encoded.length, 1); // a higher serial
  await assert.rejects(compare(2), { code: 'bad-signature' });
  assert.equal(hex(bob!.groups[0]!.state!.roster!.id), hex(group.state!.roster!.id));
});

test('logs and changes fail at once at a relay without logs, or at another one', async (t) => {
  const [plain, other] = await Promise.all([startRelay(['--data', scratch(), '--no-logs']), startRelay(['--data', scratch()])]);
  t.after(() => Promise.all([plain.stop(), other.stop()]));
  const { owner, group, members: [bob] } = await groupOf(plain, {});
  await assert.rejects(owner.setAdmins(group, [bob!.key]), { code: 'unsupported-version' });
  for (const client of [owner, bob!]) await assert.rejects(viewOf(client), { code: 'unsupported-version' });
  await owner.expel(group, plain.key);
  await agree(owner, bob!);

  const options = await own();
  const first = await newClient(relay, options);
  await first.createGroup();
  await viewOf(first);
  await first.close();
  const moved = await newClient(other, options);
  await assert.rejects(viewOf(moved), { code: 'not-here' });
  await assert.rejects(moved.expel(moved.groups[0]!, bob!.key), { code: 'not-here' });
  await Promise.all([owner, bob!, moved].map((c) => c.close()));
});

test('a group of over 256 members has no roster, and a hosted one cannot grow so large', async () => {
  const options = await own();
  const offline = offlineGroups(options.identity, options.storage, { prefix: `group/${options.identity.key}/` });
  const { id, state } = await offline.create();
  const members = await Promise.all(Array.from({ length: 255 }, stranger));
  await options.storage.set(`group/${options.identity.key}/${options.identity.key}/${id}`, { members, keys: [{ encoded: latest(state)!.encode() }] });
  const owner = idleClient(relay, options);
  await owner.connect();
  const group = owner.groups[0]!;
  const [bob] = await addMembers(relay, owner, {});
  await owner.invite(group, relay.key);
  await until(() => bob!.groups[0]!.members.length === 0);
  assert.equal(group.members.length, 257);
  await assert.rejects(viewOf(owner), { code: 'quota' });
  await assert.rejects(viewOf(bob!), { code: 'unsupported-version' });
  await owner.expel(group, relay.key);
  await agree(owner, bob!);
  assert.equal(await logKeyOf(bob!, group.epoch), await logKeyOf(owner, group.epoch));
  await assert.rejects(owner.invite(group, relay.key), { code: 'quota' });
});
