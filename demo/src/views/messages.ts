// The messages of a group.

import { button, h, submitOnEnter } from '../dom.js';
import type { GroupChat, Line } from '../groupchat.js';
import { messageOf, time } from '../text.js';
import { author } from './contact.js';

export class MessagesView {
  readonly element: HTMLElement;
  /** By the id of their line. A row stays the same element, so that screen readers read it once. */
  private rows = new Map<string, Row>();
  private readonly status = h('span');
  private readonly retry = button('Try again', () => this.chat.loadEarlier(), { class: 'quiet' });
  private readonly head = h('li', { class: 'note small muted' }, this.status, ' ', this.retry);
  private readonly list = h('ol', {}, this.head);
  private readonly scroll = h('div', { class: 'messages', role: 'log', 'aria-label': 'Group messages', tabindex: 0, scroll: () => this.loadNearTop() }, this.list);
  private readonly text = h('textarea', { id: 'say', rows: 1, 'aria-label': 'Message', placeholder: 'Message', keydown: submitOnEnter });
  private readonly problem = h('p', { class: 'problem', role: 'alert' });
  private readonly form = h('form', { class: 'composer', submit: (e: Event) => this.say(e) },
    this.problem, h('div', { class: 'composer-row' }, this.text, h('button', { class: 'primary' }, 'Send')));

  constructor(private readonly chat: GroupChat) {
    this.element = h('div', { class: 'pane' }, this.scroll, this.form);
  }

  shown(): void {
    this.toEnd();
    this.loadNearTop();
    if (matchMedia('(hover: hover)').matches) this.text.focus();
  }

  draw(): void {
    const { lines, unsent, removed } = this.chat.record;
    const { scrollHeight, scrollTop, clientHeight } = this.scroll;
    this.form.hidden = removed === true && this.text.value === '';
    const rows = new Map<string, Row>();
    const all = [...lines, ...unsent];
    // Browsers do not keep their place at the very top, and some never do.
    const edge = this.scroll.getBoundingClientRect().top;
    const anchor = all.map((line) => this.rows.get(line.id)?.element).find((e) => e !== undefined && e.getBoundingClientRect().bottom > edge);
    const top = anchor?.getBoundingClientRect().top ?? 0;
    const status = this.describeStart();
    if (this.status.textContent !== status) this.status.textContent = status;
    this.retry.hidden = this.chat.pageProblem === '' || !this.chat.isCurrent;
    for (const [i, line] of all.entries()) {
      const row = this.rows.get(line.id) ?? new Row(this.chat, line);
      row.draw(line, i < lines.length);
      rows.set(line.id, row);
    }
    for (const [id, row] of this.rows) if (!rows.has(id)) row.element.remove();
    this.rows = rows;
    let next = this.head.nextElementSibling;
    for (const { element } of rows.values()) {
      if (element === next) next = element.nextElementSibling;
      else this.list.insertBefore(element, next);
    }
    const moved = (anchor?.getBoundingClientRect().top ?? 0) - top;
    if (scrollHeight - scrollTop - clientHeight < 60) this.toEnd();
    else if (Math.abs(moved) >= 1) this.scroll.scrollTop += moved;
    this.loadNearTop();
  }

  /** Says what comes before the first line. */
  private describeStart(): string {
    const { record, problem, pageProblem, isCurrent } = this.chat;
    if (!record.shortened && (isCurrent || record.cursor !== '')) return 'This is the start of the history.';
    if (record.removed || problem !== '') return 'Earlier messages cannot be loaded.';
    if (!isCurrent) return 'Waiting for the relay…';
    return pageProblem === '' ? 'Loading earlier messages…' : `Earlier messages could not be loaded: ${pageProblem}`;
  }

  private loadNearTop(): void {
    const { scrollTop, clientHeight } = this.scroll;
    if (scrollTop < clientHeight && this.chat.pageProblem === '') void this.chat.loadEarlier();
  }

  private say(e: Event): void {
    e.preventDefault();
    const text = this.text.value.trim();
    if (text === '') return;
    try {
      this.chat.say(text);
      this.problem.textContent = this.text.value = '';
      this.toEnd();
    } catch (err) {
      this.problem.textContent = messageOf(err);
    }
  }

  private toEnd(): void {
    this.scroll.scrollTop = this.scroll.scrollHeight;
  }
}

/** A message or a gap. */
class Row {
  readonly element: HTMLElement;
  private readonly who = h('p');
  private readonly meta = h('p', { class: 'meta small' });
  private readonly actions = h('span', { class: 'actions' });
  private name: string | undefined;
  private state: string | undefined;

  constructor(private readonly chat: GroupChat, { from, text }: Line) {
    this.element = from === ''
      ? h('li', { class: 'note small muted' }, 'Some messages may be missing here: they have expired, or the relay has lost them.')
      : h('li', { class: from === chat.groups.options.self ? 'mine' : 'theirs' }, this.who, h('p', { class: 'said' }, text), this.actions, this.meta);
  }

  draw(line: Line, isStored: boolean): void {
    const { chat } = this;
    const name = chat.record.names[line.from] ?? '';
    if (name !== this.name) this.who.replaceChildren(author(line.from, (this.name = name), line.from === chat.groups.options.self));
    const error = isStored ? undefined : chat.record.removed ? 'you are no longer a member' : line.error;
    const state = isStored ? '' : error === undefined ? 'waiting for the relay…' : `not sent: ${error}`;
    if (state === this.state) return;
    this.state = state;
    this.element.classList.toggle('unsent', !isStored);
    this.meta.classList.toggle('bad', error !== undefined);
    this.meta.textContent = state || time(line.at);
    this.actions.replaceChildren(...(error === undefined || chat.record.removed ? [] : [
      button('Send again', () => chat.send(line), { class: 'quiet' }), button('Discard', () => chat.discard(line.id), { class: 'quiet' }),
    ]));
  }
}
