// Timeouts, slow links, rate limits and wrong clocks, against fake relays and in mocked time.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { mock, test, type TestContext } from 'node:test';
import { base64, fromBase64, u32, view } from '../src/util/bytes.js';
import { newCard, newCardSecret } from '../src/crypto/card.js';
import { Client, type ClientEvents, Identity, type WebSocketClass } from '../src/index.js';
import { JsonClient } from '../src/json/index.js';
import { Pacer } from '../src/session/pacer.js';
import { Type } from '../src/wire/frame.js';
import { collect, Disk, mockTime, pass, requestIn, settled, turn, withFakeRelay } from './helpers.js';
import { WebSocket } from './relay.js';

const minute = 60_000;
const day = 24 * 60 * minute;

/** The seconds that 4 MiB take at 64 kbit/s, with a tenth for the lower layers. */
const slowTransfer = 580;

const cardOf = (of: Identity, serial: bigint, from = Date.now()) => newCard(of, serial, from, from + 90 * day, newCardSecret());

test('timeouts and rate limits are not final, whatever their code', async (t) => {
  const { relay, client } = await withFakeRelay(t);
  const ends = collect(client, 'disconnected');
  await client.connect();
  const reasons = ['idle timeout', 'message takes too long', 'too many control frames', 'rate-limited', 'address in use', 'not ready in time', 'banned'];
  for (const [n, reason] of reasons.entries()) {
    const conn = await relay.conn(n);
    if (reason === 'not ready in time') conn.error(3, reason);
    conn.end(1008, reason);
    await settled(() => ends.length > n);
    assert.equal(ends[n]!.retryIn === undefined, reason === 'banned', reason);
  }
});

test('a client reconnects after the machine has slept', async (t) => {
  mockTime();
  const { relay, client } = await withFakeRelay(t);
  await client.connect();
  mock.timers.setTime(Date.now() + 120 * minute);
  await pass(5);
  await settled(() => relay.conns.length === 2 && client.connected);
});

test('a malformed URL fails at once, and an HTTP refusal is reported with its remedy', async (t) => {
  const server = createServer((request, response) => {
    response.writeHead(parseInt(request.url!.slice(1), 10), { location: '/new/?access_token=secret' }).end();
  }).listen(0, '127.0.0.1');
  t.after(() => server.close());
  await once(server, 'listening');
  const options = { identity: await Identity.generate(), WebSocket, token: 'secret' };
  for (const Kind of [Client, JsonClient]) {
    for (const url of ['', 'relay.example:80', 'ws://', 'ws://a b', 'ws://relay.example/#x']) {
      assert.throws(() => new Kind({ ...options, url }), { code: 'malformed' }, url);
    }
    const remedies = [
      [401, /401\); check the token$/],
      [404, /404\); check the path of the URL$/],
      ...[301, 302, 303, 307, 308].map((status) => [status, /redirects to ws:\/\/127.0.0.1:\d+\/new\/, and/] as const),
    ] as const;
    for (const [status, remedy] of remedies) {
      const client = new Kind({ ...options, url: `ws://127.0.0.1:${(server.address() as AddressInfo).port}/${status}` }) as Client;
      const ends = collect(client, 'disconnected');
      client.connect().catch(() => {});
      await settled(() => ends.length > 0);
      await client.close();
      assert.match(ends[0]!.error.message, remedy);
      assert.notEqual(ends[0]!.retryIn, undefined);
    }
  }
});

for (const way of ['upload', 'download']) {
  test(`a slow ${way} of 4 MiB is not silence, but the time after it is`, async (t) => {
    mockTime();
    const { relay, client } = await withFakeRelay(t);
    const ends = collect(client, 'disconnected');
    await client.connect();
    const conn = await relay.conn();
    await conn.request('put_card'); // a late answer to it would break the silence
    const payload = new Uint8Array((4 << 20) - 32);
    if (way === 'upload') await client.send(client.key, payload, { protection: 'clear', until: 'queued' });
    else conn.send(Type.incoming, { payload: u32(payload.length) });
    await pass(slowTransfer);
    assert.equal(ends.length, 0);
    if (way === 'upload') conn.send(Type.pong, { payload: (await conn.frame(Type.ping)).payload });
    else conn.send(Type.data, { payload });
    await pass(110);
    assert.match(ends[0]!.error.message, /silent for too long/);
  });
}

test('a card lookup waits behind a large message', async (t) => {
  mockTime();
  const { relay, client } = await withFakeRelay(t, { onFrame: (f) => !['put_card', 'put_lasting_card'].includes(requestIn(f).t as string) });
  const bob = await Identity.generate();
  await client.connect();
  const conn = await relay.conn();
  conn.send(Type.incoming, { payload: u32(4 << 20) });
  void client.send(bob.key, 'x', { until: 'queued' });
  const lookup = await conn.request('get_card');
  await pass(slowTransfer);
  conn.respond(lookup, { card: base64((await cardOf(bob, 1n)).encoded) });
  assert.equal((await conn.frame(Type.sealed)).payload[32], 3);
});

test('a stored card is refreshed at the first login, and serves if that fails', async (t) => {
  const options = { storage: new Disk(), identity: await Identity.generate() };
  const bob = await Identity.generate();
  for (const serial of [1n, 2n]) {
    const { relay, client } = await withFakeRelay(t, {}, options);
    const card = await cardOf(bob, serial);
    relay.cards.set(bob.key, card.encoded);
    await client.forgetRelay(relay.url);
    await Promise.all([client.send(bob.key, 'x', { until: 'queued', ephemeral: true }), client.connect()]);
    assert.deepEqual((await (await relay.conn()).frame(Type.sealed)).payload.slice(33, 41), card.letterKeyID);
  }
  const { client } = await withFakeRelay(t, {}, { ...options, token: () => Promise.reject(new Error('offline')) });
  client.connect().catch(() => {});
  await client.send(bob.key, 'x', { until: 'queued' });
});

