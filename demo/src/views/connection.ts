// The state of the connection, above every page.

import type { App } from '../app.js';
import { button, h } from '../dom.js';
import { messageOf, sentenceOf } from '../text.js';

const words = {
  connecting: 'connecting', connected: 'connected', offline: 'offline', disconnected: 'disconnected', ended: 'not connected',
};

/** Why a client has ended, by the error's code. The form for a token explains a refusal. */
const reasons: Record<string, string> = {
  replaced: 'Another device or program has connected with this identity.',
  'key-mismatch': 'The relay has another key than before.',
  'not-authenticated': '',
  denied: '',
};

/** Keeps an element up to date with the state of the connection. */
export function showConnection(app: App, element: HTMLElement, fail: (err: unknown) => void): void {
  const draw = (): void => {
    const code = (app.why as { code?: string } | undefined)?.code ?? '';
    const reason = app.link === 'ended' && app.why !== undefined ? (reasons[code] ?? sentenceOf(app.why)) : '';
    element.dataset.link = app.link;
    element.replaceChildren(h('span', {}, words[app.link], reason !== '' && h('span', { class: 'why' }, ` ${reason}`)));
    if (app.link !== 'disconnected' && app.link !== 'ended') return;
    if (code === 'key-mismatch') element.append(' ', button('Relay key changed', askToTrust));
    else element.append(' ', button('Reconnect', () => app.connect()));
  };
  const askToTrust = (): void => {
    const question = `${messageOf(app.why).split(';')[0]}.\n\n` +
      'Either the relay was reinstalled, or someone is intercepting the connection. Trust the new key?';
    if (confirm(question)) app.trustAnew().catch(fail);
  };
  app.watch({ link: draw });
  draw();
}
