// The newcomer's side of invitation links: the question before joining, and the requests that wait or were refused.

import { JoinError, type Link, parseLink, passOf, type PendingJoin } from '../../../sdk/js/src/links/index.js';
import type { App } from '../app.js';
import { button, h } from '../util/dom.js';
import { because, plainly, type Problem } from '../util/problems.js';
import { cutName, time } from '../util/text.js';
import { installFirst, isInSafari, isOnHomeScreen, welcomeCard } from './homescreen.js';
import { offerRelay } from './otherrelay.js';
import { showProblem } from './problem.js';

const place = 'sotto-demo/join';

/** It is set from the click on Join until the client has stored the request. */
const agreedPlace = 'sotto-demo/join-agreed';

/** No request's deadline is later than this after its link has expired, in ms. */
const maxDelay = 7 * 86_400_000;

/** Keeps a link for this tab until the user has answered, also across a reload. */
export function holdLink(text: string): void {
  if (text !== sessionStorage.getItem(place)) sessionStorage.removeItem(agreedPlace);
  sessionStorage.setItem(place, text);
}

export class JoinView {
  readonly element: HTMLElement;
  private readonly question = h('div', { class: 'stack' });
  private readonly list = h('div', { class: 'stack', role: 'status' });
  private readonly problem = h('p', { class: 'problem', role: 'alert' });
  private readonly elsewhere = h('div', { class: 'stack small', role: 'status', hidden: true });
  private readonly status = h('p', { class: 'muted small', role: 'status' });
  private readonly name = h('input', { id: 'join-as', autocomplete: 'nickname', maxlength: 40 });
  private readonly naming = h('div', { class: 'stack' }, h('label', { for: 'join-as' }, 'Your name'), this.name);
  private readonly named = h('p', { class: 'small' });
  private readonly welcome = welcomeCard((text) => {
    holdLink(text);
    this.draw();
  });
  private link: Link | undefined; // that the question is about
  private joining: AbortController | undefined;
  private shown: string | null = null;
  private pending: PendingJoin[] = [];
  private isApplicant = false; // when those were drawn
  private readonly refusalViews = new Map<string, HTMLElement>(); // by group; kept so that opened details stay open

  constructor(private readonly app: App) {
    this.element = h('div', { class: 'stack joins' }, this.question, this.list);
    app.watch({ link: () => this.draw(), groups: () => this.drawName() });
    this.drawName();
  }

  /** All groups show the same name, so the page asks for a name only if the user has none. */
  private drawName(): void {
    const { name } = this.app.groups;
    this.name.required = name === '';
    this.naming.hidden = name !== '';
    this.named.hidden = name === '';
    this.named.replaceChildren('You join as ', h('bdi', {}, name), '. You can change your name under “Me”.');
  }

  private drawQuestion(text: string | null): void {
    if (text !== this.shown) {
      this.joining?.abort();
      [this.shown, this.link, this.joining, this.problem.textContent] = [text, undefined, undefined, ''];
      this.elsewhere.hidden = true;
      this.question.replaceChildren(...(text === null ? [] : [this.ask(text)]));
    }
    this.question.hidden = this.link !== undefined && this.app.refusesInvitation; // the form for a token says why
    if (this.app.relay?.key === this.link?.relayKey) this.elsewhere.hidden = true;
  }

  draw(): void {
    const text = sessionStorage.getItem(place);
    this.drawQuestion(text);
    const hasAgreed = sessionStorage.getItem(agreedPlace) !== null;
    const status = hasAgreed ? 'Your request will be sent once the relay answers. Keep this page open until then.' : '';
    if (this.status.textContent !== status) this.status.textContent = status;
    if (hasAgreed && this.link !== undefined && this.joining === undefined && this.app.link === 'connected') void this.join(this.link);
    const { pending } = this.app.invites;
    if (!isOnHomeScreen() || text !== null || pending.length > 0 || !this.isPageEmpty()) this.welcome.remove();
    else if (this.welcome.parentNode === null) this.element.prepend(this.welcome);
    // The client forgets a request only some time after the group is listed.
    this.list.hidden = !this.app.isApplicant && pending.length > 0 && pending.every((p) => !p.error && this.isMember(p.link));
    if (pending === this.pending && this.isApplicant === this.app.isApplicant) return;
    this.isApplicant = this.app.isApplicant;
    const joined = this.pending.find(({ link }) => this.isMember(link) && !pending.some((p) => p.link.group === link.group));
    if (joined !== undefined && ['', '#/chats', '#/groups'].includes(location.hash)) location.hash = `#/groups/${joined.link.group}`;
    this.pending = pending;
    this.list.replaceChildren(...pending.map((p) => h('section', { class: 'card stack' },
      h('h2', {}, p.error ? `You cannot join ${titleOf(p.link)}` : `Waiting to join ${titleOf(p.link)}`),
      p.error ? this.refusalOf(p) : waitingNote(this.app, p),
      button(p.error ? 'Dismiss' : 'Cancel the request', () => p.cancel(), { class: 'quiet' }))));
  }

  private refusalOf({ link, error }: PendingJoin): HTMLElement {
    const element = this.refusalViews.get(link.group) ?? h('div', {});
    this.refusalViews.set(link.group, element);
    showProblem(element, aboutJoining(error));
    return element;
  }

