// Strangers' invitations to groups, which wait at the top of the list for the user's answer.

import type { Key } from '../../../sdk/js/src/index.js';
import type { App } from '../app.js';
import { announce, button, h, refill } from '../util/dom.js';
import { plainly } from '../util/problems.js';
import { groupAvatar } from './contact.js';
import { showProblem } from './problem.js';

export class RequestsView {
  readonly element: HTMLElement;
  private readonly list = h('ul', { class: 'stack', 'aria-label': 'Requests' });
  private readonly problem = h('p', { class: 'problem', role: 'alert' });
  private drawn = '';

  constructor(private readonly app: App) {
    this.element = h('div', { class: 'requests stack' }, this.list, this.problem);
  }

  draw(): void {
    const requests = this.app.requests.list().toReversed().map(({ id, inviter }) => ({ id, inviter: this.describe(inviter) }));
    const state = JSON.stringify(requests);
    if (state === this.drawn) return;
    this.drawn = state;
    this.element.hidden = requests.length === 0;
    this.problem.textContent = '';
    refill(this.list, requests.map(({ id, inviter }) => this.row(id, inviter)));
  }

  private describe(key: Key): string {
    const { label, group } = this.app.people.get(key);
    return group === undefined ? label : `${label}, who is in “${group}” with you`;
  }

  private row(id: string, inviter: string): HTMLElement {
    const about = `request-${id}`;
    const answer = (label: string, how: string, action: () => Promise<void>): HTMLElement => button(label, () => {
      action().catch((err: unknown) => showProblem(this.problem, plainly(err)));
    }, { class: how, 'aria-describedby': about, 'data-key': `${label} ${id}` });
    return h('li', {}, groupAvatar(id),
      h('div', { class: 'grow' },
        h('p', { class: 'words' }, 'Invitation to a group'),
        h('p', { class: 'muted small', id: about }, `From ${inviter}.`),
        h('p', { class: 'actions' },
          answer('Join', 'primary', () => this.join(id)), answer('Decline', 'quiet', () => this.decline(id)))));
  }

  private async join(id: string): Promise<void> {
    await this.app.requests.accept(id);
    location.hash = `#/groups/${id}`;
  }

  private async decline(id: string): Promise<void> {
    await this.app.requests.decline(id);
    announce('Invitation declined');
  }
}
