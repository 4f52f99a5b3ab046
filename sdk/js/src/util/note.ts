// Secrets as people keep them in notes. The cases in crypto/testdata/kept.json keep this in step with Go.

import { malformed } from '../errors.js';

/** Removes invisible characters, and the white space, quotes or angle brackets around a value. */
export function unwrap(text: string): string {
  return String(text).replace(/\p{Cf}/gu, '').trim().replace(/^["'`<“‘](.*)["'`>”’]$/s, '$1').trim();
}

/** Removes comments, empty lines and the space around the others. A comment starts with a # at the start of a word. */
export function stripComments(text: string): string {
  const lines = text.replace(/\p{Cf}/gu, '').split(/[\r\n]/);
  return lines.map((line) => line.replace(/(^|\s)#.*/s, '').trim()).filter(Boolean).join('\n');
}

/** Returns an access token without the space, quotes or "Bearer" that it was pasted with. A relay's hook may expect any words. */
export function readToken(text: string): string {
  const token = unwrap(text).replace(/^bearer\s+/i, '');
  if (/(ed25519seed|rec[o0]veryv[1-9il])[0-9a-foil]{16}/i.test(token.replace(/\W/g, ''))) {
    throw malformed("that is an identity or its recovery key, which no relay may get; give the relay's access token");
  }
  return token;
}

/** Returns the text of an identity file as it was written, before it was edited, quoted or squeezed into one line. */
export function readIdentityText(text: string): string {
  const bare = stripComments(text);
  const joined = /ed25519-seed/i.test(bare) ? bare : text; // a comment that has lost its line break swallows the keys
  const lines = unwrap(joined).replace(/\\[rn]/g, '\n').replace(/(ed|x)25519-(public|seed|private)/gi, '\n$&');
  const [version = [], ...fields] = stripComments(lines).toLowerCase().split('\n').map((line) => line.split(/\s+/));
  const values = fields.map(([label, ...digits]) => `${label} ${unwrap(digits.join('')).replace(/^0x|[:-]/g, '')}\n`);
  return `${version.join(' ')}\n${values.join('')}`;
}
