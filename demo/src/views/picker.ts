// How files get into a chat: picked, dropped or pasted.

import { h } from '../dom.js';
import { icon } from '../icons.js';
import { prepareFile } from '../shrink.js';
import { plainName } from '../text.js';

/**
 * Returns the button that picks files. They can also be dropped on `area`, or pasted there. Photos are scaled down and lose
 * their metadata, unless the user chooses the original.
 */
export function filePicker(area: HTMLElement, send: (file: File) => unknown): HTMLElement[] {
  const queue = new Queue();
  const sendPrepared = (files: Iterable<File>): void => {
    for (const file of files) queue.add(() => prepareAndSend(file, send));
  };
  const sendOriginals = (files: Iterable<File>): void => {
    for (const file of files) queue.add(() => void send(file));
  };
  const control = attachControl(sendPrepared, sendOriginals);
  queue.onBusy = (isBusy) => control.classList.toggle('busy', isBusy);
  acceptDrops(area, sendPrepared);
  area.addEventListener('paste', (e) => {
    if (e.clipboardData === null || e.target instanceof HTMLInputElement || !meansFiles(e.clipboardData)) return;
    e.preventDefault();
    sendPrepared(e.clipboardData.files);
  });
  holdTexts(area, control, queue);
  return [control];
}

async function prepareAndSend(file: File, send: (file: File) => unknown): Promise<void> {
  const name = plainName(file.name);
  let prepared: File | undefined;
  try {
    prepared = await prepareFile(file);
  } catch {
    return alert(`${name} was not sent, because it cannot be read. It may be a folder, or have been moved.`);
  }
  const question = `This browser cannot remove details such as the location from ${name}. Send the original with them?`;
  if (prepared !== undefined || confirm(question)) send(prepared ?? file);
}

/** Runs steps in order. One at a time also bounds the memory for decoded photos. */
class Queue {
  onBusy: (isBusy: boolean) => unknown = () => undefined;
  private last = Promise.resolve();
  private length = 0;

  get isBusy(): boolean {
    return this.length > 0;
  }

  add(step: () => void | Promise<void>): void {
    this.length++;
    this.onBusy(true);
    this.last = this.last.then(step).catch(reportError).then(() => {
      this.length--;
      this.onBusy(this.isBusy);
    });
  }
}

/** Makes a text wait for the files that were picked before it. Its field is free for the next one meanwhile. */
function holdTexts(area: HTMLElement, control: HTMLElement, queue: Queue): void {
  area.addEventListener('submit', (e) => {
    const form = control.closest('form');
    const field = form?.querySelector('textarea');
    if (!queue.isBusy || !e.isTrusted || e.target !== form || !field) return;
    e.preventDefault();
    e.stopPropagation();
    const held = field.value;
    field.value = '';
    queue.add(() => {
      const { value: draft, selectionStart, selectionEnd } = field;
      field.value = held;
      form!.dispatchEvent(new SubmitEvent('submit', { cancelable: true })); // requestSubmit fails once the user has left the chat
      field.value = [field.value, draft].filter(Boolean).join('\n'); // a text that was refused is still there
      if (field.value === draft) field.setSelectionRange(selectionStart, selectionEnd);
      field.dispatchEvent(new Event('input', { bubbles: true }));
    });
  }, { capture: true });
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
