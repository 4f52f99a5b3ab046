// The service worker admits newcomers while the page is closed (spec invitations.md, "While the page is closed").

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { setTimeout as wait } from 'node:timers/promises';
import { base64url, hex, random } from '../src/util/bytes.js';
import { openLog } from '../src/history/index.js';
import { type Client, type Group, Identity } from '../src/index.js';
import { encodeLinkLetter } from '../src/links/format.js';
import { type Link, type LinkOptions, Links, passOf } from '../src/links/index.js';
import { admitNewcomers, updatePush } from '../src/push/index.js';
import { decodeFrame, encodeFrame, Type } from '../src/wire/frame.js';
import { loadFullSDK } from './bundle.js';
import { goClient } from './gomember.js';
import { collect, Disk } from './helpers.js';
import { World } from './historykit.js';
import { Browser, type PushWorld } from './pushbrowser.js';
import { fakeUser } from './pushkit.js';
import { PushService } from './pushservice.js';
import { buildPeer, closeClients, idleClient, newClient, next, scratch, startRelay, until } from './relay.js';

const token = 's3cret-0123456789abcdef';
let open: PushWorld;
let withGuests: PushWorld;

before(async () => {
  const tokens = join(scratch(), 'tokens');
  writeFileSync(tokens, token, { mode: 0o600 });
  const service = await PushService.start();
  const start = (...flags: string[]) => startRelay([
    '--data', scratch(), '--log-level', 'error', '--limit', 'brep-connect-rate=1000',
    '--push-contact', 'mailto:ops@example.org', '--push-allow', service.host, ...flags,
  ]);
  open = { service, token, relay: await start() };
  withGuests = { service, token, relay: await start('--tokens', tokens, '--guests') };
  fakeUser('granted');
});

after(async () => {
  await closeClients();
  await Promise.all([open.relay.stop(), withGuests.relay.stop()]);
  open.service.close();
});

/** Names a frame that changes something at the relay, and returns undefined for any other. */
function changeIn(frame: Uint8Array): string | undefined {
  const { type, payload } = decodeFrame(frame);
  if (type === Type.roster) return 'roster';
  if (type === Type.sealed) return 'letter';
  return /"(put_record|put_passes|add_guest)"/.exec(Buffer.from(payload).toString())?.[1];
}

/** Returns a browser whose worker admits, and the changes that this makes. */
async function device(identity: Identity, world = open) {
  const browser = await Browser.start(world, { admit: admitNewcomers() }, identity);
  const changes: string[] = [];
  browser.onSend = (frame) => {
    const change = changeIn(frame);
    if (change !== undefined) changes.push(change);
    return true;
  };
  return { browser, changes };
}

interface Setup extends LinkOptions {
  world?: PushWorld;
  readOnly?: boolean;
  /** Runs in the page before the link is made. */
  prepare?(page: Client, group: Group): Promise<void>;
}

/** Has a page make a group with one post and a link to it, and closes the page. */
async function maker({ world = open, readOnly = false, prepare, ...terms }: Setup = {}) {
  const seed = random(32);
  const identity = await Identity.fromSeed(seed);
  const { browser, changes } = await device(identity, world);
  let link!: Link;
  await browser.enable(async (page, links) => {
    const group = await page.createGroup({ readOnly });
    const chat = await openLog(page, group, 'chat');
    await chat.append('history');
    await updatePush(page, browser.registration, { logs: [chat] });
    await prepare?.(page, group);
    link = await links.create(group, terms);
    await page.flush();
  });
  return { browser, changes, link, identity, seed };
}

async function ask(link: Link, world = open) {
  const client = idleClient(world.relay, { identity: await Identity.generate(), storage: new Disk(), token: passOf(link) });
  const links = new Links(client);
  await client.connect();
  return { client, links, request: await links.join(link, { name: 'Bea' }) };
}

async function openPage(browser: Browser, link: Link) {
  const client = await browser.page();
  const links = new Links(client);
  await client.connect();
  const group = client.group(link.group);
  return { client, links, group, used: async () => (await links.list(group))[0]!.used };
}

async function firstPost(client: Client, group: Group): Promise<string | undefined> {
  for await (const { items } of (await openLog(client, group, 'chat')).read()) {
    if (items.length > 0) return Buffer.from(items[0]!).toString();
  }
  return undefined;
}

/** Returns a maker whose group has another admin and a member, who stay online. */
async function makerWithAdmin(terms: LinkOptions = {}) {
  const admin = await newClient(open.relay, { acceptGroup: () => true });
  const member = await newClient(open.relay, { acceptGroup: () => true });
  const made = await maker({
    ...terms,
    async prepare(page, group) {
      await page.invite(group, [admin.key, member.key]);
      await page.setAdmins(group, [admin.key]);
      await until(() => [admin, member].every((c) => c.groups[0]?.admins.length === 1));
    },
  });
  return { ...made, admin, member };
}

