// The state of the connection, above every page.

import type { App } from '../app.js';
import { button, h } from '../util/dom.js';
import { because, plainly, type Problem } from '../util/problems.js';
import { messageOf, sentenceOf } from '../util/text.js';
import { showProblem } from './problem.js';

const words = {
  connecting: 'connecting', connected: 'connected', offline: 'offline', disconnected: 'disconnected', ended: 'not connected',
};

/** Why a client has ended, by the error's code. */
const reasons = { 'key-mismatch': 'The relay has another key than before.' };

function describe({ link, why }: App): Problem | string {
  if (link === 'offline') return because('No connection. Your messages will wait.', why);
  if (link === 'ended') return plainly(why, reasons);
  return link === 'disconnected' ? 'You have disconnected.' : '';
}

/** Keeps an element up to date with the state of the connection, and explains a lost one in a banner after it. */
export function showConnection(app: App, element: HTMLElement, fail: (err: unknown) => void): void {
  const hasNewKey = (): boolean => (app.why as { code?: string } | undefined)?.code === 'key-mismatch';
  const reason = h('div');
  const action = button('', () => (hasNewKey() ? askToTrust() : app.connect()), { class: 'quiet' });
  const banner = h('div', { id: 'connection', class: 'small', role: 'status' }, reason, action);
  element.after(banner);
  const draw = (): void => {
    const problem = app.isRefused ? '' : describe(app); // the form for a token explains a refusal
    element.dataset.link = app.link;
    element.textContent = words[app.link];
    banner.dataset.banner = app.link === 'ended' ? 'ended' : 'offline';
    banner.hidden = problem === '';
    showProblem(reason, problem);
    action.hidden = app.link === 'offline';
    action.textContent = hasNewKey() ? 'Review' : 'Reconnect';
  };
  const askToTrust = (): void => {
    const question = 'Either the relay was reinstalled, or someone is intercepting the connection. ' +
      `Ask its operator first. Trust the new key?\n\n${sentenceOf(messageOf(app.why).split(';')[0])}`;
    if (confirm(question)) app.trustAnew().catch(fail);
  };
  app.watch({ link: draw });
  draw();
}
