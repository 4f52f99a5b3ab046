// SIGNED_DATA (spec brep.md): readable to all, and signed.

import { type Bytes, concat, equal, isZero } from '../util/bytes.js';
import { malformed, SottoError } from '../errors.js';
import { type Content, ContentType, decodeContent, encodeContent } from './content.js';
import type { Identity } from './identity.js';
import { isSigned, verify } from './verify.js';

const head = 32 + 64;

/**
 * What the signatures prove: `signed`, that the sender signed the content for this
 * recipient; `legacy`, not for whom; `unsigned`, nothing, since a v1 handshake has
 * clients sign any 32 bytes.
 */
export type Trust = 'signed' | 'legacy' | 'unsigned';

/** Returns the payload of a SIGNED_DATA frame, signed twice, and the signature for its header. */
export async function signContent(
  from: Identity, to: Bytes, c: Content,
): Promise<{ payload: Bytes; signature: Bytes }> {
  const content = encodeSigned(c);
  checkRecipient(to);
  if (isReserved(content)) {
    throw malformed("the content has the form of one of sotto's own signed statements, so its signature could be misused; send it sealed, or as a file");
  }
  const payload = concat(to, await from.sign(content), content);
  return { payload, signature: await from.sign(payload) };
}

/** Checks the payload and the header signature of a SIGNED_DATA frame in any of its layouts. */
export async function openSigned(
  self: Bytes, sender: Bytes, signature: Bytes, payload: Bytes,
): Promise<{ content: Content; trust: Trust }> {
  if (payload.length < 32) throw malformed('SIGNED_DATA is too short');
  if (!equal(payload.subarray(0, 32), self)) throw new SottoError('bad-signature', 'the message is addressed to another recipient');
  const inHeader = !isZero(signature);
  if (inHeader) await verify(sender, payload, signature);
  const content = payload.subarray(head);
  const embedded = payload.length >= head && (await isSigned(sender, content, payload.subarray(32, head)));
  if (inHeader) return { content: decodeSigned(embedded ? content : payload.subarray(32)), trust: 'signed' };
  // A card, for example, has a valid signature too.
  if (!embedded || (content.length !== 32 && isReserved(content))) throw new SottoError('bad-signature', 'the message has no valid signature');
  return { content: decodeSigned(content), trust: content.length === 32 ? 'unsigned' : 'legacy' };
}

/** Refuses a recipient for a signed payload that begins with its key. */
export function checkRecipient(to: Bytes): void {
  if (isReserved(to)) throw malformed("the recipient's key begins like one of sotto's own signed statements, so nobody can own it; check the key");
}

/** Reports whether a signature over b could have a meaning in one of our protocols (spec brep.md, "SIGNED_DATA"). */
function isReserved(b: Bytes): boolean {
  const start = String.fromCharCode(...b.subarray(0, 128));
  // oxlint-disable-next-line no-control-regex -- a label ends with a zero byte
  return /^(?:sotto [a-z0-9 ]*v\d+[a-z ]*\0|sotto-wake-v1-|[0-9a-fA-F]{64}:\d{13}|\{"recipient":"[0-9a-fA-F]{64}","blob":)/.test(start);
}

/** Raw content has no type byte here, so it must not begin as if it had one. */
function encodeSigned(c: Content): Bytes {
  if (c.type > ContentType.file) throw malformed('content of this type must be sealed');
  if (c.type !== ContentType.raw) return encodeContent(c);
  if (beginsWithType(c.data)) throw malformed('signed raw content must not begin with the byte 1, 2 or 3; send it sealed, or as a file');
  return encodeContent(c).subarray(1);
}

function decodeSigned(b: Bytes): Content {
  return beginsWithType(b) ? decodeContent(b) : { type: ContentType.raw, data: b };
}

function beginsWithType(b: Bytes): boolean {
  return b.length > 0 && b[0]! >= ContentType.text && b[0]! <= ContentType.file;
}
