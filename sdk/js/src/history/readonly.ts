// Refuses the writes of a group's readers, which the relay does too (spec groups.md, "Readers").

import { asError, SottoError } from '../errors.js';
import type { LogLink, RosterView } from '../logport.js';
import { readOnlyReason } from '../wire/reasons.js';
import { type Source, verifyMove } from './source.js';

export function readOnlyError(): SottoError {
  return new SottoError('denied', readOnlyReason, false, 'read-only');
}

/** Reports whether an error says that the client is a reader. */
export function isReadOnly(err: unknown): boolean {
  return asError(err).detail === 'read-only';
}

/** Reports whether the client is a reader according to a roster, which may be outdated. */
export function isReader(source: Source, roster: RosterView): boolean {
  return source.hasReaders === true && !roster.canWrite(source.port.identity.key);
}

/** Compares rosters, since the client may just have been promoted or demoted, and returns the result unless it is a reader. */
export async function writerView(source: Source, link: LogLink): Promise<RosterView> {
  const moved = await verifyMove(source, link);
  if (moved !== undefined) throw moved;
  const roster = await source.view(link);
  if (isReader(source, roster)) throw readOnlyError();
  return roster;
}

/** Is like writerView, but a move does not keep a writer from deleting. */
export async function deleterView(source: Source, link: LogLink): Promise<RosterView> {
  const moved = await verifyMove(source, link);
  const roster = await source.view(link);
  if (isReader(source, roster)) throw moved ?? readOnlyError();
  return roster;
}
