import assert from 'node:assert/strict';
import { after, before, test, type TestContext } from 'node:test';
import { utf8 } from '../src/util/bytes.js';
import { type Client, type ClientOptions, Identity, type JoinedRoom, type Presence, type Watch } from '../src/index.js';
import { Type } from '../src/wire/frame.js';
import type { FakeConn, FakeRelay } from './fakerelay.js';
import { requestIn, turn, withFakeRelay } from './helpers.js';
import { closeClients, idleClient, newClient, next, type Relay, startRelay, until } from './relay.js';

let relay: Relay;

before(async () => {
  relay = await startRelay();
});

after(() => closeClients().then(() => relay.stop()));

const join = (client: Client, room: string): Promise<JoinedRoom> => client.join(room, () => undefined, { clear: true });
const on = ({ key }: { key: string }): Presence => ({ key, online: true });
const off = ({ key }: { key: string }): Presence => ({ key, online: false });
const keyNumber = (n: number): string => n.toString(16).padStart(64, '0');

/** Returns a function that waits for the next events of a room or watch, and checks that there are no others. */
function follow(source: Pick<Watch, 'on'>): (...expected: Presence[]) => Promise<void> {
  const events: Presence[] = [];
  source.on('presence', (p) => events.push(p));
  return async (...expected) => {
    await until(() => events.length >= expected.length);
    await turn();
    assert.deepEqual(events.splice(0), expected);
  };
}

async function goOffline(client: Client): Promise<void> {
  const gone = next((f) => client.on('disconnected', f));
  client.disconnect();
  await gone;
}

test('a room counts all its members, and lists those who opt in', async () => {
  const [ann, ben, cat] = [await newClient(relay, { visible: true }), await newClient(relay), await newClient(relay)];
  await join(ann, 'a');
  const room = await join(ben, 'a');
  assert.deepEqual([room.members, room.present], [2, [ann.key]]);
  const expect = follow(room);
  const counts: number[] = [];
  room.on('members', (n) => counts.push(n));
  await expect(on(ann));

  const cats = await join(cat, 'a');
  await until(() => room.members === 3);
  await expect();
  await cat.setVisible(true);
  await expect(on(cat));
  await cats.leave();
  await expect(off(cat));
  await ann.close();
  await expect(off(ann));
  assert.deepEqual([counts, room.present], [[2, 3, 2, 1], []]);
});

test('a watch follows a key that is visible and has not blocked the watcher', async () => {
  const [ann, ben] = [await newClient(relay), await newClient(relay)];
  const [watch, second] = [await ben.watch(ann.key), await ben.watch(ann.key.toUpperCase())];
  const [expect, expectSecond] = [follow(watch), follow(second)];
  await expect(off(ann));
  second.close();
  await ann.setVisible(true);
  await expect(on(ann));
  assert.equal(watch.online, true);
  await goOffline(ann);
  await expect(off(ann));
  await ann.connect();
  await expect(on(ann));
  await ann.block(ben.key);
  await expect(off(ann));
  await expectSecond(off(ann));
});

test('the state stays while the connection is down, and only differences follow', async () => {
  const visible = { visible: true };
  const [stays, goes, comes, me] = [await newClient(relay, visible), await newClient(relay, visible), await newClient(relay, visible), await newClient(relay)];
  await join(stays, 'b');
  await join(goes, 'b');
  const room = await join(me, 'b');
  const [expect, expectStays, expectGoes] = [follow(room), follow(await me.watch(stays.key)), follow(await me.watch(goes.key))];
  const events: Presence[] = [];
  const stop = room.on('presence', (p) => events.push(p));
  await turn();
  stop();
  await Promise.all([expect(...events), expectStays(on(stays)), expectGoes(on(goes))]);

  await goOffline(me);
  await goes.setVisible(false);
  await join(comes, 'b');
  assert.deepEqual([room.members, new Set(room.present)], [3, new Set([stays.key, goes.key])]);
  await me.connect();
  await me.capabilities();
  await Promise.all([expect(off(goes), on(comes)), expectStays(), expectGoes(off(goes))]);
  assert.equal(events.length, 2);
});

