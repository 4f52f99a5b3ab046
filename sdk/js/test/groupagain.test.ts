// Members that are added again, and changes during which the relay cannot look up cards.

import assert from 'node:assert/strict';
import { after, before, test, type TestContext } from 'node:test';
import { hex } from '../src/util/bytes.js';
import { Identity, SottoError } from '../src/index.js';
import { Type } from '../src/wire/frame.js';
import { agree, filtered, recorded, withoutLastingCards } from './groupsetup.js';
import { type Mate, Team } from './groupteam.js';
import { collect, Disk } from './helpers.js';
import { closeClients, type Relay, scratch, startRelay, until } from './relay.js';

let relay: Relay;
before(async () => void (relay = await startRelay(['--data', scratch()])));
after(() => closeClients().then(() => relay.stop()));

/** Makes a client's requests with some verbs fail while `fails` holds. */
function failLookups(t: TestContext, { client }: Mate, verbs: string[], fails: () => boolean): void {
  const requests = client['requests'];
  const ask = requests.ask.bind(requests);
  const failing: typeof ask = async (verb, ...rest) => {
    if (verbs.includes(verb) && fails()) throw new SottoError('internal', 'the store has failed', true);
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
