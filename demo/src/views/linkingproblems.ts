// What both devices say when linking fails.

import { UnconfirmedError } from '../../../sdk/js/src/pairing/index.js';
import { aboutInput, because, type Problem } from '../util/problems.js';

const otherHasLeft = 'The other device has left. Start again with a new code.';

export function aboutLinking(err: unknown): Problem {
  if (err instanceof UnconfirmedError) return because('The other device may be linked. Check there.', err);
  return aboutInput(err, {
    'cancelled': 'Linking was declined, and nothing was sent.',
    'refused': 'The code was wrong, or somebody else tried it. Start again with a new code.',
    'expired': 'The code has expired. Make a new one.',
    'not-found': 'Nobody is waiting with this code. Check it, or make a new one.',
    'closed': otherHasLeft,
    'not-here': otherHasLeft,
    'timeout': 'The other device did not answer. Start again with a new code.',
    'TimeoutError': 'The relay does not answer. Check your connection, and try again.',
  });
}
