// The form that appears above every page when a private relay refuses the client.

import type { App } from '../app.js';
import { button, h } from '../util/dom.js';
import { plainly, type Problem } from '../util/problems.js';
import { showProblem } from './problem.js';

const formerGuest = {
  text: 'This private relay no longer knows you. Ask for a new invitation link.',
  details: 'It may have been restored from a backup. An access token works too.',
};

const wrongToken = {
  text: 'This relay does not accept your token. Enter another one.',
  details: 'It may be mistyped, expired or revoked.',
};

export class AccessForm {
  readonly element: HTMLElement;
  private readonly reason = h('p', { role: 'alert' });
  // Without a name, no submission of the form can put the token in a URL.
  private readonly token = h('input', { id: 'access-token', type: 'password', required: true, autocomplete: 'off' });
  private readonly entry = h('div', { class: 'stack' },
    h('label', { for: 'access-token' }, 'Access token'), this.token, h('button', { class: 'primary' }, 'Connect'));
  private readonly guestHint = h('p', { class: 'small' },
    'If a new link fails too, its sender may be a guest here, who cannot invite. Ask the group’s owner for a link.');
  private readonly linking = h('p', { class: 'muted small' }, 'If you use this page on another device, ',
    h('a', { href: '#/me/link' }, 'link this one to it'), '.');
  private readonly byKey = h('details', { class: 'small' }, h('summary', {}, 'Another way in'));
  private readonly reconnect = button('Reconnect', () => this.app.connect(), { class: 'quiet' });

  constructor(private readonly app: App) {
    this.byKey.append(h('p', {}, 'The relay’s operator can let you in by your key: ', h('span', { class: 'mono' }, app.key)));
    const submit = (e: Event): Promise<void> => this.submit(e);
    this.element = h('form', { id: 'access', class: 'card stack', 'data-banner': 'access', hidden: true, submit },
      this.reason, this.guestHint, this.entry, this.linking, this.byKey);
    app.watch({ link: () => void this.draw() });
    void this.draw();
  }

  private async draw(): Promise<void> {
    const { app } = this;
    const hadToken = await app.tokens.get(app.url).then((token) => token !== undefined, () => false);
    const code = app.link === 'ended' ? (app.why as { code?: string } | undefined)?.code : undefined;
    this.element.hidden = !app.isRefused;
    this.entry.hidden = code === 'denied' && !hadToken;
    this.guestHint.hidden = !app.refusesInvitation;
    this.linking.hidden = app.isShared;
    // Few who are invited have a token.
    const placeOfEntry = app.refusesInvitation ? this.byKey.firstElementChild! : this.guestHint;
    if (placeOfEntry.nextElementSibling !== this.entry) placeOfEntry.after(this.entry);
    if (this.entry.hidden) this.guestHint.after(this.reconnect);
    else this.byKey.append(this.reconnect);
    showProblem(this.reason, app.isRefused ? this.describe(code === 'denied', hadToken) : '');
  }

  private describe(isDenied: boolean, hadToken: boolean): Problem | string {
    const { app } = this;
    if (isDenied || app.refusesInvitation) return plainly(app.why, { denied: 'This relay does not let you in.' });
    if (hadToken) return wrongToken;
    if (app.groups.list().length > 0) return formerGuest;
    if (app.isShared) return 'This relay is private. Enter the access token that your other device uses.';
    return 'This relay is private. Open an invitation link, or enter an access token.';
  }

  private async submit(e: Event): Promise<void> {
    e.preventDefault();
    const { value } = this.token;
    this.token.value = '';
    try {
      await this.app.useToken(value);
    } catch (err) {
      showProblem(this.reason, plainly(err));
    }
  }
}
