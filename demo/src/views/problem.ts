import { h } from '../util/dom.js';
import type { Problem } from '../util/problems.js';

/** Returns a problem's sentence with the details folded away. It has the colour of its parent. */
export function problemView(problem: Problem | string): HTMLElement {
  const { text, details } = typeof problem === 'string' ? { text: problem, details: '' } : problem;
  return h('div', { class: 'explained' }, h('span', { class: 'sentence' }, text),
    details !== '' && h('details', {}, h('summary', {}, 'Details'), h('p', {}, details)));
}

/** Says, in the place of a problem but not in its colour, what an action is waiting for. */
export function showWaiting(element: HTMLElement, text: string): void {
  element.replaceChildren(h('span', { class: 'muted' }, text));
}

/** Puts a problem into an element, or empties it. Details that the user has opened stay open while the problem is the same. */
export function showProblem(element: HTMLElement, problem: Problem | string | undefined): void {
  if (!problem) return element.replaceChildren();
  const view = problemView(problem);
  if (view.textContent !== element.textContent) element.replaceChildren(view);
}
