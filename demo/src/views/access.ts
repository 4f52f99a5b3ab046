// The form that appears above every page when a private relay refuses the client.

import type { App } from '../app.js';
import { h } from '../dom.js';
import { messageOf, sentenceOf } from '../text.js';

const formerGuest = 'This relay is private, and no longer knows you. It may have been restored from a backup. ' +
  'Open a new invitation link, or enter an access token.';

export class AccessForm {
  readonly element: HTMLElement;
  private readonly reason = h('p', { class: 'problem', role: 'alert' });
  // Without a name, no submission of the form can put the token in a URL.
  private readonly token = h('input', { id: 'access-token', type: 'password', required: true, autocomplete: 'off' });
  private readonly entry = h('div', { class: 'stack' },
    h('label', { for: 'access-token' }, 'Access token'), this.token, h('button', { class: 'primary' }, 'Connect'));
  private readonly guestHint = h('p', { class: 'small' },
    'If a new link fails too, its sender may be a guest here, who cannot invite. Ask the group’s owner for a link.');
  private readonly linking = h('p', { class: 'muted small' }, 'If you use this page on another device, ',
    h('a', { href: '#/me/link' }, 'link this one to it'), '.');

  constructor(private readonly app: App) {
    this.element = h('form', { id: 'access', class: 'card stack', hidden: true, submit: (e: Event) => this.submit(e) },
      this.reason, this.guestHint, this.entry, this.linking,
      h('p', { class: 'muted small' }, 'The relay’s operator can let you in by your key: ', h('span', { class: 'mono' }, app.key)));
    app.watch({ link: () => void this.draw() });
    void this.draw();
  }

  private async draw(): Promise<void> {
    const { app } = this;
    const hadToken = await app.tokens.get(app.url).then((token) => token !== undefined, () => false);
    const code = app.link === 'ended' ? (app.why as { code?: string } | undefined)?.code : undefined;
    this.element.hidden = code !== 'not-authenticated' && code !== 'denied';
    this.entry.hidden = code === 'denied' && !hadToken;
    this.guestHint.hidden = !app.refusesInvitation;
    this.linking.hidden = app.isShared;
    if (this.element.hidden) this.reason.textContent = '';
    else if (code === 'denied') this.reason.textContent = `This relay does not let you in (${messageOf(app.why)}).`;
    else if (app.refusesInvitation) this.reason.textContent = sentenceOf(app.why);
    else if (hadToken) this.reason.textContent = 'This relay does not accept your token. It may be mistyped, expired or revoked; enter another one.';
    else if (app.groups.list().length > 0) this.reason.textContent = formerGuest;
    else if (app.isShared) this.reason.textContent = 'This relay is private. Enter the access token that your other device uses.';
    else this.reason.textContent = 'This relay is private. Open an invitation link, or enter an access token from its operator.';
  }

  private async submit(e: Event): Promise<void> {
    e.preventDefault();
    const { value } = this.token;
    this.token.value = '';
    try {
      await this.app.useToken(value);
    } catch (err) {
      this.reason.textContent = `The token could not be saved: ${messageOf(err)}`;
    }
  }
}
