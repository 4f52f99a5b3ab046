// Channels and calls between TypeScript clients, through the real relay.

import assert from 'node:assert/strict';
import { after, afterEach, before, test } from 'node:test';
import { WebSocket as Socket } from 'ws';
import { type Bytes, concat, fromUTF8, random, utf8 } from '../src/util/bytes.js';
import { CallKind, encodeCallHead, maxCallBody } from '../src/channel/callwire.js';
import { allow, allowAll, CallError, type Channel, Channels, type ChannelsOptions } from '../src/channel/index.js';
import { decodePayload, encodePayload, Kind } from '../src/channel/wire.js';
import { isChannelFrame } from '../src/channelport.js';
import { Identity, type WebSocketClass } from '../src/index.js';
import { decodeFrame, Flag, Type } from '../src/wire/frame.js';
import { collect, requestIn, withFakeRelay } from './helpers.js';
import { closeClients, newClient, type Relay, startRelay, until } from './relay.js';

let relay: Relay;
const quiet = ['--log-level', 'error'];

before(async () => {
  relay = await startRelay([...quiet, '--limits', 'off']);
});
afterEach(closeClients);
after(() => relay.stop());

/** A client whose outgoing channel frames a test can see, drop and repeat. */
async function party(options: ChannelsOptions = {}, at = relay) {
  const tap = {
    sent: [] as { kind: number; data: Bytes }[],
    drops: (_kind: number): boolean => false,
    inject: (_data: Bytes): void => undefined,
  };
  class Tapped extends Socket {
    override send(data: Bytes): void {
      const f = decodeFrame(data);
      tap.inject = (again) => super.send(again);
      if (isChannelFrame(f)) {
        const { kind } = decodePayload(f.sender, f.payload)!;
        tap.sent.push({ kind, data });
        if (tap.drops(kind)) return;
      }
      super.send(data);
    }
  }
  const client = await newClient(at, { WebSocket: Tapped as unknown as WebSocketClass, acceptUnsealed: true });
  return { client, key: client.key, channels: new Channels(client, options), tap };
}

async function connected(at = relay) {
  const [ann, ben] = await Promise.all([party({}, at), party({}, at)]);
  const listener = await ben.channels.listen('test', allow(ann.key));
  const [a, b] = await Promise.all([ann.channels.dial(ben.key, 'test'), listener.accept()]);
  return { ann, ben, listener, a, b };
}

async function texts(channel: Channel): Promise<string[]> {
  const all: string[] = [];
  for await (const message of channel) all.push(fromUTF8(message)!);
  return all;
}

const numbers = (n: number) => Array.from({ length: n }, (_, i) => String(i));
const aborted = (signal: AbortSignal) => new Promise<void>((resolve) => signal.addEventListener('abort', () => resolve()));

test('a run of awaited sends shares few records', async () => {
  const { ann, a, b } = await connected();
  const earlier = ann.tap.sent.length;
  for (const n of numbers(1000)) await a.send(n);
  await a.closeWrite();
  assert.ok(ann.tap.sent.length - earlier <= 10, `${ann.tap.sent.length - earlier} records`);
  assert.deepEqual(await texts(b), numbers(1000));
});

test('sends in one tick share a record, and only FIN is a regular end', async () => {
  const { ann, ben, listener, a, b } = await connected();
  assert.deepEqual([a.peer, b.peer], [ben.key, ann.key]);
  const before100 = ann.tap.sent.length;
  for (const n of numbers(100)) void a.send(n);
  await a.closeWrite();
  assert.equal(ann.tap.sent.slice(before100).filter((f) => f.data.length > 400).length, 1);
  assert.ok(ann.tap.sent.length - before100 <= 3);
  assert.deepEqual(await texts(b), numbers(100));
  await assert.rejects(a.send('late'), { code: 'closed' });
  await assert.rejects(b.send(new Uint8Array((1 << 20) + 1)), { code: 'too-large' });
  await b.send('last');
  await b.close();
  assert.deepEqual(await texts(a), ['last']);

  const [c, d] = await Promise.all([ann.channels.dial(ben.key, 'test'), listener.accept()]);
  await c.send('whole');
  await until(() => c.buffered === 0);
  await ann.client.close();
  await assert.rejects(c.receive(), { code: 'closed' });
  assert.deepEqual(await d.receive(), utf8('whole'));
  await assert.rejects(d.receive(), { code: 'aborted' });
  listener.close();
  await assert.rejects(listener.accept(), { code: 'closed' });
});

