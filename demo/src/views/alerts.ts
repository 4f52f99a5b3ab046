// The banner for problems that belong to no message and no form.

import { AlertQueue, type QueuedAlert } from '../notifications/alertqueue.js';
import type { App } from '../app.js';
import { button, byID, coalesced, h } from '../util/dom.js';
import { problemView } from './problem.js';

/** Shows each alert above every page, until it is dismissed or its cause has gone. */
export function showAlerts(app: App): void {
  const queue = new AlertQueue();
  let shown: HTMLElement | undefined;
  const draw = coalesced(() => {
    const alert = queue.next();
    const row = alert && alertRow(alert, () => {
      queue.dismiss(alert);
      draw();
    });
    if (row?.textContent === shown?.textContent) return;
    shown?.remove();
    shown = row;
    if (row !== undefined) byID('alerts').append(row);
  });
  app.watch({
    link: draw, talk: draw, groups: draw,
    alert: (kind, problem) => {
      const alert = typeof problem === 'string' ? { text: problem, details: '' } : problem;
      app.log.add(`${alert.text} ${alert.details}`.trim());
      queue.add({ ...alert, kind });
      draw();
    },
  });
  addEventListener('focus', draw); // the user may have changed the system's settings
}

function alertRow(alert: QueuedAlert, dismiss: () => void): HTMLElement {
  const { kind, action } = alert;
  const isFailure = kind === 'storage' || kind === 'failure';
  const rank = kind === 'file' ? 'backlog' : 'alert'; // a stranger's flood must not cover “Block”
  return h('div', { id: `alert-${kind}`, class: isFailure ? 'problem small' : 'problem calm small', 'data-banner': rank },
    problemView(alert),
    h('span', { class: 'composer-row' },
      action && ('href' in action
        ? h('a', { class: 'button quiet', href: action.href, click: dismiss }, action.label)
        : button(action.label, action.run, { class: 'quiet' })),
      action
        ? button('×', dismiss, { class: 'tool', 'aria-label': 'Dismiss' })
        : button('Dismiss', dismiss, { class: 'quiet' })));
}
