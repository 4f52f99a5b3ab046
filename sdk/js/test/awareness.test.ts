import assert from 'node:assert/strict';
import { Hash } from 'node:crypto';
import { execFile } from 'node:child_process';
import { test, type TestContext } from 'node:test';
import { setImmediate as nextTask, setTimeout as wait } from 'node:timers/promises';
import { promisify } from 'node:util';
import { Awareness, encodeAwarenessUpdate } from 'y-protocols/awareness';
import * as Y from 'yjs';
import { concat, hex, sha256, utf8 } from '../src/util/bytes.js';
import type { SottoError } from '../src/index.js';
import { SharedAwareness } from '../src/yjs/awareness.js';
import { type Reason, Schedule, type Subscriber } from '../src/yjs/cursortopics.js';
import { type ProviderOptions, SottoProvider } from '../src/yjs/index.js';
import { type Person, World } from './historykit.js';
import { until } from './relay.js';
import { seeded } from './seeded.js';

interface Peer {
  awareness: Awareness;
}

function open(t: TestContext, p: Person, name = 'notes', doc = new Y.Doc(), options: ProviderOptions = {}): SottoProvider {
  const provider = new SottoProvider(p.client, p.group, name, doc, options);
  t.after(() => provider.destroy());
  return provider;
}

/** Shares an awareness as a synced provider would, without reading a log. */
function share(t: TestContext, p: Person, name = 'notes'): SharedAwareness {
  const shared = new SharedAwareness(p.client, p.group, name, new Y.Doc(), undefined, (err) => p.errors.push(err));
  shared.start(new AbortController().signal);
  shared.connected();
  t.after(() => shared.destroy());
  return shared;
}

const shareMany = (t: TestContext, p: Person, n: number): SharedAwareness[] => Array.from({ length: n }, (_, i) => share(t, p, `note ${i}`));

const stateOf = (peer: Peer, at: Peer): Record<string, unknown> | undefined => at.awareness.getStates().get(peer.awareness.clientID);

let cursor = 0;

/** Moves both cursors, and waits until each side sees the other's. */
async function exchange(a: Peer, b: Peer): Promise<void> {
  const at = ++cursor;
  for (const { awareness } of [a, b]) awareness.setLocalStateField('at', at);
  await until(() => stateOf(a, b)?.at === at && stateOf(b, a)?.at === at);
}

const limited = ['--limit', 'brep-subscriptions=100'];

test('cursors work in hundreds of documents, and leave the subscriptions to the application', async (t) => {
  const documents = process.env.TEST_FULL_SIZE ? 1000 : 300;
  const w = await World.start(t, ...limited);
  const publish = t.mock.method(w.ann.client, 'publish');
  t.mock.timers.enable({ apis: ['setInterval'] }); // no state expires, however long the publications take
  const [anns, bobs] = [shareMany(t, w.ann, documents), shareMany(t, w.bob, documents)];
  t.mock.timers.reset();
  // A cursor that moves before the other side has subscribed arrives only with the answer to a greeting, which waits its turn.
  const hears = (peers: Peer[], others: Peer[]) => peers.some((peer, i) => stateOf(others[i]!, peer) !== undefined);
  await until(() => hears(anns, bobs) && hears(bobs, anns));
  await exchange(anns[0]!, bobs[0]!);
  await exchange(anns.at(-1)!, bobs.at(-1)!);
  assert.ok(publish.mock.callCount() < 0.9 * documents, 'a cursor passes the documents that are waiting');
  publish.mock.restore();
  for (const [i, ann] of anns.entries()) await until(() => Boolean(stateOf(ann, bobs[i]!) && stateOf(bobs[i]!, ann)));
  assert.ok([...anns, ...bobs].every(({ awareness }) => awareness.getStates().size === 2));
  for (let i = 0; i < 99; i++) await w.bob.client.subscribe(`own/${i}`, () => undefined, { clear: true });
  assert.deepEqual([...w.ann.errors, ...w.bob.errors], []);
});

test('a moving cursor does not keep greetings and renewals waiting when publications are confirmed slowly', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const schedule = new Schedule();
  const sent: string[] = [];
  const confirmations: (() => void)[] = [];
  const add = (reason: Reason): void => {
    const publish = () => new Promise<void>((resolve) => {
      sent.push(reason);
      confirmations.push(resolve);
    });
    schedule.add({ publish } as Subscriber, reason);
  };
  for (let i = 0; i < 100; i++) for (const reason of ['greeting', 'renewal'] as const) add(reason);
  for (let round = 0; round < 20; round++) {
    add('change');
    confirmations.shift()?.();
    await nextTask();
    t.mock.timers.tick(100);
  }
  assert.deepEqual(sent.slice(-3).sort(), ['change', 'greeting', 'renewal']);
});

test('documents in many groups take about one subscription for each group', async (t) => {
  const w = await World.start(t, '--limit', 'brep-subscriptions=14');
  for (let i = 0; i < 6; i++) {
    const ann = { ...w.ann, group: await w.ann.client.createGroup() };
    const [mine, again] = [shareMany(t, ann, 3), shareMany(t, ann, 3)];
    await exchange(mine[2]!, again[2]!).finally(() => assert.deepEqual(w.ann.errors, []));
  }
});

