// Keys and URLs as people type and paste them. What comes from the wire is parsed strictly elsewhere.

import { checkedKeyBytes, type Key } from '../crypto/identity.js';
import { malformed } from '../errors.js';
import { unwrap } from './note.js';
import { canParseURL } from './platform.js';

export { unwrap };

/** Reads a key in either case, with an optional 0x, and with spaces, colons or hyphens between its digits. */
export function readKey(text: string): Key {
  const key = unwrap(text).toLowerCase().replace(/^0x|[\s:-]/g, '');
  if (!/^[0-9a-f]{64}$/.test(key)) throw malformed('a key must have 64 hexadecimal digits; copy exactly one whole key');
  return key;
}

/** Reads a key as people type it, and throws `malformed` or `weak-key` unless somebody can hold it. */
export function parseKey(text: string): Key {
  const key = readKey(text);
  checkedKeyBytes(key);
  return key;
}

/**
 * Reads the URL of a relay, and returns it with the scheme ws or wss and a lower-case host. The scheme
 * may be omitted for port 443 and loopback hosts. Elsewhere a guess could turn off encryption.
 */
export function readURL(text: string): string {
  const [, given, user = '', host = '', rest = ''] = /^(?:(wss?|https?):\/*)?([^/?#]*@)?([^/?#]*)(.*)$/is.exec(unwrap(text))!;
  const scheme = given?.toLowerCase().replace('http', 'ws') ?? impliedScheme(host);
  const url = `${scheme}://${user}${host.toLowerCase()}${rest}`;
  const hasOtherScheme = host.endsWith(':') && rest.startsWith('//');
  if (scheme === undefined || hasOtherScheme || /\s/.test(host) || !canParseURL(url)) {
    throw malformed('invalid relay URL; write wss://HOST, or ws://HOST:PORT for a relay without TLS');
  }
  if (url.includes('#')) throw malformed('the URL of a relay must not have a fragment; remove the # and what follows it');
  return url;
}

function impliedScheme(host: string): string | undefined {
  if (host.endsWith(':443')) return 'wss';
  return isLoopback(host.replace(/:\d+$/, '')) ? 'ws' : undefined;
}

export function isLoopback(hostname: string): boolean {
  return /^(localhost|\[::1\]|127(\.\d+){3})$/i.test(hostname);
}
