// The list of contacts, and the talk with one of them.

import type { App } from '../app.js';
import type { Contact } from '../book.js';
import { announce, coalesced, h, refill, unreadMark } from '../dom.js';
import { cutName, messageOf, time } from '../text.js';
import { blockedCard } from './blocked.js';
import { avatar, nameOf, readContact } from './contact.js';
import { TalkView } from './talk.js';

export class ChatsView {
  readonly title = 'Chats';
  readonly icon = 'chats';
  readonly element: HTMLElement;
  private readonly list = h('ul', { class: 'contacts' });
  private readonly empty = h('p', { class: 'muted' }, 'No contacts yet. Add someone with their pairing link or key; yours are under “Me”. To try it alone, also open this page in a private window.');
  private readonly side: HTMLElement;
  private readonly hint = h('p', { class: 'muted hint' }, 'Select a contact to start chatting.');
  private readonly place = h('div', { class: 'talk-place' }, this.hint);
  private readonly who: HTMLInputElement;
  private readonly name: HTMLInputElement;
  private readonly problem = h('p', { class: 'problem', role: 'alert' });
  private talk: TalkView | undefined;

  constructor(private readonly app: App) {
    this.who = h('input', { id: 'add-key', required: true, autocomplete: 'off', spellcheck: 'false', 'aria-describedby': 'add-help' });
    this.name = h('input', { id: 'add-name', autocomplete: 'off', maxlength: 40 });
    const form = h('form', { class: 'card stack', submit: (e: Event) => this.add(e) },
      h('h2', {}, 'Add a contact'),
      h('label', { for: 'add-key' }, 'Pairing link or key'), this.who,
      h('label', { for: 'add-name' }, 'Name'), this.name,
      h('p', { id: 'add-help', class: 'muted small' }, 'Afterwards, compare the six-word fingerprint with your contact, by phone for example.'),
      this.problem,
      h('button', { class: 'primary' }, 'Add'),
    );
    this.side = h('div', { class: 'side stack' }, h('h1', {}, 'Chats'), this.empty, this.list, form, blockedCard(app));
    this.element = h('div', { class: 'chats' }, this.side, this.place);
    const redraw = coalesced(() => this.draw());
    app.watch({ talk: redraw });
    document.addEventListener('visibilitychange', () => {
      if (document.visibilityState === 'visible' && this.talk?.element.isConnected) void app.book.seen(this.talk.who);
    });
    this.draw();
  }

  show(rest: string): void {
    if (rest.startsWith('add=')) {
      this.prefill(rest.slice(4));
      rest = '';
    }
    const key = /^[0-9a-f]{64}$/i.test(rest) ? rest.toLowerCase() : undefined;
    if (this.talk?.who !== key) {
      this.talk?.close();
      this.talk = key === undefined ? undefined : new TalkView(this.app, key);
      this.place.replaceChildren(this.talk?.element ?? this.hint);
    }
    this.element.classList.toggle('has-talk', this.talk !== undefined);
    this.talk?.shown();
    this.draw();
  }

  /** A pairing link was followed: nobody is added before the user agrees. */
  private prefill(text: string): void {
    try {
      this.who.value = decodeURIComponent(text);
    } catch {
      this.who.value = text;
    }
    history.replaceState(null, '', '#/chats');
    this.name.focus();
  }

  private async add(e: Event): Promise<void> {
    e.preventDefault();
    try {
      const key = await readContact(this.app, this.who.value.trim());
      if (key === undefined) return;
      await this.app.book.add(key, cutName(this.name.value));
      this.app.blocks.unblock(key).catch((err: unknown) => this.app.log.add(messageOf(err), true));
      this.problem.textContent = this.who.value = this.name.value = '';
      announce('Contact added');
      location.hash = `#/chats/${key}`;
    } catch (err) {
      this.problem.textContent = messageOf(err);
      this.who.focus();
    }
  }

  private draw(): void {
    const contacts = this.app.book.list();
    this.empty.hidden = contacts.length > 0;
    refill(this.list, contacts.map((c) => this.row(c)));
  }

  private row(c: Contact): HTMLElement {
    const last = this.app.book.talk(c.key).at(-1);
    const a = h('a', { href: `#/chats/${c.key}`, 'data-key': c.key, 'aria-current': c.key === this.talk?.who && 'true' },
      avatar(c),
      h('span', { class: 'grow' },
        h('span', { class: 'name clip' }, nameOf(c)),
        h('span', { class: 'muted small clip' }, last === undefined ? 'No messages yet' : (last.mine ? 'You: ' : '') + last.text)),
      h('span', { class: 'aside' },
        h('span', { class: 'muted small' }, time(c.last)),
        unreadMark(c.unread)),
    );
    return h('li', {}, a);
  }
}
