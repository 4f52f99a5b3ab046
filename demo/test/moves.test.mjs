// A group that moves between two running relays, in Chromium. The tests continue one story.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { after, before, describe, test } from 'node:test';
import { auditPage, browser, buildSotto, launch, loadSDK, Person, png, programAt, Relay, scratch } from './kit.mjs';

describe('a group at another relay', { skip: !existsSync(browser) && `there is no ${browser}` }, () => {
  const cleanups = [];
  let chromium, sdk, home, other, ann, ben, cat, admin, eve, path, id;

  before(async () => {
    other = new Relay(buildSotto());
    [chromium, sdk] = await Promise.all([launch(), loadSDK(), other.start()]);
    home = new Relay(other.program, ['--demo-relay', other.url]);
    await home.start();
    const phone = { viewport: { width: 390, height: 760 } };
    [ann, ben, cat] = await Promise.all([[home], [home, phone], [other, phone]].map((args) => Person.come(chromium, ...args)));
    [admin, eve] = await Promise.all([0, 1].map(() => programAt({ after: (f) => cleanups.push(f) }, sdk, home)));
    ann.name = 'Ann';
    ben.name = 'Ben';
  });

  after(async () => {
    await Promise.all([chromium?.close(), ...cleanups.map((f) => f())]);
    await Promise.all([home?.stop(), other?.stop()]);
  });

  const stored = /\d:\d\d/;
  const shows = (p, text) => p.page.locator('#main').getByText(text).filter({ visible: true }).first().waitFor();
  const said = (p) => p.page.locator('.said').allTextContents();
  const address = (relay) => `ws://127.0.0.1:${relay.port}`;

  async function select(p, relay) {
    await p.go('relay');
    await p.page.getByRole('button', { name: `Use ${address(relay)}` }).click();
    await shows(p, relay.key);
    await p.go(path);
  }

  async function invite(key, count) {
    await ann.go(`${path}/members`);
    await ann.page.getByLabel('Pairing link or key').fill(key);
    await ann.click('Add');
    await shows(ann, `${count} members`);
  }

  test('only the owner renames the group', async () => {
    path = await ann.createGroup('Team');
    id = path.replace('groups/', '');
    await invite(admin.key, 2);
    await ann.page.getByRole('button', { name: /^Make admin/ }).click();
    await shows(ann, 'Dismiss admin');
    await invite(eve.key, 3);
    await invite(ben.key, 4);
    await ben.join(id);
    await ann.go(path);
    ann.answer = 'Crew';
    await ann.choose('Rename');
    await ben.page.getByRole('heading', { name: 'Crew' }).waitFor();
    await (await sdk.openChat(eve, eve.group(id), { name: 'Eve', title: 'Mine' })).post('from Eve');
    await ben.say('at home');
    await ann.sees('at home');
    await ben.page.reload();
    await ben.page.getByRole('heading', { name: 'Crew' }).waitFor();
    await ben.click('Group options');
    assert.deepEqual(await ben.page.getByRole('menuitem').allTextContents(), ['Mute', 'Leave']);
    await ben.page.keyboard.press('Escape');
  });

  test('the owner is led back to the group’s relay, and is warned before moving it', async () => {
    await select(ann, other);
    await shows(ann, `You last read it at ${address(home)}`);
    assert.equal(await ann.page.getByRole('button', { name: 'Move it here' }).isVisible(), false);
    await ann.page.getByText('If that relay is gone').click();
    await shows(ann, /removals .* are lost.*Eve/);
    await auditPage(ann, 'the owner elsewhere');
  });

  test('a move keeps a removal, and a member follows with what it has not sent', async () => {
    await sdk.openChat(admin, admin.group(id));
    await admin.expel(admin.group(id), eve.key);
    await ben.sees('from Eve', 'no longer a member');
    await ben.disconnect(`${path}/note`);
    await ben.page.getByLabel('Shared note').fill('noted');
    await ben.go(path);
    await ben.say('refused');
    await ben.page.setInputFiles('input[type=file]', { name: 'a.png', mimeType: 'image/png', buffer: png() });
    await ann.click('Move it here');
    await ann.say('moved');
    await ann.sees('moved', stored);
    await ann.sees('from Eve', 'no longer a member');

    await ben.click('Reconnect');
    await shows(ben, `has moved to the relay ${address(other)}`);
    await ben.sees('refused', 'will be sent at the group’s relay');
    await auditPage(ben, 'a moved group');
    await ben.click('Use that relay');
    await ann.page.getByAltText('a.png').waitFor();
    await ben.sees('a.png', stored);
    for (const p of [ann, ben]) assert.deepEqual(await said(p), ['from Eve', 'at home', 'moved', 'refused', 'a.png']);
    await ann.go(`${path}/note`);
    await ann.page.waitForFunction(() => document.querySelector('[aria-label="Shared note"]')?.value === 'noted');
  });

  test('a link names its relay, and offers to select it', async () => {
    await ann.go(`${path}/members`);
    await ann.click('Make a link');
    const link = await ann.page.getByRole('status', { name: 'Invitation link' }).textContent();
    const dan = await Person.come(chromium, home, { viewport: { width: 390, height: 760 } });
    await dan.page.evaluate((hash) => void (location.hash = hash), new URL(link).hash);
    await dan.page.locator('#join-as').fill('Dan');
    await dan.click('Join');
    await shows(dan, `for another relay, ${address(other)}`);
    await auditPage(dan, 'a link for another relay');
    await dan.click('Use that relay');
    await dan.page.getByText('for another relay').waitFor({ state: 'hidden' });
    await dan.click('Join');
    await dan.sees('moved');
    await dan.context.close();
    await invite(cat.key, 5);
    await cat.join(id);
    await cat.sees('moved');
  });

  test('moving back repeats no line', async () => {
    await select(ann, home);
    await ann.page.getByText('If that relay is gone').click();
    await ann.click('Move it here');
    await ann.say('back');
    await shows(ben, `has moved to the relay ${address(home)}`);
    await ben.page.reload();
    await ben.click('Use that relay');
    await ben.sees('back');
    await ben.say('me too');
    for (const p of [ann, ben]) {
      await p.sees('me too', stored);
      assert.deepEqual(await said(p), ['from Eve', 'at home', 'moved', 'refused', 'a.png', 'back', 'me too']);
    }
    assert.equal(await ben.page.getByText('The group moved to another relay').count(), 2);
    assert.equal(await ben.page.getByText('may be missing').count(), 0);
    await auditPage(ann, 'after two moves');
  });

  test('a page that may not follow says what can be done', async () => {
    await cat.unfold(`--demo-relay ${address(home)}`);
    await cat.unfold('different identity');
    assert.equal(await cat.page.getByRole('button', { name: 'Use that relay' }).count(), 0);
    await auditPage(cat, 'a forbidden relay');
  });

  test('the page follows a group that the program has moved', async () => {
    const dir = scratch();
    const env = { HOME: dir, XDG_CONFIG_HOME: dir, SOTTO_RELAY: home.url };
    const sotto = (...args) => execFileSync(home.program, args, { env, stdio: 'pipe' });
    const { group } = JSON.parse(sotto('group', 'create', 'jobs', '--json'));
    sotto('group', 'invite', 'jobs', ben.key);
    await ben.join(group);
    await ben.sees('start of the history');
    sotto('group', 'move', 'jobs', address(other));
    sotto('post', 'jobs', '-m', 'done');
    await ben.click('Use that relay');
    await ben.sees('done');
  });

  test('the owner is told if the former relay has not learned of a move', async (t) => {
    await select(ann, other);
    await Promise.all([admin.close(), eve.close()]);
    await home.stop();
    t.after(() => home.start());
    await ann.page.getByText('If that relay is gone').click();
    await ann.click('Move it here');
    await ann.page.getByRole('alert').getByText('could not be told').waitFor();
    await ann.say('rescued');
    await ann.sees('rescued', stored);
  });

  test('no page had a fault', () => {
    assert.deepEqual([ann, ben, cat].flatMap((p) => p.faults), []);
  });
});
