// A group's invitation links, as its owner or an admin manages them, and the requests that wait for approval.

import type { JoinRequest, LinkStatus } from '../../../sdk/js/src/links/index.js';
import type { App } from '../app.js';
import { button, copyButton, h, refill } from '../util/dom.js';
import type { GroupChat } from '../groups/groupchat.js';
import { apartFromUser } from '../people/names.js';
import type { Notifier } from '../notifications/notifier.js';
import { PlainError } from '../util/problems.js';
import { cutName, shortKey, time } from '../util/text.js';
import { author } from './contact.js';
import { admissionAt, promotionCommand } from './guests.js';
import { problemView } from './problem.js';
import { qr } from './qr.js';

const day = 24 * 3600 * 1000;

export class LinksView {
  readonly element: HTMLElement;
  readonly requests = h('ul', { class: 'people', 'aria-label': 'Requests to join' });
  private readonly list = h('ul', { class: 'stack links', 'aria-label': 'Invitation links' });
  private readonly warning = h('div', { class: 'stack small', role: 'status' });
  private readonly admission = h('p', { class: 'small', role: 'status' });
  private readonly offer = h('p', { hidden: true },
    button('Turn on notifications', () => this.attempt(() => this.turnOnNotifications()), { class: 'quiet' }));
  private open: LinkStatus[] = [];
  private revision = -1;
  private listed = '';

  constructor(
    private readonly app: App, private readonly notifier: Notifier, private readonly chat: GroupChat,
    private readonly attempt: (change: () => Promise<unknown>) => unknown,
  ) {
    const select = (label: string, options: [number, string][]) => h('select', { 'aria-label': label }, ...options.map(([value, text]) => h('option', { value }, text)));
    const uses = select('Who may use it', [[1, 'One person'], [10, '10 people'], [100, '100 people']]);
    const days = select('How long it lasts', [[7, '7 days'], [1, '1 day'], [30, '30 days']]);
    const approval = h('input', { type: 'checkbox', id: 'approval' });
    const make = async () => {
      await app.groups.connectedClient();
      const page = location.origin + location.pathname;
      const terms = { name: chat.record.title, uses: +uses.value, lifetime: +days.value * day, approval: approval.checked, page };
      await app.invites.links.create(chat.group!, terms);
      await this.drawWarning();
    };
    const newcomers = `Newcomers see the earlier messages${chat.isReadOnly ? ', and cannot write' : ''}.`;
    this.element = h('div', { class: 'stack' }, h('h3', {}, 'Invite by link'),
      h('p', { class: 'actions' }, uses, days, h('span', { class: 'composer-row' }, approval, h('label', { for: 'approval' }, 'Ask me first')),
        button('Make a link', () => attempt(make), { class: 'primary' })),
      h('p', { class: 'muted small' }, `${newcomers} Removing a member ends all links.`),
      this.warning, this.admission, this.offer, this.list);
  }

  async draw(): Promise<void> {
    const { app: { invites }, chat } = this;
    this.drawAdmission();
    if (this.revision === invites.revision || chat.group === undefined) return;
    this.revision = invites.revision;
    refill(this.requests, invites.requestsFor(chat.id).map((r) => this.request(r)));
    const links = await invites.links.list(chat.group).catch(() => []); // Invites reports a failing storage
    const listed = JSON.stringify(links.map((l) => [l.link.id, l.used, l.status]));
    if (listed !== this.listed) refill(this.list, links.toReversed().toSorted((a, b) => +(b.status === 'open') - +(a.status === 'open')).map((l) => this.link(l)));
    this.listed = listed;
    this.open = links.filter((l) => l.status === 'open');
    this.drawAdmission();
    this.learnNames(links);
  }

