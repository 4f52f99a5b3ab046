// The SDK as front ends use it, in a real Chromium.

import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { after, before, describe, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import { browser, buildSotto, launch, Relay } from './kit.mjs';

const resolveDir = fileURLToPath(new URL('../../sdk/js/src', import.meta.url));

let chromium, relay, sdk;

async function bundle(contents) {
  return (await build({ stdin: { contents, resolveDir }, bundle: true, write: false })).outputFiles[0].text;
}

/** Opens a tab with a connected `window.client`. Its function `listen` collects the texts of letters in `texts`. */
async function openTab(context) {
  const page = await context.newPage();
  await page.goto(`${relay.url}demo/licenses.txt`);
  await page.evaluate(sdk);
  await page.evaluate(async () => {
    const storage = new sotto.IndexedDBStorage();
    const identity = await sotto.loadOrCreateIdentity(storage);
    window.client = new sotto.Client({ url: `ws://${location.host}/brep`, storage, identity });
    window.texts = [];
    window.listen = () => void (window.stopListening = client.on('message', (letter) => texts.push(letter.text)));
    await client.connect();
  });
  return page;
}

async function newProfile(t) {
  const context = await chromium.newContext();
  t.after(() => context.close());
  return context;
}

/** Returns a tab of another person, which listens. */
async function openPeer(t) {
  const page = await openTab(await newProfile(t));
  await page.evaluate(() => listen());
  return { page, key: await page.evaluate(() => client.key) };
}

describe('in Chromium', { skip: !existsSync(browser) }, () => {
  before(async () => {
    sdk = await bundle("import * as sotto from './index.js'; window.sotto = sotto;");
    relay = new Relay(buildSotto());
    [chromium] = await Promise.all([launch(), relay.start()]);
  });

  after(async () => {
    await chromium?.close();
    await relay?.stop();
  });

  test('with a full storage, only the letters whose send succeeds arrive, and errors name the cause', async (t) => {
    const peer = await openPeer(t);
    const context = await newProfile(t);
    const cdp = await context.newCDPSession(await context.newPage());
    await cdp.send('Storage.overrideQuotaForOrigin', { origin: new URL(relay.url).origin, quotaSize: 1 << 20 });
    const page = await openTab(context);
    await page.evaluate((to) => client.send(to, 'first', { until: 'read' }), peer.key);
    const { sent, messages } = await page.evaluate(async (to) => {
      const result = { sent: [], messages: [] };
      client.on('error', (err) => result.messages.push(err.message));
      const attempt = (text) => client.send(to, text, { signal: AbortSignal.timeout(10_000) })
        .then(() => result.sent.push(text), (err) => result.messages.push(err.message));
      const storage = new sotto.IndexedDBStorage();
      const filler = crypto.getRandomValues(new Uint8Array(60_000));
      for (let n = 0; n < 100 && (await storage.set(`filler ${n}`, filler).then(() => true, () => false)); n++);
      const padding = [...filler].join();
      await attempt(`online ${padding}`);
      client.disconnect();
      await attempt(`offline ${padding}`);
      await client.connect();
      await client.send(to, 'last', { ephemeral: true });
      return result;
    }, peer.key);
    await peer.page.waitForFunction(() => texts.includes('last'));
    const wordsOf = (list) => list.map((text) => text.split(' ')[0]);
    assert.deepEqual(wordsOf(await peer.page.evaluate(() => texts)), ['first', ...wordsOf(sent), 'last']);
    assert.ok(messages.length >= 2);
    for (const message of messages) assert.match(message, /the browser's storage is full/);
  });
});
