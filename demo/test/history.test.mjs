// A long chat between two, in the browser.

import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { test } from 'node:test';
import { enter } from './devicekit.mjs';
import { storeChat, waitForStored } from './historykit.mjs';
import { browser, buildSotto, launch, loadSDK, Person, programAt, Relay } from './kit.mjs';
import { Installation, releasesFrom } from './releasekit.mjs';

const count = process.env.TEST_FULL_SIZE ? 3000 : 1100;
const skip = !existsSync(browser) && `there is no ${browser}`;
const sdk = await loadSDK();

/** Scrolls up to the first message, and returns the first word of each. */
async function readFromStart({ page }) {
  await page.waitForFunction(() => {
    document.querySelector('.messages')?.scrollTo(0, 0);
    return document.querySelector('.messages .said')?.textContent.startsWith('<0>');
  }, undefined, { polling: 100, timeout: 300_000 });
  return (await page.locator('.messages .said').allTextContents()).map((text) => text.split(' ')[0]);
}

test('recovery brings a whole long chat, which is loaded as the user scrolls', { skip }, async (t) => {
  const relay = new Relay(buildSotto());
  const [chromium] = await Promise.all([launch(), relay.start()]);
  t.after(() => chromium.close().then(() => relay.stop()));
  const [old, fresh, mum] = await Promise.all([Person.come(chromium, relay), Person.come(chromium, relay), programAt(t, sdk, relay)]);
  await storeChat(old, mum.key, count);
  await mum.send(old.key, `<${count}>`);
  await waitForStored(old, count + 1);
  await old.page.reload();
  await old.go('me');
  await old.click('Show my recovery key');

  const recoveryKey = await old.page.locator('#recovery-key').textContent();
  await Promise.all([fresh.page.waitForEvent('load'), enter(fresh, recoveryKey)]);
  await waitForStored(fresh, count + 1);
  await fresh.page.reload();
  await fresh.go(`chats/${mum.key}`);
  await fresh.sees(`<${count}>`);
  assert.deepEqual(await readFromStart(fresh), Array.from({ length: count + 1 }, (_, n) => `<${n}>`));

  await fresh.choose(/^Delete( for me)?$/, '<0>');
  await waitForStored(old, count);
  assert.deepEqual([...old.faults, ...fresh.faults], []);
});

for (const release of releasesFrom('fa4b8bfe')) {
  test(`a long chat that the page of ${release} has stored in blocks opens whole`, { skip }, async (t) => {
    const chromium = await launch();
    t.after(() => chromium.close());
    const old = await Installation.start(t, chromium, release);
    const seed = crypto.getRandomValues(new Uint8Array(32));
    const ann = await old.person();
    const mum = await old.program({ identity: await old.sdk.Identity.fromSeed(seed.slice()) });
    const texts = Array.from({ length: 520 }, (_, n) => `<${n}>`); // two blocks and 120 recent entries
    const ids = await storeChat(ann, mum.key, texts.length - 1);
    await mum.send(ann.key, texts.at(-1));
    await waitForStored(ann, texts.length);
    await old.upgrade();
    await ann.open();
    await ann.go(`chats/${mum.key}`);

    // The first block is not loaded yet, so the page must find this message by the stored hashes.
    const mumNow = await programAt(t, sdk, old.relay, { identity: await sdk.Identity.fromSeed(seed) });
    await mumNow.send(ann.key, `[Deleted message: ${ids[1]}]`, { until: 'read' });
    assert.deepEqual(await readFromStart(ann), texts.toSpliced(1, 1));
    assert.deepEqual(ann.faults, []);
  });
}
