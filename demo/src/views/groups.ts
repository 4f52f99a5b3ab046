// The list of groups, and one of them.

import type { App } from '../app.js';
import { coalesced, h, refill, unreadMark } from '../dom.js';
import type { GroupChat } from '../groupchat.js';
import { cutName, messageOf, time } from '../text.js';
import { avatar } from './contact.js';
import { GroupView } from './group.js';
import { holdLink, JoinView } from './join.js';

export class GroupsView {
  readonly title = 'Groups';
  readonly icon = 'groups';
  readonly element: HTMLElement;
  private readonly list = h('ul', { class: 'contacts' });
  private readonly empty = h('p', { class: 'muted' }, 'No groups yet. Create one, or open an invitation link.');
  private readonly hint = h('p', { class: 'muted hint' }, 'Select or create a group.');
  private readonly place = h('div', { class: 'talk-place' }, this.hint);
  private readonly name = h('input', { id: 'group-name', required: true, autocomplete: 'off', maxlength: 40 });
  private readonly problem = h('p', { class: 'problem', role: 'alert' });
  private readonly joins: JoinView;
  private open: GroupView | undefined;
  private creating = false;

  constructor(private readonly app: App) {
    const form = h('form', { class: 'card stack', submit: (e: Event) => this.create(e) },
      h('h2', {}, 'Create a group'),
      h('label', { for: 'group-name' }, 'Group name'), this.name,
      h('p', { class: 'muted small' }, 'The relay keeps the messages and cannot read them. People whom you add see the earlier ones too.'),
      this.problem,
      h('button', { class: 'primary' }, 'Create'),
    );
    this.joins = new JoinView(app);
    const link = h('input', { required: true, autocomplete: 'off', 'aria-label': 'Link to open' }); // an installed page may not get links
    const open = (e: Event): void => {
      e.preventDefault();
      holdLink(link.value);
      link.value = '';
      this.joins.draw();
      this.joins.element.querySelector<HTMLElement>('input, button')?.focus();
    };
    const opener = h('details', {}, h('summary', {}, 'Paste an invitation link'), h('form', { class: 'composer-row', submit: open }, link, h('button', { class: 'quiet' }, 'Open')));
    this.element = h('div', { class: 'chats' },
      h('div', { class: 'side stack' }, h('h1', {}, 'Groups'), this.joins.element, this.empty, this.list, form, opener), this.place);
    const redraw = coalesced(() => this.element.isConnected && this.draw());
    app.watch({ groups: redraw, talk: redraw });
    document.addEventListener('visibilitychange', redraw);
  }

  /** `rest` is OWNER/ID, and optionally /note or /members. */
  show(rest: string): void {
    const [owner, id, pane = ''] = rest.split('/');
    const chat = this.app.groups.get(`${owner}/${id}`);
    if (this.open?.chat !== chat) {
      this.open?.close();
      this.open = chat && new GroupView(this.app, chat);
      this.place.replaceChildren(this.open?.element ?? this.hint);
    }
    this.element.classList.toggle('has-talk', this.open !== undefined);
    this.open?.show(pane);
    this.draw();
  }

  private async create(e: Event): Promise<void> {
    e.preventDefault();
    if (this.creating) return;
    this.creating = true;
    try {
      const chat = await this.app.groups.create(cutName(this.name.value));
      this.problem.textContent = this.name.value = '';
      location.hash = `#/groups/${chat.id}/members`;
    } catch (err) {
      this.problem.textContent = messageOf(err);
    }
    this.creating = false;
  }

  private draw(): void {
    const chats = this.app.groups.list();
    this.empty.hidden = chats.length > 0;
    refill(this.list, chats.map((chat) => this.row(chat)));
    this.joins.draw();
    this.open?.draw();
  }

  private row(chat: GroupChat): HTMLElement {
    const { lines, unsent, removed, last, unread, muted } = chat.record;
    const requests = this.app.invites.requestsFor(chat.id).length;
    const state = removed ? 'You are no longer a member' : chat.waiting ? 'Waiting for another member' : requests > 0 && 'Somebody asks to join';
    const latest = (unsent.at(-1) ?? lines.findLast((line) => line.from !== ''))?.text.slice(0, 100) ?? 'No messages yet';
    return h('li', {}, h('a', { href: `#/groups/${chat.id}`, 'data-key': chat.id, 'aria-current': chat === this.open?.chat && 'true' },
      avatar({ key: chat.id.split('/')[1]!, name: chat.title }),
      h('span', { class: 'grow' },
        h('span', { class: 'name clip' }, chat.title),
        h('span', { class: 'muted small clip' }, state || latest)),
      h('span', { class: 'aside' }, h('span', { class: 'muted small' }, muted && 'muted · ', time(last)), unreadMark(unread + requests)),
    ));
  }
}
