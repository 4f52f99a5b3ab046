// The time of a letter that has waited at the relay.

import assert from 'node:assert/strict';
import { mock, test } from 'node:test';
import { setTimeout as wait } from 'node:timers/promises';
import { concat, fromHex, random } from '../src/util/bytes.js';
import { Identity } from '../src/index.js';
import { Type } from '../src/wire/frame.js';
import { collect, settled, withFakeRelay } from './helpers.js';
import { closeClients, idleClient, newClient, startRelay, until } from './relay.js';

test('a stored letter has the time at which the relay accepted it', async (t) => {
  const relay = await startRelay();
  t.after(() => closeClients().then(() => relay.stop()));
  const [alice, identity] = await Promise.all([newClient(relay), Identity.generate()]);
  const before = Date.now();
  await alice.send(identity.key, 'waited');
  await wait(1100);
  const login = Date.now();
  const bob = idleClient(relay, { identity });
  const letters = collect(bob, 'message');
  await bob.connect();
  await until(() => letters.length === 1);
  const time = letters[0]!.time.getTime();
  assert.ok(before - 500 <= time && time < login, `${before} ${time} ${login}`);
});

test('WAITED concerns one letter, and cannot date it later than now', async (t) => {
  const { relay, client } = await withFakeRelay(t, {}, { acceptUnsealed: true });
  const letters = collect(client, 'message');
  await client.connect();
  const conn = await relay.conn();
  mock.timers.enable({ apis: ['Date'], now: Date.now() });
  for (const since of [1000n, undefined, 2n ** 64n - 1n]) {
    const payload = new Uint8Array(8);
    new DataView(payload.buffer).setBigUint64(0, since ?? 0n);
    if (since !== undefined) conn.send(Type.waited, { payload });
    conn.send(Type.incoming, { payload: new Uint8Array(4) });
    conn.send(Type.data, { id: random(16), sender: random(32), payload: concat(fromHex(client.key, 32)!, random(4)) });
  }
  await settled(() => letters.length === 3);
  assert.deepEqual(letters.map((l) => l.time.getTime()), [1000, Date.now(), Date.now()]);
});
