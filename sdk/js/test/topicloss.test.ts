import assert from 'node:assert/strict';
import { after, test, type TestContext } from 'node:test';
import { Identity, type Publication } from '../src/index.js';
import { utf8 } from '../src/util/bytes.js';
import { Type } from '../src/wire/frame.js';
import type { FakeConn } from './fakerelay.js';
import { groupOf, withoutLetters } from './groupsetup.js';
import { collect, requestIn, withFakeRelay } from './helpers.js';
import { closeClients, newClient, startRelay, until } from './relay.js';

const clear = { clear: true } as const;

after(closeClients);

function notify(conn: FakeConn, notice: object): void {
  conn.send(Type.response, { payload: utf8(JSON.stringify(notice)) });
}

/** Returns a client whose relay confirms all that concerns topics and rooms. */
async function connected(t: TestContext) {
  const { relay, client } = await withFakeRelay(t, {
    onFrame(f, conn) {
      if (!['subscribe', 'unsubscribe', 'join_room'].includes(requestIn(f).t!)) return false;
      conn.respond(f, { members: 1 });
      return true;
    },
  });
  await client.connect();
  return { client, conn: relay.conns[0]! };
}

test('a gap in a room is reported for that room only', async (t) => {
  const { client, conn } = await connected(t);
  const gaps = collect(client, 'gap');
  await client.join('lobby', () => undefined, clear);
  await client.subscribe('#', () => undefined, clear);
  notify(conn, { t: 'room_gap', room: 'lobby' });
  notify(conn, { t: 'room_gap', room: 'elsewhere' });
  await conn.seen();
  assert.deepEqual(gaps, [{ room: 'lobby' }]);
});

test('a gap in a filter that was given up reaches the filters that overlap it', async (t) => {
  const { client, conn } = await connected(t);
  const gaps = collect(client, 'gap');
  await client.subscribe('home/+', () => undefined, clear);
  const end = await client.subscribe('home/lamp', () => undefined, clear);
  await end();
  notify(conn, { t: 'gap', topic: 'home/lamp' });
  await conn.seen();
  assert.ok(gaps.some((gap) => gap.topic === 'home/+'));
});

test('a search does not take the match of one that was given up', async (t) => {
  const { client, conn } = await connected(t);
  const [stale, peer] = [(await Identity.generate()).key, (await Identity.generate()).key];
  const search = client.findMatch('chess');
  const request = await conn.request('find_match');
  notify(conn, { t: 'matched', game: 'chess', peer: stale });
  conn.respond(request, { t: 'waiting', game: 'chess' });
  notify(conn, { t: 'matched', game: 'chess', peer });
  assert.equal(await search, peer);
});

test('a second subscription replays nothing to the first, and a reconnect does', async (t) => {
  const relay = await startRelay();
  t.after(() => relay.stop());
  const [alice, bob] = [await newClient(relay), await newClient(relay)];
  const first: string[] = [];
  const second: string[] = [];
  const into = (list: string[]) => (p: Publication) => list.push(`${p.name} ${p.text}`);
  await alice.publish('a/before', 'old', { ...clear, retain: true });
  await bob.subscribe('a/#', into(first), clear);
  await until(() => first.length === 1);
  await alice.publish('a/after', 'old', { ...clear, retain: true });
  await alice.publish('a/before', 'new', clear);
  await alice.publish('a/after', 'new', clear);
  await until(() => first.length === 4);

  const end = await bob.subscribe('a/+', into(second), clear);
  await until(() => second.length === 2);
  assert.deepEqual(second, ['a/after old', 'a/before old']);
  assert.deepEqual(first.splice(0), ['a/before old', 'a/after old', 'a/before new', 'a/after new']);

  await end();
  bob.disconnect();
  await bob.connect();
  await until(() => first.length === 2);
  assert.deepEqual(first, ['a/after old', 'a/before old']);
});

test("a member's publication under a key that a newcomer lacks is a gap", async (t) => {
  const relay = await startRelay();
  t.after(() => closeClients().then(() => relay.stop()));
  const letters = withoutLetters();
  const { owner, group, members: [bob, dan] } = await groupOf(relay, { WebSocket: letters.WebSocket }, {});
  letters.start();
  await owner.expel(group, dan!.key);
  const carol = await newClient(relay, { acceptGroup: () => true });
  await owner.invite(group, carol.key);
  await until(() => carol.groups[0]?.members.includes(bob!.key) === true);
  const gaps = collect(carol, 'gap');
  collect(carol, 'error');
  await carol.subscribe('door', () => undefined, { group: carol.groups[0]! });
  await bob!.publish('door', 'under the old key', { group: bob!.groups[0]! });
  await until(() => gaps.length === 1);
});
