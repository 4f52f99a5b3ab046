// A menu that opens at a button. It is a modal dialog, so the browser closes it with Escape and gives the focus back.

import { button, h } from '../util/dom.js';
import { icon } from '../util/icons.js';

/** The actions of a menu, by their labels. */
export type Actions = Record<string, () => unknown>;

/** The least distance from the edge of the window, in pixels. */
const margin = 8;

/** Returns a button that opens a menu. The actions are asked for each time. */
export function menuButton(label: string, actions: () => Actions): HTMLButtonElement {
  const opener = h('button', { type: 'button', class: 'tool', 'aria-label': label, 'aria-haspopup': 'menu' }, icon('dots'));
  opener.addEventListener('click', () => openMenu(opener, label, actions()));
  return opener;
}

function openMenu(opener: HTMLElement, label: string, actions: Actions): void {
  const dialog = h('dialog', { class: 'menu', 'aria-label': label });
  const close = (): void => dialog.close();
  const follow = (): void => place(dialog, opener.getBoundingClientRect());
  const items = Object.entries(actions).map(([text, action]) => button(text, () => {
    close();
    action();
  }, { role: 'menuitem' }));
  dialog.append(h('div', { role: 'menu', 'aria-label': label, keydown: (e: KeyboardEvent) => moveFocus(e, items) }, ...items));
  dialog.addEventListener('click', close); // a click on the backdrop is one on the dialog
  dialog.addEventListener('close', () => {
    dialog.remove();
    opener.ariaExpanded = null;
    removeEventListener('hashchange', close);
    removeEventListener('resize', follow);
  });
  addEventListener('hashchange', close);
  addEventListener('resize', follow);
  document.body.append(dialog);
  opener.focus({ preventScroll: true }); // Safari does not focus a button that is clicked
  opener.ariaExpanded = 'true';
  dialog.showModal();
  follow();
}

/** Puts a menu below its button, or above it if there is no room. */
function place(menu: HTMLElement, opener: DOMRect): void {
  const { width, height } = menu.getBoundingClientRect();
  const fitsBelow = opener.bottom + height + margin <= innerHeight;
  menu.style.top = `${Math.max(margin, fitsBelow ? opener.bottom : opener.top - height)}px`;
  menu.style.left = `${Math.max(margin, Math.min(opener.left, innerWidth - width - margin))}px`;
}

function moveFocus(e: KeyboardEvent, items: HTMLElement[]): void {
  const current = items.indexOf(e.target as HTMLElement);
  const targets: Record<string, number> = { ArrowDown: (current + 1) % items.length, ArrowUp: current - 1, Home: 0, End: -1 };
  const target = targets[e.key];
  if (target === undefined) return;
  e.preventDefault();
  items.at(target)!.focus();
}
