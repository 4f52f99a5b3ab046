// One group: its head, and the choice between its messages, note and members.

import type { App } from '../app.js';
import { announce, button, h, muteButton, unreadMark } from '../dom.js';
import { explain, type GroupChat } from '../groupchat.js';
import { messageOf, shortKey } from '../text.js';
import { MembersView } from './members.js';
import { MessagesView } from './messages.js';
import type { NoteView } from './note.js';

export class GroupView {
  readonly element: HTMLElement;
  private readonly title = h('h2', { class: 'grow clip' });
  private readonly leaver = button('Leave', () => this.leave(), { class: 'quiet' });
  private readonly muter = muteButton(() => this.chat.record.muted, (muted) => {
    this.chat.record.muted = muted;
    this.chat.changed();
  });
  private readonly tabs: Record<'chat' | 'note' | 'members', HTMLElement>;
  private readonly notice = h('span', { role: 'status' });
  private readonly retry = button('Try again', () => this.chat.follow(this.chat.group!), { class: 'quiet' });
  private readonly mover = button('Move it here', () => this.move(), { class: 'quiet' });
  private readonly banner = h('p', { class: 'banner small' }, this.notice, ' ', this.retry, ' ', this.mover);
  private readonly problem = h('p', { class: 'banner problem', role: 'alert' });
  private readonly naming: HTMLElement;
  private readonly place = h('div', { class: 'pane' });
  private readonly messages: MessagesView;
  private readonly members: MembersView;
  private note: NoteView | undefined;
  private pane: keyof GroupView['tabs'] | undefined; // undefined once it is closed

  constructor(private readonly app: App, readonly chat: GroupChat) {
    const tab = (path: string, label: string) => h('a', { href: `#/groups/${chat.id}${path}`, class: 'button quiet' }, label);
    this.tabs = { chat: tab('', 'Chat'), note: tab('/note', 'Note'), members: tab('/members', 'Members') };
    this.messages = new MessagesView(app, chat);
    this.members = new MembersView(app, chat);
    const name = h('input', { id: 'my-name', required: true, autocomplete: 'nickname', maxlength: 40, value: app.groups.name });
    this.naming = h('form', { class: 'banner composer-row', submit: (e: Event) => this.rename(e, name.value) },
      h('label', { for: 'my-name' }, 'Your name'), name, h('button', { class: 'quiet' }, 'Save'));
    this.element = h('section', { class: 'talk card', 'aria-label': 'Group' },
      h('div', { class: 'talk-head' },
        h('a', { href: '#/groups', class: 'button quiet back', 'aria-label': 'Back to the list' }, '‹'), this.title, this.muter[0], this.leaver,
        h('div', { class: 'tabs' }, ...Object.values(this.tabs))),
      this.banner, this.problem, this.naming, this.place,
    );
  }

  show(pane: string): void {
    this.pane = pane === 'note' || pane === 'members' ? pane : 'chat';
    for (const [name, tab] of Object.entries(this.tabs)) tab.ariaCurrent = name === this.pane ? 'true' : null;
    this.problem.textContent = '';
    if (this.pane === 'note') void this.showNote();
    else this.place.replaceChildren((this.pane === 'chat' ? this.messages : this.members).element);
    if (this.pane === 'chat') this.messages.shown();
    this.draw();
  }

  close(): void {
    this.pane = undefined;
    this.note?.close();
    this.messages.close();
  }

  draw(): void {
    const { app, chat, pane } = this;
    const { removed, unread } = chat.record;
    this.title.textContent = chat.title;
    this.leaver.textContent = removed ? 'Delete' : 'Leave';
    this.tabs.chat.replaceChildren('Chat', unreadMark(pane === 'chat' ? 0 : unread) || '');
    this.tabs.members.replaceChildren('Members', unreadMark(app.invites.requestsFor(chat.id).length) || '');
    this.muter[1]();
    const notice = this.describe();
    if (this.notice.textContent !== notice) this.notice.textContent = notice;
    this.banner.hidden = notice === '';
    this.banner.classList.toggle('bad', removed || chat.problem !== '');
    this.retry.hidden = chat.problem === '';
    this.mover.hidden = !chat.canMove;
    this.naming.hidden = removed === true || pane === 'note' || (pane === 'chat' && app.groups.name !== '');
    if (pane !== undefined) ({ chat: this.messages, note: this.note, members: this.members })[pane]?.draw();
  }

  private describe(): string {
    const { app, chat } = this;
    const { removed, lines, byLink } = chat.record;
    if (removed) return 'You are no longer a member of this group. What you have received stays here until you delete it.';
    if (chat.waiting) {
      return 'This browser lacks the group’s key, which the relay does not know. ' + (chat.members.length > 1
        ? 'The name and the messages appear once another member has been online.' : 'Only another member could give it back, and this group has none.');
    }
    const isStrange = chat.owner !== app.key && !byLink && !app.book.get(chat.owner)?.known && !lines.some((line) => line.from === app.key);
    return chat.problem || (isStrange ? `The owner of this group, ${shortKey(chat.owner)}, is not one of your contacts.` : '');
  }

  private async showNote(): Promise<void> {
    this.place.replaceChildren(h('p', { class: 'muted hint' }, 'Loading the note…'));
    try {
      const [{ NoteView }, note] = await Promise.all([import('./note.js'), this.chat.openNote()]);
      if (this.pane !== 'note') return;
      this.note ??= new NoteView(this.chat, note);
      this.place.replaceChildren(this.note.element);
    } catch (err) {
      if (this.pane !== 'note') return;
      this.place.replaceChildren();
      this.problem.textContent = `The note could not be loaded (${messageOf(err)}). Reload the page when you are online.`;
    }
  }

  private async rename(e: Event, name: string): Promise<void> {
    e.preventDefault();
    try {
      await this.app.groups.rename(name);
      announce('Name saved');
      if (this.pane === 'chat') this.messages.shown();
    } catch (err) {
      this.problem.textContent = messageOf(err);
    }
  }

  private move(): void {
    this.app.groups.move(this.chat).catch((err: unknown) => (this.problem.textContent = explain(err)));
  }

  private async leave(): Promise<void> {
    const { app, chat } = this;
    const question = chat.owner === app.key ? 'You own this group, so leaving ends it for everybody, and erases its messages and note from the relay and this browser. Continue?'
      : `${chat.record.removed ? 'Delete the group’s' : 'Leave this group, and delete its'} messages and note from this browser?`;
    if (!confirm(question)) return;
    try {
      await app.groups.leave(chat);
      announce(`You have left ${chat.title}`);
      location.hash = '#/groups';
    } catch (err) {
      this.problem.textContent = explain(err);
    }
  }
}
