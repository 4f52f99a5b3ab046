// The shape of a message, in chats and in groups.

import { announce, h } from '../util/dom.js';
import { type Actions, menuButton } from './menu.js';

interface Parts {
  mine: boolean;
  author: HTMLElement;
  file: HTMLElement | undefined;
  text: HTMLElement | undefined;
  buttons: HTMLElement;
  /** The time and the state. They share a line with a short text. */
  meta: HTMLElement;
  menu(): Actions;
}

export class Bubble {
  readonly element: HTMLElement;
  private readonly opener: HTMLElement;

  constructor({ mine, author, file, text, buttons, meta, menu }: Parts) {
    this.opener = menuButton('Message options', menu);
    const body = h('div', { class: 'bubble', click: (e: MouseEvent) => this.tapped(e) },
      author, file, h('div', { class: 'bubble-line' }, text, buttons, meta));
    this.element = h('li', { class: mine ? 'mine' : 'theirs' }, body, this.opener);
  }

  /** Without a mouse, whose approach shows the button, a tap on the message opens its menu. */
  private tapped(e: MouseEvent): void {
    if (matchMedia('(hover: hover)').matches) return;
    if ((e.target as Element).closest('a, button, details, img, video, audio, dialog') !== null ||
      getSelection()?.isCollapsed === false) return;
    this.opener.click();
  }
}

export async function copyText(text: string): Promise<void> {
  await navigator.clipboard.writeText(text);
  announce('Message copied');
}
