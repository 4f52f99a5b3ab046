// The cards under “Me” for notifications and for the recovery key.

import { formatRecoveryKey } from '../../../sdk/js/src/index.js';
import type { App } from '../app.js';
import { button, copyRow, h } from '../util/dom.js';
import type { Notifier } from '../notifications/notifier.js';
import { plainly } from '../util/problems.js';
import { serial } from '../util/serial.js';
import { sharingCost } from './devices.js';
import { showProblem } from './problem.js';

const noPush = {
  text: 'This relay sends no notifications. Ask its operator.',
  details: 'The operator can start it with --push-contact, or set node.Config.Push.',
};
const notYet = 'This relay is private. You can turn notifications on once you have been let in, if it sends any.';

const copied = 'Your contacts and chats are copied to the relay, in encrypted form.';
const notCopied = 'Copying is not finished, so the key would not bring all your contacts and chats yet. ' +
  'Keep this page open and online.';

/** How often the recovery card looks whether copying is finished, in ms. */
const copyingInterval = 1000;

export function notificationsCard(app: App, notifier: Notifier): HTMLElement {
  const [about, problem] = [h('p', { class: 'muted small', role: 'status' }), h('p', { class: 'problem small', role: 'alert' })];
  let turning = false;
  const box = h('input', { type: 'checkbox', role: 'switch', id: 'notify', change: async () => {
    turning = true;
    await notifier.turn(box.checked);
    turning = false;
    draw();
  } });
  const draw = (): void => {
    const { status, registration } = notifier;
    if (!turning) box.checked = status === 'on' || status === 'failed';
    box.disabled = status === undefined || status === 'unsupported' || status === 'blocked';
    showProblem(problem, notifier.problem);
    if (status === 'blocked') about.textContent = 'Notifications are blocked in the browser’s settings for this site.';
    else if (status !== 'unsupported') about.textContent = 'They also come while this page is closed. The relay and the browser’s push service cannot read them.';
    else if (registration?.pushManager && 'Notification' in globalThis) showProblem(about, app.isApplicant ? notYet : noPush);
    else about.textContent = 'This browser has no notifications here. Leave private browsing or, on an iPhone, add the page to the Home Screen.';
  };
  notifier.watch(draw);
  draw();
  return h('section', { class: 'card stack' }, h('h2', {}, 'Notifications'),
    h('p', { class: 'composer-row' }, box, h('label', { for: 'notify' }, 'Notify me of new messages')), about, problem);
}

export class RecoveryCard {
  readonly element: HTMLElement;
  private readonly shown = h('div', { class: 'stack' });
  private readonly problem = h('p', { class: 'problem', role: 'alert' });
  private readonly copying = h('p', { class: 'small', role: 'status' });
  private timer: number | undefined;

  private readonly checkCopying = serial(async () => {
    if (this.app.isShared) this.drawCopying(await this.app.isCopied());
  });

  constructor(private readonly app: App) {
    this.element = h('section', { class: 'card stack', id: 'recovery' }, h('h2', {}, 'Recovery key'),
      h('p', { class: 'muted small' }, app.identity.extractable
        ? 'If you lose this device, the key brings your name, contacts, groups and chats to another browser. ' +
          'Several can be connected at once. Whoever has the key can be you, so keep it secret.'
        : 'This identity was made before there were recovery keys, and cannot be exported. If you clear the browser’s data, you lose it for good.'),
      this.shown, this.copying, this.problem,
      h('a', { class: 'small', href: '#/me/link' }, 'Enter a saved recovery key'));
    this.hide();
  }

  show(): void {
    this.timer ??= setInterval(this.checkCopying, copyingInterval);
    this.checkCopying();
  }

  hide(): void {
    const { identity, isShared } = this.app;
    clearInterval(this.timer);
    this.timer = undefined;
    this.copying.textContent = '';
    this.problem.textContent = '';
    this.shown.replaceChildren();
    if (!identity.extractable) return;
    this.shown.append(button('Show my recovery key', () => this.showKey(), { class: 'quiet' }));
    if (!isShared) this.shown.append(h('p', { class: 'muted small' }, sharingCost));
  }

  private drawCopying(isCopied: boolean): void {
    const text = isCopied ? copied : notCopied;
    if (this.copying.textContent !== text) this.copying.textContent = text;
    this.copying.classList.toggle('bad', !isCopied);
  }

  private async showKey(): Promise<void> {
    try {
      const key = await formatRecoveryKey(this.app.identity);
      if (!this.app.isShared) this.drawCopying(false);
      await this.app.share();
      const href = `data:text/plain,${key}%0A`;
      const save = h('a', { class: 'button quiet', href, download: 'sotto-recovery-key.txt' }, 'Save as a file');
      const text = h('output', { class: 'mono', id: 'recovery-key' }, key);
      this.shown.replaceChildren(copyRow('Your recovery key', text, 'recovery key'), save);
      save.focus();
    } catch (err) {
      showProblem(this.problem, plainly(err));
    }
  }
}
