// One identity in a group on several devices, each with a storage of its own (spec groups.md, "Several devices").

import assert from 'node:assert/strict';
import { after, afterEach, test } from 'node:test';
import { setTimeout as wait } from 'node:timers/promises';
import { fromHex, hex, sha256 } from '../src/util/bytes.js';
import { isLasting, newLastingCard } from '../src/crypto/lastingcard.js';
import { decodeAccepted, encodeAccepted } from '../src/groups/acceptedrecord.js';
import { framesOf } from '../src/groups/rosters.js';
import { openLog } from '../src/history/index.js';
import { type ClientOptions, Identity, MemoryStorage } from '../src/index.js';
import { Links } from '../src/links/index.js';
import { Type } from '../src/wire/frame.js';
import { agree, filtered, groupOf, withoutLastingCards } from './groupsetup.js';
import { type Mate, Team } from './groupteam.js';
import { collect, Disk } from './helpers.js';
import { closeClients, newClient, startRelay, until } from './relay.js';

const relay = await startRelay();
afterEach(closeClients);
after(() => relay.stop());

const shared = { sharedIdentity: true };

/** Starts another device of the same identity, which accepts no invitations. */
const deviceOf = (mate: Mate, options: Partial<ClientOptions> = {}) => mate.again({ storage: new Disk(), acceptGroup: undefined, ...options });

async function post({ client, group }: Mate, text: string): Promise<void> {
  await (await openLog(client, group, 'chat')).append(text);
}

async function textsOf({ client, group }: Mate): Promise<string[]> {
  const { entries } = await (await openLog(client, group, 'chat')).latest(10);
  return entries.flatMap((e) => e.texts);
}

test('the lasting card and the record of groups are those of Go', async () => {
  const { card } = await newLastingCard(await Identity.fromSeed(new Uint8Array(32).fill(1)));
  assert.equal(hex(await sha256(card)), '8b31cee0c1a90cdf94104e02717a09d27da33933c4baa07ecc81303d44c496f1');
  const encoded = `01${'00'.repeat(33)}01${'00'.repeat(14)}ac0202010003040374c3a9`;
  const record = decodeAccepted(fromHex(encoded, encoded.length / 2)!);
  assert.deepEqual([...record.values()], [{ since: 300, admins: 2, ended: 1, endedAdmins: 0, aliasSerial: 3, requests: 4, alias: 'té' }]);
  assert.equal(hex(encodeAccepted(record)), encoded);
  for (let length = 2; length < encoded.length / 2; length++) {
    assert.throws(() => decodeAccepted(fromHex(encoded.slice(0, 2 * length), length)!), { code: 'unsupported-version' });
  }
});

test('a member who is added again keeps the group, although its removal is still on record', async () => {
  let held: (() => void)[] | undefined;
  const WebSocket = filtered((f, pass) => (held && f.type === Type.logReply ? held.push(() => pass(f)) : pass(f)));
  const { owner, group, members } = await groupOf(relay, { WebSocket });
  const bob = members[0]!;
  const { accepted, table } = bob.groupKeys;
  await openLog(owner, group, 'chat');
  await until(() => accepted.includes(group));
  await owner.expel(group, bob.key);
  await until(() => table.get(group)!.stored.ended > 0 && !accepted.isBehind);

  const wasMember: boolean[] = []; // at each step since the next letter
  const show = table.show.bind(table);
  table.show = (name, snapshot, cause) => {
    if (cause?.type === 'received' || wasMember.length > 0) wasMember.push(snapshot.state.ended === 0);
    return show(name, snapshot, cause);
  };
  held = []; // so the key comes before the roster
  await owner.invite(group, bob.key);
  await until(() => wasMember.length > 0);
  await accepted.refresh(AbortSignal.timeout(60_000));
  for (const pass of held) pass();
  held = undefined;
  await agree(owner, bob);
  assert.ok(!wasMember.includes(false, wasMember.indexOf(true)), wasMember.join());
});

test('an owner recovers a group without members', async () => {
  const { owner } = await Team.start(relay);
  const notes = await owner.client.createGroup();
  await (await openLog(owner.client, notes, 'notes')).append('milk');
  await owner.client.close();
  const { client } = await deviceOf(owner);
  await until(() => client.groups.length === 2);
  const { entries } = await (await openLog(client, client.group(notes.name), 'notes')).latest(1);
  assert.deepEqual(entries[0]!.texts, ['milk']);
});

