// Invitation links at a private relay that admits guests (spec guests.md).

import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { openLog } from '../src/history/index.js';
import { type ClientOptions, Identity } from '../src/index.js';
import { decodeLink } from '../src/links/format.js';
import { type Link, Links, passOf } from '../src/links/index.js';
import { passID } from '../src/links/passes.js';
import { offerIdentity, receiveIdentity } from '../src/pairing/index.js';
import { collect, Disk } from './helpers.js';
import { closeClients, idleClient, next, type Relay, scratch, startRelay } from './relay.js';
import { root } from './vectors.js';

const token = 'Qm7vXk2pLr9sTz4wNc8dHf3jYb6gUa5e';

let relay: Relay;
before(async () => {
  const tokens = join(scratch(), 'tokens');
  writeFileSync(tokens, token, { mode: 0o600 });
  relay = await startRelay(['--tokens', tokens, '--guests', '--limit', 'brep-connect-rate=1000']);
});
after(() => closeClients().then(() => relay.stop()));

async function person(given: Partial<ClientOptions> = {}) {
  const options = { identity: await Identity.generate(), storage: new Disk(), ...given };
  const client = idleClient(relay, options);
  const links = new Links(client);
  const errors = collect(client, 'error');
  await client.connect();
  return { client, links, errors, identity: options.identity, storage: options.storage };
}

async function owner() {
  const ann = await person({ token });
  const group = await ann.client.createGroup();
  return { ...ann, group, chat: await openLog(ann.client, group, 'chat') };
}

async function newcomer(link: Link) {
  const bob = await person({ token: passOf(link) });
  return { ...bob, group: await (await bob.links.join(link, { name: 'Bob' })).wait() };
}

const isRefused = (link: Link, message: RegExp) =>
  assert.rejects(person({ token: passOf(link) }), { code: 'not-authenticated', detail: 'invitation', message });

test('a pass is that of the shared vector', () => {
  const vector = JSON.parse(readFileSync(new URL('relay/client/internal/invite/testdata/vector.json', root), 'utf8'));
  assert.deepEqual([passOf(vector.text), passID(decodeLink(vector.text))], [vector.pass, vector.passID]);
});

test('a link is enough, and the guest needs no token on another device', async () => {
  const ann = await owner();
  const link = await ann.links.create(ann.group);
  assert.equal(await ann.links.whyNoPass(), undefined);
  const admitted = next((f) => ann.links.on('admitted', f));
  const bob = await newcomer(link);
  await (await openLog(bob.client, bob.group, 'chat')).append('hello');
  assert.match((await bob.links.whyNoPass())!, /only users with a listed key or token/);
  assert.deepEqual([ann.errors, bob.errors], [[], []]);

  const second = await person({ identity: bob.identity, secondary: true });
  await second.client.send(ann.client.key, 'from the second device');
  await admitted;
  await isRefused(link, /has been used up; ask for a new one$/);
});

test('an applicant waits for an absent maker, also after a restart without its pass', async () => {
  const ann = await owner();
  const link = await ann.links.create(ann.group);
  await ann.client.close();
  const first = await person({ token: passOf(link) });
  await first.links.join(link);
  await assert.rejects(first.client.send((await Identity.generate()).key, 'hello'), { detail: 'applicant' });
  await first.client.close();

  const bob = await person({ identity: first.identity, storage: first.storage });
  const [request] = await bob.links.pending();
  await person({ identity: ann.identity, storage: ann.storage, token });
  await (await openLog(bob.client, await request!.wait(), 'chat')).append('hello');
});

test('a pass ends with its link', async () => {
  const ann = await owner();
  const [revoked, open] = [await ann.links.create(ann.group), await ann.links.create(ann.group, { uses: 2 })];
  await ann.links.revoke(ann.group, revoked.id);
  await isRefused(revoked, /was revoked/);

  const bob = await newcomer(open);
  await ann.client.expel(ann.group, bob.client.key);
  await ann.links.create(ann.group); // waits for the earlier changes of passes
  await isRefused(open, /has ended/);
});

test('a member that the relay does not admit can be approved', async () => {
  const [ann, identity] = [await owner(), await Identity.generate()];
  await ann.client.invite(ann.group, identity.key);
  const link = await ann.links.create(ann.group, { approval: true });
  const asked = next((f) => ann.links.on('request', f));
  const bob = await person({ identity, token: passOf(link) });
  const request = await bob.links.join(link);
  await asked;
  assert.deepEqual((await ann.links.requests()).map(({ from }) => from), [identity.key]);
  await ann.links.approve(ann.group, identity.key);
  await (await openLog(bob.client, await request.wait(), 'chat')).append('hello');
});

test('a guest links a device, which needs nothing but the code', async () => {
  const ann = await owner();
  const link = await ann.links.create(ann.group);
  const bob = await person({ token: passOf(link), identity: await Identity.generate({ extractable: true }) });
  await (await bob.links.join(link, { name: 'Bob' })).wait();
  const confirm = () => true;
  const offer = offerIdentity(bob.client, { confirm });
  const handover = offer.handOver();
  const pass = offer.code.pass!;
  assert.match(pass, /^sotto-pass\.device\.\d{9}$/);

  const fresh = await person({ token: pass });
  await assert.rejects(offer.handOver(), /only once/);
  await assert.rejects(fresh.client.findMatch('chess'), { code: 'denied' });
  const identity = await receiveIdentity(fresh.client, offer.code, { confirm, store: async () => undefined });
  await handover;
  assert.equal(identity.key, bob.client.key);
  assert.deepEqual(fresh.errors, []);
  await bob.client.requests.ask('capabilities'); // which the relay takes after the end of the pass
  await assert.rejects(person({ token: pass }), { code: 'not-authenticated', detail: 'device-code' });
});
