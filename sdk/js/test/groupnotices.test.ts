// A removal reaches every session through the relay's notices (spec logs.md, "Notices").

import assert from 'node:assert/strict';
import { after, afterEach, test } from 'node:test';
import { setTimeout as wait } from 'node:timers/promises';
import { hex, utf8 } from '../src/util/bytes.js';
import { groupAddress } from '../src/crypto/roster.js';
import { openLog } from '../src/history/index.js';
import { Identity, type SottoError } from '../src/index.js';
import { Type } from '../src/wire/frame.js';
import { filtered, isNotice, recorded, withoutLetters } from './groupsetup.js';
import { copyOf, listen, type Mate, say, Team } from './groupteam.js';
import { collect, requestIn } from './helpers.js';
import { closeClients, idleClient, newClient, startRelay, until } from './relay.js';

const relay = await startRelay();
afterEach(closeClients);
after(() => relay.stop());

/** Delays the replies about rosters and logs, so that a client knows of a change for a while before it has the roster. */
const slowRosters = filtered((f, pass) => (f.type === Type.logReply ? setTimeout(() => pass(f), 100) : pass(f)));

async function secondaryOf(mate: Mate): Promise<Mate> {
  return mate.again({ secondary: true, storage: await copyOf(mate), WebSocket: slowRosters });
}

/** Adds a member that keeps using its keys when it is removed. */
async function deafMember(team: Team): Promise<Mate> {
  const deaf = withoutLetters();
  const mate = await team.member({ WebSocket: deaf.WebSocket });
  await openLog(mate.client, mate.group, 'chat');
  deaf.start();
  return mate;
}

test('the first request of a connection asks for notices', async () => {
  const { WebSocket, sent } = recorded();
  await newClient(relay, { WebSocket, visible: true });
  const first = sent.find((f) => f.type === Type.request)!;
  assert.deepEqual(requestIn(first), { t: 'capabilities', req: 1 });
});

const sessions: Record<string, (team: Team) => Promise<Mate>> = {
  "the owner's secondary session": (team) => secondaryOf(team.owner),
  "a member's secondary session": (team) => secondaryOf(team.admin),
  'a member who blocks the owner': async ({ admin, owner }) => {
    await admin.client.block(owner.key);
    await admin.client.close();
    return admin.again({ WebSocket: slowRosters });
  },
};

for (const [name, start] of Object.entries(sessions)) {
  test(`${name} follows a removal at once`, async () => {
    const team = await Team.start(relay);
    const { owner } = team;
    const eve = await deafMember(team);
    const session = await start(team);
    const heard = await listen(session, 'eve');
    const news = await listen(owner, 'news');
    const overheard = await listen(eve, 'news');
    await say(session, 'news', 'before');
    await say(eve, 'eve', 'before');
    await until(() => heard.length === 1 && overheard.length === 1);

    await owner.client.expel(owner.group, eve.key);
    await say(eve, 'eve', 'after');
    await session.client.capabilities(); // behind the notice
    await Promise.all(['1', '2', '3'].map((text) => say(session, 'news', text)));
    await say(owner, 'eve', 'last');
    await until(() => heard.includes('last') && news.length === 4);
    await eve.client.capabilities();
    assert.deepEqual([heard, news, overheard], [['before', 'last'], ['before', '1', '2', '3'], ['before']]);
    assert.deepEqual(session.group.members, [team.admin.key]);
  });
}

for (const secondary of [false, true]) {
  test(`the first publication of a ${secondary ? 'secondary' : 'primary'} session waits for the roster`, async () => {
    const team = await Team.start(relay);
    const { owner, admin } = team;
    const eve = await deafMember(team);
    await admin.client.block(owner.key);
    await admin.client.close();
    const heard = await listen(owner, 'news');
    const overheard = await listen(eve, 'news');
    await owner.client.expel(owner.group, eve.key);

    const { identity } = admin.client.logPort;
    const client = idleClient(relay, { identity, storage: await copyOf(admin), secondary, WebSocket: slowRosters });
    const connected = client.connect();
    while (client.groups.length === 0) await new Promise(setImmediate);
    await client.topics(client.groups[0]!).publish('news', 'secret');
    await connected;
    await until(() => heard.length === 1);
    await eve.client.capabilities();
    assert.deepEqual([heard, overheard], [['secret'], []]);
  });
}

test('sessions that share a storage, as tabs do, follow the changes that each other makes', async () => {
  const team = await Team.start(relay);
  const { owner, admin } = team;
  const tab = await owner.again({ secondary: true });
  const heard = await listen(admin, 'news');
  for (const [changer, other] of [[owner, tab], [tab, owner]] as const) {
    const eve = await team.member();
    await changer.client.expel(changer.group, eve.key);
    await other.client.capabilities();
    await say(other, 'news', 'after');
    assert.deepEqual([other.group.epoch, other.group.members], [changer.group.epoch, [admin.key]]);
    await until(() => eve.client.groupKeys.table.get(team.owner.group)!.stored.keys.length === 0);
  }
  await until(() => heard.length === 2);
  assert.deepEqual([owner.errors, tab.errors, admin.errors], [[], [], []]);
});

