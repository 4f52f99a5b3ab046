// What the user can do about a group that is at another relay.

import type { App } from '../app.js';
import { button, h } from '../util/dom.js';
import type { GroupChat } from '../groups/groupchat.js';
import { plainly } from '../util/problems.js';
import type { RelayAddress } from '../relays.js';
import { shortKey } from '../util/text.js';
import { problemView, showProblem } from './problem.js';

const keepSecrets = 'Never give another operator’s page your recovery key or a device code.';
const ownPage = 'On that relay’s own page you would have a different identity, which needs its own invitation.';

/** Somebody else has chosen the address, and an operator may be asked to paste it into a shell. */
const plainWebURL = /^(ws|http)s?:\/\/[\w.:/~%-]+$/i;

/** Returns a button that selects a relay in this page, or says what stands in the way. */
export function offerRelay(app: App, relay: RelayAddress | undefined): HTMLElement[] {
  if (relay === undefined || !plainWebURL.test(relay.url)) {
    const link = h('a', { href: '#/relay' }, 'Relay');
    return [h('p', {}, 'Ask a member for the relay’s wss:// address, and add that under ', link, '.'),
      problemView({ text: keepSecrets, details: ownPage })];
  }
  let url: string;
  try {
    url = app.allowed.read(relay.url);
  } catch (err) {
    const { text, details } = plainly(err);
    return [problemView({ text, details: `${details}\n${ownPage}` }), h('p', { class: 'muted' }, keepSecrets)];
  }
  const problem = h('p', { class: 'problem', role: 'alert' });
  const select = (): Promise<void> => app.useRelay(url, relay.key).catch((err: unknown) => {
    const differs = 'This browser knows a different key for that relay. Ask its operator why.';
    showProblem(problem, plainly(err, { 'key-mismatch': differs }));
  });
  return [
    h('p', { class: 'actions' }, button('Use that relay', select, { class: 'primary' })), problem,
    problemView({
      text: 'Other chats may have to wait until you switch back.',
      details: `You keep your identity. ${ownPage} ${keepSecrets}`,
    }),
  ];
}

/** Says where a group is while the selected relay does not have it. */
export class ElsewhereBanner {
  readonly element = h('div', { class: 'banner small stack elsewhere', 'data-banner': 'chat', role: 'status', tabindex: 0 });
  private drawn = '';

  constructor(private readonly app: App, private readonly chat: GroupChat, private readonly move: () => void) {}

  draw(): void {
    const { chat } = this;
    this.element.hidden = !chat.isElsewhere;
    const state = chat.isElsewhere ? JSON.stringify([chat.otherRelay, chat.moving, chat.members]) : '';
    if (state === this.drawn) return;
    this.drawn = state;
    this.element.replaceChildren(...(chat.isElsewhere ? this.content() : []));
  }

  private content(): HTMLElement[] {
    const { app, chat } = this;
    if (chat.moving) return [h('p', {}, 'Moving the group…')];
    const retry = button('Try again', () => chat.follow(chat.group!), { class: 'quiet' });
    const others = h('details', { open: chat.otherRelay === undefined }, h('summary', {}, 'If that relay is gone'));
    if (chat.owner === app.key) {
      const mover = button('Move it here', this.move, { class: 'quiet' });
      others.append(h('p', {}, this.describeMove()), h('p', { class: 'actions' }, mover, retry));
    } else {
      others.append(h('p', {}, 'The group’s owner can move it here.'), h('p', { class: 'actions' }, retry));
    }
    return [h('p', {}, h('strong', {}, this.describePlace())), ...offerRelay(app, chat.otherRelay), others];
  }

  private describePlace(): string {
    const { otherRelay, record } = this.chat;
    if (otherRelay === undefined) return 'This group is at another relay, whose address this browser does not know.';
    if (otherRelay === record.movedTo) return `This group has moved to the relay ${otherRelay.url}.`;
    return `This group is at another relay. You last read it at ${otherRelay.url}.`;
  }

  private describeMove(): string {
    const { app, chat } = this;
    const others = chat.members.filter((key) => key !== app.key);
    const names = others.map((key) => `${app.book.get(key)?.name || chat.record.names[key] || 'somebody'} (${shortKey(key)})`);
    return 'You can move the group here, without its history. Guests of a private relay then need a new link. ' +
      'Unless this page can still reach that relay, removals that were ' +
      `made there meanwhile are lost, and all these people can read new messages: ${['you', ...names].join(', ')}.`;
  }
}
