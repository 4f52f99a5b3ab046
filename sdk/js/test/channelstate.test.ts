// The state machines and decoders of channels, in simulated time and without a relay.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Bytes, concat, hex, random, u32, utf8 } from '../src/util/bytes.js';
import { decodeCall, encodeCallHead } from '../src/channel/callwire.js';
import { type Agreement, DialerHandshake, ListenerHandshake, serviceEndpoint } from '../src/channel/handshake.js';
import { Opener, Sealer } from '../src/channel/keys.js';
import { RecordLayer } from '../src/channel/records.js';
import {
  AbortReason, type ChannelFrame, creditWindow, decodeBounce, decodePayload, decodePlaintext, decodeRecordHeader, encodePayload,
  encodePlaintext, Kind, maxMessage, maxPayload, type Plaintext, RecordFlag, RejectReason,
} from '../src/channel/wire.js';
import { padme } from '../src/crypto/padme.js';
import { Identity } from '../src/index.js';
import { seeded } from './seeded.js';

const [ann, ben, eve] = await Promise.all([Identity.generate(), Identity.generate(), Identity.generate()]);
const timeout = 120_000;
const none = new Uint8Array(0);

const anyRoute = () => ({ recipient: random(32), to: random(16), from: random(16), id: random(16) });
const frameOf = (payload: Bytes, sender: Bytes = new Uint8Array(32)): ChannelFrame => decodePayload(sender, payload)!;

interface Party {
  records: RecordLayer;
  sealer: Sealer;
  opener: Opener;
  got: Bytes[];
  reads: boolean;
  /** The epoch and number of each record that it sealed. */
  nonces: { epoch: number; number: number }[];
  dataSent: number;
}

/** Returns after how many ms each copy of a payload arrives. */
type Network = (payload: Bytes, from: number, now: number) => number[];

/** Two parties with a network between them. */
class Simulation {
  now = 0;
  private flying: { at: number; to: Party; payload: Bytes }[] = [];

  private constructor(readonly parties: [Party, Party], public network: Network, private readonly limit: number) {}

  static async start(network: Network, limit = maxPayload): Promise<Simulation> {
    const secrets = [random(32), random(32)];
    const party = async (i: number): Promise<Party> => ({
      records: new RecordLayer(timeout, 0, i === 0 ? random(64) : undefined),
      sealer: await Sealer.create(anyRoute(), secrets[i]!.slice(), 0),
      opener: await Opener.create(secrets[1 - i]!.slice()),
      got: [], reads: true, nonces: [], dataSent: 0,
    });
    return new Simulation([await party(0), await party(1)], network, limit);
  }

  /** Runs until both parties have ended, or until a time. */
  async run(until: number): Promise<void> {
    for (;;) {
      await this.send(0);
      await this.send(1);
      this.flying.sort((a, b) => a.at - b.at);
      const next = Math.min(this.flying[0]?.at ?? Infinity, ...this.parties.map((p) => p.records.deadline));
      if (next === Infinity) return;
      this.now = Math.max(this.now, Math.min(next, until));
      if (next > until) return;
      if (this.flying[0]?.at === next) {
        const { to, payload } = this.flying.shift()!;
        const record = await to.opener.open(frameOf(payload), to.records.seen);
        if (record !== undefined) to.records.receive(record.number, record.plaintext, this.now);
      }
      for (const p of this.parties) p.records.tick(this.now);
    }
  }

  private async send(from: 0 | 1): Promise<void> {
    const p = this.parties[from];
    for (let m; p.reads && (m = p.records.incoming.read()) !== undefined;) p.got.push(m);
    for (let r; (r = p.records.poll(this.limit, this.now)) !== undefined;) {
      const payload = await p.sealer.seal(r.number, r.plaintext, p.records.peerSeen, this.now);
      const { flags, data } = decodePlaintext(r.plaintext)!;
      assert.ok(payload.length <= this.limit);
      assert.equal(r.plaintext.length, padme(r.plaintext.length));
      p.nonces.push(decodeRecordHeader(frameOf(payload))!);
      if ((flags & RecordFlag.abort) === 0) p.dataSent += data.length;
      for (const delay of this.network(payload, from, this.now)) this.flying.push({ at: this.now + delay, to: this.parties[1 - from]!, payload });
    }
  }
}