  private async drawWarning(): Promise<void> {
    const { client, invites, key } = this.app;
    const details = await invites.links.whyNoPass();
    if (details === undefined) return this.warning.replaceChildren();
    const text = 'The link works only for people who can already use this relay. Its operator can change that.';
    const mayBeGuest = (await admissionAt(client)) === 'guests' && (await this.app.tokens.get(this.app.url)) === undefined;
    this.warning.replaceChildren(problemView({ text, details }));
    if (mayBeGuest) this.warning.append(promotionCommand(key), h('p', {}, 'Reload this page when they have run it.'));
  }

  /** Readers post no names, and the service worker or another device may have got their requests. */
  private learnNames(links: LinkStatus[]): void {
    const { members, record: { names } } = this.chat;
    const unnamed = links.flatMap((l) => l.admitted).filter(({ from }) => members.includes(from) && names[from] === undefined);
    for (const { from, name } of unnamed) names[from] = cutName(name);
    if (unnamed.length > 0) this.chat.changed();
  }

  /** Says when the holders of the open links get in. With notifications, the service worker answers shared links. */
  private drawAdmission(): void {
    const { status } = this.notifier;
    const automatic = this.open.filter((l) => !l.link.approval);
    const areShared = automatic.every((l) => l.shared);
    const canImprove = automatic.length > 0 && areShared && status === 'off';
    const sentences = [];
    if (automatic.length > 0) {
      sentences.push(areShared && status === 'on'
        ? 'People get in by themselves while this device is online, even if the page is closed.'
        : 'People get in only while this page is open.');
    }
    const expectsCrowd = automatic.some((l) => l.uses - l.used > 10); // the relay spaces out pushes, and drops some
    if (areShared && status === 'on' && expectsCrowd) sentences.push('Keep it open if many will join at once.');
    if (canImprove) sentences.push('With notifications, you can close it.');
    if (automatic.length < this.open.length) sentences.push('Those who need approval wait for your answer here.');
    const text = sentences.join(' ');
    if (this.admission.textContent !== text) this.admission.textContent = text;
    this.offer.hidden = !canImprove;
  }

  private async turnOnNotifications(): Promise<void> {
    await this.notifier.turn(true);
    const { problem } = this.notifier;
    if (problem !== undefined) throw new PlainError(problem.text, problem.details);
  }

  private request({ from, name }: JoinRequest): HTMLElement {
    const decide = (label: string, how: 'approve' | 'decline') => button(label, () => this.attempt(async () => {
      await this.app.groups.connectedClient();
      return this.app.invites.links[how](this.chat.group!, from);
    }), { class: how === 'approve' ? 'primary' : 'quiet', 'aria-label': `${label} ${cutName(name)} ${shortKey(from)}`, 'data-key': how + from });
    const wish = this.chat.members.includes(from) ? 'is a member already, and asks to be let into this private relay' : 'asks to join';
    const who = author(from, apartFromUser(cutName(name), this.app.groups.name), false);
    return h('li', {}, h('span', { class: 'grow' }, who, h('span', { class: 'muted small wish' }, wish)),
      decide('Approve', 'approve'), decide('Decline', 'decline'));
  }

  private link({ link, uses, used, status }: LinkStatus): HTMLElement {
    const state = { open: `until ${time(link.expires.getTime())}`, 'used-up': 'used up', expired: 'expired', revoked: 'revoked or ended' }[status];
    const facts = h('p', { class: 'muted small' }, `${used} of ${uses} used · ${link.approval ? 'with approval · ' : ''}${state}`);
    if (status !== 'open') return h('li', {}, facts);
    const revoke = () => this.attempt(() => this.app.invites.links.revoke(this.chat.group!, link.id));
    return h('li', {},
      h('div', { class: 'composer-row' }, h('output', { class: 'mono clip grow', 'aria-label': 'Invitation link' }, link.url),
        copyButton('invitation link', () => link.url), button('Revoke', revoke, { class: 'quiet', 'data-key': link.id })),
      facts, h('details', { class: 'small' }, h('summary', {}, 'QR code'), h('div', { class: 'qr' }, qr(link.url, 'QR code of the invitation link'))));
  }
}
