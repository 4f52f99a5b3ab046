// Members that are added again, and changes during which the relay cannot look up cards.

import assert from 'node:assert/strict';
import { after, before, mock, test, type TestContext } from 'node:test';
import { hex } from '../src/util/bytes.js';
import { isLasting } from '../src/crypto/lastingcard.js';
import { groupAddress } from '../src/crypto/roster.js';
import { encodeLetter } from '../src/groups/letters.js';
import { latest } from '../src/groups/machine/state.js';
import { framesOf } from '../src/groups/rosters.js';
import { Identity, SottoError } from '../src/index.js';
import { Type } from '../src/wire/frame.js';
import { agree, filtered, recorded, viewOf, withoutLastingCards, withoutLetters } from './groupsetup.js';
import { type Mate, Team } from './groupteam.js';
import { collect, Disk, mockTime, pass as passTime, settled } from './helpers.js';
import { closeClients, idleClient, newClient, type Relay, scratch, startRelay, until } from './relay.js';

let relay: Relay;
before(async () => void (relay = await startRelay(['--data', scratch()])));
after(() => closeClients().then(() => relay.stop()));

/** Makes a client's requests with some verbs fail while `fails` holds. */
function failLookups(
  t: TestContext, { client }: Pick<Mate, 'client'>, verbs: string[], fails: () => boolean, code: SottoError['code'] = 'internal',
): void {
  const requests = client['requests'];
  const ask = requests.ask.bind(requests);
  const failing: typeof ask = async (verb, ...rest) => {
    if (verbs.includes(verb) && fails()) throw new SottoError(code, 'the store has failed', true);
    return ask(verb, ...rest);
  };
  t.mock.method(requests, 'ask', failing);
}

const rosterOf = ({ group }: Mate): string => hex(group.state!.roster!.id);
const isChanged = (id: Uint8Array): boolean => hex(id).startsWith('6772757002');

test('a key block outlasts a failed lookup', async (t) => {
  const team = await Team.start(relay);
  const [bob, carol] = [await team.member(), await team.member()];
  await team.owner.client.shutdown();
  let end: number | undefined;
  failLookups(t, team.admin, ['get_card', 'get_lasting_cards'], () => Date.now() < (end ??= Date.now() + 100));
  await team.admin.client.expel(team.admin.group, carol.key);
  const { epoch } = team.admin.group;
  await team.admin.client.close();
  await until(() => bob.group.epoch === epoch);
});

for (const verb of ['get_lasting_cards', 'get_card']) {
  test(`a change fails if ${verb} keeps failing`, async (t) => {
    const team = await Team.start(relay);
    const carol = await team.member();
    await team.admin.client.shutdown();
    const admin = await team.admin.again({ retryTimeout: 0, WebSocket: withoutLastingCards });
    failLookups(t, admin, [verb], () => true);
    await assert.rejects(admin.client.expel(admin.group, carol.key), { code: 'internal' });
    assert.ok(admin.group.members.includes(carol.key));
  });
}

test('a device that gets no letters reports a return', async () => {
  const team = await Team.start(relay);
  let isStalled = false;
  const WebSocket = filtered((f, pass) => void (!isStalled && pass(f)));
  const phone = await team.member({ sharedIdentity: true, WebSocket });
  await phone.client.groupKeys.settleRecord();
  const laptop = await phone.again({ storage: new Disk(), WebSocket: filtered((f, pass) => pass(f)) });
  await agree(team.owner.client, laptop.client);
  isStalled = true;
  const [removals, returns] = [collect(laptop.client, 'groupRemoved'), collect(laptop.client, 'group')];
  await team.owner.client.expel(team.owner.group, phone.key);
  await until(() => removals.length === 1);
  await team.owner.client.invite(team.owner.group, phone.key);
  await until(() => returns.length === 1);
  assert.equal(returns[0]!.epoch, team.owner.group.epoch);
  isStalled = false;
});

test('adding a member again signs no roster, but repeats the invitation', async () => {
  const team = await Team.start(relay);
  await team.owner.client.shutdown();
  let questions = 0;
  const bob = await team.stranger({ acceptGroup: () => ++questions === 4 });
  const rosters = new Set<string>();
  const hasAccepted = () => questions >= 4;
  for (let i = 0; i < 200 && !hasAccepted(); i++) { // a signal is merged with one that bob has yet to acknowledge
    await team.admin.client.invite(team.admin.group, bob.key);
    rosters.add(rosterOf(team.admin));
    await team.admin.client.flush();
  }
  assert.equal(rosters.size, 1);
  assert.ok(hasAccepted());
  await agree(team.admin.client, bob.client);
});

test('only "changed" signals share an id', async () => {
  const team = await Team.start(relay);
  const absent = await team.member();
  await Promise.all([absent, team.owner, team.admin].map(({ client }) => client.shutdown()));
  const { WebSocket, sent } = recorded();
  const admin = await team.admin.again({ WebSocket });
  for (let i = 0; i < 3; i++) await admin.client.invite(admin.group, (await Identity.generate()).key);
  for (let i = 0; i < 2; i++) {
    await admin.client.expel(admin.group, absent.key);
    await admin.client.invite(admin.group, absent.key);
  }
  await admin.client.flush();
  const signals = sent.filter((f) => f.type === Type.sealed && hex(f.payload.subarray(0, 32)) === absent.key);
  const count = (wanted: boolean) => new Set(signals.filter((f) => isChanged(f.id) === wanted).map((f) => hex(f.id))).size;
  assert.deepEqual({ changed: count(true), removed: count(false) }, { changed: 1 + 2, removed: 2 });
});

