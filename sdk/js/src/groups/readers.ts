// The groups in which only the owner and the admins write (spec groups.md, "Readers").

import type { Key } from '../crypto/identity.js';
import { has, hasEnded, isAdmin, type State } from './machine/state.js';

/** The second half of such a group's id: "readers1" in hex. */
export const readersMarker = '7265616465727331';

/** Reports whether a group is of this kind, given its id or its name. */
export function hasReaders(idOrName: string): boolean {
  return idOrName.endsWith(readersMarker);
}

/** Reports whether key may write in the logs of a group of either kind. */
export function isWriter(s: State | undefined, id: string, key: Key): boolean {
  return has(s, key) && (!hasReaders(id) || isAdmin(s, key));
}

/** Reports whether the client self knows that it is a reader or a former member. */
export function hasLostWriting(s: State, id: string, self: Key): boolean {
  return hasEnded(s) || (hasReaders(id) && s.roster !== undefined && !isAdmin(s, self));
}
