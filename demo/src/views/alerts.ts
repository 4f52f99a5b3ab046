import { button, byID, h } from '../dom.js';
import type { Problem } from '../problems.js';
import { problemView } from './problem.js';

/** Shows a problem above every page until it is dismissed. It replaces an earlier one of the same kind. */
export function showAlert(kind: string, problem: Problem | string): void {
  const id = `alert-${kind}`;
  document.getElementById(id)?.remove();
  const row: HTMLElement = h('p', { id, class: 'problem small' }, problemView(problem), button('Dismiss', () => row.remove(), { class: 'quiet' }));
  byID('alerts').append(row);
}
