// The SDK's cryptography in a real Chromium, with its ML-KEM and without, against noble's X-Wing and Go's vectors.

import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import { browser, launch } from './kit.mjs';

const contents = `
  export { compareXWing } from './test/xwingchecks.ts';
  export { fromHex, hex } from './src/util/bytes.ts';
  export { encodeContent } from './src/crypto/content.ts';
  export { inJavaScript, inWebCrypto, mlkem } from './src/crypto/mlkem.ts';
  export { openSealed } from './src/crypto/seal.ts';
  export { decodeFrame } from './src/wire/frame.ts';`;

const casesOf = (name) => JSON.parse(readFileSync(new URL(`../../crypto/testdata/${name}`, import.meta.url))).cases;
const letters = [...casesOf('sealed.json'), ...casesOf('letter_keys.json')].filter((c) => c.suite === 3);

/** Runs in the page, and returns the content of a letter in hex. */
async function open(c) {
  const bytes = (name) => sotto.fromHex(c[name], c[name].length / 2);
  const f = sotto.decodeFrame(bytes('frame'));
  const key = { suite: 3, id: bytes('key_id'), letterKeyID: bytes('key_id'), seed: bytes('recipient_private') };
  const content = await sotto.openSealed(bytes('recipient'), f.sender, f.id, f.signature, f.payload, [key]);
  return sotto.hex(sotto.encodeContent(content));
}

test('X-Wing in Chromium', { skip: !existsSync(browser) }, async (t) => {
  const stdin = { contents, resolveDir: fileURLToPath(new URL('../../sdk/js', import.meta.url)) };
  const [chromium, { outputFiles }] = await Promise.all([launch(), build({ stdin, bundle: true, write: false, globalName: 'sotto' })]);
  t.after(() => chromium.close());
  for (const implementation of ['inWebCrypto', 'inJavaScript']) {
    await t.test(implementation, async (sub) => {
      const page = await chromium.newPage();
      await page.route('**', (route) => route.fulfill({ contentType: 'text/html', body: '' }));
      await page.goto('https://sotto.test/');
      if (implementation === 'inJavaScript') await page.evaluate('delete SubtleCrypto.prototype.encapsulateBits');
      else if (!(await page.evaluate('SubtleCrypto.supports?.("importKey", "ML-KEM-768")'))) return sub.skip('this Chromium has no ML-KEM');
      await page.evaluate(`${outputFiles[0].text}; void (window.sotto = sotto)`);
      assert.ok(await page.evaluate(async (name) => (await sotto.mlkem()) === sotto[name], implementation));
      const { got, want } = await page.evaluate('sotto.compareXWing(new Uint8Array(32).fill(7))');
      assert.deepEqual(got, want);
      assert.ok(letters.length > 0);
      for (const letter of letters) assert.ok((await page.evaluate(open, letter)).endsWith(letter.content));
    });
  }
});
