// The members of a group. Its owner and admins can add and remove them, and the owner chooses the admins.

import type { Key } from '../../../sdk/js/src/index.js';
import type { App } from '../app.js';
import { announce, button, h, refill } from '../util/dom.js';
import type { GroupChat } from '../groups/groupchat.js';
import { icon } from '../util/icons.js';
import { apartFromUser } from '../people/names.js';
import type { Notifier } from '../notifications/notifier.js';
import { aboutGroup } from '../util/problems.js';
import { duration, shortKey } from '../util/text.js';
import { choose } from './choice.js';
import { author, avatar, namesakes, readContact } from './contact.js';
import { admissionAt, promotionCommand } from './guests.js';
import { LinksView } from './links.js';
import { showProblem } from './problem.js';

const notAdmitted = 'This relay is private. Somebody who cannot use it yet also needs an invitation link or an access token.';

export class MembersView {
  readonly element: HTMLElement;
  private readonly count = h('h3', { tabindex: -1 });
  private readonly members = h('ul', { class: 'people', 'aria-label': 'Members' });
  private readonly contacts = h('ul', { class: 'people', 'aria-label': 'Contacts to add' });
  private readonly who = h('input', { id: 'member-key', required: true, autocomplete: 'off', spellcheck: 'false' });
  private readonly problem = h('p', { class: 'problem', role: 'alert' });
  private readonly namesakes: () => Set<Key>;
  private readonly others = h('p', { class: 'muted small' }, 'Only the owner and admins can add and remove people.');
  private readonly lifetime = h('p', { class: 'muted small' });
  private readonly warning = h('p', { class: 'small', role: 'status' });
  private readonly links: LinksView;
  private readonly tools: HTMLElement;
  private drawn = '';
  private adminChange = Promise.resolve();

  constructor(private readonly app: App, notifier: Notifier, private readonly chat: GroupChat) {
    this.namesakes = namesakes(app, chat);
    this.links = new LinksView(app, notifier, chat, (change) => this.attempt(change));
    this.tools = h('div', { class: 'stack' }, this.links.element,
      h('form', { class: 'stack', submit: (e: Event) => this.addByLink(e) },
        h('h3', {}, 'Add people directly'), this.contacts,
        h('label', { for: 'member-key' }, 'Pairing link or key'),
        h('div', { class: 'composer-row' }, this.who, h('button', { class: 'quiet' }, 'Add')), this.warning));
    this.element = h('div', { class: 'pane stack', tabindex: 0, role: 'group', 'aria-label': 'People' },
      this.links.requests, this.count, this.lifetime, this.members, this.problem, this.others, this.tools);
  }

  draw(): void {
    const { members, record, isAdmin, group } = this.chat;
    [this.tools.hidden, this.others.hidden] = [!isAdmin, isAdmin];
    void this.links.draw();
    const { lifetime } = this.chat;
    this.lifetime.textContent = lifetime === undefined
      ? ''
      : `The relay keeps this group’s messages for ${duration(lifetime)}.`;
    const contacts = this.app.book.list().filter((c) => c.known);
    const state = JSON.stringify([members, group?.admins, record.names, contacts.map((c) => [c.key, c.name])]);
    if (state === this.drawn) return;
    this.drawn = state;
    this.count.textContent = members.length === 0 ? 'The members are not known' : `${members.length} ${members.length === 1 ? 'member' : 'members'}`;
    refill(this.members, members.map((key) => this.member(key)));
    refill(this.contacts, contacts.filter((c) => members.length > 0 && !members.includes(c.key)).map((c) => h('li', {},
      avatar(c), h('span', { class: 'grow clip', dir: 'auto' }, this.app.people.label(c.key)),
      button('Add', () => this.attempt(() => this.add(c.key)), {
        class: 'quiet', 'aria-label': `Add ${this.app.people.label(c.key)}`, 'data-key': c.key,
      }))));
  }

