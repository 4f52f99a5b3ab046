// A change that succeeds loses nothing and takes effect, and invitations cost little (spec groups.md).

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, afterEach, test } from 'node:test';
import { setTimeout as wait } from 'node:timers/promises';
import { hex, random } from '../src/util/bytes.js';
import { encodeKeyBlock, signAdmins, signRoster } from '../src/crypto/roster.js';
import { hostedID } from '../src/groups/letters.js';
import { hasKey } from '../src/groups/machine/state.js';
import { openLog } from '../src/history/index.js';
import type { Key } from '../src/index.js';
import { Type } from '../src/wire/frame.js';
import { addMembers, filtered, recorded, withoutLastingCards } from './groupsetup.js';
import { copyOf, type Mate, Team } from './groupteam.js';
import { collect, Disk } from './helpers.js';
import { closeClients, freePort, newClient, scratch, startRelay, until } from './relay.js';

const relay = await startRelay();
afterEach(closeClients);
after(() => relay.stop());

const losesHistory = { code: 'unknown-key', detail: 'loses-history', message: /acceptLoss: true/ };

/**
 * Returns a team whose owner has only its identity, and whose members are offline. Its log has an entry of an earlier epoch.
 * The last change was by an admin who did not know the owner's lasting card.
 */
async function withRecoveredOwner(): Promise<{ team: Team; carol: Mate }> {
  const team = await Team.start(relay);
  const { owner, admin } = team;
  const carol = await team.member();
  await (await openLog(owner.client, owner.group, 'chat')).append('first');
  for (const { client } of [owner, admin]) await client.close();
  const earlier = await admin.again({ WebSocket: withoutLastingCards });
  await earlier.client.expel(earlier.group, relay.key);
  await until(() => carol.group.epoch === earlier.group.epoch);
  for (const { client } of [earlier, carol]) await client.close();
  team.owner = await owner.again({ storage: new Disk() });
  await until(() => team.owner.group.members.length === 2);
  return { team, carol };
}

test('a change without the key waits 10 s, and then fails with the remedy', async (t) => {
  const { team: { owner, admin }, carol } = await withRecoveredOwner();
  const { client, group } = owner;
  const { now } = Date;
  let ahead = 0;
  t.mock.method(Date, 'now', () => now() + ahead);
  const changes = [
    client.expel(group, carol.key), client.expel(group, admin.key), client.setAdmins(group, []), client.invite(group, relay.key),
  ];
  let failedAt: number | undefined;
  void Promise.allSettled(changes).then(() => (failedAt = ahead));
  await until(() => {
    ahead += 500;
    client.groupKeys['tick']();
    return failedAt !== undefined;
  });
  for (const change of changes) await assert.rejects(change, losesHistory);
  assert.ok(failedAt! > 9000, `failed after ${failedAt} ms`);
  assert.deepEqual([group.members.length, group.admins], [2, [admin.key]]);

  const secondary = await owner.again({ secondary: true, storage: await copyOf(owner) });
  await assert.rejects(secondary.client.expel(secondary.group, carol.key), losesHistory);
});

test('a change goes ahead when a member has supplied the key, and newcomers get the history', async () => {
  const { team, carol } = await withRecoveredOwner();
  const removed = team.owner.client.expel(team.owner.group, carol.key);
  await wait(100);
  await team.admin.again();
  await removed;
  const dave = await team.member();
  const { entries } = await (await openLog(dave.client, dave.group, 'chat')).latest(1);
  assert.deepEqual(entries.flatMap((e) => e.texts), ['first']);
});

test('a new device answers a request for the key that has waited at the relay', async () => {
  const { team: { owner, admin } } = await withRecoveredOwner();
  await until(() => owner.group.state!.retryAt > 0);
  await wait(100); // for the request to reach the relay
  const { retryAt } = owner.group.state!;
  await admin.again({ storage: new Disk(), acceptGroup: undefined, WebSocket: withoutLastingCards }); // so it cannot reseal
  await until(() => hasKey(owner.group.state));
  assert.ok(Date.now() < retryAt, 'the request had to be repeated');
});

