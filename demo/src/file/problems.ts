// What the page says when something goes wrong.

import type { FileRef } from '../../../sdk/js/src/files/index.js';
import { SottoError } from '../../../sdk/js/src/index.js';
import { messageOf } from '../util/text.js';
import { TooLarge } from './targets.js';

const tooLarge = 'This file is too large for this browser or window. Open the link in Chrome, Edge or Firefox on a computer, ' +
  'in a window that is not private, or fetch it with the command “sotto get LINK”.';

export const needsDialog = 'This window has no room for a temporary copy. Click Download again to write straight to a file. ' +
  'Choose a new name for it: the browser empties an existing file at once, even if the download then fails.';

export const erasedAfterDialog =
  'This link is for one download. Once the file is verified and saved, it is erased from the relay.';

export const date = (ms: number): string => new Date(ms).toLocaleString([], { dateStyle: 'medium', timeStyle: 'short' });

/** The relay does not tell an outsider which of these it is. */
export function notForOutsiders(ref: FileRef): string {
  const once = ref.token ? ' The link was for one download, and may have been used.' : '';
  return `This file has probably expired or been erased.${once} Ask the sender for a new link. ` +
    'If the file is only for the users of this private relay instead, and you are one, enter your access token.';
}

/** Explains an error of parseRef. */
export function explainLink(err: unknown): string {
  if ((err as SottoError).code === 'unsupported-version') return 'This link is of a newer kind than this page knows. Fetch it with a current “sotto get LINK”.';
  if (location.hash.startsWith('#join=')) {
    return 'This is an invitation to a group, not a link to a file. Open it as it was sent, or give it to “sotto group join LINK”.';
  }
  if ((err as SottoError).detail === 'several-links') return 'The address contains several links. Open only one of them.';
  return 'This link is incomplete or damaged. Copy all of it again, including the long part after the # sign.';
}

export function explain(err: unknown, ref: FileRef): string {
  if (err instanceof TooLarge) return tooLarge;
  if (!(err instanceof SottoError)) {
    if ((err as Error).name === 'QuotaExceededError') return 'There is not enough room on this device. Free some disk space, and try again.';
    return `The browser could not save the file. Check that the disk has room, and try again. (${messageOf(err)})`;
  }
  switch (err.code) {
    case 'not-found':
      if (ref.expires <= Date.now()) return `This link expired on ${date(ref.expires)}. Ask the sender for a new one.`;
      return `The relay no longer has this file. ${ref.token ? 'The link was for one download, and may have been used' : 'It may have been erased'}. ` +
        'Ask the sender for a new link.';
    case 'unopened':
      return 'The file is damaged or was altered, so it was not saved. Ask the sender for a new link.';
    case 'key-mismatch': case 'not-here':
      return 'This is not the relay that the file was stored at, or the relay has lost its key. Ask the sender for a new link.';
    case 'not-authenticated': case 'denied':
      return 'This relay does not let you download the file. Ask its operator for access.';
    case 'unsupported-version':
      return `This relay does not offer stored files at the moment. Ask its operator. (${err.message})`;
    default:
      return `The relay could not deliver the file. Try again later. (${err.message})`;
  }
}
