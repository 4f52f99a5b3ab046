// A client stops at a relay with another protocol number, but not at relays that lack features.

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, afterEach, test } from 'node:test';
import { type Bytes, fromUTF8, random, utf8 } from '../src/util/bytes.js';
import { Channels } from '../src/channel/index.js';
import { openLog } from '../src/history/index.js';
import { Identity, type WebSocketClass } from '../src/index.js';
import { Links, passOf } from '../src/links/index.js';
import { offerIdentity } from '../src/pairing/index.js';
import { numbered, protocolNumber } from '../src/session/handshake.js';
import { Type } from '../src/wire/frame.js';
import { filtered } from './groupsetup.js';
import { collect, Disk, withFakeRelay } from './helpers.js';
import { closeClients, idleClient, newClient, scratch, startRelay, until } from './relay.js';

const relay = await startRelay();
afterEach(closeClients);
after(() => relay.stop());

const tooOld = {
  code: 'unsupported-version',
  detail: 'relay-too-old',
  message: 'unsupported-version: the relay is too old for this client; upgrade the relay',
};
const tooNew = {
  code: 'unsupported-version',
  detail: 'client-too-old',
  message: 'unsupported-version: this client is too old for the relay; upgrade it',
};

function withChallenge(payload: Bytes): WebSocketClass {
  return filtered((f, pass) => pass(f.type === Type.handshake ? { ...f, payload } : f));
}

for (const [stated, challenge, refusal] of [
  ['no', random(32), tooOld],
  ['a lower', numbered(protocolNumber - 1), tooOld],
  ['a higher', numbered(protocolNumber + 1), tooNew],
] as const) {
  test(`a relay with ${stated} protocol number ends the client with one error`, async () => {
    let dials = 0;
    const WebSocket = class extends withChallenge(challenge) {
      constructor(url: string) {
        super(url);
        dials++;
      }
    };
    const client = idleClient(relay, { identity: await Identity.generate(), WebSocket });
    const [logins, ends, errors] = [collect(client, 'connected'), collect(client, 'disconnected'), collect(client, 'error')];
    const calls = [
      client.send(relay.key, 'hello'),
      client.watch(relay.key),
      client.records.read('name'),
      client.createGroup({ readOnly: true }),
      new Channels(client).listen('test', () => true),
      client.connect(),
    ];
    await Promise.all(calls.map((call) => assert.rejects(call, refusal)));
    await assert.rejects(client.connect(), refusal);
    await assert.rejects(client.capabilities(), refusal);
    await assert.rejects(client.shutdown(), { code: refusal.code, detail: refusal.detail, message: /incomplete shutdown/ });
    assert.deepEqual(ends.map(({ error, retryIn }) => [error.detail, retryIn]), [[refusal.detail, undefined]]);
    assert.deepEqual([dials, logins, errors], [1, [], []]);
  });
}

test('letters in both directions outlast a relay that is too old', async () => {
  const bob = await newClient(relay);
  const options = { identity: await Identity.generate(), storage: new Disk() };
  const first = await newClient(relay, options);
  await first.send(bob.key, 'for the card');
  first.disconnect();
  await until(() => !first.connected);
  await first.send(bob.key, 'outgoing', { until: 'queued' });
  await first.close();
  await bob.send(first.key, 'incoming', { until: 'stored' });

  const refused = idleClient(relay, { ...options, WebSocket: withChallenge(random(32)) });
  await assert.rejects(refused.connect(), tooOld);
  const next = idleClient(relay, options);
  const [annGot, bobGot] = [collect(next, 'message'), collect(bob, 'message')];
  await next.connect();
  await until(() => annGot.length === 1 && bobGot.length === 2);
  assert.deepEqual([annGot[0]!.text, bobGot[1]!.text], ['incoming', 'outgoing']);
});

test('a relay without logs has records', async (t) => {
  const plain = await startRelay(['--no-logs']);
  t.after(() => plain.stop());
  const client = await newClient(plain);
  await client.records.update('name', () => utf8('value'));
  await assert.rejects(client.createGroup({ readOnly: true }), { detail: 'no-logs' });
  assert.ok(client.connected);
});

test('an applicant and a new device stay connected without records', async (t) => {
  const token = 'Qm7vXk2pLr9sTz4wNc8dHf3jYb6gUa5e';
  const tokens = join(scratch(), 'tokens');
  writeFileSync(tokens, token, { mode: 0o600 });
  const closed = await startRelay(['--tokens', tokens, '--guests']);
  t.after(() => closed.stop());
  const owner = await newClient(closed, { token, identity: await Identity.generate({ extractable: true }) });
  const link = await new Links(owner).create(await owner.createGroup());
  const offer = offerIdentity(owner, { confirm: () => true });
  offer.handOver().catch(() => undefined); // it ends with its client
  for (const pass of [passOf(link), offer.code.pass!]) {
    const client = await newClient(closed, { token: pass });
    await assert.rejects(client.records.read('name'), /offers no records to this session/);
    assert.ok(client.connected);
  }
});

test('a relay with only handshake v1 needs no protocol number', async (t) => {
  const { relay: legacy, client } = await withFakeRelay(t, { version: 1 }, { allowLegacy: true, standby: true });
  await client.connect();
  await client.claimPrimary();
  await client.send(client.key, 'hello', { protection: 'clear', until: 'queued' });
  await (await legacy.conn()).frame(Type.data);
  await assert.rejects(client.records.read('name'), /offers no records to this session/);
  assert.ok(client.connected);
});

test('after a refusal of capabilities, letters and files pass, and logs wait for no answer', async () => {
  let refuses = true;
  const WebSocket = filtered((f, pass) => {
    const { t, req } = f.type === Type.response ? JSON.parse(fromUTF8(f.payload)!) : { t: '', req: 0 };
    const refusal = utf8(JSON.stringify({ req, ok: false, code: 'overloaded' }));
    pass(refuses && t === 'capabilities' ? { ...f, payload: refusal } : f);
  });
  const ann = await newClient(relay, { WebSocket, acceptFile: () => true });
  const bob = await newClient(relay, { acceptFile: () => true });
  const [annGot, bobGot] = [collect(ann, 'message'), collect(bob, 'message')];
  for (const [from, to] of [[ann, bob], [bob, ann]] as const) {
    await from.send(to.key, 'hello', { until: 'read' });
    await from.sendFile(to.key, new Blob([new Uint8Array(600_000)]), { name: 'file' });
  }
  assert.deepEqual([annGot.length, bobGot.length], [1, 1]);
  assert.equal(await ann.relay.fileRoom(), 0, "without the relay's limits, no file is left there");
  const group = await ann.createGroup();
  await assert.rejects(openLog(ann, group, 'chat'), { detail: 'no-logs' });

  refuses = false;
  ann.disconnect();
  await until(() => !ann.connected);
  await ann.connect();
  await (await openLog(ann, group, 'chat')).append('hello');
});
