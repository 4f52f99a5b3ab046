// What the page suggests by itself, above every page: each once, and at most one in a visit.

import type { App } from '../app.js';
import { button, byID, coalesced, h } from '../util/dom.js';
import type { Notifier } from '../notifications/notifier.js';
import { isInSafari } from './homescreen.js';

export interface Offer {
  name: string;
  text: string;
  /** The label of the button that accepts it. */
  label: string;
  /** Reports whether the browser and the relay can do it, and it has not been done. */
  isOpen(): boolean;
  /** Reports whether the moment has come. */
  isDue(): boolean;
  /** It is called directly from the click, and may resolve to a result for the user. */
  accept(): Promise<string | undefined> | undefined;
}

/** How many messages are worth a recovery key. */
const messagesToLose = 10;

/** The name in localStorage that is set once the user has answered an offer. */
const answeredPlace = (offer: Offer): string => `sotto-demo:${offer.name}-offered`;

export class Offers {
  /** The offer of this visit. */
  private shown: { offer: Offer; row: HTMLElement; isAnswered: boolean } | undefined;

  /** Call it when something has changed that the offers depend on. */
  readonly check = coalesced(() => {
    const { shown } = this;
    if (shown === undefined) {
      const due = this.offers.find((offer) => offer.isOpen() && localStorage.getItem(answeredPlace(offer)) === null && offer.isDue());
      if (due !== undefined) this.show(due);
    } else if (!shown.isAnswered && !shown.offer.isOpen()) { // the user has done it under “Me”
      this.answer();
      shown.row.remove();
    }
  });

  /** Earlier offers come first. */
  constructor(app: App, private readonly offers: Offer[]) {
    app.watch({ link: this.check, talk: this.check, groups: this.check });
    this.check();
  }

  private show(offer: Offer): void {
    const close = (): void => {
      this.answer();
      row.remove();
    };
    const accept = async (): Promise<void> => {
      this.answer();
      const result = await offer.accept();
      if (result === undefined) row.remove();
      else row.replaceChildren(result, button('Dismiss', close, { class: 'quiet' }));
    };
    const row: HTMLElement = h('p', { class: 'small suggestion', id: `${offer.name}-offer`, 'data-banner': 'offer' }, offer.text,
      h('span', {}, button(offer.label, accept, { class: 'quiet' }), button('No thanks', close, { class: 'plain' })));
    this.shown = { offer, row, isAnswered: false };
    byID('alerts').append(row);
  }

  private answer(): void {
    this.shown!.isAnswered = true;
    localStorage.setItem(answeredPlace(this.shown!.offer), '1');
  }
}

/** Reports whether the user has written to somebody, or is in a group. */
function hasBegun({ book, groups }: App): boolean {
  return groups.list().some(({ record }) => !record.removed) || book.list().some(({ key }) => book.talk(key).some((e) => e.mine));
}

/** Returns the offer, and the function to call when the notifier has changed. */
export function notificationsOffer(app: App, notifier: Notifier): Offer & { onNotifierChange(): void } {
  let isRelayKnown = false; // until then, the status does not say whether the relay can push
  app.watch({ link: () => (isRelayKnown = false) });
  return {
    name: 'notifications',
    text: 'Get notified of new messages?',
    label: 'Turn on',
    isOpen: () => notifier.status === 'off',
    isDue: () => isRelayKnown && (app.isShared || hasBegun(app)),
    accept: async () => {
      await notifier.turn(true);
      const { problem } = notifier;
      if (problem !== undefined) app.alert('notifications', { ...problem, isOver: () => notifier.status === 'on' });
      return undefined;
    },
    onNotifierChange: () => (isRelayKnown = app.link === 'connected'),
  };
}

export function homeScreenOffer(app: App): Offer {
  return {
    name: 'home-screen',
    text: 'For notifications, add sotto to your Home Screen.',
    label: 'Show how',
    isOpen: () => isInSafari() && app.identity.extractable,
    isDue: () => hasBegun(app),
    accept: () => void location.assign('#/me/home-screen'),
  };
}

export function recoveryOffer(app: App): Offer {
  const countMessages = (): number => {
    const lists = [...app.book.list().map(({ key }) => app.book.talk(key)), ...app.groups.list().map(({ record }) => record.lines)];
    return lists.reduce((sum, list) => sum + list.length, 0);
  };
  return {
    name: 'recovery',
    text: 'Keep your chats if you lose this device.',
    label: 'Get a key',
    isOpen: () => app.identity.extractable && !app.isShared,
    isDue: () => countMessages() >= messagesToLose && hasBegun(app),
    accept: () => void location.assign('#/me/recovery'),
  };
}
