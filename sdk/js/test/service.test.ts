// Requests and jobs at a real relay, also with Go.

import assert from 'node:assert/strict';
import { after, afterEach, before, test } from 'node:test';
import { ref } from '@vue/reactivity';
import { WebSocket as Socket } from 'ws';
import { hex, random, utf8 } from '../src/util/bytes.js';
import { Channels } from '../src/channel/index.js';
import { type ClientOptions, deadLetters, Identity, type Letter, SottoError, type WebSocketClass } from '../src/index.js';
import { decodeAnswer, encodeAnswer } from '../src/service/answer.js';
import { decodeEnvelope, type Envelope, envelopeIn, Payload, serviceName } from '../src/service/envelope.js';
import { allow, allowAll, type Handler, maxAnswer, parse, type Request, Service } from '../src/service/index.js';
import { type Destination, Room } from '../src/service/room.js';
import { goClient } from './gomember.js';
import { collect, Disk, gate } from './helpers.js';
import { buildPeer, closeClients, newClient, type Relay, scratch, startRelay, until } from './relay.js';
import { bytes, cases } from './vectors.js';

let relay: Relay;
let program: string;
before(async () => void ([relay, program] = await Promise.all([startRelay(['--data', scratch()]), buildPeer()])));
after(() => relay.stop());
afterEach(closeClients);

const timeout = 60_000;
const echo: Handler = (request) => request.bytes;

/** Connects a client whose service runs the handler, if there is one, for the subject `test`. */
async function start(handler?: Handler, options: Partial<ClientOptions> = {}) {
  const client = await newClient(relay, options);
  const service = new Service(client, allowAll);
  if (handler !== undefined) {
    service.handle('test', handler);
    service.run();
  }
  const ask = async (to: string, body: string, ms = timeout) => (await service.request(to, 'test', body, { timeout: ms })).text;
  return { client, service, key: client.key, ask, errors: collect(client, 'error') };
}

/** Returns a WebSocket whose messages leave `link.delay` ms late. */
function distantLink() {
  const link = { delay: 0, sockets: [] as Socket[] };
  class Distant extends Socket {
    constructor(url: string) {
      super(url);
      link.sockets.push(this);
    }

    override send(data: Uint8Array): void {
      if (link.delay === 0) return super.send(data);
      setTimeout((copy: Uint8Array) => super.send(copy, () => undefined), link.delay, data.slice());
    }
  }
  return Object.assign(link, { WebSocket: Distant as unknown as WebSocketClass });
}

test('the vectors of the Go package', () => {
  const path = 'relay/client/service/testdata/service.json';
  for (const v of cases(path, 'envelopes')) {
    const { subject, headers, answerTo, body } = decodeEnvelope(bytes(v.data)) as Envelope;
    assert.deepEqual([subject, hex(body)], [v.subject, v.body], v.name);
    assert.deepEqual(Object.entries(headers), Object.entries<string[]>(v.header).map(([name, all]) => [name, all.join(', ')]));
    assert.deepEqual([answerTo && serviceName(answerTo.process), answerTo?.request], [v.service, v.request]);
  }
  for (const v of cases(path, 'refused')) assert.equal(decodeEnvelope(bytes(v.data)), v.as, v.name);
  for (const v of cases(path, 'answers')) {
    const result = v.error ?? bytes(v.body);
    assert.deepEqual(decodeAnswer(bytes(v.data)), { request: v.request, result });
    assert.equal(hex(encodeAnswer(v.request, result)), v.data);
  }
});

test('Go and this client ask each other, and submit jobs', async (t) => {
  const go = await goClient(t, program, relay);
  const seen: Request[] = [];
  const { service, key } = await start((request) => {
    seen.push(request);
    return { json: [request.json(), request.headers.traceparent] };
  });
  await go.call(`serve ${key}`);
  const headers = { Subject: 'test', traceparent: 'größe', baggage: undefined };
  assert.deepEqual((await service.request(go.key, 'ask', { json: 7 }, { timeout, headers })).json(), [7, 'größe']);
  await assert.rejects(service.request(go.key, 'ask', '', { timeout, headers: { subject: 'tset' } }), {
    outcome: 'remote-error', remoteMessage: 'service: remote error: "no handler for the subject \\"tset\\""',
  });
  await service.submit(go.key, 'submit', { json: 8 }, { headers });
  await until(() => seen.length === 2);
  assert.deepEqual([seen[1]!.from, seen[1]!.text, seen[1]!.headers], [go.key, '8', { subject: 'test', traceparent: 'größe' }]);
});

