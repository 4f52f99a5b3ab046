import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isFileName } from '../src/crypto/content.js';
import { localName, wireName } from '../src/transfer/filename.js';

test('names are escaped for the wire, and renamed only as the platform requires', () => {
  for (const [name, wire, unix, windows] of [
    ['Re: offer.pdf', 'Re\uf03a offer.pdf', 'Re: offer.pdf', 'Re_ offer.pdf'],
    ['aux.c', '\uf000aux.c', 'aux.c', '_aux.c'],
    ['LPT² .x', '\uf000LPT² .x', 'LPT² .x', '_LPT² .x'],
    ['com10', 'com10', 'com10', 'com10'],
    ['why?.', 'why?\uf02e', 'why?.', 'why__'],
    ['a\\b\n', 'a\uf05cb\uf00a', 'a_b_', 'a_b_'],
    ['a\u202egpj.exe', 'a\u202egpj.exe', 'agpj.exe', 'agpj.exe'],
    ['می\u200cروم', 'می\u200cروم', 'می\u200cروم', 'می\u200cروم'],
  ]) {
    assert.deepEqual([wireName(name), localName(wire, false), localName(wire, true)], [wire, unix, windows]);
  }
  assert.equal(wireName(`${':'.repeat(200)}.sql`), `${'\uf03a'.repeat(83)}.sql`);
  for (const name of ['', '.', '..', 'a/b', 'a\0', '\ud800']) assert.throws(() => wireName(name), { code: 'malformed' });
});

test('no combination of escapes and invisible characters leaves the directory', () => {
  const pieces = ['', '.', ' ', 'nul', '\u202e', '\uf000', '\uf02e', '\uf02f', '\uf05c', '\uf03a', 'x'.repeat(251)];
  const extend = (names: string[]) => names.flatMap((name) => pieces.map((piece) => name + piece));
  for (const name of extend(extend(extend(pieces))).filter(isFileName)) {
    assert.ok(isFileName(localName(name, false)) && isFileName(localName(name, true)), name);
    assert.doesNotMatch(localName(name, true), /:|[. ]$|^nul *(\.|$)/);
  }
});
