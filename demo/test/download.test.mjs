// Stored files in Chromium: the SDK's /files, and the download page.

import assert from 'node:assert/strict';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { crc32 } from 'node:zlib';
import { build } from 'esbuild';
import { auditPage, browser, buildSotto, launch, Relay, scratch } from './kit.mjs';

const token = 's3cret-0123456789abcdef';
const content = (size) => Buffer.alloc(size, Uint8Array.from({ length: 251 }, (_, i) => i));
let chromium, relay, sdk, uploader;

/** Opens a page in which `client` is connected, and `sotto` is the SDK. */
async function connect(at) {
  const page = await chromium.newPage();
  await page.goto(`${at.url}healthz`);
  await page.evaluate(`${sdk}; window.sotto = sotto; 0`);
  await page.evaluate(async (options) => {
    window.client = new sotto.Client({ ...options, identity: await sotto.Identity.generate() });
    await client.connect();
  }, { url: at.url, token });
  return page;
}

/** Stores content(size), and returns its reference. */
function put(size, { once = false, link = false, name = 'report.pdf', type = 'text/html' } = {}, page = uploader) {
  return page.evaluate(async (o) => {
    const ref = await sotto.putFile(client, new File([new Uint8Array(o.size).map((_, i) => i % 251)], o.name, { type: o.type }), { link: o.link });
    return o.once ? ref.toStringWithToken() : String(ref);
  }, { size, once, link, name, type });
}

const exists = (ref) => uploader.evaluate((text) => sotto.openFile(client, text).then(() => true, (err) => err.code !== 'not-found'), ref);

/** Returns a reference that has a valid checksum after a change. */
function changed(ref, change) {
  const b = Buffer.from(ref, 'base64url');
  change(b);
  b.writeUInt32BE(crc32(b.subarray(0, -4)), b.length - 4);
  return b.toString('base64url');
}

/** Stands in for the dialog, which a test cannot operate, with a real file. Writes first await `window.onWrite`. */
function fakePicker() {
  window.showSaveFilePicker = async ({ suggestedName }) => (await navigator.storage.getDirectory()).getFileHandle(suggestedName, { create: true });
  const { createWritable } = FileSystemFileHandle.prototype;
  FileSystemFileHandle.prototype.createWritable = async function () {
    const file = (await createWritable.call(this)).getWriter();
    return new WritableStream({
      write: async (part) => Promise.try(() => window.onWrite?.()).then(() => file.write(part), (err) => file.abort().then(() => Promise.reject(err))),
      close: () => file.close(),
      abort: () => file.abort(),
    });
  };
}

const noPicker = () => delete window.showSaveFilePicker;

/** Returns the files that were saved through fakePicker, with their content in base64. */
const picked = (page) => page.evaluate(async () => Promise.all((await Array.fromAsync((await navigator.storage.getDirectory()).values()))
  .map(async (handle) => [handle.name, new Uint8Array(await (await handle.getFile()).arrayBuffer()).toBase64()])));

/** Reloads the page so that every file is too large for memory, since a test has no time for 500 MB. */
async function lowerMemoryLimit(page) {
  await page.route('**/app.js', async (route) => {
    const response = await route.fetch();
    await route.fulfill({ response, body: (await response.text()).replace('=5e8', '=0') });
  });
  await page.reload();
}

async function visit(t, ref, prepare, at = relay) {
  const page = await chromium.newPage({ viewport: { width: 390, height: 700 } });
  const faults = [];
  page.on('pageerror', (err) => faults.push(err.message));
  page.on('console', (m) => m.type() === 'error' && !/WebSocket connection|status of 40[04]/.test(m.text()) && faults.push(m.text()));
  t.after(() => page.close().then(() => assert.deepEqual(faults, [])));
  await page.addInitScript(prepare);
  await page.goto(`${at.url}file#${ref}`);
  return page;
}

const click = (page, name) => page.getByRole('button', { name }).click();
const sees = (page, text) => page.getByText(text).waitFor();

