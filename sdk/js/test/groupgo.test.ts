// Groups with the Go client, whose program is in internal/test/testdata/sdk/peer.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { goClient } from './gomember.js';
import { addMembers, agree, logKeyOf } from './groupsetup.js';
import { collect } from './helpers.js';
import { buildPeer, closeClients, newClient, type Relay, scratch, startRelay, until } from './relay.js';

let relay: Relay;
let program: string;

before(async () => {
  [relay, program] = await Promise.all([startRelay(['--data', scratch()]), buildPeer()]);
});

after(async () => {
  await closeClients();
  await relay.stop();
});

const member = () => newClient(relay, { acceptGroup: () => true });

test('the owner uses Go, and an admin TypeScript', async (t) => {
  const [go, ann, eve, dave] = await Promise.all([goClient(t, program, relay), member(), member(), member()]);
  const errors = [ann, eve, dave].map((c) => collect(c, 'error'));
  for (const command of ['create', `add ${ann.key}`, `add ${eve.key}`]) await go.run(command);
  await go.agreeWith(ann);
  await go.run(`admin ${ann.key}`);
  await go.agreeWith(ann);
  const first = await logKeyOf(ann, 1);
  await ann.expel(ann.groups[0]!, eve.key);
  await go.agreeWith(ann);
  await until(() => eve.groups.length === 0);
  const second = ann.groups[0]!.epoch;
  await go.run(`remove ${relay.key}`);
  await go.run(`add ${dave.key}`);
  await agree(ann, dave);
  assert.deepEqual([await logKeyOf(dave, 1), await logKeyOf(dave, second)], [first, await logKeyOf(ann, second)]);
  await ann.leaveGroup(ann.groups[0]!);
  await until(() => dave.groups[0]!.members.length === 1);
  await go.run(`remove ${dave.key}`);
  await until(() => dave.groups.length === 0);
  assert.deepEqual(errors.flat(), []);
});

test('the owner uses TypeScript, and an admin Go', async (t) => {
  const [go, owner, dave] = await Promise.all([goClient(t, program, relay), member(), member()]);
  const errors = [owner, dave].map((c) => collect(c, 'error'));
  const group = await owner.createGroup();
  const [eve] = await addMembers(relay, owner, {});
  await owner.invite(group, go.key);
  await go.agreeWith(owner);
  await owner.setAdmins(group, [go.key]);
  const first = await logKeyOf(owner, 1);
  await agree(owner, eve!); // or she would not know the admin
  owner.disconnect();
  await go.run(`remove ${eve!.key}`);
  await go.run(`add ${dave.key}`);
  await go.agreeWith(dave);
  await until(() => eve!.groups.length === 0);
  assert.equal(await logKeyOf(dave, 1), first);
  await owner.connect();
  await agree(owner, dave);
  await go.run('leave');
  await until(() => group.members.length === 1);
  await owner.invite(group, go.key);
  await go.agreeWith(owner);
  await owner.expel(group, go.key);
  await go.agreeWith();
  assert.deepEqual(errors.flat(), []);
});
