// Which names the page tells apart, and how it shows long ones.

import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { after, before, describe, test } from 'node:test';
import { browser, buildSotto, launch, loadSDK, Person, programAt, Relay } from './kit.mjs';

/** Runs in a page. It reports whether an element is truncated but still shows the first letter of its text. */
function keepsBeginning(element) {
  const first = new Range();
  first.setStart(element.firstChild, 0);
  first.setEnd(element.firstChild, 1);
  const [letter, box] = [first.getBoundingClientRect(), element.getBoundingClientRect()];
  return element.scrollWidth > element.clientWidth && letter.left >= box.left - 1 && letter.right <= box.right + 1;
}

describe('namesakes', { skip: !existsSync(browser) && `there is no ${browser}` }, () => {
  let chromium, relay, sdk;

  before(async () => {
    relay = new Relay(buildSotto());
    [chromium, sdk] = await Promise.all([launch(), loadSDK(), relay.start()]);
  });

  after(async () => {
    await chromium?.close();
    await relay?.stop();
  });

  async function come(t, options = {}) {
    const p = await Person.come(chromium, relay, options);
    t.after(() => p.context.close());
    return p;
  }

  test('members get a key beside their names only if the whole names look alike, in any script', async (t) => {
    const ann = await come(t);
    const path = await ann.createGroup('Family');
    const names = ['Александра Иванова', 'Александра Ивлева', 'Павел', '\u03a0авел'];
    for (const name of names) {
      const member = await programAt(t, sdk, relay);
      const joined = new Promise((resolve) => member.once('group', resolve));
      await ann.page.getByLabel('Pairing link or key').fill(member.key);
      await ann.click('Add');
      const chat = await sdk.openChat(member, await joined, { name });
      await (await chat.queue('hello')).stored;
    }
    await ann.go(path);
    await ann.sees('hello', names.at(-1));
    const authors = await ann.page.locator('.messages .who').allTextContents();
    assert.deepEqual(authors.map((text) => text.includes('…')), [false, false, true, true]);
  });

  test('a long name in Arabic keeps its beginning in the list and in the heading', async (t) => {
    const [ann, ali] = await Promise.all([come(t, { viewport: { width: 240, height: 600 } }), programAt(t, sdk, relay)]);
    const name = 'عبد الرحمن بن محمد بن خلدون الحضرمي';
    await ann.add(ali, name);
    assert.ok(await ann.page.getByRole('heading', { name }).evaluate(keepsBeginning), 'the heading');
    await ann.go('chats');
    assert.ok(await ann.page.locator('.contacts .name').evaluate(keepsBeginning), 'the list');
  });
});
