// Elements, made without any HTML text: what others write is never more than text.

type Child = Node | string | false | null | undefined;
type Value = string | number | boolean | undefined | ((e: never) => unknown);

/** Makes an element. A function is a listener of the event of that name; true is an attribute without a value. */
export function h<K extends keyof HTMLElementTagNameMap>(
  tag: K, props: Record<string, Value> = {}, ...children: Child[]
): HTMLElementTagNameMap[K] {
  const e = document.createElement(tag);
  for (const [name, value] of Object.entries(props)) {
    if (typeof value === 'function') e.addEventListener(name, value as EventListener);
    else if (value === true) e.setAttribute(name, '');
    else if (value !== undefined && value !== false) e.setAttribute(name, String(value));
  }
  e.append(...children.filter((c): c is Node | string => c !== false && c !== null && c !== undefined));
  return e;
}

/** Returns the element of the page that has this id. */
export function byID<T extends HTMLElement = HTMLElement>(id: string): T {
  return document.getElementById(id) as T;
}

/** A button. */
export function button(label: string, click: () => unknown, props: Record<string, Value> = {}): HTMLButtonElement {
  return h('button', { type: 'button', click, ...props }, label);
}

/** Says something to a screen reader, and to nobody else. */
export function announce(text: string): void {
  byID('announcer').textContent = text;
}

/** A button that copies what it is given for. */
export function copyButton(what: string, text: () => string): HTMLButtonElement {
  const b = button('Copy', async () => {
    try {
      await navigator.clipboard.writeText(text());
      announce(`${what} copied`);
      b.textContent = 'Copied';
    } catch {
      b.textContent = 'Copy manually';
    }
    setTimeout(() => (b.textContent = 'Copy'), 2000);
  }, { 'aria-label': `Copy ${what}`, class: 'quiet' });
  return b;
}

/** A labelled value with a button that copies it. */
export function copyRow(label: string, value: HTMLOutputElement, what: string): HTMLElement {
  value.setAttribute('aria-label', label);
  return h('div', { class: 'copy-row' }, h('span', { class: 'small muted' }, label), value, copyButton(what, () => value.textContent));
}

/** Returns what changed since it was called last, at most once a frame. */
export function coalesced(f: () => void): () => void {
  let due = false;
  return () => {
    if (due) return;
    due = true;
    queueMicrotask(() => {
      due = false;
      f();
    });
  };
}

/** Reports whether a key belongs to an input method. Safari ends the composition before it reports the Enter that confirms it. */
function isForInputMethod(e: KeyboardEvent): boolean {
  return e.isComposing || e.keyCode === 229;
}

/** Keeps the Enter that has confirmed an input method from submitting the form of an input. */
export function ignoreConfirmingEnter(e: KeyboardEvent): void {
  if (e.key === 'Enter' && e.target instanceof HTMLInputElement && isForInputMethod(e) && !e.isComposing) e.preventDefault();
}

/** Makes Enter submit the form of a textarea, unless Shift is held or an input method is composing. */
export function submitOnEnter(e: KeyboardEvent): void {
  if (e.key !== 'Enter' || e.shiftKey || isForInputMethod(e)) return;
  e.preventDefault();
  (e.target as HTMLTextAreaElement).form!.requestSubmit();
}

/** Replaces the children of a list, and gives the focus back to the element with the same data-key. */
export function refill(list: HTMLElement, children: HTMLElement[]): void {
  const focused = list.querySelector<HTMLElement>(':focus')?.dataset.key;
  list.replaceChildren(...children);
  if (focused !== undefined) list.querySelector<HTMLElement>(`[data-key="${focused}"]`)?.focus();
}

/** The number of unread messages, or nothing if there are none. */
export function unreadMark(n: number): HTMLElement | false {
  return n > 0 && h('span', { class: 'unread' }, String(n), h('span', { class: 'unseen' }, ' unread'));
}
