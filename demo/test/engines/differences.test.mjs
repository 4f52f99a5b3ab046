// What browsers do differently from each other: cryptography, temporary copies of downloads, and persistent storage.

import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { after, before, describe, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { runInThisContext } from 'node:vm';
import { build } from 'esbuild';
import { buildSotto, launch, Relay } from '../kit.mjs';
import { commandLine, engines, openFirefox, until } from './kit.mjs';

const contents = `
  export * from './src/index.ts';
  export * from './src/files/index.ts';
  export { Book } from '../../demo/src/direct/book.ts';
  export { runPrimitives } from './test/enginechecks.ts';`;

const seed = process.env.SEED ?? randomUUID();
let relay, sdk;

before(async () => {
  const stdin = { contents, resolveDir: fileURLToPath(new URL('../../../sdk/js', import.meta.url)) };
  sdk = (await build({ stdin, bundle: true, globalName: 'sotto', write: false })).outputFiles[0].text;
  relay = new Relay(buildSotto(), ['--file-links']);
  await relay.start();
});

after(() => relay?.stop());

async function open(t, start, options) {
  const browser = await start(options);
  t.after(() => browser.close());
  return browser;
}

/** Loads a page of the relay's origin in which `sotto` is the SDK, and `client` is connected with a stored identity. */
async function load(browser) {
  await browser.goto(`${relay.url}healthz`);
  // Firefox runs WebDriver's scripts with classes of their own, of which a stored Uint8Array is no instance.
  await browser.evaluate((code) => void window.eval(code), `${sdk}; window.sotto = sotto;`);
  return browser.evaluate(async (url) => {
    const storage = new sotto.IndexedDBStorage();
    window.letters = [];
    window.client = new sotto.Client({ url, storage, identity: await sotto.loadOrCreateIdentity(storage) });
    client.on('message', (letter) => void letters.push(letter.text));
    await client.connect();
    return client.key;
  }, relay.url);
}

/** Runs in a page, and counts the temporary copies of downloads. */
async function countCopies() {
  const databases = (await indexedDB.databases()).filter(({ name }) => name.startsWith('sotto-download-'));
  const folder = await navigator.storage?.getDirectory().then((root) => root.getDirectoryHandle('sotto-downloads')).catch(() => null);
  return databases.length + (await Array.fromAsync(folder?.keys() ?? [])).length;
}

/** Runs in a page. It stores a file that is too large for memory, and returns whether its Blob has the same bytes. */
async function storeAndFetch() {
  const content = new Uint8Array(19_000_001).map((_, i) => i % 251);
  window.ref = await sotto.putFile(client, content);
  const fetched = new Uint8Array(await (await (await sotto.openFile(client, ref)).blob()).arrayBuffer());
  return fetched.length === content.length && fetched.every((byte, i) => byte === content[i]);
}

/** Runs in a page. It aborts a download after some parts were written, and returns the name of the error. */
async function abortFetch() {
  const stop = new AbortController();
  const file = await sotto.openFile(client, ref, { signal: stop.signal, onProgress: (done) => done > 5e6 && stop.abort() });
  return file.blob().catch((err) => err.name);
}

for (const [name, start] of Object.entries(engines)) {
  describe(name, () => {
    test(`the primitives agree with Node's (SEED=${seed})`, async (t) => {
      const browser = await open(t, start);
      await load(browser);
      const expected = await runInThisContext(`(() => { ${sdk}; return sotto; })()`).runPrimitives(seed, 150);
      assert.deepEqual(await browser.evaluate((text) => sotto.runPrimitives(text, 150), seed), expected);
    });

    test('a stored, non-extractable identity exchanges long letters with Go', async (t) => {
      const [browser, stranger, text] = [await open(t, start), commandLine(relay), 'long '.repeat(20_000).trim()];
      const key = await load(browser);
      await browser.goto('about:blank');
      await stranger('send', key, '-m', text);
      assert.equal(await load(browser), key);
      await browser.waitFor((wanted) => letters.includes(wanted), text);
      const [strangerKey] = /[0-9a-f]{64}/.exec(await stranger('id'));
      await browser.evaluate((to, body) => client.send(to, body, { until: 'stored' }).then(() => null), strangerKey, text);
      assert.ok((await stranger('recv')).includes(text));
    });

    test('a large Blob is on the disk until its download fails or its page has closed', async (t) => {
      const browser = await open(t, start);
      await load(browser);
      assert.ok(await browser.evaluate(storeAndFetch));
      assert.equal(await browser.evaluate(abortFetch), 'AbortError');
      assert.equal(await browser.evaluate(countCopies), 1);
      await browser.closePage();
      await until('the copy to be removed', async () => {
        await load(browser);
        return (await browser.evaluate(countCopies)) === 0;
      });
    });

    test('a stored photo stays readable when its message moves into a block', async (t) => {
      const browser = await open(t, start);
      const entry = { id: 'ann/photo', mine: false, at: 1, kind: 'file', text: 'photo.png', progress: 'done' };
      const visit = async (action) => {
        await load(browser);
        await browser.evaluate(async () => {
          window.book = new sotto.Book(new sotto.IndexedDBStorage(), 'me', () => {});
          await book.loadContacts();
          await book.loadTalks();
        });
        return browser.evaluate(action, entry);
      };
      await visit(async (photo) => {
        await book.add('ann', 'Ann');
        await book.putFile('ann', photo, new Blob(['picture']));
      });
      const afterMoving = await visit(async (photo) => {
        await Promise.all(Array.from({ length: 300 }, (_, n) => book.put('ann', { ...photo, id: `${n}`, kind: 'text', at: 2 })));
        await book.seen('ann');
        return book.files.get(photo.id).text();
      });
      const afterReload = await visit(async (photo) => {
        const wasLoaded = book.files.has(photo.id);
        await book.find('ann', photo.id);
        return [wasLoaded, await book.files.get(photo.id).text()];
      });
      assert.deepEqual([afterMoving, afterReload], ['picture', [false, 'picture']]);
    });

    test('a private window gets a large Blob too', async (t) => {
      const browser = await open(t, start, { isPrivate: true });
      await load(browser);
      assert.ok(await browser.evaluate(storeAndFetch));
    });
  });
}

test('Firefox asks about storage only after the demo has explained why', async (t) => {
  const firefox = await open(t, openFirefox);
  const isAsking = () => firefox.evaluateInChrome(() => PopupNotifications.getNotification('persistent-storage') !== null);
  await firefox.goto(`${relay.url}demo/`);
  await firefox.connected();
  await firefox.go('me');
  await firefox.sees('You can ask it to keep them');
  assert.equal(await isAsking(), false);
  assert.ok(await firefox.evaluate(() => document.querySelector('#persistence-offer') === null));

  const owner = commandLine(relay);
  await owner('group', 'create', 'team');
  const [link] = /http\S+/.exec(await owner('group', 'invite', 'team'));
  await firefox.join(link, 'Ann');
  await until('the owner to admit Ann', async () => {
    await owner('recv');
    return firefox.evaluate(() => document.querySelector('#persistence-offer') !== null);
  });
  assert.equal(await isAsking(), false);
  await firefox.click('Keep my data');
  await until('the question', isAsking);
  await firefox.evaluateInChrome(() => void PopupNotifications.getNotification('persistent-storage').mainAction.callback({}));
  await firefox.sees('The browser has agreed');
});

test('both pages name the oldest browsers to one without Ed25519, and to one that cannot read the script', async (t) => {
  const chromium = await launch();
  t.after(() => chromium.close());
  const [link] = /http\S+/.exec(await commandLine(relay)('share', '--link', fileURLToPath(import.meta.url)));
  const oldest = 'Chrome 137, Edge 137, Firefox 130, Safari 17.4, iOS 17.4, or a later version';
  await Promise.all([`${relay.url}demo/`, link].map(async (url) => {
    const [lacking, ancient] = [await chromium.newPage(), await chromium.newPage()];
    await lacking.addInitScript(() => {
      SubtleCrypto.prototype.importKey = () => Promise.reject(new DOMException('Unrecognized name', 'NotSupportedError'));
    });
    await lacking.goto(url);
    await lacking.locator('main').getByText(`This browser lacks Ed25519 in WebCrypto; use ${oldest}`).waitFor();
    await ancient.route('**/app.js', (route) => route.fulfill({ contentType: 'text/javascript', body: 'unknown syntax' }));
    await ancient.route('**/app.css', async (route) => { // nor does it know what the style sheet asks about
      const response = await route.fetch();
      await route.fulfill({ response, body: (await response.text()).replace('1lh', '1unknown') });
    });
    await ancient.goto(url);
    await ancient.getByText(`It needs ${oldest}`).waitFor();
  }));
});
