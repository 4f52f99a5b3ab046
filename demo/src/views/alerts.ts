import { button, byID, h } from '../dom.js';

/** Shows a problem above every page until it is dismissed. It replaces an earlier one of the same kind. */
export function showAlert(kind: string, text: string): void {
  const id = `alert-${kind}`;
  document.getElementById(id)?.remove();
  const row: HTMLElement = h('p', { id, class: 'problem small' }, text, button('Dismiss', () => row.remove(), { class: 'quiet' }));
  byID('alerts').append(row);
}