test('send waits for a stalled reader, who holds up no other channel; a key can dial itself', async () => {
  const { channels, key } = await party();
  const listener = await channels.listen('self', allow(key));
  const pair = () => Promise.all([channels.dial(key, 'self'), listener.accept()]);
  const [a, b] = await pair();
  const message = new Uint8Array((1 << 20) - 4);
  for (let n = 0; n < 4; n++) await a.send(message.fill(n));
  const stop = new AbortController();
  const [givenUp, waiting] = [a.send('never', stop.signal), a.send(message.fill(4))];
  message.fill(9);
  const [c, d] = await pair();
  await c.send('other');
  assert.deepEqual(await d.receive(), utf8('other'));
  stop.abort(new Error('enough'));
  await assert.rejects(givenUp, /enough/);
  for (let n = 0; n < 5; n++) assert.equal((await b.receive())!.at(-1), n);
  await waiting;
});

test('a listener that runs again ends the channels and calls of the one that was killed', async () => {
  const { ann, ben, a } = await connected();
  let runs = 0;
  const handler = () => (++runs === 1 ? new Promise<Bytes>(() => undefined) : utf8(String(runs)));
  void (await ben.channels.listen('calls', allowAll)).serve(handler);
  const lost = assert.rejects(ann.channels.call(ben.key, 'calls', ''), { outcome: 'unknown', message: /has restarted/ });
  await until(() => runs === 1);
  ben.tap.drops = () => true;
  await ben.client.close();
  const again = new Channels(await newClient(relay, { identity: ben.client.channelPort.identity }));
  await again.listen('test', allowAll);
  void (await again.listen('calls', allowAll)).serve(handler);

  await a.send('anybody there?').catch(() => undefined);
  await lost;
  await assert.rejects(a.receive(), { code: 'aborted', message: /has restarted/ });
  assert.deepEqual(await ann.channels.call(ben.key, 'calls', ''), utf8('2'));
});

test('with dialWait, dials wait for the listener and for room', async () => {
  const [ann, ben, impatient] = await Promise.all([party({ dialWait: 60_000, maxChannelsPerPeer: 3 }), party({ maxChannelsPerPeer: 2 }), party({ dialWait: 200 })]);
  const dials = Promise.all(numbers(5).map(async (n) => (await ann.channels.dial(ben.key, 'test')).send(n)));
  await assert.rejects(impatient.channels.dial(ben.key, 'test'), { code: 'not-here' });
  const listener = await ben.channels.listen('test', allowAll);
  const got: string[] = [];
  while (got.length < 5) {
    const channel = await listener.accept();
    got.push(fromUTF8((await channel.receive())!)!);
    await channel.close();
  }
  await dials;
  assert.deepEqual(got.sort(), numbers(5));
});

