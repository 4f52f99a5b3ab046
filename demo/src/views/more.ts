// The way to everything that is not the messenger.

import type { App } from '../app.js';
import { h } from '../util/dom.js';
import { type Icon, icon } from '../util/icons.js';
import { blockedCard } from './blocked.js';

const places: { name: Icon; title: string; about: string }[] = [
  { name: 'rooms', title: 'Rooms', about: 'Public chats that anybody can enter' },
  { name: 'games', title: 'Games', about: 'Tic-tac-toe, Pong and more' },
  { name: 'relay', title: 'Relay', about: 'The connection, other relays and the log' },
];

export class MoreView {
  readonly title = 'More';
  readonly element: HTMLElement;

  constructor(app: App) {
    const links = places.map(({ name, title, about }) => h('li', {},
      h('a', { href: `#/${name}` },
        h('span', { class: 'avatar soft' }, icon(name)),
        h('span', { class: 'grow' }, h('span', { class: 'name' }, title), ' ', h('span', { class: 'muted small' }, about)))));
    this.element = h('div', { class: 'narrow stack' },
      h('h1', {}, 'More'), h('ul', { class: 'contacts card' }, ...links), blockedCard(app));
  }
}
