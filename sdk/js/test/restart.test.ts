// Every call can be aborted and started again at once, as React's StrictMode does.

import assert from 'node:assert/strict';
import { after, afterEach, test } from 'node:test';
import { setTimeout as wait } from 'node:timers/promises';
import { allowAll, Channels } from '../src/channel/index.js';
import { openChat } from '../src/chat/index.js';
import { DeviceLog, SharedMap } from '../src/devices/index.js';
import { openFile, putFile } from '../src/files/index.js';
import { type Client, Identity, type Publication } from '../src/index.js';
import { JsonClient } from '../src/json/index.js';
import { Links } from '../src/links/index.js';
import { invite, join, offerIdentity, receiveIdentity } from '../src/pairing/index.js';
import { collect, turn } from './helpers.js';
import { closeClients, idleClient, newClient, scratch, startRelay, until, WebSocket } from './relay.js';

const relay = await startRelay(['--data', scratch(), '--log-level', 'error', '--limit', 'brep-connect-rate=1000']);
afterEach(closeClients);
after(() => relay.stop());

const clear = { clear: true } as const;
const ignore = (): void => undefined;
const two = (): Promise<[Client, Client]> => Promise.all([newClient(relay), newClient(relay)]);

async function jsonClient(): Promise<JsonClient> {
  const client = new JsonClient({ url: `${relay.url}/json`, identity: await Identity.generate(), WebSocket });
  await client.connect();
  return client;
}

const delays = { 'at once': undefined, 'after a turn': turn, 'after 30 ms': () => wait(30) };

for (const [when, delay] of Object.entries(delays)) {
  /** Starts a call, aborts it, and starts it again in the same task. `end` gets the first result, if there is one. */
  const twice = async <T>(call: (signal: AbortSignal) => Promise<T>, end: (first: T) => unknown = ignore): Promise<T> => {
    const stop = new AbortController();
    let first: T | undefined;
    const ended = call(stop.signal).then((result) => (stop.signal.aborted ? end(result) : (first = result)), ignore);
    if (delay !== undefined) await delay();
    stop.abort();
    const cleaned = first === undefined ? undefined : end(first);
    return (await Promise.all([call(AbortSignal.timeout(10_000)), ended, cleaned]))[0];
  };
  /** Starts the other side of a call once the call has been made for the second time. */
  const later = async <T>(call: () => Promise<T>): Promise<T> => {
    await delay?.();
    await turn();
    return call();
  };

  test(`connect, rooms, topics and watches are restarted ${when}`, async () => {
    const ann = idleClient(relay, { identity: await Identity.generate() });
    const bob = await newClient(relay, { visible: true });
    await twice((signal) => ann.connect(signal), () => ann.disconnect());
    const heard: string[] = [];
    const hear = (p: Publication): void => void heard.push(p.text);
    const bobs = await bob.join('lobby', ignore, clear);
    const room = await twice((signal) => ann.join('lobby', hear, { ...clear, signal }), (first) => first.leave());
    await twice((signal) => ann.subscribe('news', hear, { ...clear, signal }), (end) => end());
    const watch = await twice((signal) => ann.watch(bob.key, signal), (first) => first.close());
    await bobs.send('room');
    await bob.publish('news', 'topic', clear);
    await until(() => heard.includes('topic'));
    assert.deepEqual([heard, room.members, room.present, watch.online], [['room', 'topic'], 2, [bob.key], true]);
  });

  test(`searches are restarted ${when}`, async (t) => {
    const [ann, bob] = await two();
    const found = await Promise.all([twice((signal) => ann.findMatch('chess', signal)), later(() => bob.findMatch('chess'))]);
    assert.deepEqual(found, [bob.key, ann.key]);

    const [cat, dan] = await Promise.all([jsonClient(), jsonClient()]);
    t.after(() => Promise.all([cat.close(), dan.close()]));
    const peers = await Promise.all([twice((signal) => cat.findMatch('go', signal)), later(() => dan.findMatch('go'))]);
    assert.deepEqual(peers, [dan.address, cat.address]);
  });

  test(`channels, chats and files are restarted ${when}`, async () => {
    const [ann, bob] = await two();
    const [anns, bobs] = [new Channels(ann), new Channels(bob)];
    const listener = await twice((signal) => anns.listen('echo', allowAll, signal), (first) => first.close());
    const dial = () => bobs.dial(ann.key, 'echo');
    const [accepted, dialed] = await Promise.all([twice((signal) => listener.accept(signal)), later(dial)]);
    const [received] = await Promise.all([twice((signal) => accepted.receive(signal)), later(() => dialed.send('a'))]);
    assert.deepEqual([...received!], [97]);
    void listener.serve((request) => request);
    assert.deepEqual([...(await twice((signal) => bobs.call(ann.key, 'echo', 'b', { signal })))], [98]);

    const group = await ann.createGroup();
    const chat = await twice((signal) => openChat(ann, group, { name: 'Ann', signal }));
    const [next] = await Promise.all([twice((signal) => chat.read(chat.end, signal).next()), later(() => chat.post('hello'))]);
    assert.equal(next.value!.text, 'hello');

    const ref = await twice((signal) => putFile(ann, new File(['milk'], 'list'), { signal }));
    assert.equal(await (await (await twice((signal) => openFile(bob, ref, { signal }))).blob()).text(), 'milk');
  });

  test(`pairings are restarted ${when}`, async () => {
    const [ann, bob] = await two();
    const first = invite(ann);
    const [waited] = await Promise.all([twice((signal) => first.wait(signal)), later(() => join(bob, first.code))]);
    const second = invite(ann);
    const [joined] = await Promise.all([twice((signal) => join(bob, second.code, { signal })), later(() => second.wait())]);
    assert.deepEqual([waited.peer, joined.peer], [bob.key, ann.key]);

    const old = await newClient(relay, { identity: await Identity.generate({ extractable: true }) });
    const offer = offerIdentity(old, { confirm: () => true });
    const receive = () => receiveIdentity(bob, offer.code, { confirm: () => true, store: async () => true });
    const [identity] = await Promise.all([later(receive), twice((signal) => offer.handOver(signal))]);
    assert.equal(identity.key, old.key);
  });

  test(`requests to join and device logs are restarted ${when}`, async () => {
    const [ann, bob] = await two();
    const group = await ann.createGroup();
    const link = await twice((signal) => new Links(ann).create(group, { signal }));
    const request = await twice((signal) => new Links(bob).join(link, { signal }));
    assert.equal((await twice((signal) => request.wait(signal))).name, group.name);

    const log = new DeviceLog(ann, 'notes');
    const taken: string[] = [];
    await twice(async (signal) => log.follow((entries) => taken.push(...entries.map(({ id }) => id)), signal));
    const id = await log.append('once');
    await until(() => taken.length > 0);
    assert.deepEqual(taken, [id]);
  });
}

