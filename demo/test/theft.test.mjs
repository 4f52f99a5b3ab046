// A phone is stolen, and its owner and a contact follow docs/theft.md. The relay's clocks and the browsers' advance together.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { after, afterEach, before, describe, test } from 'node:test';
import { advanceClock, enter, link, records, recoveryKeyOf } from './devicekit.mjs';
import { auditPage, browser, buildFastForward, launch, Person, png, Relay, scratch } from './kit.mjs';
import { until } from './pushkit.mjs';

const day = 86_400_000;
const skip = (process.platform !== 'linux' || !existsSync(browser)) && `it needs Linux and ${browser}`;

const row = (p, text) => p.page.locator('.messages li').filter({ hasText: text });
const said = (p) => p.page.locator('.messages .said').allTextContents();
const listed = (p, text) => p.page.locator('.contacts li').filter({ hasText: text });

async function menuOf(p, text) {
  await row(p, text).getByRole('button', { name: 'Message options' }).click();
  const items = await p.page.getByRole('menuitem').allTextContents();
  await p.page.keyboard.press('Escape');
  return items;
}

async function restore(p, key) {
  await enter(p, key);
  await Promise.all([p.page.waitForEvent('load'), p.click('Replace')]);
}

describe('a stolen phone', { skip }, () => {
  const socket = join(scratch(), 'admin.sock');
  const history = ['an old secret', 'beach.png', 'an old answer'];
  let chromium, relay, phone, laptop, bob, tablet, fresh, toAnn, toBob;

  before(async () => {
    relay = new Relay(buildFastForward(), ['--admin', socket]);
    [chromium] = await Promise.all([launch(), relay.start()]);
    [phone, laptop, bob, tablet, fresh] = await Promise.all(Array.from({ length: 5 }, () => Person.come(chromium, relay)));
    [toAnn, toBob] = [`chats/${phone.key}`, `chats/${bob.key}`];
    await Promise.all([phone.add(bob, 'Bob'), bob.add(phone, 'Ann')]);
    await Promise.all([link(phone, laptop), link(bob, tablet)]);
    await Promise.all([phone.go(toBob), bob.go(toAnn)]);
    await phone.say(history[0]);
    await phone.page.setInputFiles('#pick', { name: history[1], mimeType: 'image/png', buffer: png() });
    await bob.sees(history[1]);
    await bob.say(history[2]);
    await Promise.all([laptop.go(toBob), tablet.go(toAnn)]);
    for (const p of [phone, laptop, tablet]) await p.sees(history[2]);
    for (const p of [laptop, tablet]) await p.page.getByRole('img', { name: history[1] }).waitFor();
  });

  afterEach(() => {
    assert.deepEqual([phone, laptop, bob, tablet, fresh].flatMap((p) => p.faults), []);
  });

  after(async () => {
    await chromium?.close();
    await relay?.stop();
  });

  async function pass(days) {
    for (const p of [phone, laptop, bob, tablet, fresh]) {
      await p.page.close();
      await p.context.addInitScript(advanceClock, days * day);
    }
    await relay.skip((days * day) / 1000);
  }

  async function open(p, chat) {
    await p.open();
    await p.go(chat);
  }

  test('a deletion that was asked for in time is honoured, however late it is read', async () => {
    await phone.say('a mistake');
    await tablet.sees('a mistake');
    await pass(1);
    await open(phone, toBob);
    await until(async () => (await menuOf(phone, 'a mistake')).includes('Delete for both'));
    await phone.choose('Delete for both', 'a mistake');
    await until(async () => (await records(phone, 'retraction')).some(({ letter }) => letter));
    await pass(4);
    for (const p of [bob, tablet]) {
      await open(p, toAnn);
      await p.sees(history[0]);
      await row(p, 'a mistake').waitFor({ state: 'detached' });
      assert.deepEqual(await said(p), history);
    }
  });

  test('the thief cannot delete old messages for the contact, even with a wrong clock', async () => {
    await open(phone, toBob);
    assert.deepEqual(await menuOf(phone, history[1]), ['Copy file name', 'Delete for me']);
    for (const text of history.slice(0, 2)) {
      await phone.page.evaluate(advanceClock, -4 * day);
      await row(phone, text).getByRole('button', { name: 'Message options' }).click();
      await phone.page.evaluate(advanceClock, 4 * day);
      await phone.page.getByRole('menuitem', { name: 'Delete for both' }).click();
    }
    for (const p of [bob, tablet]) {
      await row(p, /Asked to delete the message of .* so it is kept/).nth(1).waitFor();
      assert.deepEqual((await said(p)).slice(0, -2), history);
    }
  });

  test('the contact blocks the old key, and keeps the chat on all devices', async () => {
    await bob.click('Details');
    await bob.click('Block');
    assert.equal(bob.asked, 'Block this contact? You keep the conversation.');
    for (const p of [bob, tablet]) {
      await listed(p, 'Ann (former contact)').waitFor();
      await p.page.reload();
      await p.go(toAnn);
      await p.page.getByText('You have blocked this contact.').waitFor();
      await p.page.getByRole('img', { name: history[1] }).waitFor();
      assert.deepEqual((await said(p)).slice(0, -2), history);
    }
    await auditPage(bob, 'a blocked contact');
    await phone.say('send me money');
    await phone.sees('send me money', 'not delivered');
    await bob.say('is that you?');
    await bob.page.getByText('Unblock them before you write.').waitFor();
    assert.equal(await row(bob, /send me money|is that you/).count(), 0);
  });

  test('the victim saves the old recovery key, takes a new identity, and can still read the old chat', async () => {
    await phone.click('Details');
    await phone.click('Remove');
    await phone.page.waitForURL(/#\/chats$/);
    await until(async () => (await records(phone, 'deletion')).length === 0);
    execFileSync(relay.program, ['admin', 'ban', phone.key, '--admin', socket]);
    laptop.connected = () => laptop.page.getByText('has banned you').first().waitFor();
    await laptop.open();
    const oldKey = await recoveryKeyOf(laptop);
    await fresh.open();
    await fresh.add(bob, 'Bob');
    await fresh.say('my new key');
    const newKey = await recoveryKeyOf(fresh);
    await restore(laptop, newKey);
    await listed(laptop, 'my new key').waitFor();

    await bob.go(`chats/${fresh.key}`);
    await bob.say('welcome back');
    await listed(laptop, 'welcome back').waitFor();

    await restore(laptop, oldKey);
    await laptop.go(toBob);
    await laptop.page.getByRole('img', { name: history[1] }).waitFor();
    assert.deepEqual((await said(laptop)).slice(0, 3), history);
    await restore(laptop, newKey);
    await listed(laptop, 'welcome back').waitFor();
  });

  test('unblocking makes a contact again, under its name', async () => {
    await tablet.click('Unblock');
    for (const p of [bob, tablet]) {
      await p.go(toAnn);
      await p.page.getByRole('heading', { name: 'Ann', exact: true }).waitFor();
      await p.sees(history[0]);
    }
  });
});
