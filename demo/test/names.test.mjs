// The names of contacts that are added by a code, without a browser.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import { scratch } from './kit.mjs';

const outfile = join(scratch(), 'names.mjs');
const entryPoints = [fileURLToPath(new URL('../src/people/names.ts', import.meta.url))];
await build({ entryPoints, outfile, format: 'esm', bundle: true });
const { apartFromUser, nameFromSuggestion, withAlikeNames } = await import(outfile);

const key = 'ab'.repeat(32);
const contacts = ['Ann', 'Bill Moore', 'Alexandra Konstantinova', '李明', '🦊', ''].map((name, i) => ({ key: String(i).repeat(64), name }));
const nameFor = (suggestion) => nameFromSuggestion(key, suggestion, contacts);

test('a suggestion is used unless it is blank', () => {
  for (const name of ['Anna', 'Ben', '<b>Ben</b>', '王芳', '🐻']) assert.equal(nameFor(name), name);
  assert.equal(nameFor(' Ben\n\u202eHur\0'), 'Ben Hur');
  for (const blank of ['', ' \t', '\u200d', '\u3164\u2800', '\u0301']) assert.equal(nameFor(blank), 'Contact ababab');
});

test('a suggestion does not pass for another contact', () => {
  for (const name of ['Ann', 'ANN', 'Ann.', 'A\u200dnn', 'Аnn', 'Ａnn', 'Ánn', 'BiII M00re', '李明', '🦊', '555555…5555']) {
    assert.equal(nameFor(name), `Contact ababab: ${name}`);
  }
});

test('only blank names and those that look alike need a key beside them', () => {
  const people = [['a', 'Alice'], ['a', 'alice'], ['b', 'Bob'], ['c', 'B0b'], ['d', '\u3164'], ['e', '🦊'], ['f', '🐻']];
  assert.deepEqual([...withAlikeNames(people)], ['b', 'c', 'd']);
});

test('names in other scripts imitate neither the user nor each other', () => {
  const names = [
    'Ann', 'Bob', '王小明', 'Оля', 'Аня', 'علي', 'דני', 'Ζωή', '김민준', 'राम', 'रमा', 'रोमा',
    'มานี', 'มาน', 'コウ', 'ゴウ', '남궁민수 엄마', '남궁민수 아빠',
  ];
  for (const name of names) assert.equal(apartFromUser(name, 'Eve'), name);
  assert.deepEqual([...withAlikeNames(names.map((name) => [name, name]))], []);
});

test('an imitation in another script is marked', () => {
  const imitations = [
    ['You', 'Уоu'], ['You', 'Υοu'], ['Bob', 'Воb'], ['Mark', 'Магк'], ['Tom', 'Том'], ['Alice', 'Аӏісе'], ['Alice', 'Aliϲe'],
    ['Ann', 'Ꭺnn'], ['Ann', '𝚨nn'], ['Bob', 'Bøb'], ['Ann', 'Ann\u0e31'], ['Ann', 'A\u200bnn'], ['Оля', 'Oля'], ['Оля', 'ОЛЯ'],
    ['דני', 'דָני'], ['李明', '李\u0307明'], ['🦊', '🦊\u200b'],
  ];
  for (const [name, imitation] of imitations) assert.equal(withAlikeNames([['a', name], ['b', imitation]]).size, 2, imitation);
});

test('names resemble each other as they do in the program', () => {
  const pairs = JSON.parse(readFileSync(new URL('../../cmd/sotto/internal/account/testdata/names.json', import.meta.url)));
  const isAlike = ([a, b]) => withAlikeNames([['a', a], ['b', b]]).size === 2;
  assert.deepEqual([pairs.alike.filter(isAlike), pairs.different.filter(isAlike)], [pairs.alike, []]);
});

test('a name keeps its spelling, and is cut visibly between characters', () => {
  const family = '👨\u200d👩\u200d👧';
  const spelled = ['山田\u3000太郎', 'J.\u00a0Doe', 'สม\u200bชาย', 'דני (עבודה)\u200f', 'ᠨᠠᠷ\u180eᠠ', 'x\u{1faff}', 'कि'.repeat(30)];
  for (const name of spelled) assert.equal(nameFor(name), name);
  assert.equal(nameFor('\u200fHur \u200fBen\u2067'), 'Hur Ben');
  assert.equal(nameFor('דני\u202e\u001b'), 'דני');
  assert.equal(nameFor('x'.repeat(41)), `${'x'.repeat(39)}…`);
  assert.equal(nameFor(family.repeat(20)), `${family.repeat(14)}…`);
});
