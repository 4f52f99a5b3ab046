// The list of contacts, and the talk with one of them.

import type { Key } from '../../../sdk/js/src/index.js';
import type { App } from '../app.js';
import type { Contact } from '../book.js';
import { announce, coalesced, h, refill, unreadMark } from '../dom.js';
import { nameOf } from '../names.js';
import { cutName, messageOf, time } from '../text.js';
import { blockedCard } from './blocked.js';
import { avatar, readContact, suggestionFor } from './contact.js';
import { addPeer, codeIn, explainPairing, OwnName, redeem } from './pairing.js';
import { TalkView } from './talk.js';

export class ChatsView {
  readonly title = 'Chats';
  readonly icon = 'chats';
  readonly element: HTMLElement;
  private readonly list = h('ul', { class: 'contacts' });
  private readonly empty = h('p', { class: 'muted' }, 'No contacts yet. Add someone with their code, pairing link or key; yours are under “Me”. To try it alone, also open this page in a private window.');
  private readonly side: HTMLElement;
  private readonly hint = h('p', { class: 'muted hint' }, 'Select a contact to start chatting.');
  private readonly place = h('div', { class: 'talk-place' }, this.hint);
  private readonly who: HTMLInputElement;
  private readonly name: HTMLInputElement;
  private readonly nameLabel = h('label', { for: 'add-name' }, 'Name');
  private readonly problem = h('p', { class: 'problem', role: 'alert' });
  private readonly help = h('p', { id: 'add-help', class: 'muted small', role: 'status' });
  private readonly ownName: OwnName;
  private talk: TalkView | undefined;
  private joining: AbortController | undefined;

  constructor(private readonly app: App) {
    this.who = h('input', { id: 'add-key', required: true, autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false', 'aria-describedby': 'add-help' });
    this.who.addEventListener('input', () => this.drawForm());
    this.ownName = new OwnName(app, 'join-name');
    this.name = h('input', { id: 'add-name', autocomplete: 'off', maxlength: 40 });
    const form = h('form', { class: 'card stack', submit: (e: Event) => this.add(e) },
      h('h2', {}, 'Add a contact'),
      h('label', { for: 'add-key' }, 'Code, pairing link or key'), this.who,
      this.nameLabel, this.name,
      this.help, this.problem,
      h('button', { class: 'primary' }, 'Add'),
    );
    this.side = h('div', { class: 'side stack' }, h('h1', {}, 'Chats'), this.empty, this.list, form, blockedCard(app));
    this.element = h('div', { class: 'chats' }, this.side, this.place);
    const redraw = coalesced(() => this.draw());
    app.watch({ talk: redraw, groups: () => this.element.isConnected && redraw() });
    document.addEventListener('visibilitychange', () => this.talk?.position.keep());
    this.draw();
  }

  show(rest: string): void {
    const key = /^[0-9a-f]{64}$/i.test(rest) ? rest.toLowerCase() : undefined;
    if (this.talk?.who !== key) {
      this.talk?.close();
      this.talk = key === undefined ? undefined : new TalkView(this.app, key);
      this.place.replaceChildren(this.talk?.element ?? this.hint);
    }
    this.element.classList.toggle('has-talk', this.talk !== undefined);
    this.talk?.shown();
    this.draw();
    const linked = /^(?:add|code)=(.*)$/.exec(rest)?.[1];
    if (linked === undefined) this.drawForm();
    else this.prefill(linked);
  }

  hide(): void {
    this.joining?.abort();
    this.ownName.element.remove(); // so that it is refreshed when it returns
  }

  /** A link was followed: nobody is added before the user agrees. */
  private prefill(text: string): void {
    try {
      this.who.value = decodeURIComponent(text);
    } catch {
      this.who.value = text;
    }
    history.replaceState(null, '', '#/chats');
    this.problem.textContent = '';
    this.drawForm();
    (this.ownName.element.isConnected ? this.ownName.input : this.name).focus();
  }

  private async add(e: Event): Promise<void> {
    e.preventDefault();
    if (this.joining !== undefined) return; // starting again could use up the code
    const code = codeIn(this.who.value);
    this.problem.textContent = '';
    try {
      const key = await (code === undefined ? this.addByKey() : this.addByCode(code));
      if (key === undefined) return;
      this.app.blocks.unblock(key).catch((err: unknown) => this.app.log.add(messageOf(err), true));
      this.who.value = this.name.value = '';
      announce('Contact added');
      if (this.element.isConnected) location.hash = `#/chats/${key}`;
    } catch (err) {
      if ((err as Error).name === 'AbortError') return;
      this.problem.textContent = code === undefined ? messageOf(err) : explainPairing(err);
      this.who.focus();
    } finally {
      this.joining = undefined;
      this.drawForm();
    }
  }

  private async addByKey(): Promise<Key | undefined> {
    const key = await readContact(this.app, this.who.value.trim());
    if (key !== undefined) await this.app.book.add(key, cutName(this.name.value));
    return key;
  }

  private async addByCode(code: string): Promise<Key | undefined> {
    this.joining = new AbortController();
    this.drawForm();
    const channel = await redeem(this.app, code, this.joining.signal);
    return channel && addPeer(this.app, channel, this.ownName.value, cutName(this.name.value));
  }

  /** With a code, names are exchanged, and there is no fingerprint to compare. */
  private drawForm(): void {
    const hasCode = codeIn(this.who.value) !== undefined;
    if (!hasCode) this.ownName.element.remove();
    else if (!this.ownName.element.isConnected) {
      this.ownName.refresh();
      this.nameLabel.before(this.ownName.element);
    }
    this.nameLabel.textContent = hasCode ? 'Their name' : 'Name';
    this.name.placeholder = hasCode ? 'The one that they suggest' : '';
    const help = hasCode ? 'Whoever made this code gets your key and your name, and becomes your contact.'
      : 'With a link or key, compare the six-word fingerprint with your contact afterwards, by phone for example.';
    this.help.textContent = this.joining === undefined ? help : 'Looking for the other side…';
  }

  private draw(): void {
    const contacts = this.app.book.list();
    this.empty.hidden = contacts.length > 0;
    refill(this.list, contacts.map((c) => this.row(c)));
  }

  private row(c: Contact): HTMLElement {
    const last = this.app.book.talk(c.key).at(-1);
    const named = { ...c, name: c.name || (suggestionFor(this.app, c.key)?.name ?? '') };
    const a = h('a', { href: `#/chats/${c.key}`, 'data-key': c.key, 'aria-current': c.key === this.talk?.who && 'true' },
      avatar(named),
      h('span', { class: 'grow' },
        h('span', { class: 'name clip' }, nameOf(named)),
        h('span', { class: 'muted small clip' }, last === undefined ? 'No messages yet' : (last.mine ? 'You: ' : '') + last.text)),
      h('span', { class: 'aside' },
        h('span', { class: 'muted small' }, c.muted && 'muted · ', time(c.last)),
        unreadMark(c.unread)),
    );
    return h('li', {}, a);
  }
}