test('a change succeeds at a relay that keeps no lasting cards', async (t) => {
  const team = await Team.start(relay);
  const carol = await team.member();
  failLookups(t, team.admin, ['get_lasting_cards'], () => true, 'unknown-verb');
  await team.admin.client.expel(team.admin.group, carol.key);
  assert.ok(!team.admin.group.members.includes(carol.key));
});

test('a change outlasts a connection that ends during a lookup', async (t) => {
  const team = await Team.start(relay);
  const carol = await team.member();
  const { client } = team.admin;
  let lookups = 0;
  const cutFirst = (): boolean => {
    if (lookups++ > 0) return false;
    client['connection'].reconnect();
    return true;
  };
  failLookups(t, team.admin, ['get_lasting_cards'], cutFirst, 'disconnected');
  await client.expel(team.admin.group, carol.key);
  assert.ok(lookups > 1);
});

test('a lasting card is published again after a failure', async (t) => {
  const { owner } = await Team.start(relay);
  let attempts = 0;
  failLookups(t, owner, ['put_lasting_card'], () => attempts++ === 0);
  owner.client['connection'].reconnect();
  await until(() => attempts === 2);
});

test('resealing outlasts a failed lookup', async (t) => {
  const options = { identity: await Identity.generate(), storage: new Disk() };
  const owner = await newClient(relay, { ...options, WebSocket: withoutLastingCards });
  const bob = await newClient(relay, { storage: new Disk() });
  await bob.shutdown();
  await owner.invite(await owner.createGroup(), bob.key);
  await viewOf(owner);
  await owner.shutdown();

  const client = idleClient(relay, options);
  const isResealed = (): boolean => isLasting(framesOf(client.groups[0]!.state!.roster!).get(bob.key));
  let lookups = 0;
  failLookups(t, { client }, ['get_lasting_cards'], () => {
    if (lookups++ === 0) mockTime();
    return lookups === 1;
  });
  t.after(() => mock.timers.reset());
  await client.connect();
  await settled(() => lookups > 0);
  assert.ok(!isResealed());
  await passTime(61);
  await settled(isResealed);
});

test('a device that has missed its removal records its return for the others', async () => {
  const team = await Team.start(relay);
  const letters = withoutLetters();
  const phone = await team.member({ sharedIdentity: true, WebSocket: letters.WebSocket });
  const { groupKeys } = phone.client;
  await groupKeys.settleRecord();
  letters.start();
  await team.owner.client.expel(team.owner.group, phone.key);
  await team.owner.client.invite(team.owner.group, phone.key);
  await groupKeys.request(phone.group, { op: 'compare', keys: [] });
  await groupKeys.settleRecord();
  assert.equal(groupKeys.accepted.recorded(phone.group)!.since, team.owner.group.epoch);
});

test('a waiting key does not undo a leaving', async () => {
  const team = await Team.start(relay);
  let questions = 0;
  const bob = await team.member({ acceptGroup: () => ++questions > 0 });
  const carol = await team.member();
  const { client, group } = team.owner;
  bob.client.disconnect();
  await until(() => !bob.client.connected);
  await client.expel(group, carol.key);
  await bob.client.leaveGroup(bob.group);
  const letter = { kind: 'keyLetter', peer: bob.key, key: latest(group.state)!, marked: true } as const;
  const { content, id } = encodeLetter(letter, group.owner, await groupAddress(group.owner, group.id), true);
  await Promise.all([client.close(), team.admin.client.close()]);
  await bob.client.connect();
  await bob.client.groupKeys.receive(group.owner, id!, content);
  assert.deepEqual([questions, bob.client.groups.length], [1, 0]);
});

test('adding a member again signs a roster if it has no frame that its identity opens', async () => {
  const team = await Team.start(relay);
  await Promise.all([team.owner, team.admin].map(({ client }) => client.shutdown()));
  const owner = await team.owner.again({ WebSocket: withoutLastingCards });
  const bob = await team.stranger();
  await bob.client.shutdown();
  await owner.client.invite(owner.group, bob.key);
  const first = rosterOf(owner);
  await owner.client.invite(owner.group, bob.key);
  assert.notEqual(rosterOf(owner), first);
});

test('an admin that was removed while away reports nothing about a member who had left', async (t) => {
  const team = await Team.start(relay);
  const device = { identity: await Identity.generate(), storage: new Disk(), acceptGroup: () => true };
  const [away, bob] = [await team.member(device), await team.member()];
  await team.owner.client.setAdmins(team.owner.group, [away.key]);
  await until(() => [away, bob].every(({ group }) => group.admins.includes(away.key)));
  await away.client.shutdown();
  await bob.client.leaveGroup(bob.group);
  await bob.client.shutdown();
  await until(() => !team.owner.group.members.includes(bob.key));
  await team.owner.client.expel(team.owner.group, away.key);
  await team.owner.client.shutdown();

  const WebSocket = filtered((f, pass) => hex(f.sender) === team.owner.key || pass(f)); // the owner's signal was lost
  const admin = idleClient(relay, { ...device, WebSocket });
  const errors = collect(admin, 'error');
  const { mock: received } = t.mock.method(admin.groupKeys, 'receive');
  await admin.connect();
  await until(() => received.calls.some((call) => call.arguments[0] === bob.key));
  await Promise.all(received.calls.map((call) => call.result));
  assert.deepEqual(errors, []);
});
