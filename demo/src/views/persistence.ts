// Whether the browser keeps this page's data: a card under “Me”, and an offer once there is something to lose.

import { type Persistence, persistence, requestPersistence } from '../../../sdk/js/src/index.js';
import type { App } from '../app.js';
import { button, h } from '../util/dom.js';
import type { Offer } from './offers.js';

const why = 'Your identity and your chats are stored in this browser, which may erase them when the disk is nearly full.';

const answers: Record<Persistence, string> = {
  granted: 'The browser has agreed to keep this page’s data when the disk is nearly full.',
  denied: 'The browser has not agreed to keep this page’s data, so save your recovery key.',
  prompt: 'You can ask it to keep them. It will want your permission.',
};

const safari = 'Safari erases a site’s data after seven days of browsing without using it, ' +
  'unless it was added to the Home Screen.';

export class PersistenceCard {
  readonly element: HTMLElement;
  readonly offer: Offer;
  private readonly answer = h('p', { class: 'small', id: 'persistence', role: 'status' });
  private readonly ask = button('Keep my data', () => this.request(), { class: 'quiet', hidden: true });
  private state: Persistence | undefined;

  constructor(app: App, private readonly onChange: () => void) {
    this.element = h('section', { class: 'card stack' },
      h('h2', {}, 'Storage'), h('p', { class: 'muted small' }, why),
      this.answer, this.ask, h('p', { class: 'muted small' }, safari));
    this.offer = {
      name: 'persistence',
      text: 'A full disk may erase your chats.',
      label: 'Keep my data',
      isOpen: () => this.state === 'prompt',
      isDue: () => app.book.list().some((contact) => contact.known) || app.groups.list().length > 0,
      accept: () => this.request(),
    };
    void persistence().then((state) => this.show(state));
  }

  private show(state: Persistence): void {
    this.state = state;
    this.answer.textContent = answers[state];
    this.ask.hidden = state !== 'prompt';
    this.onChange();
  }

  private async request(): Promise<string> {
    const state = await requestPersistence();
    this.show(state);
    return answers[state];
  }
}