test('requests wait for an absent agent, and each replica gets its own answers', async () => {
  const [backend, agent] = [await Identity.generate(), await Identity.generate()];
  const replicas = await Promise.all([0, 1].map(() => start(undefined, { identity: backend, pool: true })));
  await assert.rejects(replicas[1]!.ask(agent.key, 'late', 300), { code: 'timeout' });
  const receipts = replicas.map(({ client }) => collect(client, 'receipt'));
  const answers = Promise.all(replicas.map((replica, i) => replica.ask(agent.key, `from ${i}`)));
  await until(() => receipts.every((all) => all.some(({ status }) => status === 'stored')));
  const seen: string[] = [];
  await start(({ text }) => {
    seen.push(text);
    return text;
  }, { identity: agent });
  assert.deepEqual(await answers, ['from 0', 'from 1']);
  assert.deepEqual(seen.sort(), ['from 0', 'from 1']);
});

test('errors say whether the handler may have run', async () => {
  const agent = await start(({ text }) => {
    if (text === 'fail') throw new Error('ü'.repeat(1000));
    return new Uint8Array(Number(text));
  });
  const { client, service, key, ask } = await start();
  await assert.rejects(ask(agent.key, 'fail'), { outcome: 'remote-error', remoteMessage: 'ü'.repeat(512) });
  await assert.rejects(ask(agent.key, `${maxAnswer + 1}`), { outcome: 'remote-error', message: /the limit is 1048546/ });
  assert.equal((await ask(agent.key, `${maxAnswer}`)).length, maxAnswer);
  await assert.rejects(ask(agent.key, 'x'.repeat(4 << 20)), { outcome: 'not-delivered', code: 'too-large' });

  const picky = await start();
  new Service(picky.client, allow(agent.key)).run();
  await assert.rejects(ask(picky.key, ''), { outcome: 'unknown', message: /does not allow this key/ });
  assert.match(picky.errors[0]!.message, new RegExp(`not allowed.*${key}`));
  await agent.client.block(key);
  await assert.rejects(ask(agent.key, ''), { outcome: 'not-delivered', code: 'denied' });

  for (const options of [undefined, { timeout: Infinity }, { timeout, headers: new Map() }, { timeout, headers: { a: 'b\n' } }]) {
    await assert.rejects(service.request(agent.key, 'test', '', options as never), { code: 'malformed' });
  }
  for (const body of [{ name: 'a', bytes: utf8('b') }, new Payload(utf8('b'))]) {
    await assert.rejects(service.submit(agent.key, 'test', body as never), { code: 'malformed', message: /use its bytes/ });
  }
  assert.throws(() => new Service(client).run(), /allowAll/);
});

test('a request that is never sent is not delivered, and the next client does not send it', async () => {
  const agent = await start(echo);
  const options = { identity: await Identity.generate(), storage: new Disk() };
  const caller = await start(undefined, options);
  assert.equal(await caller.ask(agent.key, 'first'), 'first');
  const letters = collect(agent.client, 'message');
  await caller.client.disconnect();
  const stored = await options.storage.list('');
  const unsent = assert.rejects(caller.ask(agent.key, 'unsent'), { outcome: 'not-delivered', code: 'closed' });
  await assert.rejects(caller.ask(agent.key, 'brief', 50), { outcome: 'not-delivered', code: 'timeout' });
  assert.equal([...await options.storage.list('')].length, [...stored].length, 'a crash would not leave it behind either');
  await caller.client.close();
  await unsent;
  assert.equal(await (await start(undefined, options)).ask(agent.key, 'next'), 'next');
  assert.deepEqual(letters.map((letter) => parse(letter)!.text), ['next']);
});

test('only the key that was asked can answer', async () => {
  const [agent, other, stranger] = [await newClient(relay), await newClient(relay), await newClient(relay)];
  const letters = collect(agent, 'message');
  const caller = await start();
  caller.ask(other.key, '').catch(() => undefined); // so that the listener allows this key
  const answer = caller.ask(agent.key, '');
  await until(() => letters.length === 1);
  const { process, request } = (envelopeIn(letters[0]!) as Envelope).answerTo!;
  const answerAs = (from: typeof agent, text: string) => {
    return new Channels(from).call(caller.key, serviceName(process), encodeAnswer(request, utf8(text)));
  };
  await assert.rejects(answerAs(stranger, 'a stranger'), { code: 'refused' });
  await answerAs(other, 'another agent');
  await answerAs(agent, 'the agent');
  assert.equal(await answer, 'the agent');
});

