// A recipient's statement that it has not read a message (spec native.md, "Unreadable messages").
//
//   NOTICE  reason u8 (1 unreadable, 2 discarded) ‖ id 16 ‖ for reason 1: the recipient's card

import { type Bytes, concat, sha256, utf8 } from '../bytes.js';
import { malformed } from '../errors.js';
import { type Content, ContentType } from './content.js';

export type Notice = { id: Bytes } & ({ reason: 'unreadable'; card: Bytes } | { reason: 'discarded' });

export function encodeNotice(n: Notice): Content {
  const data = n.reason === 'unreadable' ? concat(Uint8Array.of(1), n.id, n.card) : concat(Uint8Array.of(2), n.id);
  return { type: ContentType.notice, data };
}

/** Decodes a notice. It does not check the card. */
export function decodeNotice(b: Bytes): Notice {
  const id = b.slice(1, 17);
  if (b[0] === 1 && b.length >= 17) return { reason: 'unreadable', id, card: b.slice(17) };
  if (b[0] === 2 && b.length === 17) return { reason: 'discarded', id };
  throw malformed('invalid notice');
}

/** Returns the message id of an encoded notice, which makes a repeated notice a duplicate. */
export async function noticeID(to: Bytes, encoded: Bytes): Promise<Bytes> {
  return (await sha256(concat(utf8('sotto notice v1\x00'), to, encoded))).slice(0, 16);
}
