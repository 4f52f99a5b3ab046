// Groups with the released versions of this package, which are built from the Git history.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import * as current from '../src/index.js';
import { loadSDK } from './bundle.js';
import { goClient } from './gomember.js';
import { addMembers, agree, groupOf, viewOf } from './groupsetup.js';
import { collect, Disk } from './helpers.js';
import { World } from './historykit.js';
import { buildPeer, closeClients, newClient, type Relay, scratch, startRelay, until, WebSocket } from './relay.js';

let relay: Relay;

before(async () => {
  relay = await startRelay(['--data', scratch()]);
});

after(async () => {
  await closeClients();
  await relay.stop();
});

for (const commit of ['6ba59dc', 'fc6eaa5']) {
  test(commit, async (t) => {
    const released = await loadSDK(commit);
    /** Returns a released client, and the options with which a current one takes its place. */
    const oldClient = async () => {
      const [seed, storage, acceptGroup] = [crypto.getRandomValues(new Uint8Array(32)), new Disk(), () => true];
      const old = new released.Client({ identity: await released.Identity.fromSeed(seed.slice()), url: relay.url, WebSocket, storage, acceptGroup });
      t.after(() => old.close());
      const troubles = [collect(old, 'error'), collect(old, 'message'), collect(old, 'unreadable'), collect(old, 'file')];
      await old.connect();
      await old.capabilities();
      return { old, troubles, options: { identity: await current.Identity.fromSeed(seed), storage, acceptGroup } };
    };

    await t.test('a released member follows the changes of an admin, and learns the roster when it is upgraded', async () => {
      const { owner, group, members: [ann, eve] } = await groupOf(relay, {}, {});
      const { old, troubles, options } = await oldClient();
      await owner.setAdmins(group, [ann!.key]);
      await ann!.invite(ann!.groups[0]!, old.key);
      await until(() => old.groups.length > 0);
      await ann!.expel(ann!.groups[0]!, eve!.key);
      await until(() => old.groups[0]!.epoch === ann!.groups[0]!.epoch);
      const heard: string[] = [];
      for (const c of [old, ann!]) await c.subscribe('t', (p) => heard.push(p.text), { group: c.groups[0]!, names: 'blinded' });
      for (const c of [old, ann!]) await c.publish('t', 'x', { group: c.groups[0]!, names: 'blinded' });
      await until(() => heard.length === 4);
      await until(() => [owner, ann!].every((c) => c.groups[0]!.state!.untold.length === 0));
      assert.deepEqual(troubles.flat(), []);
      await old.close();
      await agree(owner, await newClient(relay, options));
    });

    await t.test('the group of a released owner gets its roster when the owner is upgraded', async () => {
      const { old, troubles, options } = await oldClient();
      const group = await old.createGroup();
      const bob = await newClient(relay, { acceptGroup: () => true });
      await old.invite(group, bob.key);
      await old.expel(group, relay.key);
      await until(() => bob.groups[0]?.epoch === group.epoch);
      assert.deepEqual([bob.groups[0]!.members, troubles.flat()], [[], []]);
      await assert.rejects(viewOf(bob), { code: 'unsupported-version' });
      await old.close();
      const owner = await newClient(relay, options);
      await agree(owner, bob);
      assert.deepEqual([bob.groups[0]!.members, (await viewOf(bob)).epoch], [[bob.key], group.epoch]);
      await agree(owner, bob, ...(await addMembers(relay, owner, {})));
    });
  });
}

test('members that use a673ede, this SDK and Go go through additions, removals and a restored relay', async (t) => {
  const [released, program] = await Promise.all([loadSDK('a673ede'), buildPeer()]);
  for (const [title, ownerSDK, adminSDK] of [['the admin', current, released], ['the owner', released, current]] as const) {
    await t.test(`${title} uses a673ede`, async (st) => {
      const w = await World.start(st);
      const start = async (sdk: typeof current) => {
        const options = { url: w.relay.url, WebSocket, storage: new Disk(), acceptGroup: () => true, backoff: { min: 20, max: 200 } };
        const client = new sdk.Client({ ...options, identity: await sdk.Identity.generate() });
        st.after(() => client.close());
        await client.connect();
        return client;
      };
      const [owner, admin, old, fresh, eve, mallory, dave, go] = await Promise.all([
        start(ownerSDK), start(adminSDK), start(released), start(current), start(released), start(current), start(current), goClient(st, program, w.relay),
      ]);
      const group = await owner.createGroup();
      /** Waits until exactly these are the members, for all of them, and they hear one another. */
      const settle = async (...members: current.Client[]) => {
        const all = [owner, admin, old, fresh, ...members];
        const isCurrent = (g?: current.Group) => g?.epoch === group.epoch && g.members.length === all.length && g.admins.length === group.admins.length;
        await until(() => all.every((c) => c.connected && isCurrent(c.groups[0])));
        await go.agreeWith(owner);
        const [topic, heard] = [crypto.randomUUID(), new Set<string>()];
        for (const c of all) await c.subscribe(topic, (p) => heard.add(c.key + p.from), { group: c.groups[0]! });
        for (const c of all) await c.publish(topic, 'x', { group: c.groups[0]! });
        await until(() => heard.size === all.length ** 2);
      };
      await owner.invite(group, [admin, old, fresh, eve, mallory, go].map((c) => c.key));
      await owner.setAdmins(group, [admin.key]);
      await settle(eve, mallory);
      const backup = await w.restart();
      await admin.expel(admin.groups[0]!, eve.key);
      await admin.invite(admin.groups[0]!, dave.key);
      await settle(mallory, dave);
      await until(() => eve.groups.length === 0);
      await w.restart(backup);
      await owner.expel(group, mallory.key);
      await settle(dave);
      await until(() => mallory.groups.length === 0);
      assert.deepEqual(eve.groups, []);
    });
  }
});