test('an absent peer, a refused key and a busy listener each give their error', async () => {
  const [ann, ben] = await Promise.all([party(), party({ maxChannelsPerPeer: 1 })]);
  await assert.rejects(ann.channels.dial((await Identity.generate()).key, 'test'), { code: 'not-here', byRelay: true });
  await assert.rejects(ann.channels.call(ben.key, 'test', ''), { code: 'not-here', outcome: 'not-delivered' });
  const closed = await ben.channels.listen('test', allow(ben.key));
  await assert.rejects(ann.channels.dial(ben.key, 'test'), { code: 'refused', byRelay: false });
  await assert.rejects(ben.channels.listen('test', allowAll), /already listens/);
  await assert.rejects(ann.channels.dial(ben.key, 'test'), { code: 'refused' });
  closed.close();

  const errors = collect(ben.client, 'error');
  await ben.channels.listen('throws', () => Promise.reject(new Error('no database')));
  await assert.rejects(ann.channels.dial(ben.key, 'throws'), { code: 'refused' });
  assert.deepEqual(errors.map((e) => e.message), ['no database']);
  await assert.rejects(ann.channels.dial(ben.key, 'test'), { code: 'not-here' });

  const listener = await ben.channels.listen('test', allowAll);
  await Promise.all([ann.channels.dial(ben.key, 'test'), listener.accept()]);
  await assert.rejects(ann.channels.dial(ben.key, 'test'), { code: 'overloaded' });
  await ann.channels.listen('test', allowAll);
  await ben.channels.dial(ann.key, 'test');
  await assert.rejects(ben.channels.dial(ann.key, 'test'), /overloaded: maxChannelsPerPeer allows 1 channels/);

  await assert.rejects(ben.channels.listen('x', undefined as never), /allow must be a function/);
  for (const service of ['', 'é'.repeat(128)]) await assert.rejects(ann.channels.dial(ben.key, service), { code: 'malformed' });
  assert.throws(() => new Channels(ann.client, { timeout: 0 }), /the option timeout/);
  assert.throws(() => new Channels(undefined as never), /must be a Client/);
});

test('a session without channels gives a clear error, and channel frames never reach the letter path', async (t) => {
  for (const version of [1, 2] as const) {
    const { relay: fake, client } = await withFakeRelay(t, {
      version,
      onFrame: (f, conn) => void (requestIn(f).t === 'capabilities' && conn.respond(f, {})),
    }, { allowLegacy: true });
    await client.connect();
    const reports = [collect(client, 'error'), collect(client, 'unreadable'), collect(client, 'message')];
    const conn = await fake.conn();
    const stray = async () => {
      const payload = encodePayload({ recipient: random(32), to: random(16), from: random(16), id: random(16) }, Kind.record, random(99));
      for (const size of [40, payload.length]) conn.send(Type.sealed, { flags: Flag.ephemeral, payload: payload.slice(0, size) });
      await conn.seen();
    };
    if (version === 2) await stray();
    const channels = new Channels(client);
    const unsupported = { code: 'unsupported-version', message: /the relay does not support channels/ };
    await assert.rejects(channels.dial(client.key, 'test'), unsupported);
    await assert.rejects(channels.listen('test', allowAll), unsupported);
    await assert.rejects(channels.call(client.key, 'test', ''), { ...unsupported, outcome: 'not-delivered' });
    if (version === 2) await stray();
    assert.deepEqual(reports.flat(), []);
    assert.deepEqual(conn.got.filter((f) => f.type === Type.sealed || f.type === Type.ack || f.type === Type.skip), []);
  }
});

test('a silent peer times out, in a handshake and on a channel', async () => {
  const [ann, ben] = await Promise.all([party({ timeout: 800 }), party()]);
  await ben.channels.listen('test', allowAll);
  const dial = (): Promise<Channel> => ann.channels.dial(ben.key, 'test').catch((err: { code: string }) => {
    assert.equal(err.code, 'timeout'); // on a busy machine
    return dial();
  });
  const a = await dial();
  ben.tap.drops = () => true;
  await Promise.all([
    assert.rejects(a.receive(), { code: 'timeout' }),
    assert.rejects(ann.channels.dial(ben.key, 'test'), { code: 'timeout' }),
  ]);
});

test('a duplicate OPEN gets the same ACCEPT, and unfinished handshakes are limited', async () => {
  const [ann, ben] = await Promise.all([party(), party({ maxChannelsPerPeer: 1 })]);
  const listener = await ben.channels.listen('test', allowAll);
  ben.tap.drops = (kind) => kind === Kind.accept;
  const dialed = ann.channels.dial(ben.key, 'test');
  await until(() => ben.tap.sent.length > 0);
  await assert.rejects(ann.channels.dial(ben.key, 'test'), { code: 'overloaded' });
  ben.tap.drops = () => false;
  await Promise.all([dialed, listener.accept()]);
  const [first, ...others] = ben.tap.sent.filter((f) => f.kind === Kind.accept);
  assert.deepEqual(others.at(-1), first);
});