test('a room that is joined twice is left with the last of them, and restored for both', async () => {
  const [ann, bob] = await two();
  const heard: string[] = [];
  const bobs = await bob.join('hall', ignore, clear);
  const [first, second] = await Promise.all(['1', '2'].map((n) => ann.join('hall', (p) => heard.push(n + p.text), clear)));
  const gaps = collect(ann, 'gap');
  ann.disconnect();
  await ann.connect();
  await second.send('back');
  await bobs.send('a');
  await until(() => heard.length === 2);
  await first.leave();
  await bobs.send('b');
  await until(() => heard.length === 3);
  assert.deepEqual([heard, gaps], [['1a', '2a', '2b'], [{ room: 'hall' }]]);
  await assert.rejects(first.send('late'), { code: 'not-in-room' });
  await second.leave();
  await until(() => bobs.members === 1);
});

test('a search that is aborted at once does not use up somebody who waits', async () => {
  const [ann, bob] = await two();
  const waiting = bob.findMatch('chess');
  await turn();
  await bob.capabilities();
  const stop = new AbortController();
  const aborted = assert.rejects(ann.findMatch('chess', stop.signal));
  stop.abort();
  const found = await Promise.all([ann.findMatch('chess', AbortSignal.timeout(5000)), waiting, aborted]);
  assert.deepEqual(found, [bob.key, ann.key, undefined]);
});

test('an abort does not give a code that has been tried a second attempt', async () => {
  const [ann, bob] = await two();
  const invitation = invite(ann);
  const stop = new AbortController();
  const [number] = String(invitation.code).split('-');
  const wrong = String(invite(bob).code).replace(/^\d+/, number!);
  await Promise.all([assert.rejects(invitation.wait(stop.signal), { code: 'refused' }), assert.rejects(join(bob, wrong))]);
  stop.abort();
  await assert.rejects(invitation.wait(AbortSignal.timeout(1000)), { code: 'closed' });
});

test('a shared map that is opened twice is one map', async () => {
  const client = await newClient(relay);
  const [first, second] = await Promise.all([SharedMap.open(client, 'settings'), SharedMap.open(client, 'settings')]);
  assert.equal(first, second);
});

test('json: a subscription and a room outlast earlier ones with the same listener', async (t) => {
  const [ann, bob] = await Promise.all([jsonClient(), jsonClient()]);
  t.after(() => Promise.all([ann.close(), bob.close()]));
  let count = 0;
  const hear = (): void => void count++;
  const [end] = await Promise.all([ann.subscribe('news', hear), ann.subscribe('news', hear)]);
  await end();
  await bob.publish('news', 'x');
  await until(() => count === 1);
  await Promise.all([ann.join('hall', hear).then(() => ann.leave('hall')), ann.join('hall', hear), bob.join('hall', ignore)]);
  await bob.sendRoom('hall', 'x');
  await until(() => count === 2);
});
