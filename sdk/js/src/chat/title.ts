// Which title counts (spec chat.md, "Titles").

import { utf8 } from '../util/bytes.js';

/** In bytes. With a longer title, a member could leave the others no room for a text. */
export const maxTitle = 255;

/** What a group is called, with what is needed to tell that from an outdated title. It can be stored as JSON. */
export interface Title {
  /** Empty if none is known. */
  readonly text: string;
  /** It grows with each renaming. */
  readonly serial: number;
  /** Otherwise it is only a member's word. */
  readonly byOwner: boolean;
}

export const noTitle: Title = { text: '', serial: 0, byOwner: false };

export function isValidTitle(text: unknown): text is string {
  return typeof text === 'string' && text !== '' && utf8(text).length <= maxTitle;
}

/** Returns the title that counts after an item, given its fields from `parseItem`. Applications need it only for pushes. */
export function titleAfter(known: Title, fields: Record<string, unknown>, byOwner: boolean): Title {
  const { title: text, title_serial: given } = fields;
  if (!isValidTitle(text)) return known;
  const serial = byOwner && Number.isSafeInteger(given) ? Math.max(given as number, 0) : 0;
  return withLater(known, { text, serial, byOwner });
}

/** Returns the title that counts if `later` was posted after `known`. */
export function withLater(known: Title, later: Title): Title {
  return outranks(later, known) || (later.byOwner && later.serial === known.serial) ? later : known;
}

/** Returns the title that counts if `earlier` was posted before `known`, but is read after it. */
export function withEarlier(known: Title, earlier: Title): Title {
  return outranks(earlier, known) ? earlier : known;
}

/** Reports whether a title counts more than another, whichever was posted first. */
function outranks(title: Title, other: Title): boolean {
  return other.text === '' || (title.byOwner && (!other.byOwner || title.serial > other.serial));
}

/** Returns the owner's successor of a title. The time lets it also replace one that this device has not seen. */
export function renamed(known: Title, text: string): Title {
  const serial = Math.max(known.serial + 1, Math.floor(Date.now() / 1000));
  return { text, serial: Math.min(serial, Number.MAX_SAFE_INTEGER), byOwner: true };
}