test('messages arrive once and in order despite loss, duplication, reordering and replay', async (t) => {
  const below = seeded(t);
  for (let trial = 0; trial < 8; trial++) {
    const sim = await Simulation.start(() => {
      const fate = below(100);
      if (fate < 10) return [];
      if (fate < 20) return [20, 20 + below(90_000)];
      return [fate < 28 ? 20 + below(300) : 20];
    }, trial % 2 === 0 ? maxPayload : 3000);
    const sent: Uint8Array[][] = [[], []];
    for (let round = 1; round <= 4; round++) {
      for (const [i, { records }] of sim.parties.entries()) {
        for (let n = 0; n < 10; n++) {
          const message = random([0, below(100), below(8000)][below(3)]!);
          sent[i]!.push(message);
          records.outgoing.write(message);
        }
        records.outgoing.finished = round === 4;
      }
      await sim.run(round < 4 ? round * 50_000 : 600_000);
    }
    for (const [i, p] of sim.parties.entries()) {
      assert.deepEqual(p.got.map(hex), sent[1 - i]!.map(hex), `trial ${trial}`);
      assert.ok(p.records.incoming.complete, `trial ${trial}`);
      assert.deepEqual(p.nonces.map((n) => n.number), p.nonces.map((_, n) => n + 1), 'no nonce is used twice');
      assert.ok(p.nonces.at(-1)!.epoch >= 1, 'the keys were updated');
    }
  }
});

test('a link of 64 kbit/s causes no resend, and its queue stays short once the window has adapted', async () => {
  const freeAt = [0, 0];
  let longest = 0;
  const sim = await Simulation.start((payload, from, now) => {
    freeAt[from] = Math.max(freeAt[from]!, now) + (payload.length + 120) / 8;
    if (now > 30_000) longest = Math.max(longest, freeAt[from]! - now);
    return [freeAt[from]! - now + 50];
  });
  const [a, b] = sim.parties;
  a.records.outgoing.write(new Uint8Array(600_000));
  await sim.run(95_000);
  assert.equal(b.got.length, 1);
  assert.equal(a.dataSent, 600_004);
  assert.ok(longest < 3000, `a frame waited for ${longest} ms`);
});

test('a stalled reader stops the sender at its credit, and a lost grant is probed for', async () => {
  const sim = await Simulation.start(() => [5]);
  const [a, b] = sim.parties;
  b.reads = false;
  for (let n = 0; n < 3; n++) a.records.outgoing.write(new Uint8Array(maxMessage));
  await sim.run(2 * timeout + 5000); // between two keep-alives
  assert.equal(a.dataSent, creditWindow);
  assert.equal(a.records.ending, undefined);
  b.reads = true;
  sim.network = () => [];
  await sim.run(sim.now + 1);
  sim.network = () => [5];
  await sim.run(sim.now + 11_000);
  assert.deepEqual(b.got.map((m) => m.length), [maxMessage, maxMessage, maxMessage]);
});

test('a closed channel does not wait for ever for a peer that does not read', async () => {
  const sim = await Simulation.start(() => [5]);
  const [a, b] = sim.parties;
  b.reads = false;
  for (let n = 0; n < 2; n++) a.records.outgoing.write(new Uint8Array(maxMessage));
  a.records.outgoing.finished = true;
  a.records.close(0);
  await sim.run(timeout + 1000);
  assert.deepEqual(b.records.ending, { reason: AbortReason.timeout, byPeer: true });
});

test('replays do not keep a channel alive', async () => {
  const replays = Array.from({ length: 30 }, (_, n) => 5 + n * 10_000);
  const sim = await Simulation.start((_, __, now) => (now < 100 ? replays : []));
  const [a] = sim.parties;
  await sim.run(timeout);
  assert.equal(a.records.ending, undefined);
  await sim.run(timeout + 100);
  assert.deepEqual(a.records.ending, { reason: AbortReason.timeout, byPeer: false });
});

test('keys are updated after a minute or 2^22 records, once the peer has seen the current ones', async () => {
  const sealer = await Sealer.create(anyRoute(), random(32), 0);
  const steps = [[1, 0, 0], [2, 0, 60_000], [3, 1, 60_000], [4, 2, 120_000], [5, 3, 120_000], [6, 5, 179_000], [5 + 2 ** 22, 5, 179_000]] as const;
  const epochs = [];
  for (const [number, peerSeen, now] of steps) epochs.push(decodeRecordHeader(frameOf(await sealer.seal(number, none, peerSeen, now)))!.epoch);
  assert.deepEqual(epochs, [0, 0, 1, 1, 2, 2, 3]);
});

