import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { SottoError } from '../src/errors.js';
import { parseRef } from '../src/files/index.js';
import { decodeLink, encodeLink, parseLink, withSecret } from '../src/links/format.js';
import { formatPairing, parsePairing } from '../src/e2ee/pairing.js';
import { refuseLinks } from '../src/util/pasted.js';
import { seeded } from './seeded.js';

const parsers = {
  file: (text: string) => String(parseRef(text)),
  invitation: (text: string) => parseLink(text).url.split('#join=')[1],
  pairing: (text: string) => formatPairing(parsePairing(text)),
};

interface Case { name: string; want: keyof typeof parsers; text: string; value?: string; error?: string }

const cases = JSON.parse(readFileSync(new URL('../../../../internal/pasted/testdata/cases.json', import.meta.url), 'utf8')) as Case[];

test('links are found in the same texts as in Go', () => {
  for (const { name, want, text, value, error } of cases) {
    if (error === undefined) {
      assert.equal(parsers[want](text), value, `${want}: ${name}`);
      continue;
    }
    const message = {
      several: /several different links/,
      damaged: /incomplete or damaged/,
      other: want === 'file' ? /sotto group join/ : /sotto get/,
      none: want === 'file' ? /incomplete or damaged/ : /lacks the part/,
    }[error]!;
    assert.throws(() => parsers[want](text), { code: 'malformed', message }, `${want}: ${name}`);
  }
});

test('a link in the place of a pairing string is named', () => {
  const textOf = (kind: string) => cases.find(({ want }) => want === kind)!.text;
  assert.throws(() => refuseLinks(textOf('file')), /link to a file/);
  assert.throws(() => refuseLinks(textOf('invitation')), /invitation to a group/);
  assert.doesNotThrow(() => refuseLinks(textOf('pairing')));
});

test('a changed text yields its link or an error without the secret', (t) => {
  const pick = seeded(t);
  for (const { want, text, value } of cases.filter((c) => c.value !== undefined && c.want !== 'pairing')) {
    const at = pick(text.length);
    const changed = text.slice(0, at) + '%#*_;> A\ud800'[pick(9)]! + text.slice(at + pick(3));
    try {
      assert.equal(parsers[want](changed), value);
    } catch (err) {
      assert.ok(err instanceof SottoError && !/[\w-]{40}/.test(err.message), String(err));
    }
  }
});

test('a new invitation ends in neither - nor _', () => {
  const terms = decodeLink(cases.find(({ want }) => want === 'invitation')!.text); // its last character has six bits
  for (let i = 0; i < 500; i++) assert.match(encodeLink(withSecret(terms)), /[A-Za-z0-9]$/);
});
