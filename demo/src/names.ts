// Names that people choose themselves, and which of them could be confused.

import type { Key } from '../../sdk/js/src/index.js';
import { cutName, shortKey } from './text.js';

/** How many letters of a name a narrow list shows. */
const visibleLetters = 12;

/** White space, and what looks like it. */
const blanks = /[\s\u2800\u115f\u1160\u3164\uffa0]+/g;

export function nameOf(c: { key: Key; name: string; known: boolean }): string {
  return (c.name || shortKey(c.key)) + (c.known ? '' : ' (stranger)');
}

/** Returns the name that somebody has suggested. If it is blank or looks like that of another contact, a part of the key comes first. */
export function nameFromSuggestion(key: Key, suggestion: string, contacts: { key: Key; name: string }[]): string {
  const name = cutName(suggestion.replace(blanks, ' '));
  const byKey = `Contact ${key.slice(0, 6)}`;
  if (!/[\p{L}\p{N}\p{S}]/u.test(name)) return byKey;
  return contacts.some((c) => c.key !== key && looksAlike(outline(name), outline(c.name || shortKey(c.key)))) ? cutName(`${byKey}: ${name}`) : name;
}

/** Returns the name that somebody else has chosen, in a form that cannot pass for the user. */
export function apartFromUser(name: string, ownName: string): string {
  const isAlike = ['You', ownName].some((own) => own !== '' && looksAlike(outline(name), outline(own)));
  return isAlike ? `Somebody called “${name}”` : name;
}

/** Returns the keys whose names are blank, or look like that of another key. A key may be listed with several names. */
export function withAlikeNames(people: [Key, string][]): Set<Key> {
  const all = people.map(([key, name]) => ({ key, isBlank: !/[\p{L}\p{N}\p{S}]/u.test(name.replace(blanks, '')), letters: outline(name) }));
  return new Set(all.filter((a) => a.isBlank || all.some((b) => a.key !== b.key && looksAlike(a.letters, b.letters))).map((a) => a.key));
}

/** Compares outlines. It errs towards yes: any letter outside ASCII may imitate one within it. */
function looksAlike(x: string[], y: string[]): boolean {
  return x.length === y.length && x.every((letter, i) => letter === y[i] || letter < '\x80' !== y[i]! < '\x80');
}

/** Returns the first letters and digits of a name, without case, accents and the differences that fonts hide. */
function outline(name: string): string[] {
  const letters = name.replace(blanks, '').normalize('NFKD').toLowerCase().replace(/[i1|]/g, 'l').replace(/[^\p{L}\p{N}]/gu, '');
  if (letters === '') return [name, ...Array<string>(visibleLetters).fill('')]; // symbols only, which resemble nothing but themselves
  return Array.from(letters.replaceAll('0', 'o').replaceAll('rn', 'm').replaceAll('vv', 'w')).slice(0, visibleLetters);
}
