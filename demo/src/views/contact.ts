// How a contact is entered, and shown in lists and conversations.

import { checkedKeyBytes } from '../../../sdk/js/src/crypto/identity.js';
import { type Key, type Pairing, parsePairing } from '../../../sdk/js/src/index.js';
import { readKey } from '../../../sdk/js/src/input.js';
import type { App } from '../app.js';
import type { Contact } from '../book.js';
import { h } from '../dom.js';
import { probablySameRelay, sameRelay } from '../relays.js';
import { hue, shortKey } from '../text.js';

export function nameOf(c: Contact): string {
  return (c.name || shortKey(c.key)) + (c.known ? '' : ' (stranger)');
}

export function avatar(c: { key: Key; name: string }): HTMLElement {
  const e = h('span', { class: 'avatar', 'aria-hidden': 'true' }, Array.from(c.name || c.key)[0]!.toUpperCase());
  e.style.setProperty('--hue', String(hue(c.key) * 30));
  return e;
}

/** A name that somebody has chosen, with the key that tells namesakes apart. */
export function author(key: Key, name: string, mine: boolean): HTMLElement {
  const e = h('span', { class: 'who small' }, h('bdi', {}, mine ? 'You' : name || 'somebody'), ' ', h('span', { class: 'muted mono' }, mine ? '' : shortKey(key)));
  e.style.setProperty('--hue', String(hue(key) * 30));
  return e;
}

/** Reads another person's key, pairing string or link. Returns nothing if the user takes a step back. */
export async function readContact(app: App, text: string): Promise<Key | undefined> {
  const key = await readAnyKey(app, text);
  if (key === app.key) throw new Error('that is your own key; enter the key of the person you want to add');
  return key;
}

async function readAnyKey(app: App, text: string): Promise<Key | undefined> {
  if (!/[g-wyz]/i.test(text)) { // nothing but a key, possibly with 0x
    checkedKeyBytes(readKey(text));
    return readKey(text);
  }
  return acceptPairing(app, parsePairing(text));
}

/** Checks the relay of a pairing, and returns its key. Returns nothing if the user does not want a contact at that relay. */
export async function acceptPairing(app: App, p: Pairing): Promise<Key | undefined> {
  const ours = app.relay?.key;
  if (sameRelay(p.url, app.url) && p.relay !== undefined && ours !== undefined && p.relay !== ours) {
    throw new Error('this contact gives a different key for the relay than the one it presented: find out why before you continue');
  }
  const elsewhere = p.relay === undefined || ours === undefined ? !probablySameRelay(p.url, app.url) : p.relay !== ours;
  if (elsewhere && !confirm(`This contact uses another relay, ${p.url}.\n\nMessages are delivered only if it is linked with yours, or if you select it under “Relay”. Add the contact anyway?`)) return undefined;
  if (p.card !== undefined) await app.client.promiseCard(p.key, p.card);
  return p.key;
}
