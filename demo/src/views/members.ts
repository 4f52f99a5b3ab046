// The members of a group. Its owner and admins can add and remove them.

import type { Key } from '../../../sdk/js/src/index.js';
import type { App } from '../app.js';
import { announce, button, h, refill } from '../dom.js';
import { explain, type GroupChat } from '../groupchat.js';
import { shortKey } from '../text.js';
import { author, avatar, nameOf, namesakes, readContact } from './contact.js';

export class MembersView {
  readonly element: HTMLElement;
  private readonly count = h('h3', { tabindex: -1 });
  private readonly members = h('ul', { class: 'people', 'aria-label': 'Members' });
  private readonly contacts = h('ul', { class: 'people', 'aria-label': 'Contacts to add' });
  private readonly who = h('input', { id: 'member-key', required: true, autocomplete: 'off', spellcheck: 'false' });
  private readonly problem = h('p', { class: 'problem', role: 'alert' });
  private readonly namesakes: () => Set<Key>;
  private drawn = '';

  constructor(private readonly app: App, private readonly chat: GroupChat) {
    this.namesakes = namesakes(app, chat);
    this.element = h('div', { class: 'pane stack', tabindex: 0, role: 'group', 'aria-label': 'People' }, this.count, this.members, this.problem,
      chat.owner !== app.key ? h('p', { class: 'muted small' }, 'Only the owner can add and remove people.')
        : h('form', { class: 'stack', submit: (e: Event) => this.addByLink(e) },
          h('h3', {}, 'Add people'), this.contacts,
          h('label', { for: 'member-key' }, 'Pairing link or key'),
          h('div', { class: 'composer-row' }, this.who, h('button', { class: 'primary' }, 'Add')),
          h('p', { class: 'muted small' }, 'People find their link under “Me”. They will see the earlier messages and the note.')),
    );
  }

  draw(): void {
    const { members, record } = this.chat;
    const contacts = this.app.book.list().filter((c) => c.known);
    const state = JSON.stringify([members, record.names, contacts.map((c) => [c.key, c.name])]);
    if (state === this.drawn) return;
    this.drawn = state;
    this.count.textContent = members.length === 0 ? 'The members are not known' : `${members.length} ${members.length === 1 ? 'member' : 'members'}`;
    refill(this.members, members.map((key) => this.member(key)));
    refill(this.contacts, contacts.filter((c) => members.length > 0 && !members.includes(c.key)).map((c) => h('li', {},
      avatar(c), h('span', { class: 'grow clip' }, nameOf(c)),
      button('Add', () => this.attempt(() => this.add(c.key)), { class: 'quiet', 'aria-label': `Add ${nameOf(c)}`, 'data-key': c.key }))));
  }

  private member(key: Key): HTMLElement {
    const { app, chat } = this;
    const contact = app.book.get(key);
    const name = chat.record.names[key] || contact?.name || '';
    const withKey = name === '' || this.namesakes().has(key);
    const label = withKey ? `${name} ${shortKey(key)}`.trim() : name;
    const facts = [key === app.key && 'you', key === chat.owner && 'owner', contact?.known && `your contact ${contact.name}`];
    const remove = async (): Promise<void> => {
      if (!confirm(`Remove ${label} from the group? They keep what they have already received.`)) return;
      await app.groups.expel(chat, key);
      announce('Member removed');
    };
    return h('li', {}, avatar({ key, name }),
      h('span', { class: 'grow' }, author(key, name, false, withKey), h('span', { class: 'muted small clip' }, facts.filter(Boolean).join(' · '))),
      chat.owner === app.key && key !== app.key &&
        button('Remove', () => this.attempt(remove), { class: 'quiet', 'aria-label': `Remove ${label}`, 'data-key': key }),
    );
  }

  private addByLink(e: Event): Promise<void> {
    e.preventDefault();
    return this.attempt(async () => {
      const text = this.who.value;
      const key = await readContact(this.app, text.trim());
      if (key === undefined) return;
      await this.add(key);
      if (this.who.value === text) this.who.value = '';
    });
  }

  private async add(key: Key): Promise<void> {
    await this.app.groups.invite(this.chat, key);
    announce('Member added');
  }

  private async attempt(change: () => Promise<void>): Promise<void> {
    this.problem.textContent = '';
    try {
      await change();
      if (document.activeElement === document.body) this.count.focus(); // the button is gone
    } catch (err) {
      this.problem.textContent = explain(err);
      this.problem.scrollIntoView({ block: 'nearest' });
    }
  }
}
