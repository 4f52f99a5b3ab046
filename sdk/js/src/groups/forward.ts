// Fetches and verifies the signed move that a relay keeps for a group (spec logs.md, "Moves").

import { type Bytes, equal, fromHex, hex } from '../util/bytes.js';
import { decodeMove } from '../crypto/move.js';
import { groupAddress } from '../crypto/roster.js';
import { asError, malformed, MovedError } from '../errors.js';
import { disconnected } from '../session/loglinks.js';
import type { LogLink } from '../logport.js';
import type { AskRelay } from './leaving.js';
import type { Forward } from './machine/events.js';

/** Returns undefined if the move has just been lifted. */
export async function fetchMove(ask: AskRelay, link: LogLink, address: Bytes): Promise<Forward | undefined> {
  const { move } = await ask('get_move', { group: hex(address) }, link.signal).catch((err: unknown) => {
    throw link.signal.aborted ? disconnected() : err;
  });
  if (move === '') return undefined;
  try {
    const encoded = typeof move === 'string' ? fromHex(move, move.length >> 1) : undefined;
    if (encoded === undefined) throw malformed('it is not hexadecimal');
    const m = await decodeMove(encoded);
    if (m.from !== link.relay || !equal(await groupAddress(m.owner, m.group), address)) {
      throw malformed('it is for another group or relay');
    }
    return { serial: m.serial, err: new MovedError(m.url, m.to) };
  } catch (err) {
    throw malformed(`the relay presents an invalid move of the group, which was not followed (${asError(err).message})`);
  }
}
