// Members of a group become contacts, contacts get their names, and an owner steps back.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { enter, link } from './devicekit.mjs';
import {
  auditPage, browser, buildSotto, launch, loadPushService, loadSDK, Person, png, programAt, Relay, scratch,
} from './kit.mjs';
import { User } from './programkit.mjs';
import { comeWithPushes, pushReceiver, subscribed, turnOn, until } from './pushkit.mjs';

const phone = { viewport: { width: 390, height: 760 } };
const shows = (p, text) => p.page.getByText(text).filter({ visible: true }).first().waitFor();
const talksTo = (p, name) => p.page.getByRole('heading', { name, exact: true }).waitFor();
const rowOf = (p, name) => p.page.getByRole('list', { name: 'Chats and groups' }).getByRole('link', { name });

async function makeLink(p) {
  await p.page.getByLabel('Who may use it').selectOption('10');
  await p.click('Make a link');
  return p.page.getByRole('status', { name: 'Invitation link' }).textContent();
}

async function joinAs(p, url, name) {
  await p.page.goto(url);
  await p.page.getByLabel('Your name').first().fill(name);
  await p.click('Join');
  await talksTo(p, 'Family');
}

/** Runs in a page, and lets the letters win their race with the contacts. */
function slowDownRecords() {
  const { send } = WebSocket.prototype;
  WebSocket.prototype.send = function (data) {
    const copy = data.slice(0);
    if (new TextDecoder().decode(copy).includes('get_record')) setTimeout(() => send.call(this, copy), 700);
    else send.call(this, copy);
  };
}

