// Channels between this client and the Go package: its vectors, and its program in internal/test/testdata/sdk/peer.

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { type Bytes, concat, fromUTF8, hex, random, u32, utf8 } from '../src/util/bytes.js';
import { type Agreement, answerQuery, DialerHandshake, ListenerHandshake, Query, serviceEndpoint } from '../src/channel/handshake.js';
import { allow, type Channel, Channels } from '../src/channel/index.js';
import { Opener, Sealer } from '../src/channel/keys.js';
import { decodePayload, decodePlaintext, encodePlaintext, RejectReason } from '../src/channel/wire.js';
import { type Client, Identity } from '../src/index.js';
import { buildPeer, closeClients, freePort, newClient, type Relay, scratch, startPeer, startRelay, until } from './relay.js';
import { bytes, cases } from './vectors.js';

const relayArgs = ['--log-level', 'error', '--identity', join(scratch(), 'identity')];
let port: number;
let relay: Relay;
let client: Client;
let channels: Channels;
let go: string; // the key of the Go peer
let stopPeer: () => void;

before(async () => {
  const program = buildPeer();
  port = await freePort();
  relay = await startRelay(relayArgs, port);
  client = await newClient(relay);
  channels = new Channels(client);
  ({ key: go, stop: stopPeer } = await startPeer(await program, relay, client.key));
});

after(async () => {
  await closeClients();
  stopPeer();
  await relay.stop();
});

test('the vectors of the Go package', async () => {
  for (const v of cases('relay/client/channel/internal/protocol/testdata/channel.json')) {
    const [dialer, listener] = [await Identity.fromSeed(bytes(v.dialer_seed)), await Identity.fromSeed(bytes(v.listener_seed))];
    const service = utf8(v.service);
    const route = { recipient: listener.public, to: await serviceEndpoint(listener.public, service), from: bytes(v.dialer_endpoint), id: bytes(v.channel_id) };
    assert.equal(hex(route.to), v.service_endpoint);
    const dialing = await DialerHandshake.start(dialer, route, service, bytes(v.xwing_seed));
    assert.equal(hex(dialing.open), v.open);
    const listening = await ListenerHandshake.start(listener, decodePayload(dialer.public, bytes(v.open))!, service, bytes(v.listener_endpoint));
    assert.equal(hex(await listening!.reject(RejectReason.notAllowed)), v.reject_not_allowed);
    const agreed = (await dialing.receive(decodePayload(listener.public, bytes(v.accept))!)) as Agreement;
    assert.deepEqual([agreed.confirmation!, agreed.sendSecret, agreed.receiveSecret].map(hex), [v.confirmation, v.dialer_secret, v.listener_secret]);

    const query = new Query(dialer.public, route, service, new Uint8Array(16));
    assert.equal(hex(query.payload), v.query_with_zero_nonce);
    const gone = await answerQuery(listener, decodePayload(dialer.public, query.payload)!, service, bytes(v.listener_endpoint), 1500);
    assert.equal(hex(gone!), v.gone_after_1500_ms);
    assert.equal(await query.gone(decodePayload(listener.public, gone!)!), 1500);
    assert.equal(await new Query(dialer.public, route, service).gone(decodePayload(listener.public, gone!)!), undefined);

    const routes = { dialer: agreed.route, listener: (await listening!.accept())!.agreement.route };
    for (const from of ['dialer', 'listener'] as const) {
      const sealer = await Sealer.create(routes[from], bytes(v[`${from}_secret`]), 0);
      const opener = await Opener.create(bytes(v[`${from}_secret`]));
      for (const r of v.records.filter((record: { from: string }) => record.from === from)) {
        const plaintext = bytes(r.plaintext);
        assert.deepEqual(await opener.open(decodePayload(route.recipient, bytes(r.payload))!, 0), { number: r.number, plaintext });
        assert.deepEqual(decodePlaintext(plaintext)!.data, concat(u32(r.message.length), utf8(r.message)));
        assert.deepEqual(encodePlaintext(decodePlaintext(plaintext)!), plaintext);
        assert.equal(hex(await sealer.seal(r.number, plaintext, r.number - 1, r.epoch * 60_000)), r.payload);
      }
    }
  }
});

