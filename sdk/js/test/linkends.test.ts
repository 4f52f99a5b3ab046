// How requests to join end (spec invitations.md, "Withdrawn requests" and "The newcomer").

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { encodeLetter } from '../src/groups/letters.js';
import type { Letter } from '../src/groups/machine/events.js';
import { type Bytes, hex, random } from '../src/util/bytes.js';
import { openLog } from '../src/history/index.js';
import { type ClientOptions, Identity, SottoError } from '../src/index.js';
import { encodeLinkLetter } from '../src/links/format.js';
import { type JoinError, type Link, type LinkOptions, Links, type PendingJoin } from '../src/links/index.js';
import { type Join, joinName } from '../src/links/rules.js';
import { decodeFrame, Type } from '../src/wire/frame.js';
import { filtered, isNotice } from './groupsetup.js';
import { Disk } from './helpers.js';
import { closeClients, idleClient, type Relay, scratch, startRelay, until, type WebSocket } from './relay.js';

let relay: Relay;
before(async () => void (relay = await startRelay(['--data', scratch()])));
after(() => closeClients().then(() => relay.stop()));

async function device(given: Partial<ClientOptions> = {}) {
  const options = { identity: await Identity.generate(), storage: new Disk(), ...given };
  const client = idleClient(relay, options);
  const links = new Links(client);
  await client.connect();
  return { client, links, options, key: client.key };
}

type Device = Awaited<ReturnType<typeof device>>;

const another = ({ options }: Device): Promise<Device> => device({ ...options, storage: new Disk(), acceptGroup: undefined });
const linkOf = ({ client, links }: Device, options?: LinkOptions): Promise<Link> => links.create(client.groups[0]!, options);
const membersOf = ({ client }: Device): string[] =>
  [...client.groups[0]!.members].filter((key) => key !== client.groups[0]!.owner);

function outcomeOf(request: PendingJoin): Promise<string> {
  return request.wait(AbortSignal.timeout(5000)).then(() => 'joined', (err: JoinError) => err.reason ?? 'waits');
}

async function newOwner(isHosted = true): Promise<Device> {
  const owner = await device();
  const group = await owner.client.createGroup();
  if (isHosted) await openLog(owner.client, group, 'chat');
  return owner;
}

async function newMember(owner: Device, options: Partial<ClientOptions> = {}): Promise<Device> {
  const member = await device({ acceptGroup: () => true, ...options });
  await owner.client.invite(owner.client.groups[0]!, member.key);
  await until(() => member.client.groups[0]?.members.includes(member.key) === true);
  return member;
}

async function newAdmin(owner: Device): Promise<Device> {
  const admin = await newMember(owner);
  await owner.client.setAdmins(owner.client.groups[0]!, [admin.key]);
  await until(() => admin.client.groups[0]!.admins.length === 1);
  return admin;
}

async function joinAndLeave(bob: Device, inviter: Device): Promise<void> {
  const group = await (await bob.links.join(await linkOf(inviter))).wait();
  await until(() => group.admins.length === 1);
  await bob.client.leaveGroup(group);
  await bob.client.flush();
  await until(() => !membersOf(inviter).includes(bob.key));
}

async function revokedLinkOf(owner: Device): Promise<Link> {
  const link = await linkOf(owner);
  await owner.links.revoke(owner.client.groups[0]!, link.id);
  return link;
}

/**
 * Returns a WebSocket class that holds back the letters of a sender after the first `passing` letters. The held letters arrive
 * when the client writes to itself, or changes a roster.
 */
function withSlowInbox(self: string, sender: string, passing: number): typeof WebSocket {
  let held: (() => void)[] | undefined = [];
  const Slow = filtered((f, pass) => {
    if (held === undefined || f.type !== Type.sealed) return pass(f);
    if (passing === 0) return void held.push(() => pass(f));
    if (hex(f.sender) === sender) passing--;
    pass(f);
  });
  return class extends Slow {
    override send(data: Bytes): void {
      super.send(data);
      const { type, payload } = decodeFrame(data);
      if (type !== Type.roster && !(type === Type.sealed && hex(payload.subarray(0, 32)) === self)) return;
      const late = held ?? [];
      held = undefined;
      for (const pass of late) pass();
    }
  };
}

test('leaving withdraws a request although it arrives much later', async () => {
  const owner = await newOwner();
  const admin = await newAdmin(owner);
  const link = await linkOf(admin, { uses: 2 });
  await admin.client.shutdown();
  const [bob, carol] = await Promise.all([device(), device()]);
  await bob.links.join(link);
  await joinAndLeave(bob, owner);
  const later = await carol.links.join(link);
  await carol.client.flush();
  const returned = await device({ ...admin.options, WebSocket: withSlowInbox(admin.key, bob.key, 1) });
  assert.equal(await outcomeOf(later), 'joined');
  assert.equal((await returned.links.list(returned.client.groups[0]!))[0]!.used, 1);
});

