// The errors for features that a relay does not offer (spec native.md, "Unavailable features"). The Go client has the same texts.

import { SottoError } from '../errors.js';
import { detailOf, type ErrorDetail } from '../wire/reasons.js';
import type { Answer } from './requests.js';

const maxReason = 300;

/** Returns the reason that an answer to `capabilities` gives for lacking a feature, or ''. It is not to be trusted. */
export function whyUnavailable({ unavailable }: Answer, feature: string): string {
  const reason = (unavailable as Answer | null | undefined)?.[feature];
  return typeof reason === 'string' ? reason : '';
}

/** problem says what the relay does not do. reason is the relay's, and may be any text. */
export function unsupported(problem: string, reason = '', detail?: ErrorDetail): SottoError {
  const cause = reason === '' ? 'that may be turned off, or the relay may need a newer version of sotto' : `it says ${quote(reason)}`;
  return new SottoError('unsupported-version', `${problem}; ${cause}`, false, detailOf('denied', reason) ?? detail);
}

/** Shortens a text, and escapes what could command a terminal or change the text around it. */
function quote(text: string): string {
  const short = text.length > maxReason ? `${text.slice(0, maxReason)}...` : text;
  return JSON.stringify(short).replace(/[\p{C}\p{Zl}\p{Zp}]/gu, (c) => `\\u{${c.codePointAt(0)!.toString(16)}}`);
}
