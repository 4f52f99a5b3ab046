// Whether this browser can run the pages.

import { checkPlatform } from '../../sdk/js/src/index.js';
import { sentenceOf } from './util/text.js';

/** Says what the browser lacks, and which ones work. `alsoNeeded` has the APIs that a page needs beyond the SDK's, by name. */
export function browserProblem(alsoNeeded: Record<string, unknown> = {}): Promise<string | undefined> {
  return checkPlatform(alsoNeeded).then(() => undefined, sentenceOf);
}
