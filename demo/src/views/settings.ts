// The cards under “Me” for notifications and for the recovery key.

import { formatRecoveryKey, parseRecoveryKey } from '../../../sdk/js/src/index.js';
import type { App } from '../app.js';
import { button, copyRow, h } from '../dom.js';
import type { Notifier } from '../notifier.js';
import { sentenceOf, shortKey } from '../text.js';

const noPush = 'This relay sends no notifications. Its operator can start it with --push-contact, or set node.Config.Push.';

export function notificationsCard(notifier: Notifier): HTMLElement {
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
    problem.textContent = notifier.problem && sentenceOf(notifier.problem);
    if (status === 'blocked') about.textContent = 'Notifications are blocked in the browser’s settings for this site.';
    else if (status !== 'unsupported') about.textContent = 'They also come while this page is closed. The relay and the browser’s push service cannot read them.';
    else if (registration?.pushManager && 'Notification' in globalThis) about.textContent = noPush;
    else about.textContent = 'This browser has no notifications here. Leave private browsing or, on an iPhone, add the page to the Home Screen.';
  };
  notifier.onChange = draw;
  draw();
  return h('section', { class: 'card stack' }, h('h2', {}, 'Notifications'),
    h('p', { class: 'composer-row' }, box, h('label', { for: 'notify' }, 'Notify me of new messages')), about, problem);
}

export class RecoveryCard {
  readonly element: HTMLElement;
  private readonly shown = h('div', { class: 'stack' });
  private readonly text = h('input', { id: 'recovery', required: true, autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false' });
  private readonly problem = h('p', { class: 'problem', role: 'alert' });

  constructor(private readonly app: App, private readonly notifier: Notifier) {
    this.element = h('section', { class: 'card stack' }, h('h2', {}, 'Recovery key'),
      h('p', { class: 'muted small' }, app.identity.extractable
        ? 'It brings back your address and your groups in another browser, but no contacts or their messages. Whoever has it can be you, so keep it secret.'
        : 'This identity was made before there were recovery keys, and cannot be exported. If you clear the browser’s data, you lose it for good.'),
      this.shown,
      h('details', {}, h('summary', {}, 'Restore an identity'), h('form', { class: 'stack', submit: (e: Event) => this.restore(e) },
        h('label', { for: 'recovery' }, 'Saved recovery key'), this.text, this.problem, h('button', { class: 'quiet' }, 'Restore'))));
    this.hide();
  }

  hide(): void {
    this.text.value = '';
    this.shown.replaceChildren(...(this.app.identity.extractable ? [button('Show my recovery key', () => this.show(), { class: 'quiet' })] : []));
  }

  private async show(): Promise<void> {
    const key = await formatRecoveryKey(this.app.identity);
    const save = h('a', { class: 'button quiet', href: `data:text/plain,${key}%0A`, download: 'sotto-recovery-key.txt' }, 'Save as a file');
    this.shown.replaceChildren(copyRow('Your recovery key', h('output', { class: 'mono', id: 'recovery-key' }, key), 'recovery key'), save);
    save.focus();
  }

  private async restore(e: Event): Promise<void> {
    e.preventDefault();
    const { app } = this;
    try {
      const identity = await parseRecoveryKey(this.text.value, { extractable: true });
      if (identity.key === app.key) throw new Error('this browser already has that identity');
      const loss = app.identity.extractable ? 'Without its own recovery key, you lose it' : 'It has no recovery key, so you lose it';
      if (!confirm(`Replace this browser’s identity, ${shortKey(app.key)}? ${loss} for good, with its chats and groups.\n\n` +
        `Only one browser at a time can be connected as ${shortKey(identity.key)}.`)) return;
      await this.notifier.turn(false);
      await app.become(identity);
      history.replaceState(null, '', '#/groups');
      location.reload();
    } catch (err) {
      this.problem.textContent = sentenceOf(err);
    }
  }
}
