// Which relay is behind an address: pinned, or the one seen there first.

import type { Bytes } from '../util/bytes.js';
import { equal, fromHex, hex } from '../util/bytes.js';
import { type Key, keyBytes } from '../crypto/identity.js';
import { SottoError } from '../errors.js';
import { readKey } from '../util/input.js';
import type { Storage } from '../store/storage.js';

/** Returns the same string for all spellings of a relay's URL. It is for comparing, not for connecting. */
export function addressOf(url: string): string {
  const u = new URL(url);
  const path = u.pathname.replace(/%[0-9a-f]{2}/gi, (escape) => {
    const c = String.fromCharCode(parseInt(escape.slice(1), 16));
    return /[\w.~-]/.test(c) ? c : escape.toUpperCase();
  });
  return `${u.protocol.replace('http', 'ws')}//${u.host.replace(/\.(?=:|$)/, '')}/${path.split('/').filter(Boolean).join('/')}`;
}

/** Returns a URL without its query and fragment. A relay's key may be stored under this spelling. */
export function spellingOf(url: string): string {
  const u = new URL(url);
  return u.protocol + '//' + u.host + u.pathname;
}

/** Returns the names under which a relay's key may be stored, beginning with the URL's own spelling. */
function recordNames(url: string): string[] {
  const dotted = new URL(addressOf(url));
  dotted.hostname += '.';
  const spellings = [spellingOf(url), addressOf(url), dotted.href].flatMap((s) => [s, s + '/']).flatMap((s) => [s, s.replace(/^ws/, 'http')]);
  return [...new Set(spellings)].map((s) => 'relay/' + s);
}

/** Returns the key that the relay at url has to have: the pin if there is one, else the one seen there; else undefined. */
export async function expectedKey(storage: Storage, url: string, pin?: Key): Promise<Bytes | undefined> {
  if (pin !== undefined) return keyBytes(readKey(pin));
  for (const name of recordNames(url)) {
    const seen = await storage.get(name);
    if (typeof seen === 'string') return fromHex(seen, 32);
  }
  return undefined;
}

/** Remembers the key that a relay proved to have, unless there is one. Another one stays, and is `key-mismatch`. */
export async function rememberKey(storage: Storage, url: string, key: Key): Promise<void> {
  if ((await expectedKey(storage, url)) === undefined && (await storage.add('relay/' + addressOf(url), key))) return;
  const there = await expectedKey(storage, url);
  if (there === undefined || !equal(there, keyBytes(key))) {
    throw new SottoError('key-mismatch', `the relay's key is ${key}, expected ${there && hex(there)}; if its operator confirms the change, call forgetRelay`);
  }
}

/** Forgets the key seen at url, so that the next contact there is the first. */
export async function forgetKey(storage: Storage, url: string): Promise<void> {
  for (const name of recordNames(url)) await storage.delete(name);
}
