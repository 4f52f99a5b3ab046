// Which problems with a member's card the change of a hosted group reports.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { openLog } from '../src/history/index.js';
import { Identity } from '../src/index.js';
import { collect, Disk } from './helpers.js';
import { closeClients, newClient, type Relay, scratch, startRelay } from './relay.js';

let relay: Relay;

before(async () => {
  relay = await startRelay(['--data', scratch()]);
});

after(async () => {
  await closeClients();
  await relay.stop();
});

test('a forged card does not fail a change, but is reported', async (t) => {
  const owner = await newClient(relay);
  const group = await owner.createGroup();
  await openLog(owner, group, 'chat');
  const requests = owner['requests'];
  const ask = requests.ask.bind(requests);
  const forging: typeof ask = async (verb, ...rest) => (verb === 'get_card' ? { card: 'AAAA' } : ask(verb, ...rest));
  t.mock.method(requests, 'ask', forging);
  const errors = collect(owner, 'error');
  await owner.invite(group, (await Identity.generate()).key);
  assert.match(errors[0]!.message, /not signed by its identity/);
});

test('a relay that has lost a card causes a warning for a letter, and none for a change', async () => {
  const owners = { identity: await Identity.generate(), storage: new Disk() };
  const [first, member] = [await newClient(relay, owners), await newClient(relay, { acceptGroup: () => true })];
  const group = await first.createGroup();
  await first.invite(group, member.key);
  await first.setAdmins(group, [member.key]);
  await first.shutdown();
  await member.erase();
  await member.close();
  const owner = await newClient(relay, owners);
  const errors = collect(owner, 'error');
  await owner.setAdmins(owner.group(group.name), []);
  assert.equal(errors.length, 0);
  await owner.send(member.key, 'hello');
  assert.match(errors[0]!.message, /the relay has none/);
});