test('a publication that waits for the roster ends with the client', async () => {
  const { admin } = await Team.start(relay);
  admin.client.disconnect();
  await until(() => !admin.client.connected);
  const ended = assert.rejects(say(admin, 'news', 'never'), { code: 'closed' });
  await wait(10);
  await admin.client.close();
  await ended;
});

test('a secondary session that was removed while it was offline is told when it next uses the group', async () => {
  const team = await Team.start(relay);
  const carol = await team.member();
  await openLog(carol.client, carol.group, 'chat'); // a letter brings no key block, and she needs that to present her roster
  await carol.client.close();
  await team.owner.client.expel(team.owner.group, carol.key);
  const { client, group } = await carol.again({ secondary: true });
  const removals = collect(client, 'groupRemoved');
  await client.topics(group).publish('news', 'x').catch(() => {});
  await until(() => removals.length === 1);
  await assert.rejects(client.topics(group).publish('news', 'x'), { code: 'not-in-room' });
});

test('a removed secondary session is told, keeps its keys, and recovers when it is listed again', async () => {
  const team = await Team.start(relay);
  const { owner } = team;
  const carol = await team.member();
  await carol.client.close();
  const session = await carol.again({ secondary: true, acceptGroup: () => false });
  const { client, group } = session;
  const removals = collect(client, 'groupRemoved');
  const arrivals = collect(client, 'group');
  const log = await openLog(client, group, 'chat');
  await listen(session, 'news');
  await owner.client.expel(owner.group, carol.key);
  await until(() => removals.length === 1);
  assert.deepEqual([removals, client.groups], [[group], []]);
  assert.deepEqual(session.errors.map((err) => (err as SottoError).code), ['not-in-room']);
  const topics = client.topics(group);
  for (const use of [() => topics.publish('news', 'x'), () => topics.subscribe('news', () => {}), () => log.append('x')]) {
    await assert.rejects(use, { code: 'not-in-room' });
  }
  await assert.rejects(openLog(client, session.group, 'chat'), { code: 'not-in-room' });

  const reconnect = async (meanwhile?: () => Promise<void>) => {
    client.disconnect();
    await until(() => !client.connected);
    await meanwhile?.();
    await client.connect();
  };
  await reconnect();
  assert.deepEqual(arrivals, [], 'a login does not bring the group back');
  await reconnect(() => owner.client.invite(owner.group, carol.key));
  await until(() => arrivals.length === 1);
  const heard = await listen(owner, 'news');
  await say(session, 'news', 'back');
  await until(() => heard.length === 1);
  assert.equal(removals.length, 1);
});

test('false and invalid notices change nothing', async () => {
  const team = await Team.start(relay);
  const { owner } = team;
  let inject!: (fields: object) => void;
  const WebSocket = filtered((f, pass) => {
    if (isNotice(f)) inject = (fields) => pass({ ...f, payload: utf8(JSON.stringify({ t: 'roster_changed', ...fields })) });
    pass(f);
  });
  const bob = await team.member({ WebSocket });
  await until(() => inject !== undefined);
  const removals = collect(bob.client, 'groupRemoved');
  const heard = await listen(bob, 'news');
  const group = hex(await groupAddress(owner.key, owner.group.id));
  const roster = '01'.repeat(16);
  const notices = [
    { group: 'zz' }, { group, roster }, {}, { group }, { group, roster, epoch: 2 ** 31 }, { group: roster, roster, epoch: 1 },
  ];
  for (const [i, fields] of notices.entries()) {
    inject(fields);
    await bob.client.capabilities();
    await say(bob, 'news', 'still here');
    await until(() => heard.length === i + 1);
  }
  assert.deepEqual(bob.errors.map((err) => /invalid notice/.test(err.message)), [true, true]);
  assert.deepEqual([removals, bob.client.groupKeys['drivers'].all().length], [[], 1]);
});

test('two changes in a row cause no error for a member that appends and reads', async () => {
  const team = await Team.start(relay);
  const { owner } = team;
  const bob = await team.member({ WebSocket: slowRosters }); // the owner's letters overtake the replies
  const log = await openLog(bob.client, bob.group, 'chat');
  const stop = new AbortController();
  const written: string[] = [];
  const read: string[] = [];
  const reading = (async () => {
    for await (const entry of log.read()) {
      assert.ok(!entry.gap);
      read.push(...entry.texts);
      if (read.at(-1) === 'last') return;
    }
  })();
  const writing = (async () => {
    while (!stop.signal.aborted) {
      written.push(String(written.length));
      await log.append(written.at(-1)!);
    }
    await log.append('last');
  })();
  const changing = (async () => {
    const { key } = await Identity.generate();
    for (let round = 0; round < 8; round++) {
      await owner.client.invite(owner.group, key);
      await owner.client.expel(owner.group, key);
      await wait(20 * round);
    }
    stop.abort();
  })();
  await Promise.all([reading, writing, changing]);
  assert.deepEqual([read, bob.errors], [[...written, 'last'], []]);
});
