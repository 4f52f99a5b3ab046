// Lets a file be erased by all who may delete its message (spec chat.md, "Erasing a file").

import { base64url, type Bytes, concat, fromBase64url, hex, utf8 } from '../../sdk/js/src/bytes.js';
import { toMontgomery } from '../../sdk/js/src/crypto/curve.js';
import { checkedKeyBytes } from '../../sdk/js/src/crypto/identity.js';
import { exchange } from '../../sdk/js/src/crypto/x25519.js';
import { idOf } from '../../sdk/js/src/files/format.js';
import { decodeRef } from '../../sdk/js/src/files/ref.js';
import type { Identity, Key } from '../../sdk/js/src/index.js';

const version = 1;
const tokenSize = 16;
const mostErasers = 32;
const mostCharacters = Math.ceil(((1 + mostErasers * tokenSize) * 4) / 3);

async function maskOf(user: Identity, peer: Key, author: Key, fileID: Bytes): Promise<Bytes> {
  const secret = await exchange(user.derived.private, toMontgomery(checkedKeyBytes(peer)));
  const key = await crypto.subtle.importKey('raw', secret, 'HKDF', false, ['deriveBits']);
  const info = concat(utf8('sotto file token v1\0'), checkedKeyBytes(author), fileID);
  const how = { name: 'HKDF', hash: 'SHA-256', salt: new Uint8Array(0), info };
  return new Uint8Array(await crypto.subtle.deriveBits(how, key, 8 * tokenSize));
}

const xor = (a: Bytes, b: Bytes): Bytes => a.map((byte, i) => byte ^ b[i]!);

/** Returns the text from which only the author and some others can get the token of an upload. */
export async function hideToken(author: Identity, refWithToken: string, others: Key[]): Promise<string> {
  const { id, token } = decodeRef(refWithToken);
  const erasers = [...new Set([author.key, ...others])].slice(0, mostErasers);
  const masks = await Promise.all(erasers.map((key) => maskOf(author, key, author.key, id)));
  return base64url(concat(Uint8Array.of(version), ...masks.map((mask) => xor(mask, token!))));
}

/** Returns the field `erase` of an item's file, unless it cannot be valid. */
export function readHiddenToken(file: unknown): string | undefined {
  const { erase } = (file ?? {}) as Record<string, unknown>;
  return typeof erase === 'string' && erase.length <= mostCharacters ? erase : undefined;
}

/** Returns a file's token, if its author has hidden it for the user. What was copied from somebody else's message yields none. */
export async function findToken(user: Identity, author: Key, ref: string, text = ''): Promise<string | undefined> {
  const hidden = fromBase64url(text);
  if (hidden?.[0] !== version || hidden.length % tokenSize !== 1) return undefined;
  const { id } = decodeRef(ref);
  const mask = await maskOf(user, author, author, id);
  for (let at = 1; at < hidden.length; at += tokenSize) {
    const token = xor(mask, hidden.subarray(at));
    if (hex(idOf(token)) === hex(id)) return hex(token);
  }
  return undefined;
}