test('a receiver accepts only its epoch and the next, and moves on only for an authentic record', async () => {
  const secret = random(32);
  const [sealer, opener] = [await Sealer.create(anyRoute(), secret.slice(), 0), await Opener.create(secret)];
  const seal = async (number: number, now: number) => frameOf(await sealer.seal(number, utf8('x'), number - 1, now));
  const [first, second, next, afterNext] = [await seal(1, 0), await seal(2, 0), await seal(3, 60_000), await seal(4, 120_000)];
  assert.equal(await opener.open(afterNext, 0), undefined);
  for (let i = 0; i < next.payload.length; i++) {
    const altered = decodePayload(next.sender, next.payload.with(i, next.payload[i]! ^ 1));
    if (altered !== undefined) assert.equal(await opener.open(altered, 0), undefined, `byte ${i}`);
  }
  assert.equal((await opener.open(first, 0))?.number, 1);
  assert.equal(await opener.open(first, 1), undefined);
  assert.equal((await opener.open(next, 1))?.number, 3);
  assert.equal(await opener.open(second, 1), undefined);
});

const plain = (fields: Partial<Plaintext>) => encodePlaintext({ flags: 0, seen: 0, ack: 0, credit: creditWindow, offset: 0, data: none, ...fields });

test('protocol violations abort the channel', () => {
  const fin = RecordFlag.fin;
  const violations: Record<string, Bytes[]> = {
    truncated: [plain({}).slice(0, 36)],
    'length beyond the plaintext': [plain({ data: new Uint8Array(100) }).slice(0, 100)],
    'seen beyond what was sent': [plain({ seen: 1 })],
    'ack beyond what was sent': [plain({ ack: 1 })],
    'data beyond the credit': [plain({ offset: creditWindow, data: u32(0) })],
    'data beyond the end': [plain({ flags: fin }), plain({ data: u32(0) })],
    'an end before received data': [plain({ data: u32(0) }), plain({ flags: fin })],
    'a message over 1 MiB': [plain({ data: u32(maxMessage + 1) })],
    'an end inside a message': [plain({ flags: fin, data: u32(1) })],
    'ABORT without a reason': [plain({ flags: RecordFlag.abort })],
  };
  for (const [name, plaintexts] of Object.entries(violations)) {
    const records = new RecordLayer(timeout, 0);
    for (const [i, p] of plaintexts.entries()) {
      assert.equal(records.ending, undefined, name);
      records.receive(i + 1, p, 0);
    }
    assert.deepEqual(records.ending, { reason: AbortReason.violation, byPeer: false }, name);
    assert.equal(decodePlaintext(records.poll(maxPayload, 0)!.plaintext)!.flags, RecordFlag.abort, name);
    assert.equal(records.poll(maxPayload, 0), undefined, name);
  }
});

test('a too-large bounce halves the records, down to 1 KiB', () => {
  const records = new RecordLayer(timeout, 0);
  records.poll(8192, 0);
  records.outgoing.write(new Uint8Array(100_000));
  const sizes = [0, 1, 2, 3].map(() => {
    records.shrink(8192);
    return records.poll(8192, 0)!.plaintext.length;
  });
  assert.deepEqual(sizes, [3968, 1920, 896, 896]);
});

test('the decoders and the record layer survive random input', (t) => {
  const below = seeded(t);
  const mutate = (b: Bytes): Bytes => {
    const out = below(4) === 0 ? b.slice(0, below(b.length + 1)) : b.slice();
    for (let n = below(4); n > 0; n--) out[below(out.length)] = [0, 1, 255, below(256)][below(4)]!;
    return out;
  };
  const decoded = { payloads: 0, plaintexts: 0, calls: 0 };
  for (let n = 0; n < 5000; n++) {
    const noise = Uint8Array.from({ length: below(60) }, () => below(256));
    const payload = mutate(encodePayload({ recipient: new Uint8Array(32), to: new Uint8Array(16), from: new Uint8Array(16), id: new Uint8Array(16) }, below(7), noise));
    const f = decodePayload(none, payload);
    if (f !== undefined) {
      decoded.payloads++;
      assert.deepEqual(encodePayload(f, f.kind, f.body), payload);
      assert.ok(decodeBounce(f).code >= 0 && (decodeRecordHeader(f)?.number ?? 0) >= 0);
    }

    const plaintext = mutate(plain({ flags: below(4), data: concat(u32(noise.length), noise) }));
    if (decodePlaintext(plaintext) !== undefined) decoded.plaintexts++;
    const records = new RecordLayer(timeout, 0);
    records.outgoing.write(noise);
    records.poll(maxPayload, 0);
    records.receive(1, plaintext, 1);
    assert.ok((records.incoming.read()?.length ?? 0) <= noise.length + 8);
    records.tick(1000);
    const answer = records.poll(maxPayload, 1000);
    assert.ok(answer === undefined ? records.ending?.byPeer || records.outgoing.buffered === 0 : decodePlaintext(answer.plaintext));

    const message = mutate(concat(encodeCallHead(below(7), n, n), noise));
    const call = decodeCall(message);
    if (call !== undefined && Number.isSafeInteger(call.id)) {
      decoded.calls++;
      assert.deepEqual(concat(encodeCallHead(call.kind, call.id, call.timeLeft), call.body), message);
    }
  }
  for (const count of Object.values(decoded)) assert.ok(count > 500 && count < 5000, JSON.stringify(decoded));
});

