// One group: its head, and the choice between its messages, note and members.

import type { App } from '../app.js';
import { button, h, unreadMark } from '../util/dom.js';
import type { Drafts } from '../util/drafts.js';
import type { GroupChat } from '../groups/groupchat.js';
import { type Icon, icon } from '../util/icons.js';
import type { Notifier } from '../notifications/notifier.js';
import { aboutGroup, because, type Problem } from '../util/problems.js';
import { cutName } from '../util/text.js';
import { backLink, groupAvatar } from './contact.js';
import { leaveGroup } from './leaving.js';
import { MembersView } from './members.js';
import { type Actions, menuButton } from './menu.js';
import { MessagesView } from './messages.js';
import type { NoteView } from './note.js';
import { ElsewhereBanner } from './otherrelay.js';
import { problemView, showProblem } from './problem.js';

export class GroupView {
  readonly element: HTMLElement;
  private readonly title = h('h2', { class: 'clip', dir: 'auto' });
  private readonly subtitle = h('p', { class: 'muted clip' });
  private readonly back = backLink();
  private readonly tabs: Record<'chat' | 'note' | 'members', HTMLElement>;
  private readonly notice = h('span', { class: 'grow', role: 'status' });
  private readonly retry = button('Try again', () => this.chat.follow(this.chat.group!), { class: 'quiet' });
  private readonly unhide = button('Come back', () => this.attempt(this.app.groups.hide(this.chat, false)), { class: 'quiet' });
  private readonly banner = h('div', { class: 'banner composer-row small', 'data-banner': 'chat' },
    this.notice, this.retry, this.unhide);
  private readonly problem = h('p', { class: 'banner with-action problem small', role: 'alert', 'data-banner': 'failure' });
  private readonly place = h('div', { class: 'pane' });
  private readonly elsewhere: ElsewhereBanner;
  private readonly messages: MessagesView;
  private readonly members: MembersView;
  private note: NoteView | undefined;
  private pane: keyof GroupView['tabs'] | undefined; // undefined once it is closed

  constructor(private readonly app: App, notifier: Notifier, drafts: Drafts, private readonly chat: GroupChat) {
    const tab = (path: string, symbol: Icon, label: string): HTMLElement =>
      h('a', { href: `#/groups/${chat.id}${path}`, class: 'button tool tab', title: label }, icon(symbol), h('span', {}, label));
    this.tabs = {
      chat: tab('', 'chats', 'Chat'), note: tab('/note', 'paper', 'Note'), members: tab('/members', 'people', 'Members'),
    };
    this.elsewhere = new ElsewhereBanner(app, chat, () => this.attempt(app.groups.move(chat)));
    this.messages = new MessagesView(app, drafts, chat);
    this.members = new MembersView(app, notifier, chat);
    this.element = h('section', { class: 'talk', 'aria-label': 'Group' },
      h('div', { class: 'talk-head' },
        this.back, groupAvatar(chat.id), h('div', { class: 'grow' }, this.title, this.subtitle),
        ...Object.values(this.tabs), menuButton('Group options', () => this.menu())),
      this.banner, this.elsewhere.element, this.problem, this.place,
    );
  }

  get id(): string {
    return this.chat.id;
  }

  show(pane: string): void {
    this.pane = pane === 'note' || pane === 'members' ? pane : 'chat';
    for (const [name, tab] of Object.entries(this.tabs)) tab.ariaCurrent = name === this.pane ? 'true' : null;
    this.element.dataset.pane = this.pane;
    this.back.href = this.pane === 'chat' ? '#/chats' : `#/groups/${this.id}`;
    this.back.ariaLabel = this.pane === 'chat' ? 'Back to the list' : 'Back to the messages';
    this.problem.textContent = '';
    if (this.pane === 'note') void this.showNote();
    else this.place.replaceChildren((this.pane === 'chat' ? this.messages : this.members).element);
    this.drawHead();
    if (this.pane === 'chat') this.messages.shown();
    else this.refresh();
  }

  close(): void {
    this.pane = undefined;
    this.note?.close();
    this.messages.close();
  }

