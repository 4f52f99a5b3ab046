// On an iPhone or iPad, the page on the Home Screen has its own storage, and only it can notify. These texts lead there.

import { button, copyButton, h } from '../util/dom.js';

/** Only Apple's browsers have it. */
const standalone = (): boolean | undefined => (navigator as { standalone?: boolean }).standalone;

/** Reports whether the page is in a browser's tab on an iPhone or iPad. An iPad says that it is a Mac, but can be touched. */
export function isInSafari(): boolean {
  const isMac = navigator.userAgent.includes('Macintosh') && navigator.maxTouchPoints === 0;
  return standalone() === false && !isMac;
}

export function isOnHomeScreen(): boolean {
  return standalone() === true;
}

const addStep = 'Tap the browser’s Share button, and then “Add to Home Screen”.';

function steps(...items: (string | HTMLElement)[]): HTMLElement {
  return h('ol', { class: 'steps' }, ...items.map((item) => h('li', {}, item)));
}

/** Says how to use an invitation link on the Home Screen, before Safari has used it up. */
export function installFirst(link: string, joinHere: () => void): HTMLElement {
  const shown = h('output', { class: 'mono clip', 'aria-label': 'Link to copy' }, link);
  const copy = h('div', { class: 'copy-row' }, h('span', {}, 'Copy the link.'), shown, copyButton('the link', () => link));
  return h('div', { class: 'stack' },
    h('p', { class: 'small' }, 'Add sotto to your Home Screen first. Only there can it notify you, and it does not get ' +
      'the chats that you begin in this browser.'),
    steps(copy, addStep, 'Open sotto from the Home Screen, and paste the link.'),
    button('Join in this browser instead', joinHere, { class: 'quiet' }));
}

/** Says how to take an identity to the Home Screen. A device code would need both pages awake, which one phone does not allow. */
export function homeScreenCard(): HTMLElement {
  return h('section', { class: 'card stack', id: 'home-screen' },
    h('h2', {}, 'Add sotto to your Home Screen'),
    h('p', { class: 'muted small' }, 'Only there can it notify you. It starts empty, so link it with your recovery key:'),
    steps('Choose “Show my recovery key” below, and copy it.', addStep,
      'Open sotto from the Home Screen, choose “I have joined in Safari”, and paste the key.'));
}

/** What the page on the Home Screen shows while it is empty. */
export function welcomeCard(open: (link: string) => void): HTMLElement {
  const link = h('input', { id: 'welcome-link', required: true, autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false' });
  const submit = (e: Event): void => {
    e.preventDefault();
    const { value } = link;
    link.value = '';
    open(value);
  };
  return h('form', { class: 'card stack', id: 'welcome', submit },
    h('h2', {}, 'Were you invited?'),
    h('label', { for: 'welcome-link' }, 'Paste the invitation link'), link,
    h('button', { class: 'primary' }, 'Open'),
    h('a', { href: '#/me/link', class: 'button quiet' }, 'I have joined in Safari'),
    h('a', { href: '#/me/link', class: 'small' }, 'I already use sotto on another device'),
    h('a', { href: '#/me', class: 'small with-token' }, 'I have an access token'));
}
