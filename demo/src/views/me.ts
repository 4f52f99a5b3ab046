// The user's name, devices and settings, and how others can find the user.

import { fingerprint, formatPairing } from '../../../sdk/js/src/index.js';
import type { App } from '../app.js';
import { copyRow, h } from '../util/dom.js';
import type { Notifier } from '../notifications/notifier.js';
import { messageOf } from '../util/text.js';
import { DevicesCard } from './devices.js';
import { homeScreenCard, isInSafari } from './homescreen.js';
import { InvitationView } from './invitation.js';
import { NewDeviceView } from './newdevice.js';
import { homeScreenOffer, notificationsOffer, Offers, recoveryOffer } from './offers.js';
import { OwnName } from './pairing.js';
import { PersistenceCard } from './persistence.js';
import { qr } from './qr.js';
import { notificationsCard, RecoveryCard } from './settings.js';

export class MeView {
  readonly title = 'Me';
  readonly element = h('div', {});
  private readonly cards: HTMLElement;
  private readonly name: OwnName;
  private readonly devices: DevicesCard;
  private readonly newDevice: NewDeviceView;
  private readonly invitation: InvitationView;
  private readonly recovery: RecoveryCard;
  private readonly code = h('div', { class: 'qr', id: 'link-qr' });
  private readonly link = h('output', { class: 'mono', id: 'pairing-link' });
  private readonly pairing = h('output', { class: 'mono', id: 'pairing' });

  constructor(private readonly app: App, notifier: Notifier) {
    const words = h('strong', { class: 'words' }, '…');
    void fingerprint(app.key).then((w) => (words.textContent = w));
    this.name = new OwnName(app, 'invite-name');
    this.name.input.addEventListener('change', () => {
      app.groups.rename(this.name.value).catch((err: unknown) => app.log.add(messageOf(err), true));
    });
    this.devices = new DevicesCard(app);
    this.newDevice = new NewDeviceView(app, notifier);
    this.invitation = new InvitationView(app, this.name);
    this.recovery = new RecoveryCard(app);
    const persistence = new PersistenceCard(app, () => offers.check());
    const toNotify = notificationsOffer(app, notifier);
    const offers: Offers = new Offers(app, [toNotify, homeScreenOffer(app), persistence.offer, recoveryOffer(app)]);
    const notifications = notificationsCard(app, notifier);
    notifier.watch(() => {
      toNotify.onNotifierChange();
      offers.check();
    });
    this.cards = h('div', { class: 'columns' },
      h('h1', {}, 'Me'),
      h('div', { class: 'stack' },
        h('section', { class: 'card' }, this.name.element),
        this.devices.element, isInSafari() && app.identity.extractable ? homeScreenCard() : notifications, this.recovery.element),
      h('div', { class: 'stack' },
        this.invitation.element,
        h('section', { class: 'card stack' },
          h('h2', {}, 'Invite someone who is offline'),
          h('p', { class: 'muted small' }, 'Send them this link, which does not expire. It contains your public key and the relay’s, and nothing secret.'),
          copyRow('Your pairing link', this.link, 'link'),
          copyRow('Pairing string, for other programs', this.pairing, 'pairing string'),
          h('details', {}, h('summary', {}, 'QR code of the link'), this.code),
        ),
        h('section', { class: 'card stack' },
          h('h2', {}, 'Your key'),
          copyRow('Key', h('output', { class: 'mono', id: 'my-key' }, app.key), 'key'),
          h('p', {}, 'Fingerprint, for your contacts to verify: ', words),
        ),
        persistence.element,
      ),
    );
    app.watch({ link: () => void this.draw(), groups: () => this.followName() });
    void this.draw();
  }

  /** `rest` is `link` or `device=CODE` for the form of a new device, or the id of a card to scroll to. */
  show(rest: string): void {
    const code = /^device=(.*)$/.exec(rest)?.[1];
    const page = rest === 'link' || code !== undefined ? this.newDevice.element : this.cards;
    if (this.element.firstElementChild !== page) {
      this.hide();
      this.element.replaceChildren(page);
      this.element.parentElement?.scrollTo(0, 0);
    }
    if (code !== undefined) {
      history.replaceState(null, '', '#/me/link');
      this.newDevice.prefill(code);
    }
    if (page !== this.cards) return;
    this.followName();
    this.invitation.show();
    this.recovery.show();
    if (rest !== '') document.getElementById(rest)?.scrollIntoView();
  }

  hide(): void {
    this.devices.hide();
    this.newDevice.hide();
    this.invitation.hide();
    this.recovery.hide();
  }

  /** The name can change elsewhere in the page, and on another device. */
  private followName(): void {
    if (document.activeElement !== this.name.input) this.name.refresh();
  }

  private async draw(): Promise<void> {
    const pairing = formatPairing(await this.app.pairing());
    if (this.pairing.textContent === pairing) return;
    const link = `${location.origin}${location.pathname}#add=${pairing}`;
    this.pairing.textContent = pairing;
    this.link.textContent = link;
    this.code.replaceChildren(qr(link, 'QR code of the link'));
  }
}
