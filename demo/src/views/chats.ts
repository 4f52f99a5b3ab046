// The messenger: the list, and beside it or in its place the chat or group that is open.

import type { App } from '../app.js';
import { coalesced, h } from '../util/dom.js';
import { Drafts } from '../util/drafts.js';
import type { Notifier } from '../notifications/notifier.js';
import { icon } from '../util/icons.js';
import { ChatList } from './chatlist.js';
import { GroupView } from './group.js';
import { JoinView } from './join.js';
import { RequestsView } from './requests.js';
import { TalkView } from './talk.js';

export class ChatsView {
  readonly title = 'Chats';
  readonly element: HTMLElement;
  private readonly drafts: Drafts;
  private readonly list: ChatList;
  private readonly joins: JoinView;
  private readonly requests: RequestsView;
  private readonly empty = emptyState();
  private readonly hint = h('p', { class: 'muted hint' }, 'Select a chat, or start one with “New”.');
  private readonly place = h('div', { class: 'talk-place' }, this.hint);
  private open: TalkView | GroupView | undefined;
  /** The key or the group's id that the address names. The group may not have arrived yet. */
  private wanted = '';
  private pane = '';
  /** The chat that is wanted has been in the list. */
  private wasListed = false;

  constructor(private readonly app: App, private readonly notifier: Notifier) {
    notifier.watch(() => this.open instanceof GroupView && this.open.refresh());
    this.drafts = new Drafts(app.key);
    this.list = new ChatList(app, this.drafts);
    this.joins = new JoinView(app);
    this.requests = new RequestsView(app);
    const head = h('div', { class: 'side-head' },
      h('h1', {}, 'Chats'), h('a', { href: '#/new', class: 'button primary' }, icon('plus'), 'New'));
    const side = h('div', { class: 'side' }, head, this.joins.element, this.requests.element, this.empty, this.list.element);
    this.element = h('div', { class: 'chats messenger' }, side, this.place);
    const redraw = coalesced(() => this.draw());
    app.watch({ talk: redraw, groups: redraw });
    document.addEventListener('visibilitychange', redraw);
  }

  /** `rest` is a contact's key, or a group's OWNER/ID and optionally /note or /members. */
  show(rest: string): void {
    const [key = '', id, pane = ''] = rest.split('/');
    const wanted = id ? `${key}/${id}` : key.toLowerCase();
    if (wanted !== this.wanted) this.wasListed = false;
    this.wanted = wanted;
    this.pane = pane;
    if (this.open?.id === wanted) this.open.show(pane);
    this.draw();
  }

  private draw(): void {
    const isListed = this.isListed(this.wanted);
    if (this.wasListed && !isListed) { // it was removed, here or on another device
      this.wanted = '';
      if (this.element.isConnected) history.replaceState(null, '', '#/chats');
    }
    this.wasListed = isListed;
    this.drafts.keepOnly((id) => id === this.wanted || this.isListed(id));
    if (!this.element.isConnected && this.wanted !== '') return;
    if (this.open?.id === this.wanted) this.open.refresh();
    else this.openWanted();
    if (!this.element.isConnected) return;
    this.list.draw(this.open?.id);
    this.requests.draw();
    this.empty.hidden = !this.list.isEmpty || this.app.requests.list().length > 0;
    this.joins.draw();
  }

  private isListed(id: string): boolean {
    return this.app.book.get(id) !== undefined || this.app.groups.get(id) !== undefined;
  }

  private openWanted(): void {
    const { app, drafts, wanted } = this;
    const chat = app.groups.get(wanted);
    this.open?.close();
    if (chat !== undefined) this.open = new GroupView(app, this.notifier, drafts, chat);
    else if (/^[0-9a-f]{64}$/.test(wanted)) this.open = new TalkView(app, drafts, wanted);
    else this.open = undefined;
    const shown = this.open?.element ?? this.hint;
    if (this.place.firstChild !== shown) this.place.replaceChildren(shown);
    this.element.classList.toggle('has-talk', this.open !== undefined);
    this.open?.show(this.pane);
  }
}

function emptyState(): HTMLElement {
  return h('div', { class: 'empty stack' },
    h('span', { class: 'avatar soft' }, icon('chats')),
    h('h2', {}, 'No chats yet'),
    h('p', { class: 'muted' }, 'Write to one person, or bring everybody together in a group.'),
    h('a', { href: '#/new', class: 'button quiet' }, 'Add a contact'),
    h('a', { href: '#/new/group', class: 'button quiet' }, 'Create a group'),
    h('a', { href: '#/me/link' }, 'I already use sotto on another device'));
}
