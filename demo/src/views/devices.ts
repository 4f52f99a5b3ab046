// The card under “Me” with which this device gives its identity to a new one, or silences the others.
// See newdevice.ts for the new device's side.

import { type Offer, offerIdentity, type Question, UnconfirmedError } from '../../../sdk/js/src/pairing/index.js';
import { silenceOthers } from '../../../sdk/js/src/push/index.js';
import type { App } from '../app.js';
import { button, copyButton, h } from '../util/dom.js';
import { noConnection, plainly, type Problem } from '../util/problems.js';
import { time } from '../util/text.js';
import { aboutLinking } from './linkingproblems.js';
import { showProblem } from './problem.js';
import { qr } from './qr.js';
import { compareWords } from './question.js';

/** The start of the fragment of a link that carries a device code. */
const deviceFragment = '#device=';

/** What it costs to link a device, or to take the recovery key. */
export const sharingCost = 'Once you link a device or take the recovery key, the keys to your messages are no longer ' +
  'thrown away. Whoever steals a device or the recovery key can then read old messages that the relay has kept.';

const unexportable = 'This identity cannot be linked to another device. An early version of this page made it with a key ' +
  'that cannot be exported.';

const silenceQuestion = 'Stop the notifications on your other devices, until this page is next opened there? ' +
  'This does not stop a thief who can unlock the device. For that you need a new identity.';

export class DevicesCard {
  readonly element: HTMLElement;
  private readonly step = h('div', { class: 'stack' });
  private readonly outcome = h('p', { class: 'small outcome', id: 'device-outcome', role: 'status' });
  private readonly problem = h('p', { class: 'problem', role: 'alert' });
  private readonly start = button('Link a device', () => this.link(), { class: 'primary' });
  private readonly cancel = button('Cancel', () => this.finish(this.outcome, ''), { class: 'quiet' });
  private readonly silence = button('Silence my other devices', () => this.silenceOthers(), { class: 'quiet' });
  private offering: AbortController | undefined;

  constructor(private readonly app: App) {
    this.element = h('section', { class: 'card stack', id: 'devices' },
      h('h2', {}, 'Your devices'), this.step, this.outcome, this.problem,
      h('a', { class: 'small', href: '#/me/link' }, 'I already use sotto on another device'));
    this.hide();
  }

  /** Cancels the code. */
  hide(): void {
    this.offering?.abort();
    this.offering = undefined;
    this.outcome.textContent = '';
    this.problem.textContent = '';
    if (!this.app.identity.extractable) return this.step.replaceChildren(h('p', { class: 'muted small' }, unexportable));
    this.step.replaceChildren(
      h('p', { class: 'muted small' }, 'Have the same chats, contacts and groups on your phone and your laptop.'), this.start);
    if (this.app.isShared) this.step.append(this.silence);
  }

  private async silenceOthers(): Promise<void> {
    if (!confirm(silenceQuestion)) return;
    try {
      const count = await silenceOthers(await this.app.groups.connectedClient());
      const subject = count === 1 ? 'One device is' : `${count} devices are`;
      this.finish(this.outcome, count === 0 ? 'No other device gets notifications from this relay.' : `${subject} silenced.`);
    } catch (err) {
      this.finish(this.problem, plainly(err));
    }
  }

  private async link(): Promise<void> {
    const { app } = this;
    this.hide();
    const offering = new AbortController();
    this.offering = offering;
    let handover: Promise<void>;
    const confirm = async (question: Question): Promise<boolean> => {
      if (!(await compareWords(this.step, question))) return false;
      this.step.append(this.cancel);
      await app.share(handover);
      return true;
    };
    try {
      if (!app.client.connected) throw new Error(noConnection);
      const offer = offerIdentity(app.client, { confirm, relay: app.url, channels: app.channels });
      handover = offer.handOver(offering.signal);
      this.drawOffer(offer);
      await handover;
      this.finish(this.outcome, 'The other device is linked.');
    } catch (err) {
      if (!offering.signal.aborted || err instanceof UnconfirmedError) this.finish(this.problem, aboutLinking(err));
    }
  }

  private finish(place: HTMLElement, outcome: Problem | string): void {
    this.hide();
    showProblem(place, outcome);
    if (document.activeElement === document.body) this.start.focus({ preventScroll: true });
  }

  private drawOffer(offer: Offer): void {
    const code = String(offer.code);
    const [words, relay] = code.split('@');
    const link = `${location.origin}${location.pathname}${deviceFragment}${code.replaceAll('%', '%25')}`;
    const copy = copyButton('device code', () => code);
    this.step.replaceChildren(
      h('p', { class: 'small' }, 'Scan this with your new device. Or open this page there, choose ' +
        '“I already use sotto on another device”, and enter the code. Show it to nobody else.'),
      h('div', { class: 'qr', id: 'device-qr' }, qr(link, 'QR code that opens this page with the device code')),
      h('div', { class: 'copy-row' },
        h('output', { id: 'device-code', 'aria-label': 'Device code' },
          h('strong', {}, words), h('span', { class: 'mono muted' }, `@${relay}`)),
        copy),
      h('p', { class: 'muted small' }, `The code allows one attempt until ${time(offer.expires)}. ${sharingCost}`),
      this.cancel);
    copy.focus({ preventScroll: true });
    this.step.scrollIntoView({ block: 'nearest' });
  }
}
