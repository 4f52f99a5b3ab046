// The relay's list of the hosted groups that name a key (spec logs.md, "Listing groups").

import { type Bytes, fromHex, hex } from '../bytes.js';
import { malformed } from '../errors.js';
import type { Answer } from '../requests.js';
import type { GroupName } from './name.js';

const maxRows = 256;
const maxNext = 256;

export interface Row extends GroupName {
  /** The id of the current roster. */
  roster: Bytes;
  /** The key owns the group or has used it. Otherwise the row is an invitation. */
  used: boolean;
}

const invalid = (why: string) => malformed(`the relay sent an invalid list of groups: ${why}; tell its operator`);
const bytesIn = (text: unknown, size: number) => (typeof text === 'string' ? fromHex(text.toLowerCase(), size) : undefined);

/** Decodes one page. The last one has no `next`. */
export function decodeGroupList({ groups, next }: Answer): { rows: Row[]; next?: string } {
  if (!Array.isArray(groups) || groups.length > maxRows) throw invalid(`"groups" must be an array of at most ${maxRows} rows`);
  if (next !== undefined && (typeof next !== 'string' || next === '' || next.length > maxNext)) throw invalid(`"next" must be a string of 1 to ${maxNext} bytes`);
  const rows = groups.map((row: Answer | null, i) => {
    const [owner, id, roster, used] = [bytesIn(row?.owner, 32), bytesIn(row?.id, 16), bytesIn(row?.roster, 16), row?.used];
    if (owner && id && roster && typeof used === 'boolean') return { owner: hex(owner), id: hex(id), roster, used };
    throw invalid(`row ${i + 1} must have "owner" with 64 hexadecimal digits, "id" and "roster" with 32, and a boolean "used"`);
  });
  return { rows, next };
}
