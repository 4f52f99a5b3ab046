// The alerts for the client's events.

import type { Key } from '../../../sdk/js/src/index.js';
import { type Alert, because } from '../util/problems.js';
import { sentenceOf } from '../util/text.js';

/** How far the clock may be off before the client reports it, in ms. */
const toleratedSkew = 5 * 60_000;

/** The codes of failures that the client overcomes by itself. */
const passing = ['disconnected', 'going-away', 'internal', 'overloaded', 'rate-limited', 'timeout'];

const discardQuestion = 'Delete all waiting messages that this device cannot open, whoever sent them? ' +
  'They will be lost for good, even if another of your devices could open them. ' +
  'So will any more that arrive before you close or reload this page.';

export function undelivered(to: Key, name: string, err: Error): Alert {
  const action = { label: 'Open', href: `#/chats/${to}` };
  return { ...because(`Something that you sent to ${name} did not arrive.`, err), action };
}

export function unreadable(name: string, err: Error, isShared: boolean, discard: () => void): Alert {
  const cause = sentenceOf(err.message.replace(/; the option discardUnreadable .*/, '')); // the SDK's advice is for programmers
  const advice = ' If you use sotto on several devices, choose “Show my recovery key” under “Me” on each, ' +
    'so that all of them can open new messages.';
  const run = (): void => {
    if (confirm(discardQuestion)) discard();
  };
  return {
    text: `A message from ${name} cannot be opened on this device.`,
    details: isShared ? cause : cause + advice,
    action: { label: 'Delete', run },
  };
}

export function wrongClock(skew: number, message: string, hasLoggedInAgain: () => boolean): Alert {
  const relayOrigin = Date.now() - skew - performance.now();
  const isCorrected = (): boolean => Math.abs(Date.now() - performance.now() - relayOrigin) < toleratedSkew;
  return {
    text: 'This device’s clock seems wrong. Check its date and time.',
    details: sentenceOf(message),
    isOver: () => isCorrected() || hasLoggedInAgain(),
  };
}

export function newerData(err: unknown): Alert {
  return because('Some of your data needs a newer version of sotto. Tell the relay’s operator.', err);
}

export function unshared(err: unknown, hasLoggedInAgain: () => boolean): Alert {
  const isPassing = passing.includes((err as { code?: string }).code ?? '');
  return {
    ...because('Your contacts and settings may not be the same on all your devices.', err),
    isOver: () => isPassing && hasLoggedInAgain(),
  };
}
