// The questions that come up while a device is linked. They are part of the page, so that they can be withdrawn.

import type { Question } from '../../../sdk/js/src/pairing/index.js';
import { button, h } from '../util/dom.js';

/** Shows a question in `place`, and resolves to the answer. An aborted signal counts as no. */
export function ask(place: HTMLElement, title: string, body: HTMLElement[], yes: string, signal: AbortSignal): Promise<boolean> {
  return new Promise((resolve) => {
    if (signal.aborted) return resolve(false);
    signal.addEventListener('abort', () => resolve(false), { once: true });
    // The heading gets the focus, so that a repeated Enter answers nothing.
    const heading = h('h3', { tabindex: -1 }, title);
    const answers = h('p', { class: 'actions' },
      button(yes, () => resolve(true), { class: 'primary' }),
      button('Cancel', () => resolve(false), { class: 'quiet' }));
    place.replaceChildren(h('div', { class: 'stack question' }, heading, ...body, answers));
    heading.focus({ preventScroll: true });
    place.scrollIntoView({ block: 'nearest' });
  });
}

/** Asks whether both devices show the same words. */
export async function compareWords(place: HTMLElement, question: Question): Promise<boolean> {
  const words = h('ol', { id: 'device-words' }, ...question.words.split(' ').map((word) => h('li', {}, word)));
  const body = [words, h('p', { class: 'small' }, question.warning)];
  const agrees = await ask(place, 'Does the other device show these words?', body, 'The words match', question.signal);
  if (agrees) showProgress(place, 'Confirm the words on the other device too.');
  return agrees;
}

export function showProgress(place: HTMLElement, text: string): void {
  const status = h('p', { role: 'status', tabindex: -1, class: 'progress' }, text);
  const hadFocus = place.contains(document.activeElement);
  place.replaceChildren(status);
  if (hadFocus) status.focus({ preventScroll: true });
}
