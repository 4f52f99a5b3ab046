// The list of all chats and groups, the latest first.

import type { App } from '../app.js';
import type { Contact } from '../direct/book.js';
import { h, unreadMark } from '../util/dom.js';
import type { Drafts } from '../util/drafts.js';
import type { GroupChat } from '../groups/groupchat.js';
import { hasOnlyFile } from '../groups/grouprecord.js';
import { previewLength, previewOf, shortTime } from '../util/text.js';
import { avatar, groupAvatar } from './contact.js';

/** All that a row shows. */
interface Summary {
  id: string;
  isGroup: boolean;
  name: string;
  label: string;
  tag: string;
  isHidden: boolean;
  preview: string;
  last: number;
  unread: number;
  muted: boolean;
}

export class ChatList {
  private readonly shown = h('ul', { class: 'contacts', 'aria-label': 'Chats and groups' });
  private readonly hidden = h('ul', { class: 'contacts', 'aria-label': 'Hidden groups' });
  private readonly fold = h('details', { class: 'hidden-groups', hidden: true },
    h('summary', { class: 'muted small' }, 'Hidden groups'), this.hidden);
  readonly element = h('div', {}, this.shown, this.fold);
  private readonly rows = new Map<string, Row>();

  constructor(private readonly app: App, private readonly drafts: Drafts) {}

  get isEmpty(): boolean {
    return this.rows.size === 0;
  }

  /** Changes only the rows that differ. `open` is the id of the chat that is shown. */
  draw(open: string | undefined): void {
    const { book, groups } = this.app;
    const summaries = [...book.list().map((c) => this.ofContact(c)), ...groups.list().map((chat) => this.ofGroup(chat))];
    summaries.sort((a, b) => b.last - a.last);
    const ids = new Set(summaries.map(({ id }) => id));
    for (const [id, row] of this.rows) {
      if (ids.has(id)) continue;
      row.element.remove();
      this.rows.delete(id);
    }
    const focused = this.element.querySelector<HTMLElement>(':focus');
    this.fill(this.shown, summaries.filter(({ isHidden }) => !isHidden), open);
    this.fill(this.hidden, summaries.filter(({ isHidden }) => isHidden), open);
    this.fold.hidden = this.hidden.childElementCount === 0;
    if (focused !== document.activeElement) focused?.focus(); // a row loses it when it moves
  }

  private fill(list: HTMLElement, summaries: Summary[], open: string | undefined): void {
    const today = new Date().toDateString();
    let next = list.firstElementChild;
    for (const summary of summaries) {
      const { id } = summary;
      const row = this.rows.get(id) ?? new Row(summary);
      this.rows.set(id, row);
      row.draw(summary, id === open ? '' : this.drafts.get(id).slice(0, previewLength), today);
      row.link.ariaCurrent = id === open ? 'true' : null;
      if (row.element === next) next = next.nextElementSibling;
      else list.insertBefore(row.element, next);
    }
  }

  private ofContact({ key, preview = '', last, unread, muted }: Contact): Summary {
    const { name, label, group } = this.app.people.get(key);
    const tag = group === undefined ? '' : 'new';
    return { id: key, isGroup: false, name, label, tag, isHidden: false, preview, last, unread, muted: muted === true };
  }

  private ofGroup(chat: GroupChat): Summary {
    const { lines, unsent, removed, last, unread, muted } = chat.record;
    const requests = this.app.invites.requestsFor(chat.id).length;
    const latest = unsent.at(-1) ?? lines.findLast((line) => line.from !== '');
    let preview = previewOf(latest && hasOnlyFile(latest) ? latest.file!.name : latest?.text, latest?.from === this.app.key);
    if (removed) preview = 'You are no longer a member';
    else if (chat.waiting) preview = 'Waiting for another member';
    else if (requests > 0) preview = 'Somebody asks to join';
    else if (chat.record.hidden && !chat.record.hasAdmin) preview = 'This group has no admin any more';
    const { id, title } = chat;
    const isHidden = this.app.groups.isHidden(chat) && requests === 0; // nobody else can answer them
    return {
      id, isGroup: true, name: title, label: title, tag: 'group', isHidden, preview, last,
      unread: unread + requests, muted: muted === true,
    };
  }
}

class Row {
  readonly element: HTMLElement;
  readonly link: HTMLElement;
  private drawn = '';

  constructor({ id, isGroup }: Summary) {
    this.link = h('a', { href: `#/${isGroup ? 'groups' : 'chats'}/${id}`, 'data-key': id });
    this.element = h('li', {}, this.link);
  }

  /** How the time is written depends on `today`. */
  draw(summary: Summary, draft: string, today: string): void {
    const state = JSON.stringify([summary, draft, today]);
    if (state === this.drawn) return;
    this.drawn = state;
    const { id, isGroup, name, label, tag, preview, last, unread, muted } = summary;
    this.link.classList.toggle('is-muted', muted);
    this.link.replaceChildren(
      isGroup ? groupAvatar(id) : avatar({ key: id, name }),
      h('span', { class: 'grow' },
        h('span', { class: 'title' },
          h('span', { class: 'name clip', dir: 'auto' }, label), tag !== '' && h('span', { class: 'tag' }, tag)),
        h('span', { class: 'muted small clip', dir: 'auto' },
          draft !== '' && h('span', { class: 'draft' }, 'Draft: '), draft || preview)),
      h('span', { class: 'aside' }, h('span', { class: 'muted' }, muted && 'muted · ', shortTime(last)), unreadMark(unread)),
    );
  }
}
