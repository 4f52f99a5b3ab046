// What a new contact is called when the user has not named it.

import type { Key } from '../../sdk/js/src/index.js';
import { cutName, shortKey } from './text.js';

/** How many letters of a name a narrow list shows. */
const visibleLetters = 12;

/** Returns the name that somebody has suggested. If it is blank or looks like that of another contact, a part of the key comes first. */
export function nameFromSuggestion(key: Key, suggestion: string, contacts: { key: Key; name: string }[]): string {
  const name = cutName(suggestion.replace(/[\s\u2800\u115f\u1160\u3164\uffa0]+/g, ' ')); // these look like spaces too
  const byKey = `Contact ${key.slice(0, 6)}`;
  if (!/[\p{L}\p{N}\p{S}]/u.test(name)) return byKey;
  return contacts.some((c) => c.key !== key && looksAlike(name, c.name || shortKey(c.key))) ? cutName(`${byKey}: ${name}`) : name;
}

/** Errs towards yes: any letter outside ASCII may imitate one within it. */
function looksAlike(a: string, b: string): boolean {
  const [x, y] = [outline(a), outline(b)];
  if (x.length === 0) return a === b;
  return x.length === y.length && x.every((letter, i) => letter === y[i] || letter < '\x80' !== y[i]! < '\x80');
}

/** Returns the first letters and digits of a name, without case, accents and the differences that fonts hide. */
function outline(name: string): string[] {
  const letters = name.normalize('NFKD').toLowerCase().replace(/[i1|]/g, 'l').replace(/[^\p{L}\p{N}]/gu, '');
  return Array.from(letters.replaceAll('0', 'o').replaceAll('rn', 'm').replaceAll('vv', 'w')).slice(0, visibleLetters);
}
