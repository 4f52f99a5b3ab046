import assert from 'node:assert/strict';
import { chmodSync, cpSync, readFileSync } from 'node:fs';
import { mock, test } from 'node:test';
import { hex } from '../src/util/bytes.js';
import { viewOf } from '../src/groups/logaccess.js';
import { loadOrCreateIdentity } from '../src/index.js';
import { FileStorage } from '../src/node/index.js';
import { Records } from '../src/store/records.js';
import { expectedKey } from '../src/session/trust.js';
import { Type } from '../src/wire/frame.js';
import { FakeRelay } from './fakerelay.js';
import { fingerprintOf } from './groupsetup.js';
import { collect } from './helpers.js';
import { scratch } from './relay.js';
import { bytes } from './vectors.js';

function copyOf(name: string): string {
  const dir = scratch();
  cpSync(new URL(`../../test/released/${name}`, import.meta.url), dir, { recursive: true });
  chmodSync(dir, 0o700);
  return dir;
}

test('a client continues in the FileStorage that commit fc6eaa5 wrote', async (t) => {
  mock.timers.enable({ apis: ['Date'], now: 1798294046454 });
  t.after(() => mock.timers.reset());
  const storage = await FileStorage.open(copyOf('storage-fc6eaa5'));
  const pinned = await expectedKey(new Records(storage, assert.fail), 'wss://relay.example/');
  assert.equal(hex(pinned!), '289d69aacd2ec31abea5ed18f676269c90148a1cb6d6bb0120f4bf8742715247');

  const relay = await FakeRelay.start();
  const client = await relay.client({ storage, identity: await loadOrCreateIdentity(storage), url: 'wss://relay.example/', relay: relay.identity.key });
  t.after(() => client.close().then(() => storage.close()));
  const errors = collect(client, 'error');
  await client.connect();
  assert.equal(client.key, '29410766ee76df1650bd9fc9b7f7fa95e6a28de12bab30b94f98442ce05f298a');
  assert.equal(await client.cardSerial(), 1798294045396n);
  assert.deepEqual(client.groups.map((g) => g.members), [['6953f2ec5e6d5143742597c963a390d6a41a307208e235ce15701fe6e912ec8b']]);
  assert.equal(client.servers[1]!.url, 'wss://other.example/');
  assert.match(Buffer.from((await (await relay.conn()).frame(Type.signedData)).payload).toString(), /pending$/);
  assert.deepEqual(errors, []);
});

test('the groups that commit a673ede stored open whole', async (t) => {
  const recorded = JSON.parse(readFileSync(new URL('../../test/released/groups-a673ede.json', import.meta.url), 'utf8')) as {
    time: number;
    removed: string;
    groups: { owner: string; id: string; epoch: number; members: string[]; admins: string[]; sealed: string[]; logKeys: string[] }[];
  };
  mock.timers.enable({ apis: ['Date'], now: recorded.time });
  t.after(() => mock.timers.reset());
  const storage = await FileStorage.open(copyOf('storage-a673ede'));
  const client = await (await FakeRelay.start()).client({ storage, identity: await loadOrCreateIdentity(storage) });
  t.after(() => client.close().then(() => storage.close()));
  const errors = collect(client, 'error');
  await client.connect();
  assert.equal(client.groups.length, recorded.groups.length); // without the one from which it was removed
  for (const { owner, id, epoch, members, admins, sealed, logKeys } of recorded.groups) {
    const group = client.groups.find((g) => g.id === id)!;
    assert.deepEqual([group.owner, group.epoch, group.members, group.admins], [owner, epoch, members, admins]);
    const opened = await Promise.all(sealed.map((s) => group.open('t', bytes(s))));
    assert.deepEqual(opened.map(({ data }) => Buffer.from(data).toString()), ['before', 'after']);
    assert.deepEqual(group.state!.ledger.removed, [{ key: recorded.removed, epoch }]);
    assert.deepEqual(group.state!.roster!.relay ? await Promise.all([1, epoch].map((e) => fingerprintOf(viewOf(group.state!), e))) : [], logKeys);
  }
  assert.deepEqual(errors, []);
});
