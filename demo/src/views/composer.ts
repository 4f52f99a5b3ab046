// Where the user writes, in chats and in groups. It asks for the user's name before the first message.

import type { App } from '../app.js';
import { announce, button, h, submitOnEnter } from '../util/dom.js';
import type { Drafts } from '../util/drafts.js';
import { icon } from '../util/icons.js';
import type { Problem } from '../util/problems.js';
import { cutName } from '../util/text.js';
import { FilePicker } from './picker.js';
import { showProblem } from './problem.js';

/** What a composer writes to. */
interface Recipient {
  /** The name of the chat's draft. */
  id: string;
  /** Where files can be dropped. */
  area: HTMLElement;
  say(text: string): unknown;
  sendFile(file: File): unknown;
  explain(err: unknown): Problem | string;
  /** Reports whether the user can only read at present. */
  isReader?(): boolean;
}

export class Composer {
  readonly element: HTMLElement;
  private readonly text: HTMLTextAreaElement = h('textarea', {
    id: 'say', rows: 1, 'aria-label': 'Message', placeholder: 'Message', enterkeyhint: 'send',
    keydown: submitOnEnter, input: () => this.setText(this.text.value),
  });
  private readonly name = h('input', { id: 'my-name', required: true, autocomplete: 'nickname', maxlength: 40 });
  private readonly problem = h('p', { class: 'problem', role: 'alert' });
  private readonly reading = h('p', { class: 'small muted reading', role: 'status' }, 'Only admins can write in this group.');
  private readonly keptText = h('textarea', { id: 'kept-draft', rows: 1, readonly: true });
  /** What the user had typed before becoming a reader. */
  private readonly kept = h('div', { class: 'composer-row' }, h('label', { for: 'kept-draft' }, 'Draft'), this.keptText,
    button('Discard', () => this.discardDraft(), { class: 'quiet', 'aria-label': 'Discard the draft' }));
  private readonly picker: FilePicker;
  private readonly naming: HTMLElement;
  private readonly writing: HTMLElement;

  constructor(private readonly app: App, private readonly drafts: Drafts, private readonly to: Recipient) {
    this.text.value = drafts.get(to.id);
    this.picker = new FilePicker(to.area, (file) => void this.sendFile(file), () => this.report(''));
    this.naming = h('form', { class: 'naming', submit: (e: Event) => this.rename(e) },
      h('p', { class: 'small muted' }, 'Before you write: what should your groups and new contacts call you?'),
      h('div', { class: 'composer-row' },
        h('label', { for: 'my-name' }, 'Your name'), this.name, h('button', { class: 'primary' }, 'Save')));
    // The field keeps the focus, so that a phone's keyboard stays open.
    const mousedown = (e: Event): void => e.preventDefault();
    const send = h('button', { class: 'tool primary', 'aria-label': 'Send', mousedown }, icon('send'));
    this.writing = h('form', { class: 'composer-row', submit: (e: Event) => this.say(e) }, this.picker.element, this.text, send);
    this.element = h('div', { class: 'composer' },
      this.problem, this.picker.status, this.naming, this.writing, this.kept, this.reading);
    this.draw();
  }

  get isEmpty(): boolean {
    return this.text.value === '';
  }

  /** Call it when the user's name or right to write may have changed. */
  draw(): void {
    const hasName = this.app.groups.name !== '';
    const wasNaming = this.naming.contains(document.activeElement);
    const isReader = this.to.isReader?.() ?? false;
    this.naming.hidden = hasName || isReader;
    this.writing.hidden = !hasName || isReader;
    this.reading.hidden = !isReader;
    this.kept.hidden = !isReader || this.isEmpty;
    if (isReader && this.keptText.value !== this.text.value) this.keptText.value = this.text.value;
    if (hasName && wasNaming) this.text.focus();
  }

  /** Takes the focus, unless that would open a keyboard over the messages. */
  focus(): void {
    if (matchMedia('(hover: hover)').matches) (this.writing.hidden ? this.name : this.text).focus();
  }

  report(problem: Problem | string): void {
    showProblem(this.problem, problem);
  }

  /** Runs an action, and shows its error. It resolves to whether the action has succeeded. */
  async attempt(action: () => unknown): Promise<boolean> {
    this.report('');
    try {
      await action();
      return true;
    } catch (err) {
      this.report(this.to.explain(err));
      return false;
    }
  }

  private setText(text: string): void {
    if (this.text.value !== text) this.text.value = text;
    this.drafts.set(this.to.id, text);
  }

  private discardDraft(): void {
    this.setText('');
    this.draw();
  }

  private async rename(e: Event): Promise<void> {
    e.preventDefault();
    if (cutName(this.name.value) === '') return this.report('Enter your name.');
    if (await this.attempt(() => this.app.groups.rename(this.name.value))) announce('Name saved');
  }

  private async say(e: Event): Promise<void> {
    e.preventDefault();
    const text = this.text.value.trim();
    if (text === '') return;
    this.setText(''); // and not later, when there may be something else
    await this.picker.pending; // a caption follows its photo
    const isTaken = await this.attempt(() => this.to.say(text));
    if (!isTaken) this.setText(this.isEmpty ? text : `${text}\n${this.text.value}`);
  }

  /** Unlike `attempt`, it leaves the problem of a file that was picked together with this one. */
  private async sendFile(file: File): Promise<void> {
    if (this.to.isReader?.()) return this.report('The file was not sent.');
    if (this.writing.hidden) return this.report('Enter your name, and then send the file again.');
    try {
      await this.to.sendFile(file);
    } catch (err) {
      this.report(this.to.explain(err));
    }
  }
}
