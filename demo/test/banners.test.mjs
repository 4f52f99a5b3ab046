// One banner at a time, whatever its kind.

import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { test } from 'node:test';
import { auditPage, browser, buildSotto, launch, loadSDK, Person, programAt, Relay } from './kit.mjs';

const options = { skip: !existsSync(browser) && `there is no ${browser}` };

/** Runs in the page, whose clock is ahead and which has not asked to keep its data. */
function causeBanners() {
  const { now } = Date;
  globalThis.skew = 8 * 60_000;
  Date.now = () => now() + globalThis.skew;
  // oxlint-disable-next-line no-extend-native -- the SDK recognizes Firefox by this property
  Error.prototype.fileName = ''; // as in Firefox, which alone asks the user
  navigator.storage.persisted = async () => false;
  navigator.permissions.query = async () => ({ state: 'prompt' });
}

test('banners take turns by urgency, and each goes with its cause', options, async (t) => {
  const relay = new Relay(buildSotto());
  const [chromium, sdk] = await Promise.all([launch(), loadSDK(), relay.start()]);
  t.after(() => chromium.close().then(() => relay.stop()));
  const phone = { viewport: { width: 390, height: 760 } };
  const ann = await Person.come(chromium, relay, phone, (context) => context.addInitScript(causeBanners));
  const banners = ann.page.locator('[data-banner], #alerts > *, .banner').filter({ visible: true });
  const showsOnly = async (text) => {
    await banners.filter({ hasText: text }).waitFor();
    assert.equal(await banners.count(), 1, String(text));
    await auditPage(ann, String(text));
  };

  const [friend, stranger] = [await programAt(t, sdk, relay), await programAt(t, sdk, relay)];
  await ann.add(friend, 'Ben');
  await stranger.send(ann.key, 'hello');
  await ann.go(`chats/${stranger.key}`);
  await ann.sees('hello');
  await relay.stop();
  await ann.page.locator('#link[data-link="offline"]').waitFor();
  try {
    await showsOnly('clock seems wrong');
    assert.equal(await ann.page.getByText('8 minutes ahead').isVisible(), false);
    await ann.unfold('8 minutes ahead');

    await ann.page.evaluate(() => {
      globalThis.skew = 0;
      dispatchEvent(new Event('focus'));
    });
    await showsOnly('Block');
    await ann.go(`chats/${friend.key}`);
    await showsOnly('No connection');
  } finally {
    await relay.start();
  }
  await showsOnly('Keep my data');
  await ann.click('No thanks');
  await banners.waitFor({ state: 'hidden' });
  assert.deepEqual(ann.faults, []);
});
