// The list of relays: adding, selecting and removing them.

import type { Server } from '../../../sdk/js/src/index.js';
import type { App } from '../app.js';
import { button, coalesced, h } from '../util/dom.js';
import { aboutInput } from '../util/problems.js';
import { showProblem } from './problem.js';

export class ServersCard {
  readonly element: HTMLElement;
  private readonly list = h('ul', { class: 'servers' });
  private readonly address = h('input', { id: 'add-relay', required: true, autocomplete: 'off', spellcheck: 'false', placeholder: 'wss://relay.example' });
  private readonly problem = h('p', { class: 'problem', role: 'alert' });

  constructor(private readonly app: App) {
    this.element = h('form', { class: 'card stack', submit: (e: Event) => this.add(e) },
      h('h2', {}, 'Relays'), this.list,
      h('label', { for: 'add-relay' }, 'Relay address'), this.address,
      h('p', { class: 'muted small' }, 'You keep your key and contacts at every relay. Messages reach people at the same relay or a linked one.'),
      this.problem,
      h('button', { class: 'primary' }, 'Add and use'),
    );
    const redraw = coalesced(() => this.list.replaceChildren(...app.client.servers.map((s) => this.row(s))));
    app.watch({ link: redraw, servers: redraw });
    redraw();
  }

  private row({ url, discovered }: Server): HTMLElement {
    const { app } = this;
    const name = h('span', { class: 'mono grow' }, url);
    if (url === app.url) return h('li', {}, name, 'selected');
    const action = (label: string, f: () => Promise<void>) => button(label, () => this.attempt(f), { class: 'quiet', 'aria-label': `${label} ${url}` });
    return h('li', {}, name,
      app.allowed.objection(url) !== undefined && h('span', { class: 'muted small' }, 'not allowed'),
      action('Use', () => app.useRelay(url)),
      !discovered && !app.allowed.urls.includes(url) && action('Remove', () => app.client.removeServer(url)));
  }

  private add(e: Event): Promise<void> {
    e.preventDefault();
    return this.attempt(() => {
      const url = this.app.allowed.read(this.address.value);
      this.address.value = '';
      return this.app.useRelay(url);
    });
  }

  private async attempt(f: () => Promise<void>): Promise<void> {
    this.problem.textContent = '';
    try {
      await f();
    } catch (err) {
      showProblem(this.problem, aboutInput(err));
    }
  }
}
