// A channel between the two players of a table, for a game that sends many messages per second.

import { allow, type Channel, type Channels } from '../../../sdk/js/src/channel/index.js';
import type { Table } from './table.js';

const patience = 20_000; // for the channel to open, ms
const redialAfter = 250; // ms

/** Opens the channel. The first player listens, and the other dials until that has happened. */
export async function openChannel(channels: Channels, table: Pick<Table, 'game' | 'id' | 'first' | 'peer'>, stop: AbortSignal): Promise<Channel> {
  const service = `sotto-demo/${table.game}/${table.id}`;
  const signal = AbortSignal.any([stop, AbortSignal.timeout(patience)]);
  if (table.first) {
    const listener = await channels.listen(service, allow(table.peer), signal);
    return listener.accept(signal).finally(() => listener.close());
  }
  for (;;) {
    try {
      return await channels.dial(table.peer, service, signal);
    } catch (err) {
      if (codeOf(err) !== 'not-here') throw err;
    }
    await new Promise((resolve) => setTimeout(resolve, redialAfter));
  }
}

/** Tells the player why a channel did not open, or has failed. */
export function explainFailure(err: unknown): string {
  if ((err as Error).name === 'TimeoutError') return 'No connection to your opponent could be made.';
  return 'The connection to your opponent has failed.';
}

function codeOf(err: unknown): unknown {
  return (err as { code?: unknown }).code;
}
