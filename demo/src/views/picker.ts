// How files get into a chat: picked, dropped or pasted.

import { preparePhoto } from '../../../sdk/js/src/files/index.js';
import { h } from '../util/dom.js';
import { icon } from '../util/icons.js';
import { plainName } from '../util/text.js';

/**
 * The button that picks files. They can also be dropped on `area`, or pasted there. Photos are scaled down and lose their
 * metadata, unless the user chooses the original.
 */
export class FilePicker {
  readonly element: HTMLElement;
  /** Says how many files are not passed on yet. Those would be lost with the page. */
  readonly status = h('p', { class: 'small muted', hidden: true });
  /** Resolves when the files that were picked so far have been passed on. It is undefined if there are none left. */
  pending: Promise<void> | undefined;
  private waiting = 0;
  private readonly warnOfLeaving = (e: Event): void => e.preventDefault();

  constructor(area: HTMLElement, send: (file: File) => void, onPick: () => void) {
    const sendPrepared = (files: FileList): void => {
      onPick();
      for (const file of files) this.enqueue(() => prepareAndSend(file, send));
    };
    const sendOriginals = (files: FileList): void => {
      onPick();
      for (const file of files) this.enqueue(() => send(file));
    };
    this.element = attachControl(sendPrepared, sendOriginals);
    acceptDrops(area, sendPrepared);
    area.addEventListener('paste', (e) => {
      if (e.clipboardData === null || e.target instanceof HTMLInputElement || !meansFiles(e.clipboardData)) return;
      e.preventDefault();
      sendPrepared(e.clipboardData.files);
    });
  }

  /** Runs steps in order. One at a time also bounds the memory for decoded photos. */
  private enqueue(step: () => void | Promise<void>): void {
    this.setWaiting(this.waiting + 1);
    this.pending = Promise.resolve(this.pending).then(step).catch(reportError).then(() => this.setWaiting(this.waiting - 1));
  }

  private setWaiting(count: number): void {
    this.waiting = count;
    this.element.classList.toggle('busy', count > 0);
    this.status.hidden = count < 2;
    this.status.textContent = `Preparing ${count} files. Keep this page open.`;
    if (count > 0) return addEventListener('beforeunload', this.warnOfLeaving);
    removeEventListener('beforeunload', this.warnOfLeaving);
    this.pending = undefined;
  }
}

async function prepareAndSend(file: File, send: (file: File) => unknown): Promise<void> {
  const name = plainName(file.name);
  let prepared: File | undefined;
  try {
    prepared = await preparePhoto(file);
  } catch {
    return alert(`${name} was not sent, because it cannot be read. It may be a folder, or have been moved.`);
  }
  const question = `This browser cannot remove details such as the location from ${name}. Send the original with them?`;
  if (prepared !== undefined || confirm(question)) send(prepared ?? file);
}

/** Word processors add a picture of the text that was copied. File managers add the names of the files as text. */
function meansFiles(clipboard: DataTransfer): boolean {
  const names = Array.from(clipboard.files, (file) => file.name);
  const lines = clipboard.getData('text/plain').split(/[\r\n]+/).filter((line) => line.trim() !== '');
  const namesFile = (line: string): boolean => line.startsWith('file://') || names.some((name) => line.endsWith(name));
  return names.length > 0 && lines.every(namesFile);
}

function acceptDrops(area: HTMLElement, take: (files: FileList) => void): void {
  for (const type of ['dragover', 'dragleave', 'drop'] as const) {
    area.addEventListener(type, (e) => {
      if (!e.dataTransfer?.types.includes('Files')) return;
      e.preventDefault();
      area.classList.toggle('drop', type === 'dragover');
      if (type === 'drop') take(e.dataTransfer.files);
    });
  }
}

/** A button that opens the choice between the two ways to send. */
function attachControl(takePrepared: (files: FileList) => void, takeOriginals: (files: FileList) => void): HTMLElement {
  const choice = (id: string, label: string, hint: string, take: (files: FileList) => void): HTMLElement[] => {
    const input = h('input', { type: 'file', id, hidden: true, multiple: true, change: () => {
      take(input.files!);
      input.value = '';
    } });
    const pick = (): void => {
      close();
      input.click();
    };
    return [input, h('button', { type: 'button', click: pick }, label, h('span', { class: 'small muted' }, hint))];
  };
  const menu = h('div', { class: 'attach-menu', hidden: true },
    ...choice('pick', 'Photo or file', 'Photos are made smaller, and lose their location.', takePrepared),
    ...choice('pick-original', 'Original as a file', 'Full size, with any location that it has.', takeOriginals));
  const closeIfOutside = (e: Event): void => {
    if (!control.contains(e.target as Node)) setOpen(false);
  };
  const setOpen = (isOpen: boolean): void => {
    menu.hidden = !isOpen;
    opener.ariaExpanded = String(isOpen);
    for (const type of ['pointerdown', 'focusin']) {
      if (isOpen) document.addEventListener(type, closeIfOutside);
      else document.removeEventListener(type, closeIfOutside);
    }
  };
  const close = (): void => {
    setOpen(false);
    opener.focus();
  };
  const opener: HTMLElement = h('button', {
    type: 'button', class: 'tool', title: 'Send files', 'aria-label': 'Send files', 'aria-expanded': 'false',
    click: () => setOpen(opener.ariaExpanded !== 'true'),
  }, icon('clip'));
  const control = h('div', { class: 'attach', keydown: (e: KeyboardEvent) => e.key === 'Escape' && close() }, opener, menu);
  return control;
}
