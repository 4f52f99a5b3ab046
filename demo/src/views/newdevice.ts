// The form with which this browser takes over the identity of another device, by its code or by the recovery key.

import { Client, Identity, MemoryStorage, parseRecoveryKey, type SottoError } from '../../../sdk/js/src/index.js';
import { type Code, parseCode, PurposeError, receiveIdentity } from '../../../sdk/js/src/pairing/index.js';
import type { App } from '../app.js';
import { h } from '../util/dom.js';
import type { Notifier } from '../notifications/notifier.js';
import type { Problem } from '../util/problems.js';
import { probablySameRelay } from '../relays.js';
import { sentenceOf } from '../util/text.js';
import { isLikeRecoveryKey } from '../tokens.js';
import { isInSafari, isOnHomeScreen } from './homescreen.js';
import { aboutLinking } from './linkingproblems.js';
import { codeIn, purpose as contactPurpose } from './pairing.js';
import { showProblem } from './problem.js';
import { ask, compareWords, showProgress } from './question.js';

const connectTimeout = 15_000; // in ms

const isForContacts = 'this code is for adding a contact; for a device code, choose “Link a device” on the other device';

export class NewDeviceView {
  readonly element: HTMLElement;
  private readonly text = h('input', {
    id: 'link-text', required: true, autocomplete: 'off', autocapitalize: 'off', autocorrect: 'off', spellcheck: 'false',
    input: (e: Event): void => this.conceal((e as InputEvent).inputType === 'insertFromPaste'),
  });
  private readonly next = h('button', { class: 'primary' }, 'Continue');
  private readonly problem = h('p', { class: 'problem', role: 'alert' });
  private readonly step = h('div', { class: 'stack' });
  private readonly form: HTMLElement;
  private working: AbortController | undefined;

  constructor(private readonly app: App, private readonly notifier: Notifier) {
    this.form = h('form', { class: 'stack', submit: (e: Event) => this.submit(e) },
      h('p', { class: 'small' }, 'On the device that you already use, choose “Link a device” under “Me”, and enter ' +
        'its code here. If you do not have it with you, enter your recovery key.'),
      h('p', { class: 'small' }, `Do this only if your other device also uses the page at ${location.host}. ` +
        'Whoever runs a page can use an identity that you give it. ' +
        'To use another relay, select it under “Relay” in your own page.'),
      isOnHomeScreen() && h('p', { class: 'small' }, 'If you have joined in Safari on this device, go back there, choose ' +
        '“Show my recovery key” under “Me”, copy the key, and paste it here.'),
      isInSafari() && h('p', { class: 'small' }, 'For notifications, add sotto to your Home Screen first, and enter the code there.'),
      h('label', { for: 'link-text' }, 'Device code or recovery key'), this.text, this.problem, this.next);
    this.element = h('section', { class: 'card stack', id: 'new-device' },
      h('h1', {}, 'Link this device'), this.form, this.step, h('a', { class: 'small', href: '#/me' }, 'Back to your settings'));
  }

  /** A link only fills in the form. */
  prefill(code: string): void {
    this.hide();
    this.text.value = code.replaceAll('%25', '%');
    this.next.focus();
  }

  hide(): void {
    this.working?.abort();
    this.text.value = '';
    this.conceal(false);
    this.problem.textContent = '';
  }

  /** A pasted key is shown as dots. One that is being typed or corrected has to be readable. */
  private conceal(isPasted: boolean): void {
    const isConcealed = isPasted && isMeantAsKey(this.text.value);
    this.text.style.setProperty('-webkit-text-security', isConcealed ? 'disc' : 'none');
  }

  private async submit(e: Event): Promise<void> {
    e.preventDefault();
    if (this.working !== undefined) return;
    this.working = new AbortController();
    const { signal } = this.working;
    const text = this.text.value;
    this.problem.textContent = '';
    try {
      const isLinked = await (isMeantAsKey(text) ? this.restore(text, signal) : this.redeem(text, signal));
      if (isLinked) {
        history.replaceState(null, '', '#/chats');
        return location.reload();
      }
    } catch (err) {
      if (!signal.aborted) showProblem(this.problem, explain(err));
      if (needsToken(err)) this.element.classList.add('needs-token'); // which shows the form for one
    }
    this.working = undefined;
    this.step.replaceChildren();
    this.form.hidden = false;
    if (!signal.aborted) this.text.focus();
  }