/** Returns a channel whose other end is an echo in Go, of messages or of a byte stream. */
async function echo(dialer: 'Node' | 'Go', service: 'messages' | 'stream'): Promise<Channel> {
  if (dialer === 'Node') return channels.dial(go, service);
  const listener = await channels.listen(service, allow(go));
  const [channel] = await Promise.all([listener.accept(), channels.call(go, 'calls', `dial ${service}`)]);
  listener.close();
  return channel;
}

const noise = (size: number) => concat(...Array.from({ length: Math.ceil(size / 65_536) }, () => random(65_536))).slice(0, size);

for (const dialer of ['Node', 'Go'] as const) {
  test(`messages, when ${dialer} dials`, async () => {
    const channel = await echo(dialer, 'messages');
    assert.equal(channel.peer, go);
    const sent = [0, 1, 1 << 20, 70_000, ...Array.from({ length: 500 }, (_, i) => i)].map((size, i) => noise(size).fill(i, 0, 1));
    for (const message of sent) void channel.send(message);
    const closed = channel.closeWrite();
    const received: Bytes[] = [];
    for await (const message of channel) received.push(message);
    await closed;
    assert.deepEqual(received, sent);
  });

  test(`a byte stream of several times the credit, when ${dialer} dials`, async () => {
    const channel = await echo(dialer, 'stream');
    const data = noise(7 << 20);
    const [echoed] = await Promise.all([new Response(channel.readable).arrayBuffer(), new Blob([data]).stream().pipeTo(channel.writable)]);
    assert.ok(Buffer.from(echoed).equals(data));
  });
}

const callGo = async (text: string, options = {}) => fromUTF8(await channels.call(go, 'calls', text, options));

test('Node calls Go', async () => {
  const words = Array.from({ length: 300 }, (_, i) => `word${i}`);
  assert.deepEqual(await Promise.all(words.map((word) => callGo(`echo ${word}`))), words);
  await assert.rejects(callGo('fail no such thing'), { outcome: 'remote-error', remoteMessage: 'no such thing' });
  assert.equal(await callGo('deadline'), 'none');
  assert.equal(await callGo('deadline', { timeout: 3_600_000 }), '1h0m0s');
  const stop = new AbortController();
  const waiting = callGo('wait', { signal: stop.signal });
  stop.abort();
  await assert.rejects(waiting, { outcome: 'unknown', code: 'aborted' });
  assert.equal(await callGo('cancelled'), 'context canceled');
});

test('Go calls Node', async () => {
  assert.match((await callGo('call anybody there?'))!, /not delivered.*not listening/);
  const refusing = await channels.listen('calls', allow());
  assert.match((await callGo('call may I?'))!, /not delivered.*does not allow/);
  refusing.close();
  const listener = await channels.listen('calls', allow(go));
  const serving = listener.serve((body, { peer }) => {
    if (fromUTF8(body) === 'fail') throw new Error('it failed');
    return `${fromUTF8(body)} from ${peer}`;
  });
  assert.equal(await callGo('call hello'), `hello from ${go}`);
  assert.match((await callGo('call fail'))!, /remote error: "it failed"/);
  listener.close();
  await serving;
});

test('Go refuses another key, and an absent service is not here', async () => {
  await assert.rejects(new Channels(await newClient(relay)).dial(go, 'messages'), { code: 'refused' });
  await assert.rejects(channels.dial(go, 'absent'), { code: 'not-here' });
});

test('a stream survives a relay that is killed', async () => {
  const channel = await echo('Node', 'stream');
  const data = noise(5 << 20);
  const sending = new Blob([data]).stream().pipeTo(channel.writable);
  const chunks: Bytes[] = [];
  for await (const chunk of channel) {
    if (chunks.push(chunk) !== 5) continue;
    await relay.stop('SIGKILL');
    await until(() => !client.connected);
    relay = await startRelay(relayArgs, port);
  }
  await sending;
  assert.ok(Buffer.concat(chunks).equals(data));
});
