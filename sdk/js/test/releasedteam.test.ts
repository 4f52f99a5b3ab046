// Clients of the latest release and current ones, at the released and the current relay.

import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { type FullSDK, loadFullSDK } from './bundle.js';
import { collect } from './helpers.js';
import { type Relay, startRelay, until, WebSocket } from './relay.js';
import { buildHostedPeer, latest, releasedProgram } from './releasedprograms.js';
import { goKind, Team, typeScriptKind } from './releasedteam.js';

const released = await loadFullSDK(latest);
const current = await loadFullSDK();
const oldRelay = { name: `the relay of ${latest}`, program: await releasedProgram(latest) };
const newRelay = { name: 'the current relay', program: undefined };
const relays = [newRelay, oldRelay];

test(`a group with clients of ${latest} survives additions, removals and a restored relay`, async (t) => {
  const oldGo = goKind(`Go of ${latest}`, await buildHostedPeer(latest));
  const newGo = goKind('current Go', await buildHostedPeer());
  const oldSDK = typeScriptKind(`TypeScript of ${latest}`, released);
  const newSDK = typeScriptKind('current TypeScript', current);
  const kinds = [oldGo, newGo, oldSDK, newSDK];

  // Every group has plain members of all kinds. By default, each kind is the owner or the admin of one group.
  const some = [
    { owner: newSDK, admin: oldGo, relay: oldRelay },
    { owner: oldSDK, admin: newGo, relay: newRelay },
  ];
  // At full size, all pairs of kinds take turns at the two relays.
  const all = kinds.flatMap((owner, i) => kinds.map((admin, j) => ({ owner, admin, relay: relays[(i + j) % 2]! })));
  for (const { owner, admin, relay } of process.env.TEST_FULL_SIZE ? all : some) {
    const title = `owner: ${owner.name}, admin: ${admin.name}, at ${relay.name}`;
    await t.test(title, (st) => new Team(st, kinds, relay.program).run(owner, admin));
  }
});

async function connect(t: TestContext, sdk: FullSDK, relay: Relay) {
  const client = new sdk.Client({ url: relay.url, WebSocket, identity: await sdk.Identity.generate(), acceptFile: () => true });
  t.after(() => client.close());
  const letters = collect(client, 'message');
  const files = collect(client, 'file');
  await client.connect();
  return { client, letters, files };
}

for (const { name, program } of relays) {
  test(`the SDK of ${latest} and the current one exchange letters and files at ${name}`, async (t) => {
    const relay = await startRelay([], 0, program);
    t.after(() => relay.stop('SIGKILL'));
    const old = await connect(t, released, relay);
    const fresh = await connect(t, current, relay);
    const content = '0123456789'.repeat(60_000);
    for (const [from, to] of [[old, fresh], [fresh, old]] as const) {
      await from.client.send(to.client.key, 'hello', { until: 'read' });
      assert.deepEqual(to.letters.map(({ text }) => text), ['hello']);

      await from.client.sendFile(to.client.key, new Blob([content]), { name: 'digits.txt' });
      await until(() => to.files.at(-1)?.blob !== undefined);
      assert.equal(await to.files.at(-1)!.blob!.text(), content);
    }
  });
}

test(`a device of ${latest} that takes over gets the letter that waits, sealed again`, async (t) => {
  const relay = await startRelay();
  t.after(() => relay.stop('SIGKILL'));
  const sender = await connect(t, current, relay);
  const seed = crypto.getRandomValues(new Uint8Array(32));
  const device = async (sdk: FullSDK) => {
    const client = new sdk.Client({ url: relay.url, WebSocket, identity: await sdk.Identity.fromSeed(seed) });
    t.after(() => client.close());
    const [letters, unreadable] = [collect(client, 'message'), collect(client, 'unreadable')];
    await client.connect();
    return { client, letters, unreadable };
  };
  const newer = await device(current);
  await newer.client.close();
  await sender.client.send(newer.client.key, 'waiting');

  const older = await device(released);
  await until(() => older.letters.length === 1);
  await sender.client.send(older.client.key, 'later', { until: 'read' });
  assert.deepEqual(older.letters.map((letter) => letter.text), ['waiting', 'later']);
  assert.equal(older.unreadable.length, 1);
});