test('only a few publications are under way at a time, and none before the document is read', async (t) => {
  const w = await World.start(t);
  const publish = t.mock.method(w.ann.client, 'publish', () => new Promise(() => undefined));
  const subscribe = t.mock.method(w.ann.client, 'subscribe');
  const digest = t.mock.method(Hash.prototype, 'digest');
  shareMany(t, w.ann, 200);
  assert.equal(digest.mock.callCount(), 0);
  digest.mock.restore();
  await until(() => publish.mock.callCount() >= 24);
  await wait(300);
  assert.deepEqual([publish.mock.callCount(), subscribe.mock.callCount()], [24, 1]);
});

test('cursors follow a change of the key and a restart of the relay, with few documents and with many', async (t) => {
  const w = await World.start(t);
  const eve = await w.member();
  const [ann, bob] = [open(t, w.ann), open(t, w.bob)];
  await exchange(ann, bob);
  shareMany(t, w.bob, 20);
  await exchange(ann, bob);
  await w.ann.client.expel(w.ann.group, eve.client.key);
  await until(() => w.bob.group.epoch === w.ann.group.epoch);
  await exchange(ann, bob);
  await w.restart();
  await exchange(ann, bob);
});

test('closing the documents ends their subscriptions', async (t) => {
  const w = await World.start(t, '--limit', 'brep-subscriptions=1');
  const [anns, bobs] = [shareMany(t, w.ann, 20), shareMany(t, w.bob, 20)];
  await exchange(anns[0]!, bobs[0]!);
  for (const bob of bobs) bob.destroy();
  let subscribed = false;
  for (let n = 0; n < 500 && !subscribed; n++) {
    subscribed = await w.bob.client.subscribe('own', () => undefined, { clear: true }).then(() => true, () => wait(20, false));
  }
  assert.ok(subscribed);
});

test('a refused subscription is reported once and tried again', async (t) => {
  const w = await World.start(t, '--limit', 'brep-subscriptions=1');
  const unsubscribe = await w.bob.client.subscribe('own', () => undefined, { clear: true });
  const subscribe = t.mock.method(w.bob.client, 'subscribe');
  const [ann, bobs] = [share(t, w.ann, 'note 2'), shareMany(t, w.bob, 3)];
  await until(() => subscribe.mock.callCount() >= 2);
  await unsubscribe();
  await exchange(ann, bobs[2]!);
  assert.deepEqual(w.bob.errors.map((err) => (err as SottoError).code), ['quota']);
});

for (const offline of [false, true]) {
  for (const how of ['connect', 'a new provider']) {
    test(`cursors work after a member was removed and added again${offline ? ' while offline' : ''}, with ${how}`, async (t) => {
      const w = await World.start(t);
      const ann = open(t, w.ann);
      let bob = open(t, w.bob);
      for (let i = 0; i < 100; i++) bob.awareness.setLocalState({ i }); // a clock that a new Awareness will not reach
      await exchange(ann, bob);
      if (offline) w.bob.client.disconnect();
      await w.ann.client.expel(w.ann.group, w.bob.client.key);
      if (!offline) await until(() => w.bob.client.groups.length === 0 && bob.status === 'disconnected');
      await w.ann.client.invite(w.ann.group, w.bob.client.key);
      await w.bob.client.connect();
      await until(() => w.bob.client.groups[0]?.epoch === w.ann.group.epoch);
      if (how === 'connect') {
        bob.connect();
      } else {
        bob.destroy();
        bob = open(t, w.bob, 'notes', bob.doc);
      }
      await exchange(ann, bob);
    });
  }
}

test('an awareness that stays connected outlasts a removal', async (t) => {
  const w = await World.start(t);
  const [ann, bob] = [open(t, w.ann), share(t, w.bob)];
  await exchange(ann, bob);
  await w.ann.client.expel(w.ann.group, w.bob.client.key);
  await until(() => w.bob.client.groups.length === 0 && stateOf(ann, bob) === undefined);
  await wait(200);
  await w.ann.client.invite(w.ann.group, w.bob.client.key);
  await exchange(ann, bob);
  assert.deepEqual(w.bob.errors, []);
});

test('connect after destroy revives the same awareness', async (t) => {
  const w = await World.start(t);
  const [ann, bob] = [open(t, w.ann), open(t, w.bob)];
  const { awareness } = bob;
  const events: string[] = [];
  awareness.on('destroy', () => events.push('destroy'));
  awareness.on('change', (_: unknown, origin: unknown) => events.push(origin === 'local' ? 'local' : 'remote'));
  awareness.setLocalStateField('name', 'Bob');
  await exchange(ann, bob);
  bob.destroy();
  bob.destroy();
  assert.equal(awareness.getLocalState(), null);
  assert.equal(events.splice(0).filter((name) => name === 'destroy').length, 1);
  await until(() => stateOf(bob, ann) === undefined);

  bob.connect();
  await exchange(ann, bob);
  assert.equal(bob.awareness, awareness);
  assert.equal(stateOf(bob, ann)?.name, 'Bob');
  assert.deepEqual(new Set(events), new Set(['local', 'remote']));
});

