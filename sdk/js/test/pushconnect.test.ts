// A service worker that may connect keeps notifications coming while the page stays closed.

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test, type TestContext } from 'node:test';
import { openLog } from '../src/history/index.js';
import type { Client, Group } from '../src/index.js';
import { Links } from '../src/links/index.js';
import {
  type ConnectOptions, connectWhenNeeded, disablePush, handlePush, pushState, resumePush, updatePush,
} from '../src/push/index.js';
import { collect, Disk } from './helpers.js';
import { Browser } from './pushbrowser.js';
import { fakeUser } from './pushkit.js';
import { PushService } from './pushservice.js';
import { closeClients, freePort, newClient, next, type Relay, scratch, startRelay, until } from './relay.js';

const token = 's3cret-0123456789abcdef';
let service: PushService;
let relay: Relay;

before(async () => {
  const tokens = join(scratch(), 'tokens');
  writeFileSync(tokens, token, { mode: 0o600 });
  service = await PushService.start();
  relay = await startRelay([
    '--data', scratch(), '--log-level', 'error', '--tokens', tokens,
    '--push-contact', 'mailto:ops@example.org', '--push-allow', service.host,
  ]);
  fakeUser('granted');
});

after(async () => {
  await closeClients();
  await relay.stop();
  service.close();
});

const startBrowser = (options: Partial<ConnectOptions> = {}) => Browser.start({ relay, service, token }, options);

/** Returns a new client with a group, and the group's chat. */
async function team() {
  const owner = await newClient(relay, { token });
  const group = await owner.createGroup();
  return { owner, group, chat: await openLog(owner, group, 'chat') };
}

/** Adds a key to a group, and waits until the relay has stored the invitation. */
async function add(owner: Client, group: Group, key: string): Promise<void> {
  await owner.invite(group, key);
  await owner.send(key, 'after the invitation', { quiet: true, until: 'stored' });
}

/** Has a browser's page join a group, and subscribe to its chat. */
function joinInPage(browser: Browser, group: Group): Promise<void> {
  return browser.enable(async (page) => {
    await updatePush(page, browser.registration, { logs: [await openLog(page, page.group(group.name), 'chat')] });
  });
}

/** Calls f while the worker cannot reach its relay, and soon gives up. */
async function offline<T>(t: TestContext, browser: Browser, f: () => Promise<T>): Promise<T> {
  const timeout = AbortSignal.timeout.bind(AbortSignal);
  const hurried = t.mock.method(AbortSignal, 'timeout', () => timeout(50));
  browser.url = `ws://127.0.0.1:${await freePort()}/`;
  const result = await f();
  browser.url = relay.url;
  hurried.mock.restore();
  return result;
}

