// Lets a file be erased by all who may delete its message (spec chat.md, "Erasing a file").

import { base64url, type Bytes, concat, fromBase64url, hex, utf8 } from '../util/bytes.js';
import type { Client } from '../client.js';
import { toMontgomery } from '../crypto/curve.js';
import { checkedKeyBytes, type Identity, type Key } from '../crypto/identity.js';
import { exchange } from '../crypto/x25519.js';
import { malformed } from '../errors.js';
import { idOf } from '../files/format.js';
import { decodeRef, type FileRef } from '../files/ref.js';
import type { Group } from '../groups/group.js';

const version = 1;
const tokenSize = 16;
const mostErasers = 32;
export const mostHiddenCharacters = Math.ceil(((1 + mostErasers * tokenSize) * 4) / 3);

async function maskOf(user: Identity, peer: Key, author: Key, fileID: Bytes): Promise<Bytes> {
  const secret = await exchange(user.derived.private, toMontgomery(checkedKeyBytes(peer)));
  const key = await crypto.subtle.importKey('raw', secret, 'HKDF', false, ['deriveBits']);
  const info = concat(utf8('sotto file token v1\0'), checkedKeyBytes(author), fileID);
  const how = { name: 'HKDF', hash: 'SHA-256', salt: new Uint8Array(0), info };
  return new Uint8Array(await crypto.subtle.deriveBits(how, key, 8 * tokenSize));
}

const xor = (a: Bytes, b: Bytes): Bytes => a.map((byte, i) => byte ^ b[i]!);

/**
 * Returns the `erase` of a file that the client has just stored, given the result of `putFile` or its text with the token.
 * With it, the client's identity, the group's owner and its present admins can erase the file.
 */
export async function hideToken(client: Client, group: Group, ref: FileRef | string): Promise<string> {
  const author = client.logPort.identity;
  const { id, token } = decodeRef(ref);
  if (token === undefined) throw malformed('the reference has no token; pass the result of putFile');
  const erasers = [...new Set([author.key, group.owner, ...group.admins])].slice(0, mostErasers);
  const masks = await Promise.all(erasers.map((key) => maskOf(author, key, author.key, id)));
  return base64url(concat(Uint8Array.of(version), ...masks.map((mask) => xor(mask, token))));
}

/**
 * Returns the token for `eraseFile` of a file that author has posted, if author has hidden it for the client's identity.
 * A file that was copied from somebody else's message yields none.
 */
export async function findToken(
  client: Client, author: Key, { ref, erase = '' }: { ref: string; erase?: string | undefined },
): Promise<string | undefined> {
  const hidden = fromBase64url(erase);
  if (hidden?.[0] !== version || hidden.length % tokenSize !== 1) return undefined;
  const { id } = decodeRef(ref);
  const mask = await maskOf(client.logPort.identity, author, author, id);
  for (let at = 1; at < hidden.length; at += tokenSize) {
    const token = xor(mask, hidden.subarray(at));
    if (hex(idOf(token)) === hex(id)) return hex(token);
  }
  return undefined;
}