describe('people', { skip: !existsSync(browser) && `there is no ${browser}` }, () => {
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

  async function come(t, count) {
    const people = await Promise.all(Array.from({ length: count }, () => comeWithPushes(chromium, relay, service, phone)));
    t.after(async () => {
      await Promise.all(people.map((p) => p.context.close()));
      assert.deepEqual(people.flatMap((p) => p.faults), []);
    });
    return people;
  }

  test('a tap on a member starts a chat, which the other side accepts once', async (t) => {
    const [ann, laptop, gran] = await come(t, 3);
    const path = await ann.createGroup('Family', 'Ann');
    await joinAs(gran, await makeLink(ann), 'Gran');
    await ann.go(path);
    await ann.say('welcome');
    await gran.say('thanks');
    await ann.page.getByRole('log').getByRole('link', { name: 'Gran' }).click();
    await talksTo(ann, 'Gran');
    await turnOn(ann, 1);
    const receive = await pushReceiver(ann, new URL(relay.url).origin);
    await ann.disconnect('chats');

    await gran.choose('Write privately', 'welcome');
    await talksTo(gran, 'Ann');
    await gran.go(`${path}/members`);
    await gran.page.getByTitle('Write to Ann').click();
    await shows(gran, 'Writing adds them to your contacts');
    await gran.say('just for you');
    await gran.page.getByText('adds them to your contacts').waitFor({ state: 'hidden' });
    await until(() => ann.pushes().length > 0);
    assert.deepEqual(await receive(ann.pushes()[0]), [['Gran', 'just for you']]);

    await ann.page.reload();
    await ann.connected();
    await link(ann, laptop);
    await gran.createGroup('Knitting');
    await gran.click('Add Ann');
    await laptop.go('chats');
    await shows(laptop, 'From Gran, who is in “Family” with you');
    await auditPage(laptop, 'the list');
    for (const p of [ann, laptop]) {
      await p.go('chats');
      await rowOf(p, /^Gran new/).click();
      await shows(p, 'Accept or reply');
    }
    await auditPage(ann, 'the question');
    await ann.click('Accept');
    for (const p of [ann, laptop]) {
      await p.page.getByRole('button', { name: 'Accept' }).waitFor({ state: 'hidden' });
      await talksTo(p, 'Gran');
      await p.go('chats');
      await rowOf(p, /Knitting/).waitFor();
    }
  });

  test('names and titles in ten scripts pass between the program and the page, and an imitation is marked', async (t) => {
    const scotland = '🏴\u{e0067}\u{e0062}\u{e0073}\u{e0063}\u{e0074}\u{e007f}';
    const [ownName, title] = [`علی\u200cرضا ${scotland}`, 'Семья\u00a0👨\u200d👩\u200d👧'];
    const [[ann], bot, eve] = await Promise.all([come(t, 1), ...[0, 1].map(() => User.come(t, relay.program, relay))]);
    const route = await ann.createGroup(title, ownName);
    const url = await makeLink(ann);
    for (const user of [bot, eve]) assert.equal((await user.runs('group join', url)).stdout, `${title}: member\n`);
    await ann.go(route);
    await ann.say('welcome');
    await ann.page.locator('.messages li:not(.unsent)').filter({ hasText: 'welcome' }).waitFor();
    assert.ok((await bot.runs('read', title)).stdout.includes(`"${ownName}": welcome`));

    let count = 0;
    const authorOf = async (user, name) => {
      const text = `post ${++count}.`;
      await user.runs('post', title, '--as', name, '-m', text);
      return (await ann.page.locator('.messages li').filter({ hasText: text }).locator('.who').textContent()).trim();
    };
    const names = [
      '王小明', 'Оля', 'Ζωή', 'ד״ר כהן (עבודה)\u200f', 'ശ്രീധരന്\u200d', 'क्\u200dषमा', 'สม\u200bชาย', '山田\u3000太郎', '김민준 ❤\ufe0f',
      'Zoe\u0308 👩🏽\u200d💻', 'Peter',
    ];
    for (const name of names) assert.equal(await authorOf(bot, name), name);
    assert.equal(await authorOf(eve, 'Реtеr'), `Реtеr ${eve.key.slice(0, 6)}…${eve.key.slice(-4)}`);
    assert.match(await authorOf(eve, 'Уоu'), /^Somebody called “Уоu”/);

    const own = names.slice(3, 7).join(' ');
    await bot.runs('group create', own);
    await ann.page.goto((await bot.runs('group invite', own)).stdout.trim());
    assert.ok((await ann.page.getByText('כהן').first().textContent()).includes(own));
  });

  test('somebody who has paired without a name gets it later', async (t) => {
    const [ann, ben] = await come(t, 2);
    await ann.go('me/invite');
    await ben.go('new');
    await ben.page.getByLabel('Pairing link or key').fill(await ann.page.locator('#code').textContent());
    await ben.page.locator('#join-name').fill('Ben');
    await ben.click('Add');
    await Promise.all([talksTo(ann, 'Ben'), talksTo(ben, `Contact ${ann.key.slice(0, 6)}`)]);
    await ben.disconnect(`chats/${ann.key}`);
    await ann.ready('Ann');
    await ann.say('hello');
    await ben.page.reload();
    await talksTo(ben, 'Ann');
    await ben.sees('hello');
    for (const p of [ann, ben]) assert.equal(await p.page.locator('.bubble').count(), 1);
  });

  test('after recovery, what has waited is handled once the contacts are there', async (t) => {
    const [old, witness, fresh] = await come(t, 3);
    const spouse = await programAt(t, sdk, relay);
    await old.add(spouse, 'Sam');
    await old.go('me');
    await old.click('Show my recovery key');
    const key = await old.page.locator('#recovery-key').textContent();
    const recover = async (p) => {
      await Promise.all([p.page.waitForEvent('load'), enter(p, key)]);
      await p.connected();
      await p.go('chats');
    };
    await recover(witness);
    await rowOf(witness, /^Sam/).waitFor();
    for (const p of [old, witness]) await p.disconnect('chats');
    await new Promise((onStored, reject) => {
      spouse.sendFile(old.key, new Blob([png()]), { name: 'beach.png', onStored }).catch(reject);
    });
    const group = await spouse.createGroup();
    await (await sdk.openChat(spouse, group, { name: 'Sam', title: 'Holiday' })).post('when?');
    await spouse.invite(group, old.key);

    await fresh.context.addInitScript(slowDownRecords);
    await recover(fresh);
    await rowOf(fresh, /Holiday/).waitFor();
    await rowOf(fresh, /^Sam beach.png/).click();
    await fresh.page.getByRole('button', { name: 'Enlarge beach.png' }).waitFor();
    assert.equal(await fresh.page.getByText(/stranger|not a contact/).count(), 0);
  });

  test('an owner leaves a group to its admin, silently on all devices, and can come back', async (t) => {
    const [ann, laptop, ben] = await come(t, 3);
    const path = await ann.createGroup('Family', 'Ann');
    await joinAs(ben, await makeLink(ann), 'Ben');
    await shows(ann, '2 members');
    ann.agrees = false;
    await ann.choose('Leave');
    await until(() => /offline never gets the last messages.*make somebody an admin/s.test(ann.asked));
    ann.agrees = true;
    await ann.click('Make admin: Ben');
    await shows(ann, 'Dismiss admin');
    await auditPage(ann, 'the members');
    await link(ann, laptop);
    for (const p of [laptop, ann]) await turnOn(p, 1);
    await laptop.disconnect('chats');

    const stepBack = async () => {
      await ann.go(path);
      await ann.choose('Leave');
      await shows(ann, 'You stay a member, and are still the only one who can change admins');
      await auditPage(ann, 'the offer');
      await ann.click('Leave it to the admins');
      await ann.page.waitForURL(/#\/groups$/);
      await rowOf(ann, /Family/).waitFor({ state: 'detached' });
    };
    await stepBack();
    await subscribed(ann, 0);
    await ben.say('still here');
    await ann.page.getByText('Hidden groups').click();
    await shows(ann, 'still here');
    await auditPage(ann, 'the hidden groups');
    assert.equal(await ann.page.title(), 'Chats · sotto');
    await ann.go(`${path}/members`);
    await shows(ann, 'revoked');
    await shows(ben, 'Group of 2');

    await laptop.page.reload();
    await laptop.page.getByText('Hidden groups').click();
    await laptop.page.getByRole('link', { name: /Family/ }).click();
    await laptop.sees('still here');
    assert.deepEqual(laptop.pushes(), []);
    await auditPage(laptop, 'a hidden group');
    await laptop.click('Come back');
    await ann.go('chats');
    await rowOf(ann, /Family/).waitFor();
    await subscribed(ann, 1);

    await stepBack();
    await ben.choose('Leave');
    await rowOf(ann, /Family.*no admin any more/).waitFor();
  });

  test('at a private relay, the owner is given the command that lets a guest invite', async (t) => {
    const token = 's3cret-0123456789abcdef';
    const tokens = join(scratch(), 'tokens');
    const socket = join(scratch(), 'admin');
    writeFileSync(tokens, token, { mode: 0o600 });
    const home = new Relay(relay.program, ['--tokens', tokens, '--guests', '--admin', socket]);
    await home.start();
    t.after(() => home.stop());
    const visit = async () => {
      const page = await chromium.newPage(phone);
      page.setDefaultTimeout(90_000);
      t.after(() => page.close());
      return Object.assign(new Person(), { page });
    };
    const [ann, ben, cat] = await Promise.all([visit(), visit(), visit()]);
    await ann.page.goto(home.url);
    await ann.page.getByLabel('Access token').fill(token);
    await ann.click('Connect');
    await ann.connected();
    const path = await ann.createGroup('Family', 'Ann');
    await joinAs(ben, await makeLink(ann), 'Ben');

    await ann.click('Make admin: Ben');
    await shows(ann, 'cannot invite anybody new');
    const command = await ann.page.getByLabel('Command for the operator').textContent();
    await auditPage(ann, 'the appointment');
    await ann.click('Make admin');
    await ben.go(`${path}/members`);
    const url = await makeLink(ben);
    await shows(ben, command);
    await auditPage(ben, 'the link of a guest');
    await cat.page.goto(url);
    await shows(cat, 'Ask the group’s owner for a link');
    await auditPage(cat, 'the refusal');

    execFileSync(home.program, command.replace('/run/sotto/admin.sock', socket).split(' ').slice(1));
    await ben.page.reload();
    await ben.click('Make a link');
    const second = ben.page.getByRole('status', { name: 'Invitation link' }).filter({ hasNotText: url });
    await joinAs(cat, await second.textContent(), 'Cat');
  });
});
