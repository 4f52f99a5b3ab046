// The interface between the page of games and the view of one game.

import type { Channels } from '../../../sdk/js/src/channel/index.js';
import type { Table } from '../games/table.js';

/** A running game. */
export interface Playing {
  element: HTMLElement;
  /** Called when either player leaves. */
  stop(): void;
}

/** Starts a game. It reports its state with `say`, and its result with `over`. */
export type PlayGame = (table: Table, say: (text: string) => void, over: (text: string) => void, channels: Channels) => Playing;
