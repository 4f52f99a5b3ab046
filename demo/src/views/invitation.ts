// A code by which somebody can add the user, and be added. It is valid only while it is shown.

import type { Client } from '../../../sdk/js/src/index.js';
import { type Invitation, invite } from '../../../sdk/js/src/pairing/index.js';
import type { App } from '../app.js';
import { announce, button, copyButton, copyRow, h } from '../util/dom.js';
import { time } from '../util/text.js';
import { addPeer, codeFragment, explainPairing, type OwnName, purpose } from './pairing.js';
import { showProblem } from './problem.js';
import { qr } from './qr.js';

export class InvitationView {
  readonly element: HTMLElement;
  private readonly offer = h('div', { class: 'stack' });
  private readonly command = h('div', { class: 'stack' });
  private readonly status = h('p', { class: 'muted small', role: 'status' });
  private readonly problem = h('p', { class: 'problem', role: 'alert' });
  /** Set while the view is shown. */
  private current: { client: Client; stop: AbortController; expires?: number } | undefined;

  constructor(private readonly app: App, private readonly name: OwnName) {
    this.element = h('section', { class: 'card stack', id: 'invite' },
      h('h2', {}, 'Invite someone to chat'), this.offer, this.problem, this.status, this.command,
      button('New code', () => this.renew(), { class: 'quiet' }));
    app.watch({ link: () => (this.current === undefined || this.current.client === app.client ? this.drawStatus() : void this.renew()) });
  }

  show(): void {
    if (this.current !== undefined) return;
    void this.renew();
  }

  hide(): void {
    this.current?.stop.abort();
    this.current = undefined;
  }

  private async renew(): Promise<void> {
    const { app } = this;
    this.hide();
    const stop = new AbortController();
    const current: typeof this.current = (this.current = { client: app.client, stop });
    this.problem.textContent = '';
    try {
      const invitation = invite(app.client, { purpose, relay: app.url, channels: app.channels });
      current.expires = invitation.expires;
      this.drawOffer(invitation);
      this.drawStatus();
      const key = await addPeer(app, await invitation.wait(stop.signal), this.name.value);
      if (key === undefined) throw new Error('The contact was not added. Make a new code to try again.');
      announce('Contact added');
      if (!stop.signal.aborted) location.hash = `#/chats/${key}`;
    } catch (err) {
      if (stop.signal.aborted) return;
      delete current.expires;
      this.offer.replaceChildren();
      this.command.replaceChildren();
      this.drawStatus();
      showProblem(this.problem, app.isApplicant ? 'Codes work once this private relay has let you in.' : explainPairing(err));
    }
  }

  private drawOffer(invitation: Invitation): void {
    const code = String(invitation.code);
    const [words, relay] = code.split('@');
    const link = `${location.origin}${location.pathname}${codeFragment}${code.replaceAll('%', '%25')}`;
    this.offer.replaceChildren(
      h('div', { class: 'copy-row' },
        h('output', { id: 'code', 'aria-label': 'Your code' }, h('strong', {}, words), h('span', { class: 'mono muted' }, `@${relay}`)),
        copyButton('code', () => code)),
      h('div', { class: 'qr', id: 'code-qr' }, qr(link, 'QR code that opens this page with your code')),
      h('p', { class: 'small' }, 'They scan this, or enter the code under “Chats”, “New”.'),
    );
    this.command.replaceChildren(copyRow('For the command line', h('output', { class: 'mono', id: 'code-command' }, `sotto pair ${code}`), 'command'));
  }

  private drawStatus(): void {
    const expires = this.current?.expires;
    if (expires === undefined) this.status.textContent = '';
    else if (this.app.link === 'connected') this.status.textContent = `The code allows one attempt until ${time(expires)}. Leaving this page cancels it.`;
    else this.status.textContent = 'The code works only while this page is connected.';
  }
}
