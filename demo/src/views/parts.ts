// What conversations and groups have in common: their texts and files.

import { typedByContent } from '../../../sdk/js/src/files/index.js';
import { h } from '../util/dom.js';
import { icon } from '../util/icons.js';
import { enlarge } from './enlarged.js';
import { playable } from './playable.js';

/** A text with more lines scrolls by itself, so that it cannot bury a chat. */
const mostLines = 50;

/** A message's text, in which http and https addresses are links. */
export function said(text: string): HTMLElement {
  const parts = text.split(/(\bhttps?:\/\/(?:[^\s\p{C}<>"()]*\([^\s\p{C}<>"()]*\))*(?:[^\s\p{C}<>"()]*[^\s\p{C}<>"().,:;!?'’”\]])?)/iu);
  const attributes = text.split('\n').length > mostLines ? { class: 'said tall', tabindex: 0 } : { class: 'said' };
  return h('p', attributes, ...parts.map((part, i) =>
    (i % 2 === 1 && URL.canParse(part) ? h('a', { href: part, target: '_blank', rel: 'noopener noreferrer', dir: 'ltr' }, part) : part)));
}

/**
 * The name of a file and, once the content is there, a link that saves it. A photo has a preview instead. Video and audio have
 * the browser's player above the link.
 */
export class FileView {
  readonly element: HTMLElement;
  private readonly name: HTMLElement;
  private readonly bar: HTMLProgressElement;
  private blob: Blob | undefined;
  private url = '';
  private preview: HTMLElement | undefined;
  private enlarged: HTMLDialogElement | undefined;

  constructor(private readonly fileName: string) {
    this.name = h('p', { class: 'said' }, icon('file'), fileName);
    this.bar = h('progress', { hidden: true, 'aria-label': `${fileName} transferred` });
    this.element = h('div', {}, this.name, this.bar);
  }

  /** Shows the fraction that has been transferred, or no bar without one. */
  progress(fraction: number | undefined): void {
    this.bar.hidden = fraction === undefined;
    this.bar.value = fraction || 0;
  }

  async show(blob: Blob | undefined): Promise<void> {
    if (blob === this.blob) return;
    this.blob = blob;
    const typed = blob && (await this.typed(blob).catch(() => undefined)); // the user may have moved it since picking it
    if (blob !== this.blob) return;
    URL.revokeObjectURL(this.url);
    this.removePreview();
    if (typed === undefined) return this.name.replaceChildren(icon('file'), this.fileName);
    this.url = URL.createObjectURL(typed);
    this.name.replaceChildren(h('a', { href: this.url, download: this.fileName, 'aria-label': `Save ${this.fileName}` }, icon('save'), this.fileName));
    if (typed.type.startsWith('image/')) this.addPreview();
    if (typed.type.startsWith('video/')) this.addPlayer('video');
    if (typed.type.startsWith('audio/')) this.addPlayer('audio');
  }

  private async typed(blob: Blob): Promise<Blob> {
    return (await playable(blob, this.fileName)) ?? typedByContent(blob);
  }

  /** Adds a player, which goes away if the browser cannot play the file. */
  private addPlayer(kind: 'video' | 'audio'): void {
    const player: HTMLElement = h(kind, {
      src: this.url, controls: true, playsinline: true, preload: 'metadata', class: 'preview', 'aria-label': this.fileName,
      error: () => player.remove(),
    });
    this.preview = player;
    this.element.prepend(player);
  }

  private addPreview(): void {
    const open = (): void => {
      this.enlarged = enlarge(this.url, this.fileName);
    };
    const failed = (): void => {
      if (this.preview?.contains(image)) this.removePreview();
    };
    const image = h('img', { src: this.url, alt: this.fileName, class: 'preview', error: failed });
    this.preview = h('button', { type: 'button', class: 'photo', 'aria-label': `Enlarge ${this.fileName}`, click: open }, image);
    this.element.prepend(this.preview);
    this.name.hidden = true;
  }

  private removePreview(): void {
    this.enlarged?.close(); // its message may have been deleted
    this.preview?.remove();
    this.name.hidden = false;
  }
}

/** Has the browser save a file. */
export async function save(blob: Blob, name: string): Promise<void> {
  const href = URL.createObjectURL(await typedByContent(blob));
  h('a', { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000); // some browsers read it only after asking the user
}
