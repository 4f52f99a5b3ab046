// How a contact is entered, and shown in lists and conversations.

import { type Key, type Pairing, parseKey, parsePairing } from '../../../sdk/js/src/index.js';
import type { App } from '../app.js';
import { h } from '../util/dom.js';
import type { GroupChat } from '../groups/groupchat.js';
import { icon } from '../util/icons.js';
import { withAlikeNames } from '../people/names.js';
import { PlainError } from '../util/problems.js';
import { probablySameRelay, sameRelay } from '../relays.js';
import { hue, shortKey } from '../util/text.js';

export function avatar(c: { key: Key; name: string }): HTMLElement {
  const e = h('span', { class: 'avatar', 'aria-hidden': 'true' }, Array.from(c.name || c.key)[0]!.toUpperCase());
  e.style.setProperty('--hue', String(hue(c.key) * 30));
  return e;
}

/** A group has a shape and a symbol that no contact can have, whatever its title is. */
export function groupAvatar(id: string): HTMLElement {
  const e = h('span', { class: 'avatar group', 'aria-hidden': 'true' }, icon('people'));
  e.style.setProperty('--hue', String(hue(id.split('/')[1]!) * 30));
  return e;
}

/** The link at the start of a chat's header. Wide screens do without it. */
export function backLink(): HTMLAnchorElement {
  return h('a', { href: '#/chats', class: 'button tool back', 'aria-label': 'Back to the list' }, icon('back'));
}

/** A name that somebody has chosen, with a part of the key if that is needed to tell namesakes apart. */
export function author(key: Key, name: string, mine: boolean, withKey = true): HTMLElement {
  const e = h('span', { class: 'who small' }, h('bdi', {}, mine ? 'You' : name || 'somebody'), ' ', h('span', { class: 'muted mono' }, mine || !withKey ? '' : shortKey(key)));
  e.style.setProperty('--hue', String(hue(key) * 30));
  return e;
}

/** Returns a function that says which members of a group could be mistaken for another member, a contact or the user. */
export function namesakes(app: App, chat: GroupChat): () => Set<Key> {
  let [known, result] = ['', new Set<Key>()];
  return () => {
    const contacts = app.book.list().filter((c) => c.name !== '').map((c): [Key, string] => [c.key, c.name]);
    const people: [Key, string][] = [...Object.entries(chat.record.names), ...contacts.toSorted(), [app.key, 'You'], [app.key, app.groups.name]];
    const state = JSON.stringify(people);
    if (state !== known) [known, result] = [state, withAlikeNames(people)];
    return result;
  };
}

/** Reads another person's key, pairing string or link. Returns nothing if the user takes a step back. */
export async function readContact(app: App, text: string): Promise<Key | undefined> {
  const key = await readAnyKey(app, text);
  if (key === app.key) throw new Error('That is your own key. Enter the other person’s.');
  return key;
}

async function readAnyKey(app: App, text: string): Promise<Key | undefined> {
  if (!/[g-wyz]/i.test(text)) return parseKey(text); // nothing but a key, possibly with 0x
  return acceptPairing(app, parsePairing(text));
}

/** Checks the relay of a pairing, and returns its key. Returns nothing if the user does not want a contact at that relay. */
export async function acceptPairing(app: App, p: Pairing): Promise<Key | undefined> {
  const ours = app.relay?.key;
  if (sameRelay(p.url, app.url) && p.relay !== undefined && ours !== undefined && p.relay !== ours) {
    throw new PlainError('This contact’s link does not match your relay. Ask them for a new one.',
      'It gives a different key for the relay than the one that the relay has presented. Either may be forged.');
  }
  const elsewhere = p.relay === undefined || ours === undefined ? !probablySameRelay(p.url, app.url) : p.relay !== ours;
  if (elsewhere && !confirm(`This contact uses another relay, ${p.url}.\n\nMessages are delivered only if it is linked with yours, or if you select it under “Relay”. Add the contact anyway?`)) return undefined;
  if (p.card !== undefined) await app.client.promiseCard(p.key, p.card);
  return p.key;
}