  refresh(): void {
    this.drawHead();
    if (this.pane !== undefined) ({ chat: this.messages, note: this.note, members: this.members })[this.pane]?.draw();
  }

  private drawHead(): void {
    const { app, chat, pane } = this;
    const { unread } = chat.record;
    this.title.textContent = chat.title;
    const { length } = chat.members;
    this.subtitle.textContent = length > 1 ? `Group of ${length}` : 'Group';
    setUnread(this.tabs.chat, pane === 'chat' ? 0 : unread);
    setUnread(this.tabs.members, app.invites.requestsFor(chat.id).length);
    const notice = this.describe();
    showProblem(this.notice, notice);
    this.banner.hidden = notice === '';
    this.banner.classList.toggle('bad', chat.problem !== undefined);
    this.retry.hidden = chat.problem === undefined;
    this.unhide.hidden = !this.hasSteppedBack || !this.retry.hidden;
    this.elsewhere.draw();
  }

  private get hasSteppedBack(): boolean {
    const { hidden, muted, removed } = this.chat.record;
    return hidden === true && muted === true && !removed;
  }

  private menu(): Actions {
    const { muted, removed } = this.chat.record;
    return {
      ...(this.chat.owner === this.app.key && !removed && { Rename: () => this.rename() }),
      [muted ? 'Unmute' : 'Mute']: () => this.attempt(this.app.groups.mute(this.chat, !muted)),
      [removed ? 'Delete' : 'Leave']: () => this.attempt(this.leave()),
    };
  }

  private rename(): void {
    const { title } = this.chat.record;
    const chosen = cutName(prompt('What should this group be called? All members will see the new name.', title) ?? '');
    if (chosen !== '' && chosen !== title) this.attempt(this.chat.rename(chosen));
  }

  private describe(): Problem | string {
    const { chat } = this;
    const { removed, hasAdmin } = chat.record;
    if (removed) return 'You are no longer a member of this group. Its messages stay here until you delete it.';
    if (chat.waiting) {
      return chat.members.length > 1
        ? 'The messages appear once another member has been online.'
        : 'This device cannot open the group, and there is no other member to let it in.';
    }
    if (chat.isElsewhere) return ''; // which has its own banner
    if (chat.problem || !this.hasSteppedBack) return chat.problem ?? '';
    return hasAdmin ? 'You have left this group to its admins.' : 'This group has no admin any more. Choose one under “Members”.';
  }

  private async showNote(): Promise<void> {
    this.place.replaceChildren(h('p', { class: 'muted hint' }, 'Loading the note…'));
    try {
      const [{ NoteView }, note] = await Promise.all([import('./note.js'), this.chat.note.open()]);
      if (this.pane !== 'note') return;
      this.note ??= new NoteView(this.chat, note, () => this.attempt(this.discardNoteEdits()));
      this.place.replaceChildren(this.note.element);
    } catch (err) {
      if (this.pane !== 'note') return;
      this.place.replaceChildren();
      this.report(because('The note could not be loaded. Reload the page when you are online.', err));
    }
  }

  private async discardNoteEdits(): Promise<void> {
    this.note?.close();
    this.note = undefined;
    this.place.replaceChildren();
    try {
      await this.chat.note.discard(this.chat.group!);
    } finally {
      if (this.pane === 'note') await this.showNote();
    }
  }

  /** The failure covers the other banners, so it can be dismissed. */
  private report(problem: Problem): void {
    const dismiss = button('Dismiss', () => this.problem.replaceChildren(), { class: 'quiet' });
    this.problem.replaceChildren(problemView(problem), dismiss);
  }

  private attempt(change: Promise<void>): void {
    this.problem.textContent = '';
    change.catch((err: unknown) => this.report(aboutGroup(err)));
  }

  private async leave(): Promise<void> {
    const { app, chat } = this;
    if (!(await leaveGroup(app, chat))) return;
    // The list may have replaced this view already, or the user may have opened another chat.
    if (location.hash === '#/chats' || location.hash.includes(chat.id)) location.hash = '#/groups';
  }
}

function setUnread(tab: HTMLElement, count: number): void {
  tab.querySelector('.unread')?.remove();
  tab.append(unreadMark(count) || '');
}
