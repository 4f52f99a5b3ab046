// What conversations and groups have in common: their texts and files.

import { h } from '../dom.js';
import { icon } from '../icons.js';
import { typedByContent } from '../photos.js';

/** A message's text, in which http and https addresses are links. */
export function said(text: string): HTMLElement {
  const parts = text.split(/(\bhttps?:\/\/(?:[^\s\p{C}<>"()]*\([^\s\p{C}<>"()]*\))*(?:[^\s\p{C}<>"()]*[^\s\p{C}<>"().,:;!?'’”\]])?)/iu);
  return h('p', { class: 'said' }, ...parts.map((part, i) =>
    (i % 2 === 1 && URL.canParse(part) ? h('a', { href: part, target: '_blank', rel: 'noopener noreferrer', dir: 'ltr' }, part) : part)));
}

/** The name of a file and, once the content is there, a preview and a link that saves it. */
export class FileView {
  readonly element: HTMLElement;
  private readonly name: HTMLElement;
  private readonly bar: HTMLProgressElement;
  private blob: Blob | undefined;
  private url = '';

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
    const typed = blob && (await typedByContent(blob).catch(() => undefined)); // the user may have moved it since picking it
    if (blob !== this.blob) return;
    URL.revokeObjectURL(this.url);
    this.element.querySelector('img')?.remove();
    if (typed === undefined) return this.name.replaceChildren(icon('file'), this.fileName);
    this.url = URL.createObjectURL(typed);
    this.name.replaceChildren(h('a', { href: this.url, download: this.fileName, 'aria-label': `Save ${this.fileName}` }, icon('save'), this.fileName));
    if (!typed.type.startsWith('image/')) return;
    const image: HTMLElement = h('img', { src: this.url, alt: this.fileName, class: 'preview', error: () => image.remove() });
    this.element.prepend(image);
  }
}

/** Has the browser save a file. */
export async function save(blob: Blob, name: string): Promise<void> {
  const href = URL.createObjectURL(await typedByContent(blob));
  h('a', { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000); // some browsers read it only after asking the user
}

/** Returns the button that picks files. They can also be dropped on `area`. */
export function filePicker(area: HTMLElement, send: (file: File) => unknown): HTMLElement[] {
  const picker = h('input', { type: 'file', id: 'pick', class: 'unseen', multiple: true, change: () => {
    for (const file of picker.files ?? []) send(file);
    picker.value = '';
  } });
  for (const type of ['dragover', 'dragleave', 'drop'] as const) {
    area.addEventListener(type, (e) => {
      if (!e.dataTransfer?.types.includes('Files')) return;
      e.preventDefault();
      area.classList.toggle('drop', type === 'dragover');
      if (type === 'drop') for (const file of e.dataTransfer.files) send(file);
    });
  }
  return [picker, h('label', { for: 'pick', class: 'button quiet', title: 'Send files' }, icon('clip'), h('span', { class: 'unseen' }, 'Send files'))];
}
