// Pairing strings (spec native.md, "Sealing"): who somebody is and at which relay.
//
//   sotto://<key>@<host>[:<port>][/<path>]?[relay=<key>&][card=<serial>&]tls=<0 or 1>
//
// Keys are in base64url, the serial in decimal, the parameters in this order. There is
// one way to write each.

import { base64url, fromBase64url, hex } from '../util/bytes.js';
import { anObject, check } from '../util/check.js';
import { checkedKeyBytes, type Key } from '../crypto/identity.js';
import { malformed, severalLinks } from '../errors.js';
import { readKey, readURL, unwrap } from '../util/input.js';
import { refuseLinks } from '../util/pasted.js';
import { unwrapURLs } from '../util/unwrap.js';

/**
 * A contact's key and relay. It is not secret, but anyone who can alter it in transit can
 * impersonate the contact.
 */
export interface Pairing {
  key: Key;
  /** The relay's address over WebSocket: ws:// or wss://, without a query. */
  url: string;
  /** The key that the relay must have. */
  relay?: Key;
  /** The serial number of the contact's card. Pass it to `Client.promiseCard`. */
  card?: bigint;
}

const most = 1024;
const maxSerial = 2n ** 64n - 1n;

/** Returns the sotto:// string for a pairing. Throws `malformed` or `weak-key` if a field is invalid. */
export function formatPairing(p: Pairing): string {
  check('the pairing', p, anObject);
  const url = /^(wss?):\/\/([^/?#]*)(\/[^?#]*)?$/.exec(readURL(p.url));
  if (url === null) throw malformed('the URL in a pairing string must not have a query; remove it');
  const parameters = [
    ...(p.relay === undefined ? [] : [`relay=${keyText(p.relay)}`]),
    ...(p.card ? [`card=${p.card}`] : []),
    `tls=${url[1] === 'wss' ? 1 : 0}`,
  ];
  const text = `sotto://${keyText(p.key)}@${url[2]}${url[3] ?? ''}?${parameters.join('&')}`;
  parseExact(text);
  return text;
}

/**
 * Parses a pairing string, or a link of the demo that contains one. White space, other words, a mail checker's
 * URL around it and the case of the scheme and host do not matter.
 * Throws `malformed` or `weak-key` if it is invalid. For a link to a file or a group, the error says where that belongs.
 */
export function parsePairing(text: string): Pairing {
  try {
    return parseAlone(text);
  } catch (err) {
    const [found, ...others] = pairingsIn(String(text));
    if (others.length > 0) throw severalLinks();
    if (found !== undefined) return parseAlone(found);
    refuseLinks(String(text));
    throw err;
  }
}

/** Returns the different pairing strings among other words. */
function pairingsIn(text: string): Set<string> {
  const whole = /sotto:\/\/[\w-]{43}@[^?#@]+\?(?:relay=[\w-]{43}&)?(?:card=\d+&)?tls=[01](?!\d|&(?:relay|card|tls))/gi;
  return new Set(unwrapURLs(text).replaceAll('&amp;', '&').match(whole));
}

function parseAlone(text: string): Pairing {
  text = unwrap(text).replace(/\s/g, '');
  const linked = /^(?!sotto:)[^#]*#add=(.*)$/i.exec(text)?.[1];
  if (linked !== undefined) text = linked.replace(/%([0-9a-f]{2})/gi, (_, code: string) => String.fromCharCode(parseInt(code, 16)));
  return parseExact(text.replace(/^sotto:/i, 'sotto:').replace(/@[^/?]*/, (host) => host.toLowerCase()));
}

/** @internal Parses a pairing string that is spelled exactly as formatPairing writes it. */
export function parseExact(text: string): Pairing {
  const m = /^sotto:\/\/([A-Za-z0-9_-]{43})@([^/?#@]+)(\/[^?#]*)?\?(?:relay=([A-Za-z0-9_-]{43})&)?(?:card=([1-9][0-9]{0,19})&)?tls=([01])$/.exec(text);
  if (m === null || text.length > most || !isHost(m[2]!) || !isPath(m[3] ?? '')) throw malformed('not a pairing string; copy the whole link, or the text from sotto:// to its end');
  const card = m[5] === undefined ? undefined : BigInt(m[5]);
  if (card !== undefined && card > maxSerial) throw malformed('not a pairing string; copy the whole link, or the text from sotto:// to its end');
  return {
    key: keyOf(m[1]!),
    url: `${m[6] === '1' ? 'wss' : 'ws'}://${m[2]}${m[3] ?? ''}`,
    ...(m[4] !== undefined && { relay: keyOf(m[4]) }),
    ...(card !== undefined && { card }),
  };
}

function keyText(key: Key): string {
  return base64url(checkedKeyBytes(readKey(key)));
}

function keyOf(text: string): Key {
  const b = fromBase64url(text);
  if (b?.length !== 32) throw malformed('the pairing string contains an invalid key; copy it again');
  const key = hex(b);
  checkedKeyBytes(key);
  return key;
}

/** Says whether s is a name in lower case or an address, with or without a port, as URLs have it in normal form. */
function isHost(s: string): boolean {
  const port = /:([1-9][0-9]{0,4})$/.exec(s);
  const host = port === null ? s : s.slice(0, port.index);
  if (port !== null && Number(port[1]) > 65535) return false;
  if (!/^\[[0-9a-f:.]+\]$/.test(host)) return host.length <= 253 && /^[a-z0-9.-]+$/.test(host);
  try {
    return new URL(`ws://${host}`).hostname === host;
  } catch {
    return false;
  }
}

function isPath(s: string): boolean {
  return /^[A-Za-z0-9/\-._~!$&'()*+,;=:@]*$/.test(s) && !s.split('/').some((part) => part === '.' || part === '..');
}