test('a request can wait for longer than a timer, and its signal ends the wait', async () => {
  const agent = await start(echo);
  const { client, service, ask } = await start();
  assert.equal(await ask(agent.key, 'patient', 2 ** 32), 'patient');

  await agent.client.disconnect();
  const receipts = collect(client, 'receipt');
  const stop = new AbortController();
  const request = () => service.request(agent.key, 'test', '', { timeout, signal: stop.signal });
  const waiting = request();
  await until(() => receipts.some(({ status }) => status === 'stored'));
  stop.abort();
  await assert.rejects(waiting, { outcome: 'unknown', code: 'aborted' });
  await assert.rejects(request(), { outcome: 'not-delivered', code: 'aborted' });
});

test('the next login restores a listener for answers that the relay has refused', async (t) => {
  const identity = await Identity.generate();
  const { client, ask, errors } = await start();
  const receipts = collect(client, 'receipt');
  const answer = ask(identity.key, 'still awaited');
  await until(() => receipts.length === 1);

  const { requests } = client.channelPort;
  const askRelay = requests.ask.bind(requests);
  const refusing = t.mock.method(requests, 'ask', (...args: Parameters<typeof askRelay>) => {
    return args[0] === 'bind' ? Promise.reject(new SottoError('denied', 'no endpoints')) : askRelay(...args);
  });
  await client.disconnect();
  await client.connect();
  await until(() => errors.some(({ message }) => message.includes('no endpoints')));
  await client.disconnect();
  refusing.mock.restore();
  await client.connect();
  await start(echo, { identity });
  assert.equal(await answer, 'still awaited');
});

test('a single worker retries a job in order, and a pool gives it up', async (t) => {
  const { service } = await start();
  const attempts: string[] = [];
  const single = await start(({ text, attempt }) => {
    attempts.push(text + attempt);
    if (text === 'a' && attempt < 12) throw new Error('the database is down');
  });
  const retryAfter = single.client.retryAfter.bind(single.client);
  const delays = t.mock.method(single.client, 'retryAfter', (...[letter]: [Letter, number]) => retryAfter(letter, 0));
  await service.submit(single.key, 'test', 'a');
  await service.submit(single.key, 'test', 'b', { until: 'read' });
  assert.deepEqual(attempts.slice(-3), ['a11', 'a12', 'b1']);
  assert.deepEqual(delays.mock.calls.slice(0, 3).map((call) => call.arguments[1]), [1000, 4000, 16_000]);
  assert.match(single.errors[0]!.message, /the database is down/);

  const worker = await start(echo, { pool: true, maxAttempts: 1 });
  await assert.rejects(service.submit(worker.key, 'report', 'May', { until: 'read' }), { code: 'cancelled' });
  await until(() => worker.errors.length === 2); // the second error follows the burial
  const dead: unknown[] = [];
  for await (const { letter } of deadLetters(worker.client)) dead.push([parse(letter)?.subject, parse(letter)?.text]);
  assert.deepEqual(dead, [['report', 'May']]);
});

test('a request that is interrupted or postponed is not answered, and comes again', async () => {
  const link = distantLink();
  let runs = 0;
  const worker = await start(async ({ letter, signal }) => {
    runs++;
    if (runs === 1) worker.client.retryAfter(letter, 0);
    if (runs !== 2) return `run ${runs}`;
    link.sockets.at(-1)!.terminate();
    await until(() => signal.aborted);
    throw signal.reason;
  }, { pool: true, WebSocket: link.WebSocket, backoff: { min: 1, max: 1 } });
  assert.equal(await (await start()).ask(worker.key, ''), 'run 3');
});

test('letters that are no envelopes go to the option other, also inside a proxy of Vue', async () => {
  const agent = await start(undefined, { acceptUnsealed: true });
  const others: Letter[] = [];
  const service = ref(new Service(agent.client, allowAll, { other: (letter) => others.push(letter) })).value;
  service.handle('test', (request) => String(ref(request).value.signal.aborted));
  service.run();
  const caller = await start();
  await caller.client.send(agent.key, 'hello');
  await caller.service.submit(agent.key, 'test', '', { protection: 'clear' } as never);
  assert.equal(await caller.ask(agent.key, ''), 'false');
  assert.deepEqual(others.map((letter) => letter.protection), ['sealed', 'clear']);
});

test('a caller that shuts down gets the answer for which its handler waits', async () => {
  const agent = await start(echo);
  let stopped: Promise<void> | undefined;
  const backend = await start(({ text }) => {
    stopped = backend.client.shutdown();
    return backend.ask(agent.key, text);
  });
  assert.equal(await (await start()).ask(backend.key, 'passed on'), 'passed on');
  await stopped;
  await assert.rejects(backend.ask(agent.key, ''), { outcome: 'not-delivered', code: 'closed' });
});

