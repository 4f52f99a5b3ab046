// The relay: what is known of it, other relays, and what has happened.

import { fingerprint } from '../../../sdk/js/src/index.js';
import type { App } from '../app.js';
import type { Line } from '../util/log.js';
import { button, coalesced, copyButton, h } from '../util/dom.js';
import { plainly } from '../util/problems.js';
import { messageOf } from '../util/text.js';
import { showProblem } from './problem.js';
import { ServersCard } from './servers.js';

export class RelayView {
  readonly title = 'Relay';
  readonly element: HTMLElement;
  private readonly facts = h('dl', { class: 'facts' });
  private readonly toggle = button('', () => (this.isStopped ? this.app.connect() : this.app.disconnect()), { class: 'primary' });
  private readonly log = h('ol');
  private readonly scroll = h('div', { class: 'log mono', role: 'log', 'aria-label': 'Log', tabindex: 0 }, this.log);
  private readonly can = h('pre', { tabindex: 0, hidden: true, 'aria-label': 'Relay capabilities' });

  constructor(private readonly app: App) {
    this.element = h('div', { class: 'columns' },
      h('h1', {}, 'Relay'),
      h('section', { class: 'card stack' },
        h('h2', {}, 'Current relay'), this.facts,
        h('p', { class: 'actions' }, this.toggle, button('Show capabilities', () => this.ask(), { class: 'quiet' }),
          button('Erase my data on the relay', () => this.erase(), { class: 'quiet' })),
        this.can,
      ),
      new ServersCard(app).element,
      h('section', { class: 'card stack wide' },
        h('div', { class: 'talk-head' }, h('h2', { class: 'grow' }, 'Log'), button('Clear', () => this.app.log.clear(), { class: 'quiet' })),
        this.scroll,
      ),
    );
    app.log.lines.forEach((l) => this.line(l));
    app.log.onLine((l) => this.line(l));
    const redraw = coalesced(() => this.draw());
    app.watch({ link: redraw, servers: redraw });
    this.draw();
  }

  private draw(): void {
    const { app } = this;
    const key = app.relay?.key;
    const words = h('strong', { class: 'words' }, '…');
    if (key !== undefined) void fingerprint(key).then((w) => (words.textContent = w));
    const fact = (name: string, ...value: (string | Node)[]) => [h('dt', {}, name), h('dd', {}, ...value)];
    this.facts.replaceChildren(
      ...fact('Address', h('span', { class: 'mono' }, app.client.server.url)),
      ...fact('Connection', {
        connecting: 'connecting', connected: 'connected', offline: 'offline; reconnecting automatically',
        disconnected: 'disconnected', ended: 'not connected'
      }[app.link]),
      ...(key === undefined ? [] : [
        ...fact('Key', h('span', { class: 'copy-row' }, h('span', { class: 'mono' }, key), copyButton('relay key', () => key))),
        ...fact('Fingerprint', words, app.relay!.firstContact ? ' (first connection: verify it with the operator)' : ''),
        ...fact('Stored messages', app.relay!.durable ? 'survive a restart of the relay' : 'are lost when the relay restarts; this page then resends yours'),
      ]),
    );
    this.toggle.textContent = this.isStopped ? 'Connect' : 'Disconnect';
  }

  private get isStopped(): boolean {
    return this.app.link === 'disconnected' || this.app.link === 'ended';
  }

  private async ask(): Promise<void> {
    this.can.hidden = false;
    this.can.textContent = 'Waiting for the relay …';
    try {
      this.can.textContent = JSON.stringify(await this.app.client.capabilities(), null, 2);
    } catch (err) {
      showProblem(this.can, plainly(err));
    }
  }

  private async erase(): Promise<void> {
    const question = [
      'This erases your undelivered messages, block list and published encryption keys from the relay.',
      this.app.isShared && 'It also erases the copies of your chats: your devices keep what they have, but a new one gets none.',
      'New contacts may be unable to write to you until you reload this page. Continue?',
    ];
    if (!confirm(question.filter(Boolean).join(' '))) return;
    if (this.app.link !== 'connected') this.app.log.add('offline: your data will be erased once the connection is back');
    try {
      await this.app.erase();
      this.app.log.add('the relay has erased your data');
    } catch (err) {
      this.app.log.add(messageOf(err), true);
    }
  }

  private line(l: Line | undefined): void {
    if (l === undefined) return this.log.replaceChildren();
    const at = new Date(l.at).toLocaleTimeString();
    this.log.append(h('li', { class: l.isError && 'bad' }, h('time', { class: 'muted' }, at), ' ', l.text));
    while (this.log.children.length > 300) this.log.firstElementChild!.remove();
    this.scroll.scrollTop = this.scroll.scrollHeight;
  }
}
