// Tokens as people paste them, without a browser.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import { scratch } from './kit.mjs';

const outfile = join(scratch(), 'tokens.mjs');
const contents = "export * from '../src/tokens.ts'; export * from '../../sdk/js/src/util/note.ts';";
await build({ stdin: { contents, resolveDir: fileURLToPath(new URL('.', import.meta.url)) }, outfile, format: 'esm', bundle: true });
const { readToken, Tokens } = await import(outfile);

async function presented(text) {
  const tokens = new Tokens(new Map());
  await tokens.set('wss://relay.example.org', text);
  return readToken(await tokens.get('wss://relay.example.org'));
}

test('a token is read from the same texts as in Go', async () => {
  const all = JSON.parse(readFileSync(new URL('../../crypto/testdata/kept.json', import.meta.url), 'utf8'));
  const cases = all.filter(({ kind }) => kind === 'token');
  assert.notEqual(cases.length, 0);
  for (const { name, text, want, error } of cases) {
    if (error === undefined) assert.equal(await presented(text), want, name);
    else await assert.rejects(presented(text), { message: /no relay may get/ }, name);
  }
});
