// The list of chats, and a chat on a phone. The tests continue one story.

import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { after, before, describe, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import { auditPage, browser, buildSotto, launch, loadSDK, Person, programAt, Relay } from './kit.mjs';

const phone = { viewport: { width: 390, height: 760 }, isMobile: true, hasTouch: true };

describe('the layout', { skip: !existsSync(browser) && `there is no ${browser}` }, () => {
  const cleanups = [];
  let chromium, relay, sdk, ann, page;
  let mum, eve; // programs: a contact and a stranger
  let chat, group, log; // the routes of Mum and of Eve's group, and the log of that

  before(async () => {
    relay = new Relay(buildSotto());
    [chromium, sdk] = await Promise.all([launch(), loadSDK(), relay.start()]);
    const suite = { after: (cleanup) => cleanups.push(cleanup) };
    [ann, mum, eve] = await Promise.all([
      Person.come(chromium, relay, phone), programAt(suite, sdk, relay), programAt(suite, sdk, relay),
    ]);
    page = ann.page;
    chat = `chats/${mum.key}`;
  });

  after(async () => {
    await Promise.all(cleanups.map((cleanup) => cleanup()));
    await chromium?.close();
    await relay?.stop();
  });

  const field = () => page.getByLabel('Message', { exact: true });
  const said = () => page.locator('.said').allTextContents();
  const titles = () => page.locator('.contacts .title').allTextContents();
  const post = (name, text) => log.append(JSON.stringify({ name, title: 'Mum', text }));
  const storedDrafts = () => page.evaluate(() =>
    Object.entries(localStorage).filter(([name]) => name.includes('draft')).map(([, text]) => text));

  /** Counts the messages that are wholly in sight, after the next two frames. */
  const countVisible = () => page.locator('.messages').evaluate(async (list) => {
    for (let i = 0; i < 2; i++) await new Promise(requestAnimationFrame);
    const { top, bottom } = list.getBoundingClientRect();
    const boxes = [...list.querySelectorAll('.bubble')].map((bubble) => bubble.getBoundingClientRect());
    return boxes.filter((box) => box.top >= top && box.bottom <= Math.min(bottom, innerHeight)).length;
  });

  /** Opens a tab of the page's origin in which `sotto` is the SDK. */
  async function openSDKTab(t) {
    const entry = fileURLToPath(new URL('../../sdk/js/src/index.ts', import.meta.url));
    const { outputFiles } = await build({ entryPoints: [entry], bundle: true, globalName: 'sotto', write: false });
    const tab = await ann.context.newPage();
    t.after(() => tab.close());
    await tab.goto(`${relay.url}healthz`);
    await tab.evaluate(`${outputFiles[0].text}; window.sotto = sotto; undefined`);
    return tab;
  }

  test('the empty list leads on, and a name is asked for before the first message', async () => {
    await ann.go('chats');
    const linking = page.getByRole('link', { name: 'I already use sotto on another device' });
    assert.equal(await linking.getAttribute('href'), '#/me/link');
    await page.getByRole('link', { name: 'Create a group' }).tap();
    await page.getByLabel('Group name').fill('Nameless');
    await page.getByLabel('Your name').fill(' ');
    await ann.click('Create');
    await page.getByRole('alert').getByText('Enter your name').waitFor();
    await page.getByRole('link', { name: 'Contact', exact: true }).tap();
    await page.getByLabel('Pairing link or key').fill(mum.key);
    await page.getByLabel('Name').fill('Mum');
    await ann.click('Add');
    await page.getByLabel('Your name').fill('Ann');
    assert.equal(await field().isVisible(), false);
    await auditPage(ann, 'the question for a name');
    await ann.click('Save');
    await page.locator('#say:focus').waitFor();
  });

  test('a stranger’s group is a request, and then in one list with the contacts, where it cannot pass for one', async () => {
    const [wanted, unwanted] = [await eve.createGroup(), await eve.createGroup()];
    log = await sdk.openLog(eve, wanted, 'chat');
    group = `groups/${wanted.name}`;
    await post('Eve', 'send money');
    for (const each of [wanted, unwanted]) await eve.invite(each, ann.key);
    await ann.go('chats');
    const requests = page.getByRole('list', { name: 'Requests' }).getByRole('listitem').filter({ hasText: eve.key.slice(0, 6) });
    await requests.nth(1).waitFor();
    assert.deepEqual([await titles(), await page.title()], [['Mum'], '(2) Chats · sotto']);
    await auditPage(ann, 'requests');
    await requests.first().getByRole('button', { name: 'Decline' }).tap();
    await requests.nth(1).waitFor({ state: 'detached' });
    await ann.click('Join');
    await ann.sees('send money');
    await page.getByRole('link', { name: 'Back to the list' }).tap();
    await page.getByRole('link', { name: /^Mum group/ }).waitFor();
    assert.deepEqual(await titles(), ['Mumgroup', 'Mum']);

    const untouched = await page.locator('.contacts .tag').elementHandle();
    await mum.send(ann.key, 'dinner?');
    await page.getByRole('link', { name: 'dinner?' }).waitFor();
    assert.deepEqual(await titles(), ['Mum', 'Mumgroup']);
    assert.ok(await untouched.evaluate((tag) => tag.isConnected), 'the row of the group was drawn again');
  });

  test('ten short messages are visible, and four above a keyboard', async () => {
    for (const [route, receive] of [[chat, (text) => mum.send(ann.key, text)], [group, (text) => post('Eve', text)]]) {
      await ann.go(route);
      for (let i = 0; i < 6; i++) { // in turns, so that none is grouped with another
        await ann.say(`question ${i}`);
        await ann.sees(`question ${i}`, /\d:\d\d/);
        await receive(`answer ${i}`);
        await ann.sees(`answer ${i}`);
      }
      const onScreen = await countVisible();
      await page.setViewportSize({ width: 390, height: 420 });
      const aboveKeyboard = await countVisible();
      await page.setViewportSize(phone.viewport);
      assert.ok(onScreen >= 10 && aboveKeyboard >= 4, `${route}: ${onScreen} and ${aboveKeyboard} are visible`);
      assert.equal(await page.getByRole('navigation').count(), 0);
    }
  });

  test('a message’s menu opens by touch and by keyboard, and deletes it', async () => {
    await ann.go(chat);
    await page.getByText('answer 5', { exact: true }).last().tap();
    await auditPage(ann, 'a menu');
    await page.getByRole('menuitem', { name: 'Delete for me' }).tap();
    await page.getByRole('log').getByText('answer 5').waitFor({ state: 'detached' });
    assert.match(ann.asked, /The other person keeps/);

    await page.getByRole('button', { name: 'Message options' }).last().press('Enter');
    await page.keyboard.press('Escape');
    for (const key of ['Enter', 'ArrowDown', 'Enter']) await page.keyboard.press(key);
    await page.getByRole('log').getByText('question 5').waitFor({ state: 'detached' });
    await page.locator('.messages:focus').waitFor();
  });

  test('the Enter that confirms an input method submits nothing', async () => {
    const isPrevented = (locator, how) => locator.evaluate((e, init) =>
      !e.dispatchEvent(new KeyboardEvent('keydown', { key: 'Enter', bubbles: true, cancelable: true, ...init })), how);
    const safari = { keyCode: 229 }; // after compositionend
    await field().fill('日本');
    for (const how of [{ isComposing: true }, safari]) await isPrevented(field(), how);
    assert.equal(await field().inputValue(), '日本');
    await isPrevented(field(), { keyCode: 13 });
    await ann.sees('日本');
    await ann.go('new/group');
    const title = page.getByLabel('Group name');
    assert.deepEqual([await isPrevented(title, safari), await isPrevented(title, { keyCode: 13 })], [true, false]);
  });

  test('each chat keeps its draft across a reload, until it is sent or the chat is removed', async () => {
    for (const [route, text] of [[chat, 'for Mum'], [group, 'for the group']]) {
      await ann.go(route);
      await field().fill(text);
    }
    await ann.go('chats');
    await page.reload();
    await page.getByRole('link', { name: 'Draft: for Mum' }).tap();
    assert.equal(await field().inputValue(), 'for Mum');
    await ann.click('Send');
    await ann.sees('for Mum');
    await ann.go(group);
    assert.deepEqual([await field().inputValue(), await storedDrafts()], ['for the group', ['for the group']]);
    await ann.choose('Leave');
    await page.waitForURL(/#\/groups$/);
    assert.deepEqual([await titles(), await storedDrafts()], [['Mum'], []]);
  });

  test('a long chat draws its latest messages, earlier ones on scrolling, and all that are unread', async (t) => {
    const texts = Array.from({ length: 1000 }, (_, i) => `<${i}>`);
    const tab = await openSDKTab(t);
    const openWith = async (unread) => {
      await page.goto('about:blank');
      await tab.evaluate(async ([self, key, all, count]) => {
        const storage = new sotto.IndexedDBStorage();
        const talk = all.map((text, at) => ({ id: `${key}/${at}`, mine: false, at, kind: 'text', text, progress: 'received' }));
        await storage.delete(`demo/blocklist/${self}/${key}`);
        await storage.set(`demo/talk/${self}/${key}`, talk);
        await storage.set(`demo/contact/${self}/${key}`, { key, name: 'Mum', known: true, unread: count, last: 999 });
      }, [ann.key, mum.key, texts, unread]);
      await page.goto(`${relay.url}demo/#/${chat}`);
      await ann.connected();
      await ann.sees('<999>');
    };
    await openWith(0);
    assert.deepEqual(await said(), texts.slice(950));
    const top = await page.locator('.messages').evaluate((list) => {
      list.scrollTop = 0;
      return list.querySelector('.said').getBoundingClientRect().y;
    });
    await ann.sees('<850>');
    assert.ok(Math.abs((await page.getByText('<950>').boundingBox()).y - top) < 2, 'the view has jumped');

    await openWith(350);
    assert.equal(await page.locator('.divider + li .said').textContent(), '<650>');
    assert.deepEqual((await said()).slice(-350), texts.slice(650));
    await page.getByRole('button', { name: /Jump to the end \(3\d\d unread/ }).tap();
    await page.waitForFunction(() => document.title === 'Chats · sotto');
  });

  test('a chat says why the connection has ended', async (t) => {
    await ann.connected();
    const tab = await openSDKTab(t);
    await tab.evaluate(async (url) => {
      const identity = await sotto.loadOrCreateIdentity(new sotto.IndexedDBStorage());
      await new sotto.Client({ url, identity, secondary: false }).connect();
    }, relay.url);
    const reason = page.getByText('You have opened sotto somewhere else.');
    await reason.waitFor();
    assert.ok((await page.locator('#connection').boundingBox()).height > 20, 'it is only for screen readers');
    await auditPage(ann, 'an ended connection');
  });

  test('a page that is still loading does not blame the browser', async (t) => {
    const slow = await chromium.newPage();
    t.after(() => slow.close());
    await slow.route('**/app.js', () => undefined); // it is never answered
    await slow.goto(relay.url, { waitUntil: 'commit' });
    await slow.waitForFunction(() => document.getAnimations().length > 0);
    await slow.evaluate(() => document.getAnimations().forEach((animation) => animation.finish()));
    const shown = await slow.locator('main').innerText();
    assert.match(shown, /check your connection/);
    assert.doesNotMatch(shown, /Chrome/);
  });

  test('the page had no fault', () => {
    assert.deepEqual(ann.faults, []);
  });
});