test('leaving withdraws a request that is a window ahead of it in the inbox', async () => {
  const owner = await newOwner();
  const admin = await newAdmin(owner);
  const link = await linkOf(admin, { uses: 2 });
  await admin.client.shutdown();
  const [bob, stranger, carol] = await Promise.all([device(), device(), device()]);
  await bob.links.join(link);
  await bob.client.flush();
  for (let i = 0; i < 260; i++) {
    const request = encodeLinkLetter({ kind: 'request', group: link.group, nonce: random(8), secret: random(16), name: '' });
    await stranger.client.groupKeys.options.send(admin.key, request, { toIdentity: true, quiet: true });
  }
  await stranger.client.flush();
  await joinAndLeave(bob, owner);
  await owner.client.flush();
  const later = await carol.links.join(link);
  await carol.client.flush();
  const returned = await device(admin.options);
  await later.wait();
  assert.deepEqual(membersOf(returned).sort(), [admin.key, carol.key].sort());
  assert.equal(await outcomeOf(await bob.links.join(link)), 'joined');
});

test('leaving withdraws a request that waits for approval', async () => {
  const owner = await newOwner();
  const admin = await newAdmin(owner);
  const bob = await device();
  await bob.links.join(await linkOf(admin, { approval: true }));
  await new Promise((resolve) => admin.links.on('request', resolve));
  await admin.client.shutdown();
  await joinAndLeave(bob, owner);
  const { client, links } = await device({ ...admin.options, WebSocket: withSlowInbox(admin.key, bob.key, 0) });
  await assert.rejects(links.approve(client.groups[0]!, bob.key), { code: 'not-found' });
  assert.deepEqual(await links.requests(), []);
});

for (const approval of [false, true]) {
  test(`the repeat of a withdrawn request admits nobody (approval: ${approval})`, async () => {
    const owner = await newOwner();
    const admin = await newAdmin(owner);
    const link = await linkOf(admin, { approval });
    if (!approval) await admin.client.shutdown();
    const phone = await device();
    await phone.links.join(link);
    if (approval) await new Promise((resolve) => admin.links.on('request', resolve));
    await Promise.all([phone.client.shutdown(), admin.client.shutdown()]);
    const laptop = await another(phone);
    await joinAndLeave(laptop, owner);
    await Promise.all([owner.client.flush(), laptop.client.shutdown()]);
    const returned = await device(admin.options);
    await assert.rejects(returned.links.approve(returned.client.groups[0]!, phone.key), { code: 'not-found' }); // reads the inbox
    const { client, links } = await device(phone.options);
    const [[, join]] = (await client.logPort.storage.list(joinName(phone.key, ''))) as [[string, Join]];
    const repeat = encodeLinkLetter({ kind: 'request', group: link.group, nonce: join.nonce, secret: join.terms.secret, name: '' });
    const [request] = await links.pending();
    await client.groupKeys.options.send(admin.key, repeat, { toIdentity: true, quiet: true });
    assert.equal(await outcomeOf(request!), 'used-up');
    assert.deepEqual(membersOf(returned), [admin.key]);
  });
}

test('a late letter with the roster of an earlier membership ends no request', async () => {
  const [owner, bob] = await Promise.all([newOwner(), device()]);
  const group = owner.client.groups[0]!;
  await owner.client.invite(group, bob.key);
  const { roster, keys } = group.state!;
  await owner.client.expel(group, bob.key);
  const admin = await newAdmin(owner);
  const link = await linkOf(admin);
  await admin.client.shutdown();
  const outcome = (await bob.links.join(link)).wait().then((joined) => joined.epoch);
  const late = encodeLetter({ kind: 'rosterLetter', peer: bob.key, key: keys.at(-1)!.key, roster } as Letter, owner.key, random(16), true);
  await owner.client.groupKeys.options.send(bob.key, late.content, { id: late.id, toIdentity: true, quiet: true });
  await until(() => bob.client.groups.length === 1);
  await device(admin.options);
  assert.equal(await outcome, group.epoch);
});

test('a repeated leave withdraws no request', async () => {
  const owner = await newOwner();
  const bob = await newMember(owner);
  const link = await linkOf(owner);
  await owner.client.shutdown();
  await bob.client.leaveGroup(bob.client.groups[0]!);
  const request = await bob.links.join(link);
  await bob.client.groupKeys.request({ owner: owner.key, id: owner.client.groups[0]!.id }, { op: 'compare', keys: [] });
  await until(() => bob.client.groupKeys.table.get(owner.client.groups[0]!)!.stored.untold.length === 0);
  await bob.client.flush();
  await device(owner.options);
  await request.wait(AbortSignal.timeout(10_000));
});

test('a refusal reaches the device that has asked', async () => {
  const link = await revokedLinkOf(await newOwner());
  const laptop = await another(await device({ sharedIdentity: true }));
  await until(() => laptop.client.secondary);
  assert.equal(await outcomeOf(await laptop.links.join(link)), 'revoked');
});

