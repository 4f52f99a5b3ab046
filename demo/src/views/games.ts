// Games with whoever wants to play, too.

import type { App } from '../app.js';
import { announce, button, h } from '../util/dom.js';
import type { Game, Table } from '../games/table.js';
import { plainly } from '../util/problems.js';
import { shortKey } from '../util/text.js';
import type { PlayGame } from './playing.js';
import { playPong } from './pong.js';
import { problemView } from './problem.js';
import { playRPS } from './rps.js';
import { playTicTacToe } from './tictactoe.js';

const games: { name: Game; title: string; about: string; play: PlayGame }[] = [
  { name: 'tic-tac-toe', title: 'Tic-tac-toe', about: 'Get three in a row. The game ends if a player is offline for 15 seconds.', play: playTicTacToe },
  {
    name: 'rock-paper-scissors',
    title: 'Rock, paper, scissors',
    about: 'First to win two rounds. Nobody can see the other’s choice early. It ends if a result is held up for 20 seconds.',
    play: playRPS,
  },
  { name: 'pong', title: 'Pong', about: 'First to three points. Move with the arrow keys, mouse or touch.', play: playPong },
];

export class GamesView {
  readonly title = 'Games';
  readonly element = h('div', { class: 'columns games' });
  private end: (() => void) | undefined;

  constructor(private readonly app: App) {
    this.choose();
    addEventListener('pagehide', () => this.end?.());
  }

  private choose(): void {
    this.end = undefined;
    this.element.replaceChildren(
      h('h1', {}, 'Games'),
      ...games.map((g) => h('section', { class: 'card stack' },
        h('h2', {}, g.title), h('p', {}, g.about),
        button('Play', () => this.search(g), { class: 'primary', 'aria-label': `Play ${g.title}` }))),
      h('p', { class: 'muted small wide' }, 'The relay matches you with someone who picks the same game. To try it alone, also open this page in a private window.'),
    );
  }

  private async search(g: (typeof games)[number]): Promise<void> {
    const stop = new AbortController();
    this.end = () => stop.abort();
    const cancel = button('Cancel', () => stop.abort(), { class: 'quiet' });
    this.element.replaceChildren(h('h1', {}, g.title), h('section', { class: 'card stack wide' },
      h('p', { role: 'status' }, 'Waiting for an opponent …'), h('div', { class: 'pulse', 'aria-hidden': 'true' }), h('p', {}, cancel)));
    cancel.focus();
    announce('Waiting for an opponent');
    try {
      this.play(g, await this.app.tables.sit(g.name, stop.signal));
    } catch (err) {
      this.choose();
      if (stop.signal.aborted) return;
      this.element.append(h('p', { class: 'problem wide', role: 'alert' }, problemView(plainly(err))));
    }
  }

  private play(g: (typeof games)[number], table: Table): void {
    const state = h('p', { class: 'game-state', role: 'status', 'aria-live': 'polite' });
    const again = h('p', { hidden: true }, button('Play again', () => {
      leave();
      void this.search(g);
    }, { class: 'primary' }));
    let running = true;
    const over = (text: string): void => {
      if (!running) return;
      running = false;
      state.textContent = text;
      again.hidden = false;
      playing.stop();
      table.rest();
    };
    const leave = (): void => {
      running = false;
      playing.stop();
      table.leave();
    };
    this.end = leave;
    this.app.log.add(`${g.title} with ${shortKey(table.peer)}`);
    const playing = g.play(table, (text) => running && (state.textContent = text), (text) => setTimeout(() => over(text)), this.app.channels);
    this.element.replaceChildren(
      h('h1', {}, g.title),
      h('section', { class: 'card stack wide game' },
        h('p', { class: 'muted small' }, 'Against ', this.app.book.get(table.peer)?.name || h('span', { class: 'mono' }, shortKey(table.peer))),
        state, playing.element, again,
        h('p', {}, button('Leave', () => {
          leave();
          this.choose();
        }, { class: 'quiet' }))),
    );
    playing.element.querySelector<HTMLElement>('button, [tabindex="0"]')?.focus();
  }
}
