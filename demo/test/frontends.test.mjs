// The SDK as front ends use it, in a real Chromium.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { createServer } from 'node:http';
import { after, before, describe, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import { browser, buildSotto, launch, Relay } from './kit.mjs';

const pathOf = (relative) => fileURLToPath(new URL(relative, import.meta.url));

let chromium, relay, sdk;

async function bundle(options) {
  const nodePaths = [pathOf('../../sdk/js/node_modules')];
  return (await build({ bundle: true, write: false, nodePaths, ...options })).outputFiles[0].text;
}

/** Opens a tab with a connected `window.client`. `listen` collects the texts of letters in `texts`. */
async function openTab(context) {
  const page = await context.newPage();
  await page.goto(`${relay.url}demo/licenses.txt`);
  await page.evaluate(sdk);
  await page.evaluate(startClient, relayURL());
  return page;
}

/** Runs in a page or a worker. */
async function startClient(url) {
  const storage = new sotto.IndexedDBStorage();
  const identity = await sotto.loadOrCreateIdentity(storage);
  self.client = new sotto.Client({ url, storage, identity, acceptGroup: () => true });
  self.texts = [];
  self.listen = () => void client.on('message', (letter) => texts.push(letter.text));
  await client.connect();
}

const relayURL = () => `ws://${new URL(relay.url).host}/brep`;
const keyOf = (page) => page.evaluate(() => client.key);

async function expectTexts(page, expected) {
  await page.waitForFunction((count) => texts.length >= count, expected.length);
  assert.deepEqual(await page.evaluate(() => texts), expected);
}

/** Has a tab queue letters while it is offline. */
function queueOffline(page, to, texts) {
  return page.evaluate(async (letters) => {
    await client.send(letters.to, 'first', { until: 'read' });
    client.disconnect();
    for (const text of letters.texts) await client.send(letters.to, text, { until: 'queued' });
  }, { to, texts });
}

/** Serves some files by their paths, and returns the URL of the root. */
async function serve(t, files) {
  const server = createServer(({ url }, response) => {
    const [path] = url.split('?');
    response.writeHead(path in files ? 200 : 404, { 'content-type': path.endsWith('.js') ? 'text/javascript' : 'text/html' });
    response.end(files[path]);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close());
  return `http://127.0.0.1:${server.address().port}/`;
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
  return { page, key: await keyOf(page) };
}

describe('in Chromium', { skip: !existsSync(browser), concurrency: 3 }, () => {
  before(async () => {
    const contents = "import * as a from './index.js'; import * as b from './chat/index.js'; self.sotto = { ...a, ...b };";
    sdk = await bundle({ stdin: { contents, resolveDir: pathOf('../../sdk/js/src') } });
    relay = new Relay(buildSotto());
    [chromium] = await Promise.all([launch(), relay.start()]);
  });

  after(async () => {
    await chromium?.close();
    await relay?.stop();
  });

  const obstacles = {
    'has no listener': () => undefined,
    'has called disconnect': () => {
      listen();
      client.disconnect();
    },
  };

  for (const [name, obstacle] of Object.entries(obstacles)) {
    test(`the tab that listens gets the letters if the first one ${name}`, async (t) => {
      const [peer, context] = await Promise.all([openPeer(t), newProfile(t)]);
      const first = await openTab(context);
      await first.evaluate(obstacle);
      await peer.page.evaluate((to) => Promise.all(['one', 'two'].map((text) => client.send(to, text))), await keyOf(first));
      const idle = await openTab(context);
      await idle.evaluate(() => client.disconnect());
      const second = await openTab(context);
      await second.evaluate(() => listen());
      await expectTexts(second, ['one', 'two']);
      assert.deepEqual(await Promise.all([first, idle].map((page) => page.evaluate(() => client.secondary))), [true, true]);

      await first.evaluate(() => (listen(), client.connect()));
      await Promise.all([idle.close(), second.close()]);
      await peer.page.evaluate((to) => client.send(to, 'three'), await keyOf(first));
      await first.waitForFunction(() => texts.includes('three'));
      assert.deepEqual([...new Set(await first.evaluate(() => texts))], ['three']);
    });
  }

  test('a tab gets the letters although a service worker has connected first', async (t) => {
    const [peer, context] = await Promise.all([openPeer(t), newProfile(t)]);
    const script = `${sdk}\naddEventListener('install', (event) => event.waitUntil((${startClient})('${relayURL()}')));`;
    const origin = await serve(t, { '/': '<!doctype html>', '/worker.js': script });
    const page = await context.newPage();
    await page.goto(origin);
    await page.evaluate(() => navigator.serviceWorker.register('worker.js').then(() => navigator.serviceWorker.ready));
    await page.evaluate(sdk);
    await page.evaluate(startClient, relayURL());
    assert.equal(await page.evaluate(() => (listen(), client.secondary)), true);
    await peer.page.evaluate((to) => client.send(to, 'one'), await keyOf(page));
    await page.waitForFunction(() => texts.length > 0, undefined, { timeout: 15_000 }); // before the browser ends the worker
  });

  test('without any listener, the role goes only to a tab that is connected, and groups arrive there', async (t) => {
    const [peer, context] = await Promise.all([openPeer(t), newProfile(t)]);
    const first = await openTab(context);
    const second = await openTab(context);
    await second.waitForTimeout(4500); // longer than a tab takes to give up the primary role
    assert.equal(await first.evaluate(() => client.secondary), false);
    await first.evaluate(() => client.disconnect());
    await peer.page.evaluate(async (to) => client.invite(await client.createGroup(), to), await keyOf(second));
    await second.waitForFunction(() => client.groups.length === 1);
  });

  test("the primary tab sends a closed tab's letters, in their order", async (t) => {
    const [peer, context] = await Promise.all([openPeer(t), newProfile(t)]);
    await openTab(context);
    const second = await openTab(context);
    const texts = Array.from({ length: 12 }, (_, n) => `letter ${n}`);
    await queueOffline(second, peer.key, texts);
    await second.close();
    await expectTexts(peer.page, ['first', ...texts]);
  });

  test("flush waits for a closed tab's letters, also in a secondary tab", async (t) => {
    const [peer, context] = await Promise.all([openPeer(t), newProfile(t)]);
    const first = await openTab(context);
    const second = await openTab(context);
    const third = await openTab(context);
    await queueOffline(third, peer.key, ['one', 'two']);
    await Promise.all([first, second].map((page) => page.evaluate(() => client.disconnect())));
    await third.evaluate(() => client.close());
    await third.close();
    const flush = (page) => page.evaluate(() => client.flush(AbortSignal.timeout(300)).then(() => 'done', (err) => err.name));
    assert.deepEqual(await Promise.all([first, second].map(flush)), ['TimeoutError', 'TimeoutError']);
    await second.evaluate(() => client.connect().then(() => client.flush()));
    await context.close();
    await expectTexts(peer.page, ['first', 'one', 'two']);
  });

  for (const framework of ['react', 'vue']) {
    test(`an app in ${framework} uses letters, a room and a chat in two tabs`, async (t) => {
      const [peer, context] = await Promise.all([openPeer(t), newProfile(t)]);
      const group = await peer.page.evaluate(async () => {
        self.group = await client.createGroup();
        self.chat = await sotto.openChat(client, self.group);
        return self.group.name;
      });
      const origin = await serve(t, {
        '/': '<!doctype html><div></div><script type="module" src="app.js"></script>',
        '/blank': '<!doctype html>',
        '/app.js': await bundle({ entryPoints: [pathOf(`frontends/${framework}.mjs`)], format: 'esm' }),
      });
      const tabs = [await context.newPage(), await context.newPage()];
      await tabs[0].goto(`${origin}blank`);
      await tabs[0].evaluate(sdk);
      const key = await tabs[0].evaluate(async () => (await sotto.loadOrCreateIdentity(new sotto.IndexedDBStorage())).key);
      await peer.page.evaluate((member) => client.invite(self.group, member), key);

      const errors = [];
      for (const [n, tab] of tabs.entries()) {
        tab.on('pageerror', (err) => errors.push(err.message));
        await tab.goto(`${origin}?${new URLSearchParams({ relay: relayURL(), group, peer: peer.key })}`);
        await tab.evaluate((name) => (window.name = name), `tab ${n}`);
        await tab.locator('#room button:enabled').waitFor();
      }
      const shows = async (tab, id, expected) => {
        await tab.locator(`#${id} p`).nth(expected.length - 1).waitFor();
        assert.deepEqual(await tab.locator(`#${id} p`).allTextContents(), expected);
      };
      for (const [n, tab] of tabs.entries()) {
        for (const id of ['letter', 'room', 'chat']) await tab.click(`#${id} button`);
        await peer.page.waitForFunction((text) => texts.includes(text), `letter from tab ${n}`);
        await shows(tabs[1 - n], 'room', [`room from tab ${n}`]);
        await shows(tabs[1 - n], 'chat', ['chat from tab 0', 'chat from tab 1'].slice(0, n + 1));
      }
      await peer.page.evaluate((to) => client.send(to, 'one', { until: 'read' }), key);
      await shows(tabs[0], 'letter', ['one']);
      await tabs[0].close();
      await peer.page.evaluate((to) => client.send(to, 'two'), key);
      await shows(tabs[1], 'letter', ['two']);
      assert.deepEqual(errors, []);
    });
  }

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