test('a new device does not bring back a group that its owner has ended', async () => {
  const { owner } = await Team.start(relay);
  const ended = await owner.client.createGroup();
  await (await openLog(owner.client, ended, 'notes')).append('milk');
  await owner.client.leaveGroup(ended);
  await owner.client.close();
  const { client } = await deviceOf(owner);
  await until(() => !client.groupKeys.login.listing);
  assert.equal(client.groupKeys.table.get(ended), undefined, 'not even for a moment');
  assert.equal(client.groups.length, 1);
});

test('a member that closes right after opening a log finds the group on its next device', async () => {
  const team = await Team.start(relay);
  const isAboutRecords = (payload: Uint8Array) => Buffer.from(payload).includes('"list_records"');
  const slowRecords = filtered((f, pass) => (isAboutRecords(f.payload) ? void setTimeout(pass, 100, f) : pass(f)));
  const phone = await team.stranger({ acceptGroup: undefined, WebSocket: slowRecords });
  await team.owner.client.invite(team.owner.group, phone.key);
  await openLog(phone.client, phone.group, 'chat');
  await phone.client.close();
  const { client } = await deviceOf(phone);
  assert.equal((await client.acceptedGroups()).length, 1);
  await until(() => client.groups.length === 1);
});

test('letters that have waited do not make a new device ask about a group that was accepted', async () => {
  const team = await Team.start(relay);
  const phone = await team.member(shared);
  await phone.client.setGroupAlias(phone.group, 'team');
  await phone.client.close();
  const isAboutRecords = (payload: Uint8Array) => Buffer.from(payload).includes('"list_records"');
  const slowRecords = filtered((f, pass) => (isAboutRecords(f.payload) ? void setTimeout(pass, 50, f) : pass(f)));
  let asked = 0;
  const acceptGroup = () => {
    asked++;
    return false;
  };
  for (const remover of [team.owner, team.admin]) { // the owner sends a roster, and an admin a signal
    await remover.client.expel(remover.group, relay.key);
    await wait(50); // for its letters to reach the relay
    await remover.client.close();
    const laptop = await deviceOf(phone, { acceptGroup, WebSocket: slowRecords });
    await until(() => laptop.client.groups.length === 1);
    await laptop.client.close();
  }
  assert.equal(asked, 0);
});

test('a member recovers alone after three removals', async () => {
  const team = await Team.start(relay);
  const carol = await team.member();
  await carol.client.setGroupAlias(carol.group, 'team');
  await carol.client.close();
  for (const [i, remover] of [team.owner, team.admin, team.admin].entries()) {
    await post(remover, String(i));
    await remover.client.expel(remover.group, (await team.member()).key);
  }
  await closeClients();
  const laptop = await deviceOf(carol);
  await until(() => laptop.client.groups.length === 1);
  assert.deepEqual(await textsOf(laptop), ['0', '1', '2']);
});

test('two devices make changes at once, and all take effect', async () => {
  const team = await Team.start(relay);
  const [carol, dave, eve, frank] = [await team.member(), await team.member(), await team.stranger(), await team.stranger()];
  await team.owner.client.setAdmins(team.owner.group, [team.admin.key, carol.key]);
  await team.owner.client.close();
  const [phone, laptop] = [await team.owner.again(shared), await deviceOf(team.owner, shared)];
  const lost = [collect(phone.client, 'disconnected'), collect(laptop.client, 'disconnected')];
  await until(() => laptop.client.groups.length === 1);
  await Promise.all([
    phone.client.expel(phone.group, team.admin.key), phone.client.invite(phone.group, eve.key), post(phone, 'phone'),
    laptop.client.invite(laptop.group, frank.key), laptop.client.expel(laptop.group, carol.key), post(laptop, 'laptop'),
  ]);
  const members = [dave.key, eve.key, frank.key].sort().join();
  await until(() => [phone, laptop, dave].every(({ group }) => [...group.members].sort().join() === members));
  assert.deepEqual((await textsOf(dave)).sort(), ['laptop', 'phone']);
  assert.deepEqual([dave.group.admins, lost], [[], [[], []]]);
});

