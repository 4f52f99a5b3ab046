// How a contact is shown, in the list and in a conversation.

import type { Key } from '../../../sdk/js/src/index.js';
import type { Contact } from '../book.js';
import { h } from '../dom.js';
import { hue, shortKey } from '../text.js';

export function nameOf(c: Contact): string {
  return (c.name || shortKey(c.key)) + (c.known ? '' : ' (stranger)');
}

export function avatar(c: { key: Key; name: string }): HTMLElement {
  const e = h('span', { class: 'avatar', 'aria-hidden': 'true' }, Array.from(c.name || c.key)[0]!.toUpperCase());
  e.style.setProperty('--hue', String(hue(c.key) * 30));
  return e;
}