test('renewals and timeouts run unless the awareness is destroyed or turned off', async (t) => {
  const w = await World.start(t);
  t.mock.timers.enable({ apis: ['setInterval', 'Date'], now: Date.now() });
  /** Returns whether the local state is renewed, and whether a silent client is forgotten. */
  const observe = ({ awareness }: Peer): boolean[] => {
    const { clock } = awareness.meta.get(awareness.clientID)!;
    awareness.states.set(1, {});
    awareness.meta.set(1, { clock: 1, lastUpdated: Date.now() });
    for (let i = 0; i < 11; i++) t.mock.timers.tick(3000);
    return [awareness.meta.get(awareness.clientID)!.clock > clock, !awareness.states.has(1)];
  };
  const [on, off] = [undefined, false as const].map((option) => new SharedAwareness(w.ann.client, w.ann.group, 'notes', new Y.Doc(), option, assert.ifError));
  for (const shared of [on, off]) shared.destroy();
  assert.deepEqual(observe(on), [false, false]);
  for (const shared of [on, off]) shared.start(new AbortController().signal);
  assert.deepEqual([observe(on), observe(off)], [[true, true], [false, false]]);
  on.destroy();
  t.mock.timers.reset();
});

test('a program ends when its client has closed, even without destroy', async (t) => {
  const w = await World.start(t);
  const from = (path: string): string => JSON.stringify(import.meta.resolve(path));
  const program = `
    import { Doc } from ${from('yjs')};
    import { WebSocket } from ${from('ws')};
    import { Client, Identity } from ${from('../src/index.js')};
    import { SottoProvider } from ${from('../src/yjs/index.js')};
    const client = new Client({ url: '${w.relay.url}', WebSocket, identity: await Identity.generate() });
    await client.connect();
    const group = await client.createGroup();
    const [a, b] = [1, 2].map(() => new SottoProvider(client, group, 'notes', new Doc()));
    await new Promise((resolve) => a.awareness.on('change', resolve));
    b.destroy();
    await client.close();`;
  await promisify(execFile)(process.execPath, ['--input-type=module', '-e', program], { timeout: 60_000 });
});

test('with awareness: false, nothing is subscribed or published', async (t) => {
  const w = await World.start(t);
  const calls = [t.mock.method(w.bob.client, 'subscribe'), t.mock.method(w.bob.client, 'publish')];
  const bob = open(t, w.bob, 'notes', new Y.Doc(), { awareness: false });
  bob.awareness.setLocalStateField('name', 'Bob');
  await until(() => bob.synced);
  await exchange(open(t, w.ann), open(t, w.ann));
  assert.deepEqual([...bob.awareness.getStates().values()], [{ name: 'Bob' }]);
  assert.deepEqual(calls.map(({ mock }) => mock.callCount()), [0, 0]);
});

test("the application's own awareness is shared, and is not destroyed", async (t) => {
  const w = await World.start(t);
  const awareness = new Awareness(new Y.Doc());
  t.after(() => awareness.destroy());
  const [ann, bob] = [open(t, w.ann), open(t, w.bob, 'notes', awareness.doc, { awareness })];
  await exchange(ann, { awareness });
  bob.destroy();
  await until(() => stateOf(bob, ann) === undefined);
  assert.notEqual(awareness.getLocalState(), null);
});

test("malformed updates, and those about the receiver's own state, are ignored", async (t) => {
  const w = await World.start(t);
  const random = seeded(t);
  const [ann, bob] = [share(t, w.ann), share(t, w.bob)];
  await exchange(ann, bob);
  const update = (id: number, state: unknown): Uint8Array => {
    const source = { states: new Map([[id, state]]), meta: new Map([[id, { clock: 1e9 }]]) };
    return encodeAwarenessUpdate(source as unknown as Awareness, [id]);
  };
  const valid = update(7, { name: 'Eve' });
  const bodies = [
    update(bob.awareness.clientID, { name: 'Eve' }), update(bob.awareness.clientID, null), update(8, 'text'),
    concat(Uint8Array.of(2), valid.subarray(1)), // the second state is missing
    ...Array.from(valid, (_, length) => valid.subarray(0, length)),
    ...Array.from({ length: 50 }, () => Uint8Array.from({ length: random(40) }, () => random(256))),
  ];
  const topic = `yjs/${hex(await sha256(utf8('notes')))}`;
  for (const body of bodies) await w.ann.client.topics(w.ann.group, 'blinded').publish(topic, concat(Uint8Array.of(0), body));
  ann.awareness.setLocalStateField('at', 'last');
  await until(() => stateOf(ann, bob)?.at === 'last');
  assert.deepEqual(bob.awareness.getLocalState(), { at: cursor });
  await exchange(ann, bob);
  assert.deepEqual([...bob.awareness.getStates().values()], [{ at: cursor }, { at: cursor }]);
  assert.deepEqual(w.bob.errors, []);
});
