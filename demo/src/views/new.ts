// The ways to begin a chat: with a contact, a new group, or an invitation link.

import type { App } from '../app.js';
import { h } from '../util/dom.js';
import { holdLink } from './join.js';
import { NewContactForm } from './newcontact.js';
import { NewGroupForm } from './newgroup.js';

interface Choice {
  tab: HTMLElement;
  form: HTMLElement;
}

export class NewView {
  readonly title = 'New';
  readonly element: HTMLElement;
  private readonly contact: NewContactForm;
  private readonly choices: Record<'contact' | 'group' | 'link', Choice>;
  private readonly place = h('div');

  constructor(app: App) {
    this.contact = new NewContactForm(app);
    this.choices = {
      contact: newChoice('#/new', 'Contact', this.contact.element),
      group: newChoice('#/new/group', 'Group', new NewGroupForm(app).element),
      link: newChoice('#/new/link', 'Invitation', linkForm()),
    };
    const tabs = Object.values(this.choices).map(({ tab }) => tab);
    this.element = h('div', { class: 'narrow stack' }, h('h1', {}, 'New'), h('div', { class: 'tabs' }, ...tabs), this.place);
  }

  /** `rest` is "group" or "link", or else nothing or the fragment of a contact's link. */
  show(rest: string): void {
    const chosen = this.choices[rest === 'group' || rest === 'link' ? rest : 'contact'];
    for (const { tab } of Object.values(this.choices)) tab.ariaCurrent = tab === chosen.tab ? 'true' : null;
    if (this.place.firstChild !== chosen.form) this.place.replaceChildren(chosen.form);
    if (chosen === this.choices.contact) this.contact.show(/^(?:add|code)=(.*)$/.exec(rest)?.[1]);
    else this.contact.hide();
  }

  hide(): void {
    this.contact.hide();
  }
}

function newChoice(href: string, label: string, form: HTMLElement): Choice {
  return { tab: h('a', { href, class: 'button quiet' }, label), form };
}

/** An installed page may not get the links that the user taps elsewhere. */
function linkForm(): HTMLElement {
  const link = h('input', {
    id: 'link-to-open', required: true, autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false',
  });
  const submit = (e: Event): void => {
    e.preventDefault();
    holdLink(link.value);
    link.value = '';
    location.hash = '#/groups';
  };
  return h('form', { class: 'card stack', submit },
    h('h2', {}, 'Paste an invitation link'),
    h('label', { for: 'link-to-open' }, 'Link to open'), link,
    h('p', { class: 'muted small' }, 'You see which group it is for before you join.'),
    h('button', { class: 'primary' }, 'Open'));
}
