// Invitation links and notifications, with a push service on loopback. No browser subscribes for real.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { promisify } from 'node:util';
import { auditPage, browser, buildSotto, launch, loadPushService, loadSDK, programAt, readQR, Relay, scratch } from './kit.mjs';
import { comeWithPushes, pushReceiver, subscribed, turnOn, until } from './pushkit.mjs';

const shows = (p, text) => p.page.locator('#main').getByText(text).filter({ visible: true }).first().waitFor();

async function joinAs(p, link, name) {
  await p.page.goto(link);
  if (name !== undefined) await p.page.getByLabel('Your name').first().fill(name);
  await p.connected();
  assert.equal(new URL(p.page.url()).hash, '#/groups');
  await p.click('Join');
}

describe('links and notifications', { skip: !existsSync(browser) && `there is no ${browser}` }, () => {
  let chromium, relay, service, sdk;

  before(async () => {
    service = await (await loadPushService()).PushService.start();
    relay = new Relay(buildSotto(), ['--push-contact', 'mailto:ops@example.org', '--push-allow', service.host]);
    [chromium, sdk] = await Promise.all([launch(), loadSDK(), relay.start()]);
  });

  after(async () => {
    await chromium?.close();
    await relay?.stop();
    service?.close();
  });

  const come = () => comeWithPushes(chromium, relay, service);

  test('a newcomer joins the program’s group by a link, and is notified while the page is closed', async (t) => {
    const home = scratch();
    const sotto = async (args, input = '') => {
      const env = { PATH: process.env.PATH, HOME: home, XDG_CONFIG_HOME: home, SOTTO_RELAY: `ws://127.0.0.1:${relay.port}` };
      const run = promisify(execFile)(relay.program, args, { env, timeout: 120_000 });
      run.child.stdin.end(input);
      return (await run).stdout;
    };
    await sotto(['group', 'create', 'team', '--as', 'Alice']);
    const [link] = /http\S+/.exec(await sotto(['group', 'invite', 'team']));
    const [bob, carol] = await Promise.all([come(), programAt(t, sdk, relay)]);
    await bob.page.goto(link.slice(0, -4));
    await shows(bob, 'This link does not work');
    await bob.page.clock.setFixedTime(Date.now() + 8 * 24 * 3600_000);
    await bob.page.goto(link);
    await shows(bob, 'has expired');
    await bob.click('Dismiss');
    await bob.page.clock.setSystemTime(Date.now());

    let admit;
    const admitted = new Promise((resolve) => (admit = resolve));
    await bob.page.routeWebSocket(/./, (ws) => admitted.then(() => ws.connectToServer()));
    await bob.page.goto(link);
    await bob.page.reload();
    await bob.page.getByLabel('Your name').fill('Bob');
    await bob.click('Join');
    await shows(bob, 'once the relay answers');
    await bob.page.reload();
    await shows(bob, 'once the relay answers');
    await bob.go('new/group');
    await bob.page.getByLabel('Group name').fill('Early');
    await bob.click('Create');
    assert.equal(await bob.page.locator('#link').textContent(), 'connecting');
    admit();
    await bob.choose('Leave');
    await shows(bob, 'Waiting to join “team”');
    await bob.page.waitForURL(/#\/groups$/);
    await bob.page.reload();
    await shows(bob, 'Waiting to join “team”');
    await until(async () => (await sotto(['group', 'members', 'team'])).includes(bob.key.slice(0, 8)));
    await bob.sees('start of the history');

    await bob.go('me');
    bob.made.replacement = { endpoint: 'ftp://127.0.0.1/' };
    await bob.page.getByRole('switch').click();
    await bob.unfold(/endpoint|push service/i);
    assert.equal(await bob.page.getByRole('switch').isChecked(), false);
    delete bob.made.replacement;
    await turnOn(bob, 1);
    const receive = await pushReceiver(bob, new URL(relay.url).origin);
    await bob.disconnect('chats');
    await bob.page.close();
    const text = 'done with the nightly build';
    await sotto(['post', 'team'], `${text}\n`);
    await until(() => bob.pushes().length > 0);
    const [push] = bob.pushes();
    assert.deepEqual(await receive(push), [['Group: team', `Alice: ${text}`]]);
    const unopened = JSON.parse(push.plaintext);
    delete unopened.notification.data.frame;
    assert.ok((await receive({ plaintext: JSON.stringify(unopened) })).some(([, body]) => body === 'Probably in “team”'));
    const files = readdirSync(relay.data, { recursive: true, withFileTypes: true }).filter((e) => e.isFile() && !e.name.endsWith('.tmp')).map((e) => readFileSync(join(e.parentPath, e.name)));
    for (const seen of [push.body, push.plaintext, JSON.stringify(push.headers), ...files]) assert.ok(!seen.includes('nightly'));

    await carol.send(bob.key, 'a letter', { until: 'stored' });
    const group = await carol.createGroup();
    await (await sdk.openLog(carol, group, 'chat')).append(JSON.stringify({ name: 'Carol', title: 'Second' }));
    await carol.invite(group, bob.key);
    await until(() => bob.pushes().length === 3);
    await bob.open();
    await shows(bob, 'a letter');
    await shows(bob, text);
    await bob.join(group.name);
    await shows(bob, 'Second');

    await subscribed(bob, 2);
    await bob.disconnect('chats');
    await sotto(['group', 'remove', 'team', bob.key]);
    await sotto(['post', 'team', '-m', 'without Bob']);
    await (await sdk.openLog(carol, group, 'chat')).append('a group that was joined later');
    await until(() => bob.pushes().length > 3);
    assert.deepEqual(bob.pushes().slice(3).map((p) => JSON.parse(p.plaintext).notification.data).map((d) => [d.from, d.count]), [[carol.key, 1]]);

    const renamed = await sdk.openChat(carol, group, { name: 'Carol', title: 'Renamed' });
    await renamed.post('with a new title');
    await until(() => bob.pushes().length > 4);
    assert.ok((await receive(bob.pushes().at(-1))).some(([title]) => title === 'Group: Renamed'));
    assert.deepEqual([service.errors, bob.faults], [[], []]);
  });

  test('the worker lets a newcomer in while the page is closed', async (t) => {
    const [ann, bea] = await Promise.all([come(), come()]);
    t.after(() => Promise.all([ann.context.close(), bea.context.close()]));
    const path = await ann.createGroup('Choir');
    await ann.click('Make a link');
    const link = await ann.page.getByRole('status', { name: 'Invitation link' }).textContent();
    await ann.go(path);
    await ann.say('history');
    await ann.sees('history', /\d:\d\d/);
    await turnOn(ann, 1);
    const receive = await pushReceiver(ann, new URL(relay.url).origin);
    await ann.page.close();

    await joinAs(bea, link, 'Bea');
    await until(() => ann.pushes().length === 1);
    assert.deepEqual(await receive(ann.pushes()[0]), [['Group: Choir', 'Bea has joined.']]);
    const ofSeveral = await receive({ plaintext: ann.pushes()[0].plaintext.replace('"count":1', '"count":7') });
    assert.match(ofSeveral.join(), /Bea has joined\. Tap to let in any others/);
    await bea.sees('history');
    await bea.say('hello');
    await until(() => ann.pushes().length === 2);
    assert.ok((await receive(ann.pushes()[1])).some(([, body]) => body === 'Bea: hello'));
    await ann.open();
    await ann.go(path);
    await ann.sees('hello', 'Bea');
    assert.deepEqual([...ann.faults, ...bea.faults], []);
  });

  test('a page approves and revokes, notifies while it is hidden unless a chat is muted, and follows a click', async () => {
    const [alice, bob] = await Promise.all([come(), come()]);
    await turnOn(alice, 0);
    await alice.createGroup('Hikers');
    await alice.page.getByLabel('Ask me first').check();
    const makeLink = async () => {
      await alice.click('Make a link');
      return alice.page.getByRole('status', { name: 'Invitation link' }).textContent();
    };
    const revoked = await makeLink();
    await alice.click('Revoke');
    await shows(alice, 'revoked');
    await joinAs(bob, revoked, 'Bob');
    await shows(bob, 'You cannot join “Hikers”');
    const link = await makeLink();
    const svg = alice.page.locator('.qr svg');
    assert.equal(readQR(await svg.locator('path').getAttribute('d'), +(await svg.getAttribute('viewBox')).split(' ')[2]), link);
    await joinAs(bob, link);
    await shows(alice, 'asks to join');
    await auditPage(alice, 'links and requests');
    await alice.page.getByRole('button', { name: 'Approve Bob' }).click();
    await bob.say('hello');
    await alice.page.getByRole('link', { name: 'Chats 1 unread' }).waitFor();

    await subscribed(alice, 1);
    await alice.choose('Mute');
    await subscribed(alice, 0);
    await alice.go('chats');
    await alice.page.evaluate(() => Object.defineProperty(document, 'hidden', { value: true }));
    const group = new URL(bob.page.url()).hash;
    await bob.say('muted');
    await alice.go('groups');
    await shows(alice, 'Hikers');
    await alice.page.locator('.contacts .unread').getByText('2').waitFor();
    await bob.add(alice, 'Alice');
    await bob.say('direct');
    await alice.page.waitForFunction(() => globalThis.shown);
    assert.equal(await alice.page.title(), '(1) Chats · sotto');
    const shown = await alice.page.evaluate(() => globalThis.shown);
    assert.deepEqual(shown.map((n) => n.body), ['direct']);
    await alice.context.serviceWorkers()[0].evaluate((data) => {
      dispatchEvent(Object.assign(new Event('notificationclick'), { notification: { data, close() {} }, waitUntil: (p) => p.catch(() => undefined) }));
    }, shown[0].data);
    await alice.sees('direct');

    await alice.disconnect('chats');
    await bob.go(group.slice(2));
    await bob.say('muted too');
    await bob.sees('muted too', /\d:\d\d/);
    await bob.go(`chats/${alice.key}`);
    await bob.say('pushed');
    await until(() => alice.pushes().length > 0);
    assert.deepEqual(alice.pushes().map((p) => JSON.parse(p.plaintext).notification.data.log), [undefined]);
    await alice.add(bob, 'Robert');
    await bob.page.setInputFiles('#pick', { name: 'photo.png', mimeType: 'image/png', buffer: Buffer.alloc(20_000) });
    await until(() => alice.pushes().length > 1);
    const receive = await pushReceiver(alice, new URL(relay.url).origin);
    assert.match((await receive(alice.pushes()[1]))[0][1], /^photo\.png(\n\(the latest.*)?$/);
    await bob.say('long '.repeat(2000));
    await until(() => alice.pushes().length > 2);
    assert.ok((await receive(alice.pushes()[2])).some(([, body]) => body.startsWith('Probably from Robert')));
    assert.deepEqual([...alice.faults, ...bob.faults], []);
  });
});