test('with acceptLoss, a change needs no key', async () => {
  type Change = (owner: Mate, carol: Key) => Promise<void>;
  const acceptLoss = { acceptLoss: true };
  const changes: Change[] = [
    ({ client, group }, carol) => client.expel(group, carol, acceptLoss),
    ({ client, group }, carol) => client.invite(group, carol, acceptLoss),
    ({ client, group }, carol) => client.setAdmins(group, [carol], acceptLoss),
  ];
  for (const change of changes) {
    const { team: { owner, admin }, carol } = await withRecoveredOwner();
    await assert.rejects(owner.client.moveGroup(owner.group, { acceptLoss: 'no' as never }), { code: 'malformed' });
    await change(owner, carol.key);
    const bob = await admin.again();
    await until(() => bob.group.epoch === owner.group.epoch);
    assert.equal(owner.group.state!.logKeys.length, 1);
  }
});

test('an admin who has left while the owner is away returns when another admin adds him', async () => {
  const team = await Team.start(relay);
  const { owner, admin: bob } = team;
  const carol = await team.member();
  await owner.client.setAdmins(owner.group, [bob.key, carol.key]);
  await until(() => [bob, carol].every((m) => m.group.admins.length === 2));
  await owner.client.close();
  await bob.client.leaveGroup(bob.group);
  await carol.client.invite(carol.group, bob.key);
  await until(() => bob.group.epoch === carol.group.epoch);
  const ann = await owner.again();
  await ann.client.invite(ann.group, relay.key);
  await until(() => bob.group.members.length === 3);
});

test('a secondary session asks the relay whether the member that it adds has left', async () => {
  const team = await Team.start(relay);
  const carol = await team.member();
  await team.owner.client.close();
  await team.admin.client.close();
  const session = await team.admin.again({ secondary: true });
  await session.client.invite(session.group, carol.key);
  assert.equal(session.group.epoch, 1, 'adding a member that is there needs no epoch');
  await carol.client.leaveGroup(carol.group);
  await session.client.invite(session.group, carol.key);
  await until(() => carol.client.groups.length === 1);
});

for (const isPrompted of [true, false]) {
  test(`a refusal ${isPrompted ? 'within acceptGroup' : 'after acceptGroup'} is remembered on another device`, async () => {
    const team = await Team.start(relay);
    const { admin } = team;
    let [asked, answered, accepts] = [0, 0, false];
    const carol: Mate = await team.stranger({
      acceptGroup: async (owner, id) => {
        asked++;
        if (asked === 1 && isPrompted) await carol.client.leaveGroup(carol.client.group({ owner, id }));
        answered++;
        return accepts;
      },
    });
    await assert.rejects(carol.client.leaveGroup(carol.group), { code: 'unknown-key' }, 'there is no invitation yet');
    await team.owner.client.close(); // so that carol stays listed
    await admin.client.invite(admin.group, carol.key);
    await until(() => answered === 1);
    if (!isPrompted) await carol.client.leaveGroup(carol.group);
    await carol.client.close();
    assert.deepEqual([carol.client.groups, carol.errors.length], [[], isPrompted ? 0 : 1]);

    const device = await carol.again({ storage: new Disk() });
    await admin.client.invite(admin.group, relay.key); // of which carol is told
    await wait(300);
    assert.deepEqual([asked, admin.group.members.includes(carol.key)], [1, true]);
    accepts = true;
    await admin.client.invite(admin.group, carol.key);
    await until(() => device.client.groups.length === 1);
  });
}

test('the owner of a group without a host removes a key that refuses', async () => {
  const team = await Team.start(relay);
  const { client } = team.owner;
  const carol: Mate = await team.stranger({
    acceptGroup: async (owner, id) => {
      await carol.client.leaveGroup(carol.client.group({ owner, id }));
      return false;
    },
  });
  const joined = collect(carol.client, 'group');
  const group = await client.createGroup();
  await client.invite(group, carol.key);
  await until(() => group.members.length === 0);
  assert.deepEqual(joined, [], 'refusing is not consenting');
});