for (const exit of ['leaves', 'is removed']) {
  test(`a device follows another that joins and ${exit}`, async () => {
    const team = await Team.start(relay);
    const phone = await team.stranger(shared);
    const [laptop, storage] = [await deviceOf(phone, shared), new Disk()];
    await team.owner.client.invite(team.owner.group, phone.key);
    await until(() => laptop.client.groups.length === 1);
    const tablet = await deviceOf(phone, { ...shared, storage });
    await until(() => tablet.client.groups.length === 1);
    await tablet.client.close();

    if (exit === 'leaves') for (const { client } of [team.owner, team.admin]) await client.close();
    await (exit === 'leaves' ? phone.client.leaveGroup(phone.group) : team.owner.client.expel(team.owner.group, phone.key));
    await until(() => laptop.client.groups.length === 0);
    await until(() => [phone, laptop].every(({ client, group }) => !client.groupKeys.accepted.includes(group)));
    const { client } = await tablet.again();
    await until(() => client.groups.length === 0);
  });
}

test("a job finds a group by its alias, and the owner's sends no letters", async () => {
  const team = await Team.start(relay);
  let letters = 0;
  await team.member({ WebSocket: filtered((f, pass) => pass((letters += Number(f.type === Type.sealed), f))) });
  await team.owner.client.setGroupAlias(team.owner.group, 'team');
  await wait(100);
  letters = 0;
  const job = await deviceOf(team.owner, { secondary: true, storage: new MemoryStorage() });
  const accepted = await job.client.acceptedGroups();
  assert.deepEqual(accepted.map(({ group, alias }) => [group.name, alias]), [[team.owner.group.name, 'team']]);
  await post(job, 'built');
  assert.deepEqual([await textsOf(team.admin), letters, team.owner.client.connected], [['built'], 0, true]);
});

test('a member gets a frame for its lasting card after an admin has made a change without it', async () => {
  const team = await Team.start(relay);
  const carol = await team.member();
  await team.admin.client.close();
  const earlier = await team.admin.again({ WebSocket: withoutLastingCards });
  await earlier.client.expel(earlier.group, relay.key);
  const { epoch } = earlier.group;
  await until(() => carol.group.epoch === epoch && isLasting(framesOf(carol.group.state!.roster!).get(carol.key)));
  assert.equal(carol.group.state!.roster!.signer, team.owner.key);
});

test('an owner reseals a roster that it fetches at its login', async () => {
  const team = await Team.start(relay);
  const carol = await team.stranger();
  await closeClients(); // so that nobody asks for a frame
  const admin = await team.admin.again({ WebSocket: withoutLastingCards });
  await admin.client.invite(admin.group, carol.key);
  const hasLastingFrame = ({ group }: Mate) => isLasting(framesOf(group.state!.roster!).get(carol.key));
  assert.ok(!hasLastingFrame(admin));
  await admin.client.close();
  const slowRosters = filtered((f, pass) => (f.type === Type.logReply ? void setTimeout(pass, 100, f) : pass(f)));
  const owner = await team.owner.again({ WebSocket: slowRosters });
  await until(() => hasLastingFrame(owner));
});

test('a device joins by a link while another gets the letters', async () => {
  const team = await Team.start(relay);
  const { owner } = team;
  const laptop = await team.stranger({ ...shared, acceptGroup: undefined });
  const phone = await deviceOf(laptop, shared);
  assert.ok(phone.client.secondary);
  const link = await new Links(owner.client).create(owner.group);
  await (await new Links(phone.client).join(link)).wait();
  await until(() => laptop.client.groups.length === 1);
});

test('another device finishes a join by a link', async () => {
  const team = await Team.start(relay);
  const laptop = await team.stranger({ ...shared, acceptGroup: undefined });
  const phone = await deviceOf(laptop, shared);
  const link = await new Links(team.owner.client).create(team.owner.group);
  team.owner.client.disconnect();
  await new Links(phone.client).join(link);
  assert.deepEqual(await laptop.client.acceptedGroups(), []);
  await phone.client.close();
  await team.owner.client.connect();
  await until(() => laptop.client.groups.length === 1);
});

test('a new device has its groups when it is connected', async () => {
  const team = await Team.start(relay);
  const carol = await team.member();
  await carol.client.acceptedGroups();
  for (const mate of [team.owner, carol]) {
    await mate.client.close();
    const client = await newClient(relay, { identity: mate.client.logPort.identity });
    assert.deepEqual(client.groups.map(String), [String(team.owner.group)]);
  }
});

test('a refused request to join is no consent to a later invitation', async () => {
  const team = await Team.start(relay);
  const { client } = await team.stranger({ ...shared, acceptGroup: undefined });
  const links = new Links(team.owner.client);
  const link = await links.create(team.owner.group);
  await links.revoke(team.owner.group, link.id);
  await assert.rejects((await new Links(client).join(link)).wait());
  await until(() => !client.groupKeys.consent.isPossible);
});
