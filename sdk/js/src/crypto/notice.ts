// A recipient's statement that it has not read a message (spec native.md, "Unreadable messages").
//
//   NOTICE  reason u8 (1 unreadable, 2 discarded, 3 late) ‖ id 16 ‖ for reason 1: the recipient's card

import { type Bytes, concat, sha256, utf8 } from '../util/bytes.js';
import { malformed } from '../errors.js';
import { type Content, ContentType } from './content.js';

export type Notice = { id: Bytes } & ({ reason: 'unreadable'; card: Bytes } | { reason: 'discarded' | 'late' });

const reasons = { unreadable: 1, discarded: 2, late: 3 };

export function encodeNotice(n: Notice): Content {
  const head = concat(Uint8Array.of(reasons[n.reason]), n.id);
  return { type: ContentType.notice, data: n.reason === 'unreadable' ? concat(head, n.card) : head };
}

/** Decodes a notice. It does not check the card. */
export function decodeNotice(b: Bytes): Notice {
  const id = b.slice(1, 17);
  if (b[0] === reasons.unreadable && b.length >= 17) return { reason: 'unreadable', id, card: b.slice(17) };
  if (b[0] === reasons.discarded && b.length === 17) return { reason: 'discarded', id };
  if (b[0] === reasons.late && b.length === 17) return { reason: 'late', id };
  throw malformed('invalid notice');
}

/** Returns the message id of an encoded notice, which makes a repeated notice a duplicate. */
export async function noticeID(to: Bytes, encoded: Bytes): Promise<Bytes> {
  return (await sha256(concat(utf8('sotto notice v1\x00'), to, encoded))).slice(0, 16);
}