  private member(key: Key): HTMLElement {
    const { app, chat } = this;
    const contact = app.book.get(key);
    const name = chat.record.names[key] || contact?.name || '';
    const withKey = name === '' || this.namesakes().has(key);
    const label = withKey ? `${name} ${shortKey(key)}`.trim() : name;
    const isAdmin = chat.group?.admins.includes(key);
    const standing = key === chat.owner ? 'owner' : isAdmin ? 'admin' : chat.isReadOnly && 'reader';
    const asContact = contact?.name === name ? 'your contact' : `your contact ${contact?.name}`;
    const facts = [key === app.key && 'you', standing, contact?.known && asContact];
    const about = [avatar({ key, name }), h('span', { class: 'grow' },
      author(key, key === app.key ? name : apartFromUser(name, app.groups.name), false, withKey),
      h('span', { class: 'muted small clip' }, facts.filter(Boolean).join(' · ')))];
    const link = { class: 'person', href: `#/chats/${key}`, title: `Write to ${label}`, 'data-key': `write-${key}` };
    return h('li', { class: 'member' },
      key === app.key ? h('span', { class: 'person' }, ...about) : h('a', link, ...about, icon('chats')),
      key !== chat.owner && this.actionsFor(key, label, isAdmin === true));
  }

  private actionsFor(key: Key, label: string, isAdmin: boolean): HTMLElement | undefined {
    const { app, chat } = this;
    const isOwner = chat.owner === app.key;
    if (!isOwner && (!chat.isAdmin || isAdmin)) return undefined;
    const remove = async (): Promise<void> => {
      if (!confirm(`Remove ${label} from the group? They keep what they have already received.`)) return;
      await app.groups.expel(chat, key);
      announce('Member removed');
    };
    const role = isAdmin ? 'Dismiss admin' : 'Make admin';
    return h('span', { class: 'member-actions' },
      isOwner && button(role, () => this.attempt(() => this.setAdmin(key, label, !isAdmin)), {
        class: 'quiet', 'aria-label': `${role}: ${label}`, 'data-key': `role-${key}`,
      }),
      button('Remove', () => this.attempt(remove), { class: 'quiet', 'aria-label': `Remove ${label}`, 'data-key': key }));
  }

  private async setAdmin(key: Key, label: string, isAdmin: boolean): Promise<void> {
    const standing = this.chat.isReadOnly ? 'become a reader' : 'stay a member';
    const agrees = isAdmin
      ? await this.confirmAdmin(key, label)
      : confirm(`Dismiss ${label} as an admin? They ${standing}, and their invitation links end.`);
    if (!agrees) return;
    // Each call replaces the whole list, so it must start from the result of the one before.
    const change = this.adminChange.then(async () => {
      const client = await this.app.groups.connectedClient();
      const group = this.chat.group!;
      const others = group.admins.filter((admin) => admin !== key);
      await client.setAdmins(group, isAdmin ? [...others, key] : others);
    });
    this.adminChange = change.catch(() => undefined);
    await change;
    announce(isAdmin ? `${label} is an admin` : `${label} is no longer an admin`);
  }

  /** The relay does not say who is a guest, so the question covers both cases. */
  private async confirmAdmin(key: Key, label: string): Promise<boolean> {
    const admission = await admissionAt(await this.app.groups.connectedClient());
    const question = `Make ${label} an admin?`;
    const adding = admission === 'anybody' ? 'invite' : 'add';
    const powers =
      `Admins can ${this.chat.isReadOnly ? 'write, ' : ''}${adding} and remove people, and delete anybody’s messages.`;
    if (admission === 'anybody') return confirm(`${question} ${powers}`);
    if (admission === 'listed') return confirm(`${question} ${powers} Only its operator can let new people into this relay.`);
    const limit = `This relay is private. If ${label} came in by an invitation link, they are a guest, ` +
      'and cannot invite anybody new until the relay’s operator runs this command and they reload the page.';
    const answer = await choose(question, [h('p', {}, powers), h('p', {}, limit), promotionCommand(key)], ['Make admin']);
    return answer !== undefined;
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
    void admissionAt(this.app.client).then((admission) => {
      this.warning.textContent = admission === 'anybody' ? '' : notAdmitted;
    }, () => undefined); // the member has been added all the same
  }

  private async attempt(change: () => Promise<unknown>): Promise<void> {
    this.problem.textContent = '';
    try {
      await change();
      if (document.activeElement === document.body) this.count.focus(); // the button is gone
    } catch (err) {
      showProblem(this.problem, aboutGroup(err));
      this.problem.scrollIntoView({ block: 'nearest' });
    }
  }
}
