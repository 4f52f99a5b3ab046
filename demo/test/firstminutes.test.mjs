// What the page offers by itself, and the way to an iPhone's Home Screen.

import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { after, before, describe, test } from 'node:test';
import { auditPage, browser, buildSotto, launch, Person, Relay } from './kit.mjs';

const phone = { viewport: { width: 390, height: 760 }, permissions: ['clipboard-read', 'clipboard-write'] };

const shows = (p, text) => p.page.getByText(text).filter({ visible: true }).first().waitFor();
const offersOf = (p) => p.page.locator('#alerts .suggestion').evaluateAll((rows) => rows.map((row) => row.id));
const clipboardOf = (p) => p.page.evaluate(() => navigator.clipboard.readText());

const asIPhone = (standalone) => (context) => context.addInitScript((value) => (navigator.standalone = value), standalone);

/** Runs in the page. The user has not been asked about notifications, and will refuse them. */
function refuseNotifications() {
  Object.defineProperty(Notification, 'permission', { value: 'default' });
  Notification.requestPermission = async () => {
    globalThis.wasAsked = true;
    return 'default';
  };
}

describe('the first minutes', { skip: !existsSync(browser) && `there is no ${browser}` }, () => {
  let chromium, relay, ann;
  before(async () => {
    relay = new Relay(buildSotto(), ['--push-contact', 'mailto:ann@example.org']);
    [chromium] = await Promise.all([launch(), relay.start()]);
    ann = await Person.come(chromium, relay);
  });
  after(() => chromium.close().then(() => relay.stop()));

  async function come(t, prepare) {
    const p = await Person.come(chromium, relay, phone, prepare);
    t.after(() => p.context.close());
    return p;
  }

  /** Reloads the page, and returns what it offers once it knows the state of notifications. */
  async function offersAtNextVisit(p) {
    await p.go('me');
    await p.page.reload();
    await p.connected();
    await p.page.locator('#notify:enabled').waitFor();
    return offersOf(p);
  }

  async function invitation(title) {
    await ann.createGroup(title);
    await ann.click('Make a link');
    return ann.page.getByRole('status', { name: 'Invitation link' }).textContent();
  }

  test('notifications and the recovery key are offered once each, one in a visit', async (t) => {
    const bob = await come(t, (context) => context.addInitScript(refuseNotifications));
    await bob.add(ann, 'Ann');
    assert.deepEqual(await offersOf(bob), []);
    for (let i = 1; i <= 10; i++) await bob.say(`message ${i}`);
    await bob.sees('message 10');
    await shows(bob, 'Get notified of new messages?');
    await auditPage(bob, 'an offer');
    await bob.click('Turn on');
    await bob.page.locator('#notifications-offer').waitFor({ state: 'detached' });
    assert.equal(await bob.page.evaluate(() => globalThis.wasAsked), true);
    assert.deepEqual(await offersOf(bob), []);

    assert.deepEqual(await offersAtNextVisit(bob), ['recovery-offer']);
    await bob.click('No thanks');
    assert.deepEqual(await offersAtNextVisit(bob), []);
    assert.deepEqual(bob.faults, []);
  });

  test('an invitation leads from Safari to the Home Screen before it is used up', async (t) => {
    const [safari, installed] = await Promise.all([come(t, asIPhone(false)), come(t, asIPhone(true))]);
    await safari.page.goto(await invitation('Family'));
    await shows(safari, 'Add sotto to your Home Screen first');
    await auditPage(safari, 'the steps');
    await safari.click('Copy the link');
    await shows(safari, 'Copied');

    await installed.go('chats');
    await auditPage(installed, 'the empty page');
    await installed.page.getByLabel('Paste the invitation link').fill(await clipboardOf(safari));
    await installed.click('Open');
    await installed.page.getByLabel('Your name').fill('Cy');
    await installed.click('Join');
    await installed.page.getByLabel('Message', { exact: true }).waitFor();
    assert.equal(await installed.page.locator('#welcome').count(), 0);
  });

  test('whoever has joined in Safari links the Home Screen while Safari sleeps', async (t) => {
    const safari = await come(t, asIPhone(false));
    await safari.page.goto(await invitation('Choir'));
    await safari.click('Join in this browser instead');
    await safari.page.getByLabel('Your name').fill('Di');
    await safari.click('Join');
    await safari.page.getByLabel('Message', { exact: true }).waitFor();
    await safari.click('Show how');
    await shows(safari, 'link it with your recovery key');
    await auditPage(safari, 'the card');
    await safari.click('Show my recovery key');
    await safari.click('Copy recovery key');
    await shows(safari, 'Copied');
    const key = await clipboardOf(safari);
    await safari.page.close();

    const installed = await come(t, async (context) => {
      await asIPhone(true)(context);
      await context.addInitScript(refuseNotifications);
    });
    await installed.go('chats');
    await installed.page.getByRole('link', { name: 'I have joined in Safari' }).click();
    await installed.page.getByLabel('Device code or recovery key').fill(key);
    await installed.click('Continue');
    await shows(installed, 'Choir');
    await shows(installed, 'Get notified of new messages?');
    assert.equal(await installed.keyOf(), safari.key);
  });
});
