// A member of a hosted group learns of changes from the relay, so a letter that fails is no failure of the change
// (spec groups.md, "Telling members").

import { StaleCard } from '../e2ee/contacts.js';
import { SottoError } from '../errors.js';
import type { Failure } from './machine/events.js';

/** The machine tries the member again later, but the application is not told. */
export class Untold extends SottoError {}

/** Marks the failures of a hosted group's letters or frames, and reports the signs of tampering among them. */
export function markUntold(failures: Failure[], report: (err: SottoError) => void): Failure[] {
  for (const { err } of failures) {
    if (err.code === 'card' && !(err instanceof StaleCard)) report(err);
  }
  return failures.map(({ peer, err }) => ({ peer, err: new Untold(err.code, 'a member has not been told of a change') }));
}
