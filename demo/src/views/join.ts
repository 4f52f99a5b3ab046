// The newcomer's side of invitation links: the question before joining, and the requests that wait or were refused.

import { type Link, parseLink, type PendingJoin } from '../../../sdk/js/src/links/index.js';
import type { App } from '../app.js';
import { button, h } from '../dom.js';
import { cutName, sentenceOf, shortKey } from '../text.js';

const place = 'sotto-demo/join';

/** Keeps a link for this tab until the user has answered, also across a reload. */
export function holdLink(text: string): void {
  sessionStorage.setItem(place, text);
}

export class JoinView {
  readonly element: HTMLElement;
  private readonly question = h('div', { class: 'stack' });
  private readonly list = h('div', { class: 'stack', role: 'status' });
  private shown: string | null = null;
  private pending: PendingJoin[] = [];

  constructor(private readonly app: App) {
    this.element = h('div', { class: 'stack joins' }, this.question, this.list);
  }

  draw(): void {
    const text = sessionStorage.getItem(place);
    if (text !== this.shown) this.question.replaceChildren(...(text === null ? [] : [this.ask(text)]));
    this.shown = text;
    const { pending } = this.app.invites;
    if (pending === this.pending) return;
    const joined = this.pending.find(({ link }) => this.isMember(link) && !pending.some((p) => p.link.group === link.group));
    if (joined !== undefined && location.hash === '#/groups') location.hash = `#/groups/${joined.link.group}`;
    this.pending = pending;
    this.list.replaceChildren(...pending.map((p) => h('section', { class: 'card stack' },
      h('h2', {}, p.error ? `You cannot join ${titleOf(p.link)}` : `Waiting to join ${titleOf(p.link)}`),
      h('p', { class: p.error ? 'bad' : 'muted small' }, p.error ? sentenceOf(p.error)
        : `Whoever made the link has to ${p.link.approval ? 'approve your request' : 'come online'}. You can close this page meanwhile.`),
      button(p.error ? 'Dismiss' : 'Cancel the request', () => p.cancel(), { class: 'quiet' }))));
  }

  private ask(text: string): HTMLElement {
    const problem = h('p', { class: 'problem', role: 'alert' });
    let link: Link;
    try {
      link = parseLink(text);
    } catch (err) {
      problem.textContent = sentenceOf(err);
      return h('section', { class: 'card stack' }, h('h2', {}, 'This link does not work'), problem, button('Dismiss', () => this.forget(), { class: 'quiet' }));
    }
    const name = h('input', { id: 'join-as', required: true, autocomplete: 'nickname', maxlength: 40, value: this.app.groups.name });
    const submit = (e: Event): void => {
      e.preventDefault();
      this.app.invites.join(link, name.value).then(() => {
        this.forget();
        if (this.isMember(link)) location.hash = `#/groups/${link.group}`;
      }, (err: unknown) => (problem.textContent = sentenceOf(err)));
    };
    const maker = this.app.book.get(link.maker);
    return h('form', { class: 'card stack', submit },
      h('h2', {}, `Join ${titleOf(link)}?`),
      h('p', { class: 'muted small' }, `The link says that it is from ${maker?.known ? `your contact ${maker.name || shortKey(link.maker)}` : 'somebody who is not a contact'}. ` +
        'Anybody can make one with any name. The members will see your name and key.'),
      h('label', { for: 'join-as' }, 'Your name'), name, problem,
      h('p', { class: 'actions' }, h('button', { class: 'primary' }, 'Join'), button('Not now', () => this.forget(), { class: 'quiet' })));
  }

  private isMember(link: Link): boolean {
    return this.app.client.groups.some((group) => group.name === link.group);
  }

  private forget(): void {
    sessionStorage.removeItem(place);
    this.draw();
  }
}

function titleOf(link: Link): string {
  return cutName(link.name) === '' ? 'a group' : `“${cutName(link.name)}”`;
}
