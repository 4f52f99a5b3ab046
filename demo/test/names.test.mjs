// The names of contacts that are added by a code, without a browser.

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import { scratch } from './kit.mjs';

const outfile = join(scratch(), 'names.mjs');
await build({ entryPoints: [fileURLToPath(new URL('../src/names.ts', import.meta.url))], outfile, format: 'esm', bundle: true });
const { nameFromSuggestion, withAlikeNames } = await import(outfile);

const key = 'ab'.repeat(32);
const contacts = ['Ann', 'Bill Moore', 'Alexandra Konstantinova', '李明', '🦊', ''].map((name, i) => ({ key: String(i).repeat(64), name }));
const nameFor = (suggestion) => nameFromSuggestion(key, suggestion, contacts);

test('a suggestion is used unless it is blank', () => {
  for (const name of ['Anna', 'Ben', '<b>Ben</b>', '王芳', '🐻']) assert.equal(nameFor(name), name);
  assert.equal(nameFor(' Ben\n\u202eHur\0'), 'Ben Hur');
  for (const blank of ['', ' \t', '\u200d', '\u3164\u2800', '\u0301']) assert.equal(nameFor(blank), 'Contact ababab');
});

test('a suggestion does not pass for another contact', () => {
  for (const name of ['Ann', 'ANN', 'Ann.', 'A\u200dnn', 'Аnn', 'Ａnn', 'Ánn', 'BiII M00re', 'Alexandra Konstantinovna', '李明', '🦊', '555555…5555']) {
    assert.equal(nameFor(name), `Contact ababab: ${name}`);
  }
});

test('only blank names and those that look alike need a key beside them', () => {
  const people = [['a', 'Alice'], ['a', 'alice'], ['b', 'Bob'], ['c', 'B0b'], ['d', '\u3164'], ['e', '🦊'], ['f', '🐻']];
  assert.deepEqual([...withAlikeNames(people)], ['b', 'c', 'd']);
});