for (const isPrivate of [false, true]) {
  test(`the worker admits a newcomer, whose post then notifies${isPrivate ? ', at a private relay' : ''}`, async () => {
    const world = isPrivate ? withGuests : open;
    const { browser, changes, link } = await maker({ world });
    const ofPage = async () => (await browser.storage.list('')).filter(([name]) => !/^push(group|schedule)\//.test(name));
    const atClosing = await ofPage();
    const bea = await ask(link, world);
    const push = await browser.nextPush();
    assert.deepEqual(await browser.notified(push), ['joined']);
    const expected = ['put_record', 'add_guest', 'roster', 'letter', 'put_record', 'put_passes'];
    assert.deepEqual(
      changes.splice(0).filter((change, i, all) => change !== all[i - 1]),
      expected.filter((change) => isPrivate || !/guest|pass/.test(change)),
    );
    assert.deepEqual(await ofPage(), atClosing);

    const group = await bea.request.wait();
    assert.equal(await firstPost(bea.client, group), 'history');
    await (await openLog(bea.client, group, 'chat')).append('hello');
    assert.deepEqual(await browser.notified(), ['entry: hello']);
    assert.deepEqual([await browser.notified(push), changes], [['joined'], []], 'a repeated push');
  });
}

test('a reader gets in by a link as a guest', async () => {
  const { browser, link } = await maker({ world: withGuests, readOnly: true });
  const bea = await ask(link, withGuests);
  assert.deepEqual(await browser.notified(), ['joined']);
  const group = await bea.request.wait();
  assert.deepEqual([link.readOnly, group.canWrite, await firstPost(bea.client, group)], [true, false, 'history']);
  const page = await openPage(browser, link);
  const [status] = await page.links.list(page.group);
  assert.deepEqual(status!.admitted.map(({ from, name }) => [from, name]), [[bea.client.key, 'Bea']]);
});

test("an admin's phone admits by a link of the laptop, although it knows neither that nor the group", async () => {
  const identity = await Identity.generate();
  const { browser: phone } = await device(identity);
  await phone.enable();
  const laptop = await newClient(open.relay, { identity, acceptGroup: () => true });
  const owner = await newClient(open.relay);
  const group = await owner.createGroup();
  await owner.invite(group, laptop.key);
  await owner.setAdmins(group, [laptop.key]);
  await until(() => laptop.groups[0]?.admins.length === 1);
  const link = await new Links(laptop).create(laptop.groups[0]!, { uses: 4 }); // more than unknown secrets get connections for
  await Promise.all([laptop.close(), owner.close()]);
  for (let i = 0; i < 4; i++) {
    const { request, client } = await ask(link);
    assert.deepEqual(await phone.notified(await phone.nextPush(client.key)), ['joined']);
    await request.wait();
  }
});

test('two closed devices give one use to one of two keys', async () => {
  const { browser: phone, link, identity } = await maker();
  const { browser: tablet } = await device(identity);
  await tablet.enable();
  const [bea, cat] = [await ask(link), await ask(link)];
  const pushes = [await phone.nextPush(bea.client.key), await tablet.nextPush(cat.client.key)];
  // The tablet's worker is a separate copy of the SDK, or the two would share their locks.
  const copy = await loadFullSDK();
  tablet.install({ admit: copy.admitNewcomers() }, copy);
  const shown = await Promise.all([phone.notified(pushes[0]!), tablet.notified(pushes[1]!)]);
  assert.deepEqual(shown.flat().sort(), ['joinRequest', 'joined']);
  await openPage(phone, link);
  const outcomes = await Promise.all([bea, cat].map(({ request }) => request.wait().then(() => 'joined', (err) => err.reason)));
  assert.deepEqual(outcomes.sort(), ['joined', 'used-up']);
});

test('the worker does not connect for a link that needs approval, has expired or was revoked offline', async (t) => {
  const [needsApproval, expired, revoked] = [await maker({ approval: true }), await maker(), await maker()];
  const page = await revoked.browser.page();
  const links = new Links(page);
  const changed = next((f) => links.on('change', f));
  links.revoke(page.group(revoked.link.group), revoked.link.id).catch(() => undefined); // it waits for the relay
  await changed;
  await page.close();
  for (const { link } of [needsApproval, expired, revoked]) await ask(link);

  assert.deepEqual(await needsApproval.browser.notified(), ['joinRequest']);
  assert.deepEqual(await revoked.browser.notified(), ['New message']);
  const push = await expired.browser.nextPush();
  t.mock.method(Date, 'now', () => expired.link.expires.getTime() + 1);
  assert.deepEqual(await expired.browser.notified(push), ['joinRequest']);
  assert.deepEqual([needsApproval, expired, revoked].map(({ browser }) => browser.connections), [0, 0, 0]);
});

for (const [what, outcome] of [['removed', 'revoked'], ['left', 'joined']]) {
  test(`the worker sends nothing after a new epoch, and the page decides: a member ${what}`, async () => {
    const { browser, changes, link, admin, member } = await makerWithAdmin();
    await (what === 'left' ? member.leaveGroup(member.groups[0]!) : admin.expel(admin.groups[0]!, member.key));
    await until(() => admin.groups[0]!.members.length === 1);
    const { request } = await ask(link);
    assert.deepEqual([await browser.notified(), changes], [['joinRequest'], []]);
    await openPage(browser, link);
    assert.equal(await request.wait().then(() => 'joined', (err) => err.reason), outcome);
  });
}

for (const witness of ['page', 'worker']) {
  test(`a restored relay cannot undo a removal that the ${witness} has seen`, async (t) => {
    const w = await World.start(t, '--push-contact', 'mailto:ops@example.org', '--push-allow', open.service.host);
    const world = { ...open, relay: w.relay };
    const prepare = (page: Client, group: Group) => page.invite(group, w.bob.client.key);
    const { browser, changes, link, identity } = await maker({ world, prepare });
    const backup = await w.restart();
    const remover = witness === 'page' ? (await openPage(browser, link)).client : await newClient(w.relay, { identity });
    await remover.expel(remover.group(link.group), w.bob.client.key);
    await Promise.all([remover.close(), w.bob.client.close()]);
    const { client } = await ask(link, world);
    const push = await browser.nextPush();
    await client.close();
    if (witness === 'worker') await browser.notified(push);
    await w.restart(backup);
    assert.deepEqual([await browser.notified(push), changes], [['joinRequest'], []]);
  });
}

for (const reader of ['the page', 'a page whose clock is behind', 'a Go device']) {
  test(`a newcomer has joined and left before ${reader} reads its request`, async (t) => {
    const { browser, changes, link, admin, seed } = await makerWithAdmin({ uses: 2 });
    const members = () => admin.groups[0]!.members;
    const bea = await ask(link);
    const push = await browser.nextPush();
    await browser.notified(push);
    const group = await bea.request.wait();
    await until(() => members().includes(bea.client.key) && group.admins.length === 1);
    await bea.client.leaveGroup(group);
    await until(() => !members().includes(bea.client.key));
    await Promise.all([bea.client.close(), admin.flush()]);
    await wait(1000); // the relay tells the time only of letters that have waited so long

    const cat = await ask(link); // whose answer follows that to Bea
    if (reader === 'a page whose clock is behind') {
      const { now } = Date;
      t.mock.method(Date, 'now', () => now() - 60_000);
      await wait(5000); // the tolerance for clocks
    }
    if (reader === 'a Go device') await goClient(t, await buildPeer(), open.relay, hex(seed));
    else await openPage(browser, link);
    await until(() => members().includes(cat.client.key));
    assert.ok(!members().includes(bea.client.key));

    changes.length = 0;
    assert.deepEqual([await browser.notified(push), changes], [['joinRequest'], []], 'a repeated push');
  });
}

test('the newcomer gets in with one use, at whichever step the worker is ended or the page opens', async (t) => {
  t.mock.method(console, 'error', () => undefined);
  for (const isEnded of [true, false]) {
    for (let step = 1, sent = 1; step <= sent + 1; step++) {
      const { browser, link } = await maker({ world: withGuests, uses: 2 });
      const bea = await ask(link, withGuests);
      const end = new AbortController();
      const timeouts = t.mock.method(AbortSignal, 'timeout', () => end.signal);
      let page: ReturnType<typeof openPage> | undefined;
      sent = 0;
      browser.onSend = (frame) => {
        if (end.signal.aborted) return false;
        if (changeIn(frame) === undefined || ++sent !== step) return true;
        if (isEnded) end.abort();
        else page = openPage(browser, link);
        return true;
      };
      assert.equal((await browser.notified()).length, 1);
      timeouts.mock.restore();
      const { client, used } = await (page ?? openPage(browser, link));
      assert.equal(await firstPost(bea.client, await bea.request.wait()), 'history', `step ${step}`);
      assert.equal(await used(), 1, `step ${step}`);
      await Promise.all([client.close(), bea.client.close()]);
    }
  }
});

test('of ten who ask at once, the worker admits those whose pushes arrive, and the page the others', async () => {
  const { browser, link } = await maker({ uses: 10 });
  const all = await Promise.all(Array.from({ length: 10 }, () => ask(link)));
  const pushes: string[] = [];
  while (pushes.length < 5) pushes.push(await browser.nextPush()); // the relay spaces out further ones
  await browser.notified(...pushes);
  await until(() => all.filter(({ client }) => client.groups.length === 1).length === 5);
  const { client, used } = await openPage(browser, link);
  const errors = collect(client, 'error');
  await Promise.all(all.map(({ request }) => request.wait()));
  assert.deepEqual([await used(), errors], [10, []]);
});

test('false requests cause few connections, and do not use up those for a known link', async () => {
  const { browser, changes, link } = await maker();
  const stranger = await newClient(open.relay);
  for (let i = 0; i < 10; i++) {
    const letter = encodeLinkLetter({ kind: 'request', group: link.group, nonce: random(8), secret: random(16), name: 'Eve' });
    const frame = base64url(encodeFrame(await stranger.groupKeys.options.seal(browser.key, letter, random(16))));
    assert.deepEqual(await browser.notified(JSON.stringify({ notification: { data: { sotto: 1, frame } } })), ['New message']);
  }
  assert.deepEqual([browser.connections, changes], [6, []]);
  await ask(link);
  assert.deepEqual(await browser.notified(), ['joined']);
});