test('parties that abort at the same time fall silent, and a lost ABORT is repeated', async () => {
  const { ann, ben, listener, a, b } = await connected();
  a.abort();
  b.abort();
  const [c, d] = await Promise.all([ann.channels.dial(ben.key, 'test'), listener.accept()]);
  await c.closeWrite();
  const records = ann.tap.sent.filter((f) => f.kind === Kind.record).map((f) => f.data.join());
  assert.ok(records.length - new Set(records).size <= 2, 'ABORT is repeated only for records that were under way');
  const sent = ben.tap.sent.length;
  ben.tap.drops = () => true;
  d.abort();
  await until(() => ben.tap.sent.length > sent);
  ben.tap.drops = () => false;
  ann.client.disconnect(); // after which it sends PING
  await until(() => !ann.client.connected);
  await ann.client.connect();
  await assert.rejects(c.receive(), { code: 'aborted' });
});

test('channels and listeners survive reconnects, with frames lost', async () => {
  const { ann, ben, listener, a, b } = await connected();
  const received = texts(b);
  for (const n of numbers(60)) {
    await a.send(n);
    if (n !== '20' && n !== '40') continue;
    const { client } = n === '20' ? ann : ben;
    client.disconnect();
    await until(() => !client.connected);
    await client.connect();
  }
  await a.closeWrite();
  assert.deepEqual(await received, numbers(60));
  await Promise.all([ann.channels.dial(ben.key, 'test'), listener.accept()]);
});

test('with tight limits a stream keeps its connection, and letters get their turn', async (t) => {
  const limited = await startRelay([...quiet, '--limit', 'brep-payload-bytes=8192', '--limit', 'brep-rate=400', '--limit', 'brep-burst=20']);
  t.after(() => limited.stop());
  const { ann, ben, a, b } = await connected(limited);
  const drops = collect(ann.client, 'disconnected');
  const letters = collect(ben.client, 'message');
  const data = concat(...Array.from({ length: 24 }, () => random(50_000)));
  const sending = new Blob([data]).stream().pipeTo(a.writable);
  const receiving = new Response(b.readable).arrayBuffer();
  await until(() => ann.tap.sent.length > 10);
  await ann.client.send(ben.key, 'between', { protection: 'clear' });
  const sentBefore = ann.tap.sent.length;
  await sending;
  assert.ok(Buffer.from(await receiving).equals(data));
  assert.ok(sentBefore < ann.tap.sent.length);
  await until(() => letters.length === 1);
  assert.deepEqual(drops, []);
});

test('calls run concurrently over one channel, and a replayed call never runs twice', async () => {
  const [ann, ben] = await Promise.all([party(), party()]);
  const listener = await ben.channels.listen('rpc', allowAll);
  let [runs, running, peak] = [0, 0, 0];
  const serving = listener.serve(async (body, { peer }) => {
    runs++;
    peak = Math.max(peak, ++running);
    await until(() => peak >= 128);
    running--;
    return `${fromUTF8(body)} ${peer}`;
  });
  const answers = await Promise.all(numbers(300).map((n) => ann.channels.call(ben.key, 'rpc', n)));
  assert.deepEqual(answers.map(fromUTF8), numbers(300).map((n) => `${n} ${ann.key}`));
  assert.equal(peak, 128);
  assert.equal(new Set(ann.tap.sent.filter((f) => f.kind === Kind.open).map((f) => f.data.join())).size, 1);

  const recording = [...ann.tap.sent];
  for (const { data } of recording) ann.tap.inject(data);
  await ann.channels.call(ben.key, 'rpc', 'after the replay');
  assert.equal(runs, 301);

  await ben.channels.close();
  await serving;
  void (await new Channels(ben.client).listen('rpc', allowAll)).serve(() => void runs++);
  const accepts = () => ben.tap.sent.filter((f) => f.kind === Kind.accept).length;
  const acceptsBefore = accepts();
  for (const { data } of recording) ann.tap.inject(data);
  await until(() => accepts() > acceptsBefore);
  await ann.channels.call(ben.key, 'rpc', 'after a restart');
  assert.equal(runs, 302);
});