test("a member's new device is answered in a group that is not hosted", async () => {
  const owner = await newOwner(false);
  const phone = await newMember(owner);
  await phone.client.shutdown();
  const laptop = await another(phone);
  assert.equal(await outcomeOf(await laptop.links.join(await revokedLinkOf(owner))), 'revoked');
  assert.equal(await outcomeOf(await laptop.links.join(await linkOf(owner, { approval: true }))), 'joined');
});

test('a former member with an open invitation joins by a link', async () => {
  const owner = await newOwner();
  let questions = 0;
  const bob = await newMember(owner, { acceptGroup: () => ++questions === 1 || new Promise<boolean>(() => undefined) });
  await bob.client.leaveGroup(bob.client.groups[0]!);
  await until(() => membersOf(owner).length === 0);
  await owner.client.invite(owner.client.groups[0]!, bob.key);
  await until(() => questions === 2);
  assert.equal(await outcomeOf(await bob.links.join(await linkOf(owner))), 'joined');
});

test('a refusal reaches a device although another has given up its own request', async () => {
  const owner = await newOwner();
  const link = await revokedLinkOf(owner);
  await owner.client.shutdown();
  const phone = await device({ sharedIdentity: true });
  const laptop = await another(phone);
  await until(() => laptop.client.secondary);
  const request = await laptop.links.join(link);
  await (await phone.links.join(link)).cancel();
  await device(owner.options);
  assert.equal(await outcomeOf(request), 'revoked');
});

test("a request ends if its link's maker was removed, and has only a new device", async () => {
  const owner = await newOwner();
  const admin = await newAdmin(owner);
  const link = await linkOf(admin);
  await admin.client.shutdown();
  await owner.client.expel(owner.client.groups[0]!, admin.key);
  await another(admin);
  assert.equal(await outcomeOf(await (await device()).links.join(link)), 'revoked');
});

test("a request ends if its link's maker has left on a device that is behind", async () => {
  const owner = await newOwner();
  const phone = await newAdmin(owner);
  const other = await newMember(owner);
  await phone.client.groupKeys.settleRecord();
  phone.client.disconnect();
  await owner.client.expel(owner.client.groups[0]!, other.key);
  const laptop = await another(phone);
  await until(() => laptop.client.groups[0]?.epoch === owner.client.groups[0]!.epoch);
  const link = await linkOf(laptop);
  await Promise.all([laptop.client.shutdown(), owner.client.shutdown()]);
  await phone.client.leaveGroup(phone.client.groups[0]!);
  await phone.client.connect();
  assert.equal(await outcomeOf(await (await device()).links.join(link)), 'revoked');
});

test('the refusals of two devices are both passed on', async () => {
  const owner = await newOwner();
  const link = await revokedLinkOf(owner);
  await owner.client.shutdown();
  const phone = await device({ sharedIdentity: true });
  const laptop = await another(phone);
  await until(() => laptop.client.secondary);
  const request = await laptop.links.join(link);
  await laptop.client.flush();
  laptop.client.disconnect();
  const tablet = await another(phone);
  const later = await tablet.links.join(link);
  await device(owner.options);
  assert.equal(await outcomeOf(later), 'revoked');
  await laptop.client.connect();
  assert.equal(await outcomeOf(request), 'revoked');
});

test('a refusal reaches a device that could not record its request at first', async (t) => {
  const owner = await newOwner();
  const link = await revokedLinkOf(owner);
  await owner.client.shutdown();
  const laptop = await another(await device({ sharedIdentity: true }));
  const { accepted, login } = laptop.client.groupKeys;
  t.mock.method(accepted, 'setRequested').mock.mockImplementationOnce(async () => undefined); // as after a failure
  const request = await laptop.links.join(link);
  const later = login.now() + 61_000;
  t.mock.method(login, 'now', () => later);
  await laptop.links.pending(); // which repeats what is due
  await until(() => accepted.wasRequested(link.group));
  await device(owner.options);
  assert.equal(await outcomeOf(request), 'revoked');
});

test('a request that is stored and cannot be queued has an unknown outcome', async (t) => {
  const link = await linkOf(await newOwner());
  const bob = await device();
  t.mock.method(bob.client.groupKeys.options, 'send', () => Promise.reject(new SottoError('closed', 'the client is closed')));
  await assert.rejects(bob.links.join(link), { code: 'closed', outcome: 'unknown' });
  assert.equal((await bob.links.pending()).length, 1);
});

test('a refusal does not end the request of a key that has been added meanwhile', async () => {
  const owner = await newOwner();
  const admin = await newAdmin(owner);
  const link = await revokedLinkOf(admin);
  await admin.client.shutdown();
  const fromAdminOnly = filtered((f, pass) => {
    if (f.type === Type.sealed ? hex(f.sender) === admin.key : !isNotice(f)) pass(f);
  });
  const bob = await device({ WebSocket: fromAdminOnly });
  const request = await bob.links.join(link);
  await owner.client.invite(owner.client.groups[0]!, bob.key);
  await device(admin.options);
  assert.equal(await outcomeOf(request), 'joined');
});