test('a user who has asked to join is notified of posts, and the page later sees everything itself', async () => {
  const isLoud = ({ text }: { text: string | undefined }) => (text === 'garbage' ? assert.fail('unreadable') : text !== 'quiet');
  const [{ owner, group, chat }, browser] = [await team(), await startBrowser({ isLoud })];
  const links = new Links(owner);
  const link = await links.create(group, { approval: true });
  const requested = next((f) => links.on('request', f));
  await browser.enable((_, own) => Promise.all([own.join(link), requested]));
  const atClosing = await browser.storage.list('');

  await links.approve(group, browser.key);
  await chat.append('before the worker has subscribed');
  await chat.append('quiet', { quiet: true });
  await chat.append('garbage');
  assert.deepEqual(await browser.notified(), ['invitation', 'entry: before the worker has subscribed']);
  await owner.send(browser.key, 'a letter', { until: 'stored' });
  assert.deepEqual(await browser.notified(), ['letter: a letter']);
  await chat.append('done');
  assert.deepEqual(await browser.notified(), ['entry: done']);
  assert.equal(browser.connections, 1);
  const ofPage = (records: [string, unknown][]) => records.filter(([name]) => !/^push(group|schedule)?\//.test(name));
  assert.deepEqual(ofPage(await browser.storage.list('')), ofPage(atClosing));

  const page = await browser.page();
  const letters = collect(page, 'message');
  const joined = next((f) => new Links(page).on('joined', f));
  await updatePush(page, browser.registration, { logs: [] }); // the application does not know the group yet
  assert.deepEqual((await pushState(page, browser.registration)).logs, [{ group: group.name, name: 'chat' }]);
  await page.connect();
  await joined;
  await until(() => letters.length === 1);
  await updatePush(page, browser.registration, { logs: [] });
  assert.deepEqual([(await pushState(page, browser.registration)).logs, await browser.storage.list('pushgroup/')], [[], []]);
});

test('a page may list the logs of a group that it waits for', async () => {
  const [{ owner, group, chat }, browser] = [await team(), await startBrowser({ isLoud: () => true })];
  const links = new Links(owner);
  const link = await links.create(group, { approval: true });
  const requested = next((f) => links.on('request', f));
  await browser.enable(async (page, own) => {
    await own.join(link);
    await requested;
    await updatePush(page, browser.registration, { logs: [{ group: group.name, name: 'chat' }] });
  });
  await chat.append('before the admission');
  await links.approve(group, browser.key);
  assert.deepEqual(await browser.notified(), ['invitation', 'entry: before the admission']);
  await chat.append('done');
  assert.deepEqual([await browser.notified(), browser.connections], [['entry: done'], 1]);
});

test("an admin's invitation notifies if the application accepts it, and the page is still asked", async () => {
  const [wanted, unwanted] = [await team(), await team()];
  const admin = await newClient(relay, { token, acceptGroup: () => true });
  await wanted.owner.invite(wanted.group, admin.key);
  await wanted.owner.setAdmins(wanted.group, [admin.key]);
  await until(() => admin.groups[0]?.admins.length === 1);
  const asked: unknown[] = [];
  const browser = await startBrowser({ acceptGroup: (...args) => asked.push(args) > 0 && args[0] === wanted.owner.key });
  await browser.enable();

  await admin.invite(admin.groups[0]!, browser.key);
  assert.deepEqual(await browser.notified(), ['invitation']);
  await unwanted.owner.invite(unwanted.group, browser.key);
  assert.deepEqual(await browser.notified(), ['invitation']);
  assert.deepEqual(asked, [
    [wanted.owner.key, wanted.group.id, admin.key, []],
    [unwanted.owner.key, unwanted.group.id, unwanted.owner.key, [wanted.group.name]],
  ]);
  await unwanted.chat.append('spam');
  await wanted.chat.append('done');
  assert.deepEqual(await browser.notified(), ['entry: done']);

  const owners = new Set<string>();
  const page = await browser.page({ acceptGroup: (owner) => owners.add(owner).size < 0 });
  await page.connect();
  await until(() => owners.size === 2);
  await page.leaveGroup(page.group(wanted.group.name));
  await updatePush(page, browser.registration, { logs: [] });
  assert.deepEqual([(await pushState(page, browser.registration)).logs, await browser.storage.list('pushgroup/')], [[], []]);
});

test('a group notifies that gets its first log after the invitation', async () => {
  const [owner, browser] = [await newClient(relay, { token }), await startBrowser({ acceptGroup: () => true })];
  await browser.enable();
  const group = await owner.createGroup();
  await owner.invite(group, browser.key);
  assert.deepEqual(await browser.notified(), ['invitation']);
  await (await openLog(owner, group, 'chat')).append('done');
  assert.deepEqual(await browser.notified(), ['entry: done']);
});

test('entries are opened after a removal and from a newcomer, with one connection for pushes that come together', async () => {
  const [{ owner, group, chat }, browser] = [await team(), await startBrowser()];
  const other = await newClient(relay, { token });
  await owner.invite(group, other.key);
  await add(owner, group, browser.key);
  await joinInPage(browser, group);

  await owner.expel(group, other.key);
  await chat.append('one');
  const first = await browser.nextPush();
  await chat.append('two');
  assert.deepEqual((await browser.notified(first, await browser.nextPush())).sort(), ['entry: one', 'entry: two']);
  assert.equal(browser.connections, 1);

  const newcomer = await newClient(relay, { token });
  await owner.invite(group, newcomer.key);
  await (await openLog(newcomer, newcomer.group(group.name), 'chat')).append('hello');
  const hello = await browser.nextPush();
  assert.deepEqual(await browser.notified(hello), ['entry: hello']);

  // The page's later knowledge counts, whatever the worker has fetched.
  const page = await browser.page();
  await owner.expel(group, newcomer.key);
  await page.connect();
  await until(() => page.groups[0]?.members.length === 1);
  assert.deepEqual(await browser.notified(hello), ['New message']);
  assert.ok(page.connected && !page.secondary);
});

test('groups that are muted or left, here or on another device, stay silent', async () => {
  const [muted, left, elsewhere, fresh] = [await team(), await team(), await team(), await team()];
  const browser = await startBrowser({ acceptGroup: () => true });
  for (const { owner, group } of [muted, left]) await add(owner, group, browser.key);
  await left.owner.close(); // so that the roster goes on listing the user
  await browser.enable(async (page) => {
    for (const { group } of [muted, left]) await openLog(page, page.group(group.name), 'chat');
    await page.leaveGroup(page.group(left.group.name));
  });
  await elsewhere.owner.invite(elsewhere.group, browser.key);
  const late = await browser.nextPush();
  const device = await browser.page({ storage: new Disk(), secondary: true });
  await device.connect();
  await openLog(device, device.group(elsewhere.group.name), 'chat');
  await browser.notified(late);

  await fresh.owner.invite(fresh.group, browser.key);
  await browser.notified();
  const { logs } = await pushState(await browser.page(), browser.registration);
  assert.deepEqual(logs, [{ group: fresh.group.name, name: 'chat' }]);
});

test('the entries of a log that another device has subscribed to are opened', async () => {
  const [{ owner, group, chat }, browser, device] = [await team(), await startBrowser(), await startBrowser()];
  await add(owner, group, browser.key);
  await browser.enable();
  await device.storage.set('identity', await browser.storage.get('identity'));
  await joinInPage(device, group);
  await chat.append('done');
  assert.deepEqual(await browser.notified(), ['entry: done']);
  assert.deepEqual((await pushState(await browser.page(), browser.registration)).logs, []);
});

test("a stranger's invitations cause few connections, and a later push makes up for those that were put off", async (t) => {
  const [stranger, friend] = [await team(), await team()];
  const browser = await startBrowser({ acceptGroup: (owner) => owner === friend.owner.key });
  const uninterested = await startBrowser();
  for (const b of [browser, uninterested]) {
    await b.enable();
    await stranger.owner.invite(stranger.group, b.key);
    const push = await b.nextPush();
    assert.equal((await b.notified(...Array<string>(5).fill(push))).length, 5);
  }
  assert.deepEqual([browser.connections, uninterested.connections], [3, 0]);

  // The push of the friend's invitation is lost.
  await friend.owner.invite(friend.group, browser.key);
  await browser.nextPush();
  await friend.owner.send(browser.key, 'hi');
  const letter = await browser.nextPush();
  await browser.notified(letter);
  await friend.chat.append('done');
  assert.deepEqual([await browser.notified(), browser.connections], [['entry: done'], 4]);
  await browser.notified(...Array<string>(4).fill(letter.replace('"count":1', '"count":2')));
  assert.equal(browser.connections, 6);

  t.mock.method(console, 'error', () => undefined); // the clock is wrong
  t.mock.timers.enable({ apis: ['Date'], now: Date.now() + 10 * 60_000 });
  await browser.notified(letter, letter);
  assert.equal(browser.connections, 7);
});

test("an invitation is found whose push Mozilla's service has replaced", async () => {
  const [{ owner, group, chat }, browser] = [await team(), await startBrowser({ acceptGroup: () => true })];
  await browser.enable();
  const subscription = await browser.registration.pushManager.getSubscription();
  // Only the worker sees this. The relay gets the loopback endpoint from toJSON.
  Object.assign(subscription!, { endpoint: 'https://updates.push.services.mozilla.com/wpush/v2/x' });
  await owner.invite(group, browser.key);
  await browser.nextPush();
  await owner.send(browser.key, 'hi');
  await browser.notified();
  await chat.append('done');
  assert.deepEqual([await browser.notified(), browser.connections], [['entry: done'], 1]);
});

test('a subscription is renewed before it expires', async (t) => {
  const [ann, browser] = [await newClient(relay, { token }), await startBrowser()];
  await browser.enable();
  await ann.send(browser.key, 'hi');
  const letter = await browser.nextPush();
  await browser.notified(letter);
  assert.equal(browser.connections, 0);
  const name = `pushschedule/${browser.key}`;
  await browser.storage.set(name, { ...(await browser.storage.get(name)) as object, completed: Date.now() - 31 * 24 * 3600_000 });
  const logged = t.mock.method(console, 'error');
  await browser.notified(letter, letter);
  assert.deepEqual([browser.connections, logged.mock.callCount()], [1, 0]);
});

test('a dropped subscription is replaced, unless notifications are off', async () => {
  const [{ owner, group, chat }, browser] = [await team(), await startBrowser()];
  await add(owner, group, browser.key);
  await joinInPage(browser, group);
  assert.deepEqual(await browser.dropSubscription(), []);
  await chat.append('done');
  assert.deepEqual(await browser.notified(), ['entry: done']);

  await disablePush(await browser.page(), browser.registration);
  assert.deepEqual(await browser.dropSubscription(), []);
  assert.deepEqual([browser.connections, await browser.registration.pushManager.getSubscription()], [1, null]);
});

test('without a relay, notifications are shown in time, and the next push or page does what has failed', async (t) => {
  t.mock.method(console, 'error', () => undefined);
  const [{ owner, group, chat }, other] = [await team(), await team()];
  const browser = await startBrowser({ acceptGroup: () => true });
  await add(owner, group, browser.key);
  await joinInPage(browser, group);
  const stranger = await newClient(relay, { token });
  await owner.invite(group, stranger.key);
  await owner.expel(group, stranger.key);
  await chat.append('unreadable');
  await other.owner.invite(other.group, browser.key);
  const pushes = [await browser.nextPush(), await browser.nextPush()];
  assert.deepEqual((await offline(t, browser, () => browser.notified(...pushes))).sort(), ['New message', 'invitation']);
  await owner.send(browser.key, 'hi');
  await browser.notified();
  await other.chat.append('done');
  assert.deepEqual(await browser.notified(), ['entry: done']);

  const stopped = ['Notifications have stopped: Open or reload the page to get them again.'];
  assert.deepEqual(await offline(t, browser, () => browser.dropSubscription()), stopped);
  const page = await browser.page();
  await page.connect();
  await resumePush(page, browser.registration);
  await page.close();
  await owner.send(browser.key, 'again');
  assert.deepEqual(await browser.notified(), ['letter: again']);
});

test('a token that the relay refuses, and invalid options, are reported at once', async (t) => {
  const logged = t.mock.method(console, 'error', () => undefined);
  const browser = await startBrowser({ token: 'an-expired-token-0123456789', stopped: { title: 'Log in again' } });
  await browser.enable();
  assert.deepEqual([await browser.dropSubscription(), browser.connections], [['Log in again'], 1]);
  assert.match(String(logged.mock.calls[0]!.arguments[1]), /set the option token/);

  assert.throws(() => connectWhenNeeded({} as never), /the option url/);
  assert.throws(() => connectWhenNeeded({ url: relay.url, logs: ['chat'] as never }), /the option logs/);
  const connect = { url: relay.url } as never;
  assert.throws(() => handlePush({ storage: new Disk(), show: () => undefined, connect }), /connectWhenNeeded/);
});

test("a reader is notified of a writer's posts, and shown no text of a member who may not write", async () => {
  const [owner, browser] = [await newClient(relay, { token }), await startBrowser()];
  const other = await newClient(relay, { token, acceptGroup: () => true });
  const group = await owner.createGroup({ readOnly: true });
  await openLog(owner, group, 'chat');
  await add(owner, group, other.key);
  await add(owner, group, browser.key);
  await joinInPage(browser, group);
  await owner.setAdmins(group, [other.key]); // which the closed page does not know
  await (await openLog(other, other.group(group.name), 'chat')).append('news');
  const push = await browser.nextPush(other.key);
  assert.deepEqual(await browser.notified(push), ['entry: news']);

  await owner.setAdmins(group, []);
  await joinInPage(browser, group);
  assert.deepEqual(await browser.notified(push), ['New message']);
});