test('callers that do not read their responses keep nobody else from an answer', async () => {
  const [ann, ben, ...idle] = await Promise.all([party(), party(), party(), party()]);
  const response = new Uint8Array(64 << 10);
  let runs = 0;
  void (await ben.channels.listen('rpc', allowAll)).serve(() => {
    runs++;
    return response;
  });
  for (const { channels } of idle) {
    const channel = await channels.dial(ben.key, 'rpc');
    for (let id = 1; id <= 1100; id++) await channel.send(encodeCallHead(CallKind.request, id));
  }
  await until(() => runs >= 512);
  assert.equal((await ann.channels.call(ben.key, 'rpc', '')).length, response.length);
});

test('a failed call says whether the handler may have run', async () => {
  const [ann, ben] = await Promise.all([party(), party()]);
  const signals: AbortSignal[] = [];
  void (await ben.channels.listen('rpc', allowAll)).serve(async (body, { signal }) => {
    if (fromUTF8(body) === 'throw') throw new Error('€'.repeat(400));
    if (fromUTF8(body) === 'large') return new Uint8Array(maxCallBody + 1);
    signals.push(signal);
    return aborted(signal);
  });
  const call = (body: string | Uint8Array, options = {}, channels = ann.channels) => channels.call(ben.key, 'rpc', body, options);
  await assert.rejects(call('throw'), { outcome: 'remote-error', remoteMessage: '€'.repeat(341) });
  await assert.rejects(call('large'), { outcome: 'remote-error', remoteMessage: /too-large/ });
  await assert.rejects(call(new Uint8Array(maxCallBody + 1)), { outcome: 'not-delivered', code: 'too-large' });
  await assert.rejects(call('', { signal: AbortSignal.abort('why') }), { outcome: 'not-delivered', code: 'aborted', cause: 'why' });
  await assert.rejects(call('', { timeout: 50 }), (err) => err instanceof CallError && err.outcome === 'unknown' && err.code === 'timeout');
  await until(() => signals[0]?.aborted === true);

  const stop = new AbortController();
  const cancelled = call('', { signal: stop.signal });
  await until(() => signals.length === 2);
  stop.abort();
  await assert.rejects(cancelled, { outcome: 'unknown', code: 'aborted' });
  await until(() => signals[1]!.aborted);

  // Two channels take all that one peer may run, and a further call on either waits for its turn.
  const second = new Channels(ann.client);
  const stuck = [ann.channels, second].flatMap((channels) => numbers(128).map(() => call('', {}, channels).catch((err: CallError) => err.outcome)));
  await until(() => signals.length === 258);
  await assert.rejects(call('', { timeout: 20 }), { outcome: 'not-delivered', code: 'timeout' });
  await assert.rejects(call('', {}, new Channels(ann.client)), { outcome: 'not-delivered', code: 'overloaded' });
  await ben.client.close();
  assert.deepEqual(new Set(await Promise.all(stuck)), new Set(['unknown']));
  assert.ok(signals.every((signal) => signal.aborted));
});

test('after a bounce, new calls dial a new channel', async () => {
  const [ann, ben] = await Promise.all([party(), party()]);
  void (await ben.channels.listen('rpc', allowAll)).serve(() => 'old');
  assert.deepEqual(await ann.channels.call(ben.key, 'rpc', ''), utf8('old'));
  ann.tap.drops = () => true; // so that no acknowledgement bounces before the next call
  await ann.client.capabilities();
  ben.tap.drops = () => true; // as in a crash
  await ben.channels.close();
  ben.tap.drops = () => false;
  void (await new Channels(ben.client).listen('rpc', allowAll)).serve(() => 'new');
  ann.tap.drops = () => false;
  const lost = assert.rejects(ann.channels.call(ben.key, 'rpc', ''), { outcome: 'unknown' });
  const sent = ann.tap.sent.length;
  await until(() => ann.tap.sent.length > sent);
  for (const { client } of [ann, ben, ben, ann]) await client.capabilities(); // the frame reaches ben, and the bounce returns
  assert.deepEqual(await ann.channels.call(ben.key, 'rpc', ''), utf8('new'));
  await lost;
});