  private ask(text: string): HTMLElement {
    const { problem, app: { groups } } = this;
    let link: Link;
    try {
      link = parseLink(text);
      const record = groups.get(link.group)?.record;
      if (link.expires.getTime() < Date.now() && (record === undefined || record.removed)) throw new JoinError('expired');
    } catch (err) {
      showProblem(problem, aboutJoining(err));
      return h('section', { class: 'card stack' }, h('h2', {}, 'This link does not work'), problem, button('Dismiss', () => this.forget(), { class: 'quiet' }));
    }
    this.link = link;
    this.app.offerPass(passOf(link), link.relay);
    const submit = (e: Event): void => {
      e.preventDefault();
      problem.textContent = '';
      groups.nameIfUnnamed(this.name.value).then(() => {
        if (sessionStorage.getItem(place) === text) sessionStorage.setItem(agreedPlace, '');
        this.draw();
      }, (err: unknown) => showProblem(problem, plainly(err)));
    };
    const maker = this.app.people.get(link.maker);
    const source = maker.known ? `The link says that it is from your contact ${maker.label}. ` : '';
    const seen = link.readOnly
      ? 'Its maker will see your name, and the members your key.'
      : 'The members will see your name and key.';
    const heading = () => [
      h('h2', {}, `Join ${titleOf(link)}?`), link.readOnly && h('p', {}, 'This link is for reading. Only admins can write.'),
    ];
    const form = h('form', { class: 'card stack', submit }, ...heading(),
      h('p', { class: 'muted small' }, `${source}Join only if you trust whoever sent you this link. ${seen}`),
      this.naming, this.named, problem, this.elsewhere, this.status,
      h('p', { class: 'actions' }, h('button', { class: 'primary' }, 'Join'), button('Not now', () => this.forget(), { class: 'quiet' })));
    // Whoever has chats here already would get a second identity on the Home Screen.
    if (!isInSafari() || !this.isPageEmpty() || sessionStorage.getItem(agreedPlace) !== null) return form;
    const joinHere = (): void => {
      this.question.replaceChildren(form);
      this.name.focus();
    };
    return h('section', { class: 'card stack' }, ...heading(), installFirst(link.url, joinHere));
  }

  private isPageEmpty(): boolean {
    const { book, groups, isShared } = this.app;
    return !isShared && book.list().length === 0 && groups.list().length === 0;
  }

  private async join(link: Link): Promise<void> {
    const { signal } = (this.joining = new AbortController());
    try {
      const waits = await this.app.invites.join(link, signal);
      if (!signal.aborted) this.forget();
      if (!waits && this.isMember(link)) location.hash = `#/groups/${link.group}`;
    } catch (err) {
      if (signal.aborted) return;
      sessionStorage.removeItem(agreedPlace);
      this.joining = undefined;
      if ((err as { code?: string }).code === 'not-here') this.offerRelayOf(link);
      else showProblem(this.problem, aboutJoining(err));
      this.draw();
    }
  }

  private offerRelayOf({ relay: url, relayKey: key }: Link): void {
    const text = `This invitation is for another relay${url && `, ${url}`}. Select that one, and then join.`;
    this.elsewhere.replaceChildren(h('p', {}, text), ...offerRelay(this.app, { url, key }));
    this.elsewhere.hidden = false;
  }

  private isMember(link: Link): boolean {
    return this.app.client.groups.some((group) => group.name === link.group);
  }

  private forget(): void {
    for (const name of [place, agreedPlace]) sessionStorage.removeItem(name);
    this.draw();
  }
}

/** Returns what a request waits for. The deadline is added once the relay has said how long it keeps letters. */
function waitingNote({ invites: { links }, isApplicant }: App, request: PendingJoin): HTMLElement {
  const note = h('p', { class: 'muted small' }, waitingText(request.link, isApplicant));
  links.deadline(request).then((deadline) => {
    note.textContent = waitingText(request.link, isApplicant, deadline.getTime());
  }, () => undefined); // the next client's requests are drawn anew
  return note;
}

function waitingText({ approval, expires }: Link, isApplicant: boolean, deadline?: number): string {
  if (Date.now() <= (deadline ?? expires.getTime() + maxDelay)) {
    const by = deadline === undefined ? '' : ` by ${time(deadline)}`;
    const then = approval ? ', and approve your request' : '';
    const meanwhile = isApplicant
      ? 'This private relay cannot notify you yet. If you close this page, open it again later to see whether you are in.'
      : 'You can close this page meanwhile.';
    return `Whoever made the link has to come online${by}${then}. ${meanwhile}`;
  }
  if (Date.now() <= expires.getTime()) {
    return `There is no answer yet. This page asks again whenever it is open, until ${time(expires.getTime())}.`;
  }
  const advice = approval ? 'Unless they have seen your request, ask them for a new link.' : 'Ask them for a new link.';
  return `Whoever made the link has not answered, and it has expired. ${advice}`;
}

const refusals = {
  'used-up': 'This link has been used up, or you have left the group since you asked. Ask for a new one.',
  'expired': 'This link has expired. Ask for a new one.',
  'revoked': 'This link has ended. Ask for a new one.',
  'declined': 'Your request was declined.',
  'full': 'The group is full. Ask an admin to make room.',
};

function aboutJoining(err: unknown): Problem {
  if (err instanceof JoinError) return because(refusals[err.reason], err);
  return plainly(err, { malformed: 'This is not a whole invitation link. Copy all of it again.' });
}

function titleOf(link: Link): string {
  return cutName(link.name) === '' ? 'a group' : `“${cutName(link.name)}”`;
}