test('a choice that was withdrawn while offline never shows', async () => {
  const ann = idleClient(relay, { identity: await Identity.generate() });
  const ben = await newClient(relay);
  const expect = follow(await ben.watch(ann.key));
  await Promise.all([ann.setVisible(true), ann.setVisible(false), ann.connect()]);
  await ben.capabilities();
  await expect(off(ann));
});

test("a closed watch frees its place under the relay's limit", async (t) => {
  const small = await startRelay(['--limit', 'brep-watches=1']);
  const ann = await newClient(small);
  t.after(() => ann.close().then(() => small.stop()));
  const watch = await ann.watch(ann.key);
  await assert.rejects(ann.watch(small.key), { code: 'quota' });
  watch.close();
  assert.equal((await ann.watch(small.key)).online, false);
});

function notify(conn: FakeConn, notice: object): void {
  conn.send(Type.response, { payload: utf8(JSON.stringify(notice)) });
}

/** Returns a connected client, and a fake relay that accepts every request. */
async function withFake(t: TestContext, options: Partial<ClientOptions> = {}): Promise<{ fake: FakeRelay; client: Client }> {
  const { relay: fake, client } = await withFakeRelay(t, {
    onFrame(f, conn) {
      const { t: verb = '' } = requestIn(f);
      if (/visible|watch|room|capabilities/.test(verb)) conn.respond(f, { members: 1, online: true });
    },
  }, options);
  await client.connect();
  return { fake, client };
}

test('bad notices are ignored, and a slow listener gets only the latest state', async (t) => {
  const { fake, client } = await withFake(t);
  const conn = await fake.conn();
  const [room, watch] = [await join(client, 'r'), await client.watch(client.key)];
  const roster = (fields: object): void => notify(conn, { t: 'roster', room: 'r', members: 2, joined: [], left: [], ...fields });
  const events: Presence[] = [];
  let resume!: () => void;
  const paused = new Promise<void>((resolve) => (resume = resolve));
  room.on('presence', (p) => events.push(p) && paused);

  for (const bad of [{ members: -1 }, { members: '9' }, { left: 3 }, { room: 'other' }, { room: null }]) roster({ joined: [keyNumber(1)], ...bad });
  roster({ joined: [7, null, 'short', [keyNumber(1)]] });
  notify(conn, { t: 'presence', key: client.key, online: 0 });
  notify(conn, { t: 'presence', key: keyNumber(1), online: false });
  await conn.seen();
  assert.deepEqual([room.members, room.present, watch.online], [2, [], true]);

  for (const first of [0, 600, 1200]) roster({ joined: Array.from({ length: 600 }, (_, i) => keyNumber(first + i)) });
  await conn.seen();
  assert.equal(room.present.length, 1000);
  roster({ whole: true, joined: [keyNumber(5000)] });
  await conn.seen();
  resume();
  await turn();
  assert.deepEqual(events, [on({ key: keyNumber(0) }), off({ key: keyNumber(0) }), on({ key: keyNumber(5000) })]);
});

test('nobody is present or online at a legacy relay', async (t) => {
  const { fake, client } = await withFake(t, { allowLegacy: true });
  const [room, watch] = [await join(client, 'r'), await client.watch(client.key)];
  notify(await fake.conn(), { t: 'roster', room: 'r', members: 1, joined: [client.key] });
  await until(() => room.present.length === 1);

  fake.behave.version = 1;
  await client.forgetRelay(fake.url);
  client.disconnect();
  await until(() => !client.connected);
  await client.connect();
  assert.deepEqual([room.present, watch.online], [[], false]);
});

test('restoring many watches leaves room for other requests', async (t) => {
  const { fake, client } = await withFake(t);
  await client.watch(client.key);
  for (let n = 1; n < 1000; n++) await client.watch(keyNumber(n));
  const answer = new Promise((resolve) => client.once('connected', () => resolve(client.capabilities())));
  (await fake.conn()).end();
  await assert.doesNotReject(answer);
});