test('an agent that shuts down delivers its answers, also to a caller that reconnects', async () => {
  const caller = await start();
  const handled = gate();
  const agent = await start(async ({ text }) => {
    if (text === '0') await caller.client.disconnect();
    if (text === '19') handled.open();
    return text;
  });
  const texts = Array.from({ length: 20 }, (_, i) => `${i}`);
  const receipts = collect(caller.client, 'receipt');
  await agent.client.disconnect();
  const answers = Promise.all(texts.map((text) => caller.ask(agent.key, text)));
  await until(() => receipts.length === 20);
  await agent.client.connect();
  await handled.opened;
  const stopped = agent.client.shutdown();
  await caller.client.connect();
  assert.deepEqual(await answers, texts);
  await stopped;
});

test('answers that a caller does not take are bounded, and hold up no other key', async (t) => {
  const { service, client } = await start();
  const identity = await Identity.generate();
  const receipts = collect(client, 'receipt');
  for (let i = 0; i < 19; i++) service.request(identity.key, 'test', `${maxAnswer}`, { timeout: 600_000 }).catch(() => undefined);
  await until(() => receipts.length === 19);
  await client.close();
  const now = performance.now.bind(performance);
  let skipped = 0;
  t.mock.method(performance, 'now', () => now() + skipped);
  const wait = Room.prototype.await;
  t.mock.method(Room.prototype, 'await', function (this: Room, to: Destination, signal: AbortSignal) {
    if (this.obstacle(to) !== undefined) skipped = 5000; // the wait for room
    return wait.call(this, to, signal);
  });
  let runs = 0;
  const agent = await start(({ text }) => {
    runs++;
    return new Uint8Array(Number(text));
  }, { identity });
  await until(() => runs >= 17);
  assert.equal(await (await start()).ask(agent.key, '1'), '\0');
  assert.equal(runs, 18);

  skipped += 120_000;
  await assert.rejects(agent.client.shutdown(), { dropped: 17 });
});

test('undelivered answers are bounded for each process, for each key and in all', () => {
  const room = new Room();
  const answer = new Uint8Array(1 << 20);
  const fill = (key: string, process: string): number => {
    const to = { key, process, deadline: 0 };
    let count = 0;
    for (; room.obstacle(to) === undefined; count++) room.add(to, answer, 1);
    return count;
  };
  const counts = [...'abc'].map((key) => [...'0123'].map((process) => fill(key, process)));
  assert.deepEqual(counts, [[16, 16, 16, 0], [16, 16, 16, 0], [16, 16, 0, 0]]);
});

test('idle channels for calls give way on both sides', async () => {
  const [ann, bob] = [await newClient(relay), await newClient(relay)];
  const opened: string[] = [];
  const roomy = new Channels(bob);
  for (const name of '0123') void (await roomy.listen(name, () => opened.push(name) > 0)).serve(() => name);
  const caller = new Channels(ann, { maxChannels: 2 });
  for (const name of '0102030') await caller.call(bob.key, name, '');
  assert.deepEqual(opened, [...'0123'], 'the one that is used most has stayed');

  void (await new Channels(bob, { maxChannels: 16 }).listen('narrow', allowAll)).serve((body) => body);
  for (let i = 0; i < 20; i++) assert.equal((await new Channels(ann).call(bob.key, 'narrow', random(i))).length, i);
});

test('a backend and more agents than it has channels ask each other', { skip: !process.env.TEST_FULL_SIZE }, async () => {
  const backend = await start(echo);
  const agents = [];
  while (agents.length < 600) agents.push(await start(echo));
  // The agents connect first, and the timeouts are short, because a channel that has been idle for a minute ends anyway.
  for (const agent of agents) {
    const answers = await Promise.all([backend.ask(agent.key, 'to', 10_000), agent.ask(backend.key, 'from', 10_000)]);
    assert.deepEqual(answers, ['to', 'from']);
  }
});

test('on a slow link, requests with short timeouts get through, also after a cut', async () => {
  const link = distantLink();
  const agent = await start(echo);
  const caller = await start(undefined, { WebSocket: link.WebSocket, backoff: { min: 1, max: 1 } });
  link.delay = 200;
  /** Keeps asking until a request that began after this call is answered. */
  const askUntilAnswered = async (): Promise<void> => {
    let isAnswered = false;
    const asking = setInterval(() => caller.ask(agent.key, '', 500).then(() => (isAnswered = true), () => undefined), 20);
    await until(() => isAnswered).finally(() => clearInterval(asking));
  };
  await askUntilAnswered();
  link.sockets.at(-1)!.terminate();
  await askUntilAnswered();
});
