// The relay's notice of a changed roster (spec logs.md, "Notices").

import { type Bytes, isZero } from '../util/bytes.js';
import { malformed } from '../errors.js';
import type { Answer } from '../session/requests.js';
import { bytesIn } from './list.js';
import type { Noticed } from './machine/events.js';

const invalid = (why: string) => malformed(`the relay sent an invalid notice of a roster: ${why}; tell its operator`);

function idIn(notice: Answer, field: string): Bytes {
  const id = bytesIn(notice[field], 16);
  if (id === undefined || isZero(id)) throw invalid(`"${field}" must have 32 hexadecimal digits, which are not all zero`);
  return id;
}

/** Decodes the event `roster_changed`. Without an address, it concerns all groups. */
export function decodeRosterNotice(notice: Answer): { address?: Bytes; event: Noticed } {
  const { epoch } = notice;
  const namesRoster = notice.roster !== undefined || epoch !== undefined;
  if (notice.group === undefined && !namesRoster) return { event: { type: 'noticed' } };
  const address = idIn(notice, 'group');
  if (!namesRoster) return { address, event: { type: 'noticed', removed: true } };
  const roster = idIn(notice, 'roster');
  if (typeof epoch !== 'number' || !Number.isInteger(epoch) || epoch < 1 || epoch > 0xffffffff) {
    throw invalid('"epoch" must be an integer from 1 to 4294967295');
  }
  return { address, event: { type: 'noticed', roster, epoch } };
}