  private async restore(text: string, signal: AbortSignal): Promise<boolean> {
    const identity = await parseRecoveryKey(text, { extractable: true });
    if (identity.key === this.app.key) throw new Error('this browser already has that identity');
    if (!(await this.mayReplace(signal))) return false;
    await this.adopt(identity, this.app.url);
    return true;
  }

  private async redeem(text: string, signal: AbortSignal): Promise<boolean> {
    const code = readCode(text);
    if (!(await this.mayReplace(signal))) return false;
    showProgress(this.step, 'Looking for the other device…');
    const url = this.relayOf(code);
    const token = code.pass ?? await this.app.tokens.get(url);
    // The page's own client may be refused by the relay, and ends before the other device has been told of the success.
    const client = new Client({ url, identity: await Identity.generate(), storage: new MemoryStorage(), token: () => token });
    try {
      await client.connect(AbortSignal.any([signal, AbortSignal.timeout(connectTimeout)]));
      await receiveIdentity(client, code, {
        confirm: (question) => compareWords(this.step, question),
        store: (identity) => this.adopt(identity, url),
        extractable: true,
        signal,
      });
      return true;
    } finally {
      await client.close();
    }
  }

  /** A relay that the page may not use can still be another address of the selected one. */
  private relayOf({ relay }: Code): string {
    const { allowed, url } = this.app;
    if (relay === undefined || probablySameRelay(relay, url)) return url;
    return allowed.urls.find((other) => probablySameRelay(other, relay)) ?? url;
  }

  private async mayReplace(signal: AbortSignal): Promise<boolean> {
    const { book, groups, invites, identity } = this.app;
    this.form.hidden = true;
    const count = book.list().length + book.unreadable.size + groups.list().length + groups.unreadable.size + invites.pending.length;
    if (count === 0 && identity.extractable) return true;
    const loss = identity.extractable
      ? 'Unless you have it on another device, or have saved its recovery key, you lose it'
      : 'It has no recovery key, so you lose it';
    const body = h('p', {}, `This browser has an identity of its own. ${loss} for good, with its chats and groups.`);
    return ask(this.step, 'Replace what this browser has?', [body], 'Replace', signal);
  }

  private async adopt(identity: Identity, url: string): Promise<void> {
    const { app } = this;
    showProgress(this.step, 'Setting up this device…');
    if (identity.key !== app.key) await this.notifier.turn(false);
    if (url !== app.url) await app.useRelay(url);
    await app.become(identity);
  }
}

function isMeantAsKey(text: string): boolean {
  if (isLikeRecoveryKey(text) || /recovery/i.test(text.split('@')[0]!)) return true;
  return codeIn(text) === undefined && /[0-9a-foil]{40}/i.test(text.normalize('NFKC').replace(/[\W_]/g, ''));
}

function readCode(text: string): Code {
  const code = codeIn(text);
  if (code === undefined) {
    throw new Error('enter a device code, such as 4821-harbor-corn, or a recovery key, which begins with sotto-recovery');
  }
  return parseCode(code);
}

/** Reports whether the relay has refused the login for another reason than the code's pass. */
function needsToken(err: unknown): boolean {
  const { code, detail } = err as Partial<SottoError>;
  return (code === 'not-authenticated' || code === 'denied') && detail !== 'device-code';
}

function explain(err: unknown): Problem | string {
  if (needsToken(err)) return 'This relay is private. Enter your access token above, and continue. Or use your recovery key.';
  if (err instanceof PurposeError) {
    return sentenceOf(err.purpose === contactPurpose ? isForContacts : 'this code is not for linking a device');
  }
  return aboutLinking(err);
}
