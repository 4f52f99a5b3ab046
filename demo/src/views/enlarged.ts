// A photo that fills the window.

import { button, h } from '../util/dom.js';
import { icon } from '../util/icons.js';

/** Shows a photo until the user closes it or goes to another page. */
export function enlarge(url: string, name: string): HTMLDialogElement {
  const close = (): void => dialog.close();
  const zoom = (e: MouseEvent): void => {
    e.stopPropagation();
    const x = e.offsetX / image.width;
    const y = e.offsetY / image.height;
    stage.classList.toggle('zoomed');
    stage.scrollTo(x * image.width - stage.clientWidth / 2, y * image.height - stage.clientHeight / 2);
  };
  const image = h('img', { src: url, alt: name, click: zoom });
  const stage = h('div', { class: 'stage', tabindex: 0, role: 'group', 'aria-label': 'Photo', click: close }, image);
  const dialog: HTMLDialogElement = h('dialog', { class: 'enlarged', 'aria-label': name },
    h('div', { class: 'enlarged-bar' },
      h('span', { class: 'grow clip' }, name),
      h('a', { href: url, download: name, class: 'button', 'aria-label': `Save ${name}` }, icon('save'), 'Save'),
      button('Close', close, { autofocus: true })),
    stage);
  addEventListener('hashchange', close);
  dialog.addEventListener('close', () => {
    removeEventListener('hashchange', close);
    dialog.remove();
  });
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}
