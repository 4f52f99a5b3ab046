// Groups with the Go client, whose program is in testdata/peer.

import assert from 'node:assert/strict';
import { after, before, test, type TestContext } from 'node:test';
import { setTimeout as wait } from 'node:timers/promises';
import { fromUTF8 } from '../src/bytes.js';
import { Channels } from '../src/channel/index.js';
import type { Client } from '../src/index.js';
import { addMembers, agree, logKeyOf } from './groupsetup.js';
import { collect } from './helpers.js';
import { buildPeer, closeClients, newClient, type Relay, scratch, startPeer, startRelay, until } from './relay.js';

let relay: Relay;
let program: string;

before(async () => {
  [relay, program] = await Promise.all([startRelay(['--data', scratch()]), buildPeer()]);
});

after(async () => {
  await closeClients();
  await relay.stop();
});

async function goClient(t: TestContext) {
  const caller = await newClient(relay);
  const channels = new Channels(caller);
  const { key, stop } = await startPeer(program, relay, caller.key);
  t.after(stop);
  const run = async (command: string) => fromUTF8(await channels.call(key, 'calls', `group ${command}`))!;
  /** Waits until it has the same group as a client, or none. */
  const agreeWith = async (client?: Client) => {
    const wanted = (g = client?.groups[0]) => (g ? `epoch ${g.epoch}, ${g.members.length} members, admins [${g.admins.join(' ')}]` : client ? '' : 'none');
    for (let n = 0; n < 1000 && (await run('show')) !== wanted(); n++) await wait(20);
    assert.equal(await run('show'), wanted());
  };
  return { key, run, agreeWith };
}

const member = () => newClient(relay, { acceptGroup: () => true });

test('the owner uses Go, and an admin TypeScript', async (t) => {
  const [go, ann, eve, dave] = await Promise.all([goClient(t), member(), member(), member()]);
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
  const [go, owner, dave] = await Promise.all([goClient(t), member(), member()]);
  const errors = [owner, dave].map((c) => collect(c, 'error'));
  const group = await owner.createGroup();
  const [eve] = await addMembers(relay, owner, {});
  await owner.invite(group, go.key);
  await go.agreeWith(owner);
  await owner.setAdmins(group, [go.key]);
  const first = await logKeyOf(owner, 1);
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