for (const skew of [15 * minute, -15 * minute, -3 * day]) {
  test(`a clock that is off by ${skew / minute} minutes is named`, async (t) => {
    let attached = 0;
    const { relay, client } = await withFakeRelay(t, {
      onFrame(f, conn) {
        const { t: verb, stmt } = requestIn(f);
        if (verb === 'capabilities') conn.respond(f, { time: Date.now() - skew });
        if (verb !== 'attach') return;
        const end = Number(view(fromBase64(stmt)!).getBigUint64(64));
        const ok = end < Date.now() - skew + 65 * minute;
        if (ok) attached = end;
        conn.respond(f, { ok, code: 'expired' });
      },
    });
    const [clocks, errors] = [collect(client, 'clock'), collect(client, 'error')];
    const bob = await Identity.generate();
    relay.cards.set(bob.key, (await cardOf(bob, 1n, Date.now() - skew)).encoded);
    await client.connect();
    await settled(() => attached > 0);
    assert.ok(attached <= Date.now() + 60 * minute);
    assert.match(clocks[0]!.message, skew > 0 ? /15 minutes ahead/ : /behind/);
    const sent = client.send(bob.key, 'x', { until: 'queued' });
    await (skew > -day ? sent : assert.rejects(sent, /not valid now.*3 days behind/));
    assert.deepEqual(errors, []);
  });
}

test('a delayed answer is not a wrong clock', async (t) => {
  mockTime();
  const { relay, client } = await withFakeRelay(t);
  const clocks = collect(client, 'clock');
  await client.connect();
  const [conn, time] = [await relay.conn(), Date.now()];
  mock.timers.setTime(time + 20 * minute);
  conn.respond(await conn.request('capabilities'), { time });
  await conn.seen();
  assert.deepEqual(clocks, []);
});

test('the pace follows the limits of the relay', async (t) => {
  mockTime();
  t.after(() => mock.timers.reset());
  const limits = { messages_per_second: 500, message_burst: 100, publications_per_second: 20, publication_burst: 10 };
  for (const [answer, publication, inOneSecond] of [
    [{ limits }, false, 600],
    [{ limits }, true, 30],
    [{ limits: { messages_per_second: 0 } }, false, 700],
  ] as const) {
    const pacer = new Pacer();
    pacer.adopt(answer);
    let passed = 0;
    for (let n = 0; n < 700; n++) void pacer.wait(1, new AbortController().signal, publication).then(() => passed++);
    await pass(1);
    assert.equal(passed, inOneSecond);
  }
});

test('a client does not wait for a relay without limits', async (t) => {
  mockTime();
  const { relay, client } = await withFakeRelay(t);
  await client.connect();
  const conn = await relay.conn();
  conn.respond(await conn.request('capabilities'), { limits: {} });
  for (let n = 0; n < 300; n++) await client.send(client.key, 'x', { protection: 'clear', until: 'queued' });
  await settled(() => conn.got.filter((f) => f.type === Type.data).length === 300);
});

/** Starts a json client in mocked time. The test plays the relay. */
async function withJsonRelay(t: TestContext) {
  mockTime();
  const sockets: Socket[] = [];
  class Socket extends EventTarget {
    readonly got: Record<string, string>[] = [];
    constructor() {
      super();
      sockets.push(this);
      queueMicrotask(() => this.dispatchEvent(new Event('open')));
    }
    send = (text: string) => this.got.push(JSON.parse(text));
    close = () => queueMicrotask(() => this.dispatchEvent(new Event('close')));
    say = (m: object) => this.dispatchEvent(new MessageEvent('message', { data: JSON.stringify(m) }));
  }
  const client = new JsonClient({ url: 'ws://fake.example/', identity: await Identity.generate(), WebSocket: Socket as unknown as WebSocketClass });
  t.after(async () => {
    await client.close();
    mock.timers.reset();
  });
  const ends: ClientEvents['disconnected'][] = [];
  client.on('disconnected', (end) => ends.push(end));
  client.connect().catch(() => {});
  await turn();
  return { client, sockets, ends };
}

test('json: a late registration is retried, and a slow backlog is waited for', async (t) => {
  const { sockets, ends } = await withJsonRelay(t);
  sockets[0].say({ t: 'error', msg: 'not registered' });
  await pass(2);
  for (let n = 0; n < 20; n++) {
    sockets[1].say({ t: 'ack', from: 'bob', id: String(n) });
    await pass(9);
  }
  assert.equal(ends.length, 1);
});

test('json: subscriptions survive the rate limit, also after a reconnect', async (t) => {
  const { client, sockets } = await withJsonRelay(t);
  const asked = (n: number) => sockets[n].got.filter((m) => m.t === 'subscribe');
  sockets[0].say({ t: 'registered', addr: 'me' });
  const all = Promise.all(Array.from({ length: 40 }, (_, n) => client.subscribe(`t/${n}`, () => {})));
  await pass(5);
  sockets[0].say({ t: 'error', msg: 'rate limit exceeded', id: asked(0)[0].id });
  await pass(2);
  for (const { topic } of asked(0).slice(1)) sockets[0].say({ t: 'subscribed', topic });
  await all;
  sockets[0].close();
  await pass(2);
  sockets[1].say({ t: 'registered', addr: 'me' });
  await turn();
  assert.ok(asked(1).length < 20);
  await pass(5);
  assert.equal(asked(1).length, 40);
});
