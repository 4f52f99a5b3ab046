// The SDK's Yjs provider in Chromium, at the relay's default limits.

import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import { browser, buildSotto, launch, Relay } from './kit.mjs';

const seed = Number(process.env.TEST_SEED ?? 1);

const application = `
import * as Y from 'yjs';
import { Client, IndexedDBStorage, loadOrCreateIdentity } from './src/index.ts';
import { SottoProvider } from './src/yjs/index.ts';

const storage = new IndexedDBStorage();
const client = new Client({ url: location.origin, identity: await loadOrCreateIdentity(storage), storage, acceptGroup: () => true });
const doc = new Y.Doc();
const app = { client, text: doc.getText(), errors: [] };
client.on('error', (err) => app.errors.push(err.message));
app.open = (group) => (app.provider ??= new SottoProvider(client, group, 'notes', doc));
client.on('group', app.open);
await client.connect();
window.app = app;
`;

/** Makes single edits, a few in each task. Every tenth deletes. */
async function edit([count, state]) {
  const pick = (n) => Math.floor(((state = (Math.imul(state, 1664525) + 1013904223) >>> 0) / 2 ** 32) * n);
  const { text } = window.app;
  for (let i = 0; i < count; i++) {
    const at = 8 * pick(text.length / 8);
    if (i % 10 === 9) text.delete(at, 8);
    else text.insert(at, `secret${pick(10)} `);
    if (i % 4 === 0) await new Promise((resolve) => setTimeout(resolve, 4));
  }
}

/** Starts a relay and a browser. `come` opens the application in a new profile, or in a new tab of one. */
async function start(t) {
  const resolveDir = fileURLToPath(new URL('../../sdk/js', import.meta.url));
  const { outputFiles } = await build({ stdin: { contents: application, resolveDir }, bundle: true, format: 'esm', write: false });
  const relay = new Relay(buildSotto());
  await relay.start();
  t.after(() => relay.stop());
  const chromium = await launch();
  t.after(() => chromium.close());
  const come = async (profile) => {
    const page = await (profile ?? (await chromium.newContext())).newPage();
    page.setDefaultTimeout(90_000);
    await page.goto(`${relay.url}healthz`);
    await page.addScriptTag({ type: 'module', content: outputFiles[0].text });
    await page.waitForFunction(() => window.app);
    return page;
  };
  return { relay, come };
}

test('the last edits in a tab that is closed or reloaded offline are sent by the next', { skip: !existsSync(browser) }, async (t) => {
  const { come } = await start(t);
  let page = await come();
  const profile = page.context();
  await page.evaluate(async () => void window.app.open(await window.app.client.createGroup()));
  await page.waitForFunction(() => window.app.provider.synced);
  let want = '';
  for (const leave of ['close', 'reload', 'close', 'reload']) {
    await page.evaluate(async (how) => {
      const { client, text } = window.app;
      client.disconnect();
      for (const letter of 'typing ') await new Promise((resolve) => setTimeout(resolve, 0, text.insert(text.length, letter)));
      text.insert(text.length, how);
      if (how === 'reload') location.reload();
    }, leave).catch((err) => {
      if (leave !== 'reload' || !/context was destroyed/.test(err.message)) throw err; // the reload can overtake the result
    });
    await (leave === 'close' ? page.close() : page.waitForFunction(() => !window.app));
    want += `typing ${leave}`;
    page = await come(profile);
    await page.evaluate(() => window.app.open(window.app.client.groups[0]).flush());
    assert.deepEqual(await page.evaluate(() => [window.app.text.toString(), window.app.errors]), [want, []]);
  }
});

test('three profiles make 10,000 edits, offline in turns and across a restart, and a fourth gets the document', { skip: !existsSync(browser) }, async (t) => {
  t.diagnostic(`TEST_SEED=${seed}`);
  const { relay, come } = await start(t);
  const pages = [await come(), await come(), await come()];
  const invite = async (page) => {
    await pages[0].evaluate((key) => window.app.client.invite(window.app.client.groups[0], key), await page.evaluate(() => window.app.client.key));
    await page.waitForFunction(() => window.app.provider?.synced);
  };
  await pages[0].evaluate(async () => void window.app.open(await window.app.client.createGroup()));
  for (const page of pages.slice(1)) await invite(page);

  for (const [round, away] of pages.entries()) {
    await away.evaluate(() => window.app.client.disconnect());
    const editing = pages.map((page, i) => page.evaluate(edit, [1112, seed * 9 + round * 3 + i]));
    if (round === 1) {
      await relay.stop();
      await relay.start();
    }
    await Promise.all(editing);
    await away.evaluate(() => window.app.client.connect());
  }
  for (const page of pages) await page.evaluate(() => window.app.provider.flush());
  const fourth = await come();
  await invite(fourth);

  const want = await fourth.evaluate(() => window.app.text.toString());
  assert.ok(want.length >= 9 * (1001 - 111) * 8, `${want.length} characters`); // concurrent deletions may overlap
  for (const page of pages) {
    await page.waitForFunction((text) => window.app.text.toString() === text, want);
    assert.deepEqual(await page.evaluate(() => window.app.errors), []);
  }
  // Temporary files are left out, because the running relay renames them.
  const files = readdirSync(relay.data, { recursive: true, withFileTypes: true }).filter((f) => f.isFile() && !f.name.endsWith('.tmp')).map((f) => readFileSync(join(f.parentPath, f.name)));
  assert.ok(Buffer.concat(files).length > want.length);
  assert.doesNotMatch(Buffer.concat(files).toString('latin1'), /secret\d/);
});
