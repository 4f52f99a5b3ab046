// Names that people choose themselves, and which of them could be confused.

import type { Key } from '../../../sdk/js/src/index.js';
import { unsignedChat } from '../direct/entry.js';
import type { GroupRecord } from '../groups/grouprecord.js';
import { cutName, shortKey } from '../util/text.js';
import { blanks, outlinesOf } from './lookalike.js';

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
  const isAlike = resemblesAny(name, contacts.filter((c) => c.key !== key).map((c) => c.name || shortKey(c.key)));
  return isAlike ? cutName(`${byKey}: ${name}`) : name;
}

/** Returns the name that somebody else has chosen, in a form that cannot pass for the user. */
export function apartFromUser(name: string, ownName: string): string {
  return resemblesAny(name, ['You', ownName]) ? `Somebody called “${name}”` : name;
}

/** Returns the keys whose names are blank, or look like that of another key. A key may be listed with several names. */
export function withAlikeNames(people: [Key, string][]): Set<Key> {
  const alike = new Set<Key>();
  const firstWith = new Map<string, Key>();
  for (const [key, name] of people) {
    if (!/[\p{L}\p{N}\p{S}]/u.test(name.replace(blanks, ''))) alike.add(key);
    for (const outline of outlinesOf(name)) {
      const first = firstWith.get(outline) ?? key;
      firstWith.set(outline, first);
      if (first !== key) alike.add(first).add(key);
    }
  }
  return alike;
}

function resemblesAny(name: string, others: string[]): boolean {
  const own = outlinesOf(name);
  return others.some((other) => outlinesOf(other).some((outline) => own.includes(outline)));
}
