// Groups in which only admins write, and what the two sides of an invitation link are told.

import assert from 'node:assert/strict';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { link as linkDevice } from './devicekit.mjs';
import { auditPage, browser, buildSotto, launch, loadPushService, Person, Relay, scratch } from './kit.mjs';
import { comeWithPushes, subscribed, until } from './pushkit.mjs';

const shows = (p, text) => p.page.locator('#main').getByText(text).filter({ visible: true }).first().waitFor();
const buttonOf = (p, name) => p.page.getByRole('button', { name });
const holds = (field, text) => until(async () => (await field.inputValue()) === text);

async function makeLink(p) {
  await p.click('Make a link');
  return p.page.getByLabel('Invitation link', { exact: true }).textContent();
}

/** Returns the route of a new read-only group, which the reader has joined by a link. */
async function createWithReader(owner, title, reader) {
  await owner.go('new/group');
  await owner.page.getByLabel('Only admins can write').check();
  await auditPage(owner, 'the form');
  const path = await owner.createGroup(title, 'Ann');
  await reader.page.goto(await makeLink(owner));
  await shows(reader, 'This link is for reading');
  const name = reader.page.locator('#join-as');
  if (await name.isVisible()) await name.fill('Ben');
  await auditPage(reader, 'the link');
  await reader.click('Join');
  await shows(reader, 'Only admins can write in this group');
  return path;
}

