// The form that creates a group.

import type { App } from '../app.js';
import { h } from '../util/dom.js';
import { plainly } from '../util/problems.js';
import { cutName } from '../util/text.js';
import { showProblem } from './problem.js';

export class NewGroupForm {
  readonly element: HTMLElement;
  private readonly title = h('input', { id: 'group-name', required: true, autocomplete: 'off', maxlength: 40 });
  private readonly ownName = h('input', {
    id: 'creator-name', autocomplete: 'nickname', maxlength: 40, placeholder: 'What the members should call you',
  });
  private readonly naming = h('div', { class: 'stack' }, h('label', { for: 'creator-name' }, 'Your name'), this.ownName);
  private readonly readOnly = h('input', { type: 'checkbox', id: 'read-only' });
  private readonly problem = h('p', { class: 'problem', role: 'alert' });
  private creating = false;

  constructor(private readonly app: App) {
    this.element = h('form', { class: 'card stack', submit: (e: Event) => this.create(e) },
      h('h2', {}, 'Create a group'),
      h('label', { for: 'group-name' }, 'Group name'), this.title, this.naming,
      h('p', { class: 'composer-row' }, this.readOnly,
        h('label', { for: 'read-only' }, 'Only admins can write ', h('span', { class: 'muted small' }, '(permanent)'))),
      h('p', { class: 'muted small' },
        'The relay keeps the messages and cannot read them. People whom you add see the earlier ones too.'),
      this.problem,
      h('button', { class: 'primary' }, 'Create'),
    );
    app.watch({ groups: () => this.draw() });
    this.draw();
  }

  private draw(): void {
    this.ownName.required = this.app.groups.name === '';
    this.naming.hidden = !this.ownName.required;
  }

  private async create(e: Event): Promise<void> {
    e.preventDefault();
    if (this.creating) return;
    this.creating = true;
    const { groups } = this.app;
    try {
      if (groups.name === '') {
        if (cutName(this.ownName.value) === '') throw new Error('Enter your name.');
        await groups.rename(this.ownName.value);
      }
      const chat = await groups.create(cutName(this.title.value), this.readOnly.checked);
      this.problem.textContent = '';
      this.title.value = '';
      this.readOnly.checked = false;
      location.hash = `#/groups/${chat.id}/members`;
    } catch (err) {
      showProblem(this.problem, plainly(err));
    }
    this.creating = false;
  }
}