/** Stores rosters that list a key, by default of the largest size, with as many log keys as a block may have. */
async function storeInvitations({ client }: Mate, count: number, victim: Key, members = 256): Promise<void> {
  const { identity } = client.logPort;
  const keys = [victim, ...Array.from({ length: members - 1 }, () => hex(random(32)))];
  keys.sort();
  const draft = {
    serial: 1, epoch: 2000, previous: new Uint8Array(16), relay: relay.key, members: new Map(keys.map((key) => [key, 1])),
    keyBlock: encodeKeyBlock({ earlier: new Uint8Array(36_856), frames: [] }),
  };
  for (let i = 0; i < count; i++) {
    const roster = await signRoster(identity, { ...draft, admins: await signAdmins(identity, hex(random(16)), 1, keys) });
    const { rosters } = client.groupKeys['drivers']['around'];
    const answer = await client.logPort.retry((link) => rosters.submit(link, { type: 'submit', roster, repair: false }));
    assert.deepEqual(answer, { type: 'submitted', err: undefined });
  }
}

test("a stranger's rosters cost little at a login, and a new invitation goes before them", async (t) => {
  const team = await Team.start(relay);
  const { admin } = team;
  let [bytes, asked] = [0, 0];
  const away = await team.stranger();
  await away.client.close();
  await storeInvitations(await team.stranger(), 30, away.key);
  const carol = await away.again({
    WebSocket: filtered((f, pass) => {
      bytes += f.payload.length;
      pass(f);
    }),
    acceptGroup: (owner) => {
      asked++;
      return owner === team.owner.key;
    },
  });
  await until(() => asked > 0 && carol.client.groupKeys['drivers'].all().length === 0);
  // The rows of the 512 groups that one address can have listed take another 90 KB of the 250.
  assert.ok(bytes < 160_000, `${bytes} bytes`);

  await team.owner.client.close();
  await admin.client.invite(admin.group, carol.key);
  await until(() => carol.client.groupKeys['invitations']['postponed'].length + asked === 31);
  const before = asked;
  const now = performance.now.bind(performance);
  t.mock.method(performance, 'now', () => now() + 100_000);
  carol.client.groupKeys['invitations'].charge(0); // which sets its timer anew
  await until(() => carol.client.groups.length === 1);
  assert.ok(asked - before < 10, `${asked - before} invitations came first`);
});

test("a friend's stored invitation is fetched before a stranger's many", async () => {
  const team = await Team.start(relay);
  const away = await team.stranger();
  await away.client.close();
  await storeInvitations(team.owner, 1, away.key);
  await storeInvitations(await team.stranger(), 30, away.key);
  for (let login = 0; login < 3; login++) {
    const asked: Key[] = [];
    const carol = await away.again({ acceptGroup: (owner) => asked.push(owner) < 0 });
    await until(() => asked.length >= 4 && carol.client.groupKeys['drivers'].all().length === 0);
    assert.ok(asked.includes(team.owner.key));
    await carol.client.close();
  }
});

test('invitations that are accepted are not paced', async () => {
  const team = await Team.start(relay);
  const away = await team.stranger();
  await away.client.close();
  await storeInvitations(team.owner, 20, away.key, 1); // their key blocks alone are ten times the allowance
  let asked = 0;
  await away.again({ acceptGroup: () => ++asked > 0 });
  await until(() => asked === 20);
});

test('a roster letter that a relay in memory has lost is not sent again', async (t) => {
  const args = ['--identity', join(scratch(), 'identity')];
  const port = await freePort();
  let inMemory = await startRelay(args, port);
  t.after(() => inMemory.stop('SIGKILL'));
  const { WebSocket, sent } = recorded();
  const owner = await newClient(inMemory, { WebSocket });
  const group = await owner.createGroup();
  const bob = (await addMembers(inMemory, owner, {}))[0]!;
  await openLog(owner, group, 'chat');
  await bob.close();
  const sealedForBob = () => sent.filter((f) => f.type === Type.sealed && hex(f.payload.subarray(0, 32)) === bob.key).map((f) => hex(f.id));
  await addMembers(inMemory, owner, {});
  await owner.send(bob.key, 'behind the roster');
  const [roster, letter] = sealedForBob().slice(-2);
  assert.ok(roster!.startsWith(hex(hostedID().subarray(0, 5))));

  await inMemory.stop('SIGKILL');
  sent.length = 0;
  inMemory = await startRelay(args, port);
  await until(() => sealedForBob().includes(letter!));
  assert.ok(!sealedForBob().includes(roster!));
});