describe('readers and newcomers', { skip: !existsSync(browser) && `there is no ${browser}` }, () => {
  let chromium, relay, service, pushFlags;

  before(async () => {
    service = await (await loadPushService()).PushService.start();
    pushFlags = ['--push-contact', 'mailto:ops@example.org', '--push-allow', service.host];
    relay = new Relay(buildSotto(), pushFlags);
    [chromium] = await Promise.all([launch(), relay.start()]);
  });

  after(async () => {
    await chromium?.close();
    await relay?.stop();
    service?.close();
  });

  async function come(t) {
    const p = await Person.come(chromium, relay);
    t.after(() => p.context.close());
    return p;
  }

  test('a dismissed admin can only read, and keeps what it has written', async (t) => {
    const [ann, ben] = await Promise.all([come(t), come(t)]);
    const path = await createWithReader(ann, 'News', ben);
    const message = ben.page.getByLabel('Message', { exact: true });
    const note = ben.page.getByLabel('Shared note');
    await shows(ann, /^reader$/);
    await buttonOf(ann, /^Make admin/).click();
    await ben.say('posted');
    await ben.sees('posted', /\d:\d\d/);
    await ben.disconnect(`${path}/note`);
    await note.fill('edited');
    await ben.go(path);
    await ben.say('queued');
    await message.fill('typed');
    await buttonOf(ann, /^Dismiss admin/).click();
    await shows(ann, /^reader$/);
    await ann.go(path);
    await ann.sees('posted', 'not a writer');
    await auditPage(ann, 'the label');

    await ben.page.reload();
    await ben.sees('queued', /Only admins.*not sent/);
    await holds(ben.page.getByLabel('Draft', { exact: true }), 'typed');
    await message.or(buttonOf(ben, 'Send again')).filter({ visible: true }).waitFor({ state: 'detached' });
    await auditPage(ben, 'the draft');
    await buttonOf(ben, 'Message options').first().click();
    await ben.page.getByRole('menuitem', { name: 'Copy text' }).waitFor();
    assert.equal(await ben.page.getByRole('menuitem').count(), 1);
    await ben.page.keyboard.press('Escape');
    await ben.go(`${path}/note`);
    await shows(ben, 'Your last edits were not sent');
    assert.equal(await note.isEditable(), false);
    await auditPage(ben, 'the note');

    await ann.go(`${path}/members`);
    await buttonOf(ann, /^Make admin/).click();
    await ben.go(path);
    await ben.click('Send again');
    await holds(message, 'typed');
    await ann.go(path);
    await ann.sees('queued');
    await ben.go(`${path}/note`);
    await buttonOf(ben, 'Send again').waitFor();
    await ann.go(`${path}/note`);
    await shows(ann, 'Shared with the group');
    assert.equal(await ann.page.getByLabel('Shared note').inputValue(), '');
    await ben.click('Send again');
    await holds(ann.page.getByLabel('Shared note'), 'edited');
    await ann.page.getByLabel('Shared note').fill('changed');
    await ann.go(`${path}/members`);
    await buttonOf(ann, /^Dismiss admin/).click();
    await ben.go(`${path}/note`);
    await shows(ben, 'Only admins can edit this note');
    await holds(note, 'changed');
    await ben.page.reload();
    await shows(ben, 'Shared with the group');
    await shows(ben, 'Only admins can edit this note'); // and no error: the stored copy is not an edit
    assert.deepEqual([...ann.faults, ...ben.faults], []);
  });

  test('muting or leaving one read-only group leaves the owner’s other alone, on both devices', async (t) => {
    const [ann, phone, laptop] = await Promise.all([come(t), come(t), come(t)]);
    const news = await createWithReader(ann, 'News', phone);
    const sport = await createWithReader(ann, 'Sport', phone);
    await linkDevice(phone, laptop);
    const row = (p, path) => p.page.locator(`[data-key="${path.replace('groups/', '')}"]`);
    const isMuted = async (p, path) => /muted/i.test(await row(p, path).textContent());
    await laptop.go('chats');
    await phone.go(sport);
    await phone.choose('Mute');
    for (const p of [phone, laptop]) {
      await until(() => isMuted(p, sport));
      assert.equal(await isMuted(p, news), false);
    }
    // The user opens the other group before the leaving has ended, and must stay there.
    await phone.page.evaluate((hash) => {
      globalThis.confirm = () => {
        location.hash = hash;
        return true;
      };
    }, `#/${news}`);
    await phone.choose('Leave');
    await phone.page.getByText('You have left Sport').waitFor({ state: 'attached' });
    assert.equal(await phone.page.evaluate(() => location.hash), `#/${news}`);
    await ann.go(news);
    await ann.say('still here');
    for (const p of [phone, laptop]) {
      await row(p, sport).waitFor({ state: 'detached' });
      await p.go(news);
      await p.sees('still here');
    }
    await laptop.offline(true);
    await laptop.page.reload();
    await shows(laptop, 'Only admins can write in this group');
    await auditPage(laptop, 'a reader');
  });

  test('the owner sees a reader’s name on a device that has not admitted it', async (t) => {
    const [ann, laptop, ben] = await Promise.all([come(t), come(t), come(t)]);
    const path = await createWithReader(ann, 'News', ben);
    await linkDevice(ann, laptop);
    await laptop.go('chats');
    await shows(laptop, 'News');
    await laptop.go(`${path}/members`);
    await buttonOf(laptop, 'Make admin: Ben').waitFor();
  });

  test('at a private relay, the maker and the waiting newcomer learn what notifications can do', async (t) => {
    const [ann, bea] = await Promise.all([comeWithPushes(chromium, relay, service), comeWithPushes(chromium, relay, service)]);
    const token = 's3cret-0123456789abcdef';
    const tokens = join(scratch(), 'tokens');
    writeFileSync(tokens, token, { mode: 0o600 });
    const home = new Relay(relay.program, [...pushFlags, '--tokens', tokens, '--guests']);
    t.after(() => home.stop());
    await home.start();
    await ann.page.goto(home.url);
    await ann.page.getByLabel('Access token').fill(token);
    await ann.click('Connect');
    await ann.connected();
    await ann.createGroup('Family');
    const link = await makeLink(ann);
    await shows(ann, 'only while this page is open');
    await auditPage(ann, 'the offer');
    await ann.click('Turn on notifications');
    await shows(ann, 'People get in by themselves');
    await ann.disconnect('chats');

    await bea.page.goto(link);
    await bea.page.locator('#join-as').fill('Bea');
    await bea.click('Join');
    await shows(bea, 'open it again later');
    await auditPage(bea, 'the request');
    bea.key = await bea.keyOf();
    await shows(bea, 'turn notifications on once');
    await shows(bea, 'Codes work once');
    await auditPage(bea, 'the switch');
    await ann.page.reload();
    await bea.click('Turn on');
    await subscribed(bea, 1);
  });
});
