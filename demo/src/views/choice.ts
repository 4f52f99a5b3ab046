// A question that needs more than the browser's `confirm`: several answers, or something to copy.

import { button, h } from '../util/dom.js';

/** Resolves to the label of the chosen answer, or to undefined after "Cancel". The first answer is the suggested one. */
export function choose(title: string, body: (HTMLElement | false)[], answers: string[]): Promise<string | undefined> {
  const dialog = h('dialog', { class: 'card choice', 'aria-label': title });
  const cancel = (): void => dialog.close();
  const buttons = answers.map((label, i) => button(label, () => dialog.close(label), { class: i === 0 ? 'primary' : 'quiet' }));
  // The heading gets the focus, so that a repeated Enter answers nothing.
  dialog.append(h('div', { class: 'stack' },
    h('h2', { tabindex: -1, autofocus: true }, title), ...body,
    h('p', { class: 'actions' }, ...buttons, button('Cancel', cancel, { class: 'quiet' }))));
  addEventListener('hashchange', cancel);
  document.body.append(dialog);
  dialog.showModal();
  return new Promise((resolve) => dialog.addEventListener('close', () => {
    removeEventListener('hashchange', cancel);
    dialog.remove();
    resolve(dialog.returnValue || undefined);
  }));
}
