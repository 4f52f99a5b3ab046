// Names that people choose themselves, and which of them could be confused.

import type { Key } from '../../../sdk/js/src/index.js';
import { confusables } from './confusables.js';
import { unsignedChat } from '../direct/entry.js';
import type { GroupRecord } from '../groups/grouprecord.js';
import { cutName, shortKey } from '../util/text.js';

/** How many letters of a name a narrow list shows. */
const visibleLetters = 12;

/** White space, and what looks like it. */
const blanks = /[\s\u2800\u115f\u1160\u3164\uffa0]+/g;

/**
 * The marks that a reader may overlook: any on a Latin letter, and accents and vowel points elsewhere. Vowel signs, as in Hindi
 * and Thai, and the voicing marks of Japanese make another name.
 */
const accents = /(?<=[a-z\d]|^)\p{M}+|(?=\p{M})(?![\u3099\u309a])[\p{sc=Inherited}\p{sc=Cyrl}\p{sc=Hebr}\p{sc=Arab}]/gu;

const asciiByLookalike = new Map(Object.entries(confusables).flatMap(([ascii, all]) => Array.from(all, (one) => [one, ascii])));

/** Everybody whom the user knows. The page and the service worker name people from it alike. */
export interface Circle {
  self: Key;
  ownName: string;
  contacts: { key: Key; name: string; known: boolean }[];
  groups: Pick<GroupRecord, 'title' | 'names' | 'members' | 'removed'>[];
}

export interface Person {
  key: Key;
  /** It is empty if none is known, and cannot pass for somebody else's. */
  name: string;
  /** What lists, headings and notifications show. */
  label: string;
  /** The person is a contact. */
  known: boolean;
  /** Of somebody who is not a contact: the title of a group that has them and the user. */
  group?: string;
}

export function personOf(key: Key, circle: Circle): Person {
  if (key === unsignedChat) return { key, name: '?', label: 'Unsigned messages', known: false };
  const contact = circle.contacts.find((c) => c.key === key && c.known);
  if (contact !== undefined) return { key, name: contact.name, label: contact.name || shortKey(key), known: true };
  const groups = circle.groups.filter(({ removed }) => !removed);
  const common = groups.filter(({ members, names }) => members?.includes(key) ?? key in names);
  const source = [...common, ...groups].find(({ names }) => names[key]);
  const name = source === undefined ? '' : nameInCircle(key, source.names[key]!, circle);
  const group = common.find((record) => record === source) ?? common[0];
  if (group === undefined) return { key, name, label: `${name || shortKey(key)} (stranger)`, known: false };
  return { key, name, label: name || shortKey(key), known: false, group: group.title || 'Unnamed group' };
}

/** Reports whether a contact has only a part of its key for a name. */
export function lacksName({ key, name }: { key: Key; name: string }): boolean {
  return name === '' || name === nameByKey(key);
}

/** Returns a chosen name in a form that cannot pass for the user, a contact, or another member of the chooser's groups. */
export function nameInCircle(key: Key, chosen: string, { self, ownName, contacts, groups }: Circle): string {
  const known = new Set(contacts.filter((c) => c.known).map((c) => c.key));
  const members = groups.flatMap(({ names }) => Object.entries(names).filter(([other]) => key in names || known.has(other)));
  const user = ['You', ownName].map((name) => ({ key: self, name }));
  return nameFromSuggestion(key, chosen, [...user, ...contacts, ...members.map(([other, name]) => ({ key: other, name }))]);
}

function nameByKey(key: Key): string {
  return `Contact ${key.slice(0, 6)}`;
}

/** Returns the name that somebody has suggested. If it is blank or looks like that of another contact, a part of the key comes first. */
export function nameFromSuggestion(key: Key, suggestion: string, contacts: { key: Key; name: string }[]): string {
  const name = cutName(suggestion.replace(blanks, (run) => (/^\p{Zs}$/u.test(run) ? run : ' ')));
  const byKey = nameByKey(key);
  if (!/[\p{L}\p{N}\p{S}]/u.test(name)) return byKey;
  const own = outline(name);
  const isAlike = contacts.some((c) => c.key !== key && outline(c.name || shortKey(c.key)) === own);
  return isAlike ? cutName(`${byKey}: ${name}`) : name;
}

/** Returns the name that somebody else has chosen, in a form that cannot pass for the user. */
export function apartFromUser(name: string, ownName: string): string {
  const isAlike = ['You', ownName].some((own) => own !== '' && outline(name) === outline(own));
  return isAlike ? `Somebody called “${name}”` : name;
}

/** Returns the keys whose names are blank, or look like that of another key. A key may be listed with several names. */
export function withAlikeNames(people: [Key, string][]): Set<Key> {
  const all = people.map(([key, name]) => ({ key, isBlank: !/[\p{L}\p{N}\p{S}]/u.test(name.replace(blanks, '')), letters: outline(name) }));
  return new Set(all.filter((a) => a.isBlank || all.some((b) => a.key !== b.key && a.letters === b.letters)).map((a) => a.key));
}

/** Returns the first letters and digits of a name, without case, accents and the differences that fonts hide. */
function outline(name: string): string {
  const visible = name.replace(blanks, '').replace(/\p{Default_Ignorable_Code_Point}/gu, '');
  // Some lookalikes decompose into letters that resemble nothing, so they are replaced first.
  const decomposed = visible.replace(/\P{ASCII}/gu, (letter) => asciiByLookalike.get(letter) ?? letter).normalize('NFKD');
  const folded = decomposed.replace(/\P{ASCII}/gu, foldLetter).toLowerCase().replace(/[i1|]/g, 'l').replaceAll('0', 'o');
  const letters = folded.replace(/[^\p{L}\p{N}\p{M}]/gu, '').replace(accents, '').normalize('NFC');
  if (letters === '') return visible; // symbols only, which resemble nothing but themselves
  return Array.from(letters.replaceAll('rn', 'm').replaceAll('vv', 'w')).slice(0, visibleLetters).join('');
}

/** Returns the ASCII that a letter resembles in either case, or else the letter, in lower case. */
function foldLetter(letter: string): string {
  const lower = letter.toLowerCase();
  return asciiByLookalike.get(letter) ?? asciiByLookalike.get(lower) ?? asciiByLookalike.get(letter.toUpperCase()) ?? lower;
}
