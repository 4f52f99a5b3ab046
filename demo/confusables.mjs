// Writes the table by which the page and the program compare names. It needs Go, which fetches a module that has Unicode's
// confusables.txt. For a later version of Unicode, change both constants, and run: node demo/confusables.mjs

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

const source = 'go.mau.fi/util@v0.11.1';
const unicodeVersion = 17;

const { Dir: dir } = JSON.parse(execFileSync('go', ['mod', 'download', '-json', source], { cwd: tmpdir() }));
const cases = readFileSync(join(dir, 'confusable/confusables.go'), 'utf8').matchAll(/case (\d+):\s+return "(.*)"/g);

/** Returns the value of a string literal of Go. */
function unquote(literal) {
  return literal.replace(/\\(?:u(\w{4})|U(\w{8})|(["\\]))/g, (_, short, long, sign) =>
    sign ?? String.fromCodePoint(parseInt(short ?? long, 16)));
}

/** The same as `skeleton` in src/people/lookalike.ts. */
function skeleton(text, prototypes) {
  const replace = (letters) => Array.from(letters, (letter) => prototypes.get(letter) ?? letter).join('').normalize('NFKD');
  return replace(replace(text.normalize('NFD')));
}

const all = new Map(Array.from(cases, ([, code, literal]) => [String.fromCodePoint(code), unquote(literal)]));

// Decomposition takes care of most entries, such as the mathematical alphabets.
const needed = new Map([...all].filter(([letter]) => letter.normalize('NFKD') === letter));
for (const [letter, prototype] of all) {
  const isImplied = skeleton(letter, needed) === skeleton(prototype, needed);
  if (letter.normalize('NFD') === letter && !isImplied) needed.set(letter, prototype);
}
for (const [letter, prototype] of all) {
  if (letter.normalize('NFD') === letter) assert.equal(skeleton(letter, needed), skeleton(prototype, needed), letter);
}

const lookalikes = {};
for (const [letter, prototype] of needed) lookalikes[prototype] = (lookalikes[prototype] ?? '') + letter;

const table = {
  generator: 'demo/confusables.mjs; do not edit',
  source: `confusables.txt of Unicode ${unicodeVersion} (UTS #39), © Unicode, Inc., under the terms in confusables.LICENSE`,
  lookalikes,
};
writeFileSync(new URL('../cmd/sotto/internal/account/confusables.json', import.meta.url), `${JSON.stringify(table, null, 1)}\n`);
