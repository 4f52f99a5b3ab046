import type { Key } from '../../../sdk/js/src/index.js';
import type { App } from '../app.js';
import { announce, button, h } from '../util/dom.js';
import { plainly } from '../util/problems.js';
import { shortKey } from '../util/text.js';
import { showProblem } from './problem.js';

/** Returns the list of blocked senders, which is hidden while it is empty. */
export function blockedCard(app: App): HTMLElement {
  const list = h('ul', { class: 'servers' });
  const problem = h('p', { class: 'problem', role: 'alert' });
  const card = h('section', { class: 'card stack', hidden: true }, h('h2', {}, 'Blocked at this relay'), list, problem);
  const report = (err: unknown): void => showProblem(problem, plainly(err));
  const unblock = async (key: Key): Promise<void> => {
    await app.people.unblock(key);
    problem.textContent = '';
    announce(`Unblocked ${shortKey(key)}`);
  };
  const draw = (): void => void app.blocks.list().then((keys) => {
    card.hidden = keys.length === 0;
    list.replaceChildren(...keys.map((key) => h('li', {},
      h('span', { class: 'grow' }, `${app.people.get(key).name} `, h('span', { class: 'mono' }, shortKey(key))),
      button('Unblock', () => unblock(key).catch(report), { class: 'quiet', 'aria-label': `Unblock ${shortKey(key)}` }))));
  }, report);
  app.watch({ blocks: draw, link: draw });
  draw();
  return card;
}
