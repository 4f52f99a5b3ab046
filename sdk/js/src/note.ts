// Secrets as people keep them in notes. The cases in crypto/testdata/kept.json keep this in step with Go.

import { malformed } from './errors.js';

/** Removes invisible characters, and the white space, quotes or angle brackets around a value. */
export function unwrap(text: string): string {
  return String(text).replace(/\p{Cf}/gu, '').trim().replace(/^["'`<“‘](.*)["'`>”’]$/s, '$1').trim();
}

/** Removes comments, empty lines and the space around the others. A comment starts with a # at the start of a word. */
export function stripComments(text: string): string {
  const lines = text.replace(/\p{Cf}/gu, '').split(/[\r\n]/);
  return lines.map((line) => line.replace(/(^|\s)#.*/s, '').trim()).filter(Boolean).join('\n');
}

/** A token's label, or a URL with its own. */
const aroundToken = / (?:(?:[a-z]{1,10} ){0,3}(?:[a-z]+_)?token ?[:=]|(?:[a-z]+: )?<?[a-z]+:\/\/\S+)/gi;

/**
 * Returns an access token without the quotes, label, URL or comment that it was pasted with. A token has no checksum, so none
 * of its characters is changed. Any other text of several words stays whole, since a relay's own hook may expect it.
 */
export function readToken(text: string): string {
  const whole = unwrap(text);
  const line = ` ${stripComments(whole)}`.replace(/\s+/g, ' ');
  const [word = '', ...others] = new Set(line.replace(aroundToken, ' ').trim().split(/ +/));
  const value = whole.replace(/^(authorization:\s+)?bearer\s+/i, '');
  const isNote = /\s/.test(value) && others.length === 0 && unwrap(word).length >= 16;
  const token = isNote ? unwrap(word) : value;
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