describe('stored files', { skip: !existsSync(browser), timeout: 300_000 }, () => {
  before(async () => {
    relay = new Relay(buildSotto(), ['--file-links']);
    const contents = "export * from './index.ts'; export * from './files/index.ts';";
    const stdin = { contents, resolveDir: fileURLToPath(new URL('../../sdk/js/src', import.meta.url)) };
    sdk = (await build({ stdin, bundle: true, globalName: 'sotto', write: false })).outputFiles[0].text;
    [chromium] = await Promise.all([launch(), relay.start()]);
    uploader = await connect(relay);
  });

  after(async () => {
    await chromium?.close();
    await relay?.stop();
  });

  test('a photo is stored from a stream, and shown from its Blob', async () => {
    assert.equal(await uploader.evaluate(async () => {
      const canvas = new OffscreenCanvas(33, 20);
      canvas.getContext('2d');
      const ref = await sotto.putFile(client, (await canvas.convertToBlob()).stream(), { type: 'image/png' });
      const img = new Image();
      img.src = URL.createObjectURL(await (await sotto.openFile(client, String(ref))).blob());
      return img.decode().then(() => img.naturalWidth);
    }), 33);
  });

  test('a hostile name stays text, the file is an attachment, and the user confirms before it is erased', async (t) => {
    const ref = await put(1_200_000, { once: true, name: `<img src=x>\u202e\u0007\u200b${' '.repeat(50)}${'W'.repeat(600)}.html` });
    const page = await visit(t, ref, `(${noPicker})(); { const url = URL.createObjectURL; URL.createObjectURL = (b) => url(window.blob = b); }`);
    await sees(page, /^1\.2 MB · available until/);
    await sees(page, 'This link is for one download');
    assert.match(await page.locator('h1').textContent(), /^<img src=x>_ W{150,255}\.html$/);
    await auditPage({ page }, 'an offer');
    const [download] = await Promise.all([page.waitForEvent('download'), click(page, 'Download')]);
    assert.ok(readFileSync(await download.path()).equals(content(1_200_000)));
    assert.equal(await page.evaluate(() => blob.type), 'application/octet-stream');
    assert.deepEqual(await page.evaluate(async () => [localStorage.length, await indexedDB.databases()]), [0, []]);
    assert.ok(await exists(ref));
    await click(page, 'I have the file');
    await sees(page, 'is erased from the relay. This link');
    await page.reload();
    await sees(page, 'may have been used');
  });

  test('without room for a copy, a chosen file is removed after a failure, and only a success uses the link up', async (t) => {
    const ref = await put(3_300_000, { once: true }); // it cannot be complete while the first write waits
    const page = await visit(t, ref, fakePicker);
    await lowerMemoryLimit(page);
    await click(page, 'Download');
    await sees(page, 'the browser empties an existing file at once');
    assert.deepEqual(await picked(page), []);
    await page.evaluate(() => void (window.onWrite = () => new Promise((resolve) => (window.proceed = resolve))));
    await click(page, 'Download');
    await page.waitForFunction(() => window.proceed !== undefined);
    await page.emulateMedia({ colorScheme: 'dark' });
    await auditPage({ page }, 'a download');
    await click(page, 'Cancel');
    await page.evaluate(() => {
      window.onWrite = () => Promise.reject(new DOMException('full', 'QuotaExceededError'));
      proceed();
    });
    await sees(page, 'was cancelled');
    assert.deepEqual(await picked(page), []);
    await click(page, 'Download');
    await sees(page, 'not enough room');
    assert.deepEqual([await picked(page), await exists(ref)], [[], true]);
    await page.evaluate(() => delete window.onWrite);
    await click(page, 'Download');
    await sees(page, 'is erased from the relay. This link');
    assert.deepEqual([await picked(page), await exists(ref)], [[['report.pdf', content(3_300_000).toString('base64')]], false]);
  });

  test('bad links are explained, and a file that fails its check is not saved', async (t) => {
    const [ref, erased] = [await put(300_000), await put(1, { once: true })];
    await uploader.evaluate((text) => sotto.eraseFile(client, text), erased);
    const page = await visit(t, changed(ref, (b) => b[81]++), fakePicker);
    await click(page, 'Download');
    await sees(page, 'damaged or was altered');
    assert.deepEqual(await picked(page), []);
    for (const [fragment, text] of [
      [ref.slice(0, 100), 'incomplete or damaged'],
      [`${changed(ref, (b) => b[33]++)}).`, 'may have been erased'],
      [changed(erased, (b) => b.writeBigUInt64BE(1_000_000_000n, 121)), 'This link expired on'],
      [changed(ref, (b) => b.write('58'.padEnd(64, '6'), 1, 'hex')), 'not the relay that the file was stored at'],
    ]) {
      await page.goto(`${relay.url}file/#${fragment}`);
      await sees(page, text);
      assert.equal(await page.getByRole('button').count(), 0);
    }
  });

  test('a private relay asks for a token, and the page waits for a relay that is away', async (t) => {
    const tokens = join(scratch(), 'tokens');
    writeFileSync(tokens, token, { mode: 0o600 });
    const home = new Relay(relay.program, ['--file-links', '--tokens', tokens]);
    await home.start();
    t.after(() => home.stop());
    const page = await visit(t, await put(5, {}, await connect(home)), noPicker, home);
    const enter = (text) => page.getByLabel('Access token').fill(text).then(() => page.keyboard.press('Enter'));
    await sees(page, 'This relay is private');
    await auditPage({ page }, 'the form for a token');
    await enter('wrong');
    await sees(page, 'does not accept that token');
    await enter(token);
    await sees(page, 'report.pdf');
    await home.stop();
    await sees(page, 'cannot be reached');
    await click(page, 'Download');
    const [download] = await Promise.all([page.waitForEvent('download'), home.start()]);
    assert.deepEqual([download.suggestedFilename(), readFileSync(await download.path())], ['report.pdf', content(5)]);
  });

  const skip = !process.env.TEST_FULL_SIZE;
  test("an outsider downloads a public link, and a user's page takes the messenger's token", { skip }, async (t) => {
    const tokens = join(scratch(), 'tokens');
    writeFileSync(tokens, token, { mode: 0o600 });
    const home = new Relay(relay.program, ['--public-file-links', '--tokens', tokens]);
    await home.start();
    t.after(() => home.stop());
    const member = await connect(home);
    const outsider = await visit(t, await put(600_000, { link: true, once: true }, member), noPicker, home);
    const [download] = await Promise.all([outsider.waitForEvent('download'), click(outsider, 'Download')]);
    assert.ok(readFileSync(await download.path()).equals(content(600_000)));
    await click(outsider, 'erase it from the relay');
    await sees(outsider, 'This link no longer works');
    assert.deepEqual(await outsider.evaluate(() => indexedDB.databases()), []);
    await outsider.reload();
    await sees(outsider, 'This file has probably expired or been erased. The link was for one download');

    const user = await visit(t, await put(5, {}, member), noPicker, home);
    await sees(user, 'only for the users of this private relay');
    const link = user.url();
    await user.goto(`${home.url}demo/`);
    await user.getByLabel('Access token').fill(token);
    await user.keyboard.press('Enter');
    await user.getByLabel('Access token').waitFor({ state: 'hidden' });
    await user.goto(link);
    await sees(user, 'report.pdf');
  });
});
