// The groups in which only the owner and the admins write (spec groups.md, "Readers").

import type { Key } from '../crypto/identity.js';
import { SottoError } from '../errors.js';
import type { LogLink } from '../logport.js';
import { noLogsError } from './machine/errors.js';
import { has, isAdmin, type State } from './machine/state.js';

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

/** Throws if the relay would let readers write. */
export function checkRelay(link: LogLink): void {
  if (link.offers('readers')) return;
  if (!link.offers('logs')) throw noLogsError(link.whyNot('logs'));
  throw new SottoError('unsupported-version', 'the relay is too old for read-only groups; ask its operator to upgrade sotto');
}
