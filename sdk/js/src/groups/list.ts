// The relay's list of the hosted groups that name a key (spec logs.md, "Listing groups").

import { type Bytes, fromHex, hex } from '../util/bytes.js';
import { malformed } from '../errors.js';
import type { Answer } from '../session/requests.js';
import type { GroupName } from './name.js';

const maxRows = 256;
const maxNext = 256;

/** Ends a list of groups that a relay would continue for ever. */
const maxPages = 64;

export interface Row extends GroupName {
  /** The id of the current roster. */
  roster: Bytes;
  /** The key owns the group or has used it. Otherwise the row is an invitation, unless it has left. */
  used: boolean;
  /** The key has left or refused the group. */
  left: boolean;
  /** An invitation's place, from 1, when sources and owners take turns. It is zero if unknown. */
  rank: number;
}

const invalid = (why: string) => malformed(`the relay sent an invalid list of groups: ${why}; tell its operator`);

/** Returns the bytes of a field in hex, or undefined if it is anything else. */
export function bytesIn(field: unknown, size: number): Bytes | undefined {
  return typeof field === 'string' ? fromHex(field.toLowerCase(), size) : undefined;
}

/** Decodes one page. The last one has no `next`. */
export function decodeGroupList({ groups, next }: Answer): { rows: Row[]; next?: string } {
  if (!Array.isArray(groups) || groups.length > maxRows) throw invalid(`"groups" must be an array of at most ${maxRows} rows`);
  if (next !== undefined && (typeof next !== 'string' || next === '' || next.length > maxNext)) throw invalid(`"next" must be a string of 1 to ${maxNext} bytes`);
  const rows = groups.map((row: Answer | null, i) => {
    const [owner, id, roster, used] = [bytesIn(row?.owner, 32), bytesIn(row?.id, 16), bytesIn(row?.roster, 16), row?.used];
    const left = row?.left === undefined ? false : row.left;
    if (typeof left !== 'boolean') throw invalid(`"left" in row ${i + 1} must be a boolean`);
    const rank = row?.rank;
    const isRank = typeof rank === 'number' && Number.isSafeInteger(rank) && rank > 0;
    if (rank !== undefined && !isRank) throw invalid(`"rank" in row ${i + 1} must be a positive integer`);
    if (owner && id && roster && typeof used === 'boolean') {
      return { owner: hex(owner), id: hex(id), roster, used, left, rank: isRank ? rank : 0 };
    }
    throw invalid(`row ${i + 1} must have "owner" with 64 hexadecimal digits, "id" and "roster" with 32, and a boolean "used"`);
  });
  return { rows, next };
}

/** Yields the rows of each page. `request` asks the relay for the page after a position. */
export async function* pagesOfGroups(request: (after: string | undefined) => Promise<Answer>): AsyncGenerator<Row[]> {
  let after: string | undefined;
  for (let page = 0; page < maxPages; page++) {
    const { rows, next } = decodeGroupList(await request(after));
    yield rows;
    if (next === undefined) return;
    after = next;
  }
}

/**
 * Returns invitations in the order of their ranks. Among those of one rank the order is random, since a short
 * session must not always leave out the same.
 */
export function byRank(rows: Row[]): Row[] {
  const drawn = rows.map((row) => ({ row, lot: Math.random() }));
  drawn.sort((a, b) => a.row.rank - b.row.rank || a.lot - b.lot);
  return drawn.map(({ row }) => row);
}