const service = utf8('service');

async function dial(from: Identity, to: Identity, id = random(16)): Promise<DialerHandshake> {
  return DialerHandshake.start(from, { recipient: to.public, to: await serviceEndpoint(to.public, service), from: random(16), id }, service);
}

const hear = (listener: Identity, open: Bytes, sender: Identity, name = service) => ListenerHandshake.start(listener, frameOf(open, sender.public), name, random(16));

async function exchange(from: Identity, to: Identity, id?: Bytes) {
  const dialer = await dial(from, to, id);
  const listener = (await hear(to, dialer.open, from))!;
  const { payload, agreement } = (await listener.accept())!;
  return { dialer, listener, agreement, accept: frameOf(payload, to.public) };
}

test('a handshake agrees on two secrets, and a replayed OPEN opens nothing', async () => {
  const { dialer, listener, agreement, accept } = await exchange(ann, ben);
  const mine = (await dialer.receive(accept)) as Agreement;
  assert.deepEqual([mine.sendSecret, mine.receiveSecret], [agreement.receiveSecret, agreement.sendSecret]);
  assert.notDeepEqual(mine.sendSecret, mine.receiveSecret);
  assert.deepEqual([mine.route.to, mine.route.from], [agreement.route.from, agreement.route.to]);
  assert.ok(await listener.isConfirmedBy(mine.confirmation!));

  const replayed = (await hear(ben, dialer.open, ann))!;
  const again = (await replayed.accept())!;
  assert.notDeepEqual(again.agreement.receiveSecret, agreement.receiveSecret);
  assert.equal(await replayed.isConfirmedBy(mine.confirmation!), false);
  assert.equal(await dialer.receive(frameOf(again.payload, ben.public)), undefined, 'further ACCEPTs are ignored');

  const record = await (await Sealer.create(mine.route, mine.sendSecret, 0)).seal(1, plain({}), 0, 0);
  assert.equal(await (await Opener.create(mine.receiveSecret)).open(frameOf(record), 0), undefined, 'a reflected record');
  assert.equal(await (await Opener.create(again.agreement.receiveSecret)).open(frameOf(record), 0), undefined, 'a replayed record');
  assert.ok(await (await Opener.create(agreement.receiveSecret)).open(frameOf(record), 0));
});

test('reflected, swapped and altered handshake messages fail, and change nothing', async () => {
  const id = random(16);
  const [real, parallel, reverse, stranger] = [await exchange(ann, ben, id), await exchange(ann, ben, id), await exchange(ben, ann, id), await exchange(ann, eve, id)];
  const { open } = real.dialer;
  const readdressed = (to: Identity) => concat(to.public, open.subarray(32));
  assert.equal(await hear(ann, readdressed(ann), ben), undefined, 'reflected');
  assert.equal(await hear(eve, readdressed(eve), ann), undefined, 'to another listener');
  assert.equal(await hear(ben, open, eve), undefined, 'from another dialer');
  assert.equal(await hear(ben, open, ann, utf8('other')), undefined, 'for another service');
  assert.equal(await hear(ben, real.accept.payload, ann), undefined, 'ACCEPT as OPEN');
  for (const at of [0, 33, 49, 66, 100, 1130, -1]) {
    const flip = (b: Bytes) => b.with(at, b.at(at)! ^ 1);
    assert.equal(await hear(ben, flip(open), ann), undefined, `byte ${at} of OPEN`);
    assert.equal(await real.dialer.receive(frameOf(flip(real.accept.payload), ben.public)), undefined, `byte ${at} of ACCEPT`);
  }
  const reject = await real.listener.reject(RejectReason.busy);
  const wrong = [open, parallel.accept.payload, reverse.accept.payload, stranger.accept.payload, await parallel.listener.reject(1), reject.with(82, 1), reject.with(65, Kind.accept)];
  for (const payload of wrong) assert.equal(await real.dialer.receive(frameOf(payload, ben.public)), undefined);

  const { confirmation } = (await real.dialer.receive(real.accept)) as Agreement;
  assert.equal(await parallel.listener.isConfirmedBy(confirmation!), false);
  assert.equal(await real.listener.isConfirmedBy(open.slice(-64)), false);
  assert.ok(await real.listener.isConfirmedBy(confirmation!));
  assert.deepEqual(await parallel.dialer.receive(frameOf(await parallel.listener.reject(RejectReason.busy), ben.public)), { rejected: RejectReason.busy });
});
