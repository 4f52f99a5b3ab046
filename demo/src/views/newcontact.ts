// The form that adds a contact by a code, a pairing link or a key.

import type { Key } from '../../../sdk/js/src/index.js';
import type { App } from '../app.js';
import { announce, h } from '../util/dom.js';
import { plainly } from '../util/problems.js';
import { cutName, messageOf } from '../util/text.js';
import { readContact } from './contact.js';
import { addPeer, codeIn, explainPairing, OwnName, redeem } from './pairing.js';
import { showProblem } from './problem.js';

export class NewContactForm {
  readonly element: HTMLElement;
  private readonly who: HTMLInputElement;
  private readonly name: HTMLInputElement;
  private readonly nameLabel = h('label', { for: 'add-name' }, 'Name');
  private readonly problem = h('p', { class: 'problem', role: 'alert' });
  private readonly help = h('p', { id: 'add-help', class: 'muted small', role: 'status' });
  private readonly ownName: OwnName;
  private joining: AbortController | undefined;

  constructor(private readonly app: App) {
    this.who = h('input', {
      id: 'add-key', required: true, autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false',
      'aria-describedby': 'add-help',
    });
    this.who.addEventListener('input', () => this.drawForm());
    this.ownName = new OwnName(app, 'join-name');
    this.ownName.input.required = true; // the other side learns it only now
    this.name = h('input', { id: 'add-name', autocomplete: 'off', maxlength: 40 });
    this.element = h('form', { class: 'card stack', submit: (e: Event) => this.add(e) },
      h('h2', {}, 'Add a contact'),
      h('label', { for: 'add-key' }, 'Code, pairing link or key'), this.who,
      this.nameLabel, this.name,
      this.help, this.problem,
      h('button', { class: 'primary' }, 'Add'),
      h('a', { href: '#/me/invite', class: 'button quiet' }, 'Show my code instead'),
    );
  }

  /** `linked` is the code or pairing string of a link that was followed. */
  show(linked: string | undefined): void {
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
    history.replaceState(null, '', '#/new');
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
      this.who.value = '';
      this.name.value = '';
      announce('Contact added');
      if (this.element.isConnected) location.hash = `#/chats/${key}`;
    } catch (err) {
      if ((err as Error).name === 'AbortError') return;
      showProblem(this.problem, code === undefined ? plainly(err) : explainPairing(err));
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
    if (channel === undefined) return undefined;
    this.app.groups.nameIfUnnamed(this.ownName.value).catch((err: unknown) => this.app.log.add(messageOf(err), true));
    return addPeer(this.app, channel, this.ownName.value, cutName(this.name.value));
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
}
