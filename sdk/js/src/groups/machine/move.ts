// Whether the relay's signed move applies to the client's roster.

import type { MovedError } from '../../errors.js';
import type { Core } from './core.js';
import { isHosted, isJoined } from './state.js';

/** Returns the error of the relay's move, if it had one at the last comparison and that is not outdated. */
export function moved({ state, sync: { forward } }: Core): MovedError | undefined {
  if (forward === undefined || !isJoined(state) || !isHosted(state)) return undefined;
  const { relay, admins } = state!.roster!;
  return relay !== forward.err.relayKey && admins.serial > forward.serial ? undefined : forward.err;
}

/** Reports whether the relay presents a move together with the roster that has lifted it. */
export function hasOutdatedMove(m: Core): boolean {
  return m.sync.forward !== undefined && m.sync.verdict === 'same' && moved(m) === undefined;
}
