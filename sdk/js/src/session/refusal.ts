// The errors for what a relay refuses.

import { type RelayCode, relayCodeNamed, SottoError } from '../errors.js';

/** The limit behind each reason that a relay gives, and the remedy. The Go client has the same table. */
const advice = new Map<string, string>([
  ['quota', 'the recipient has too many unread messages from you (relay limits brep-inbox-per-sender and brep-inbox-sender-bytes); send again when some have been read'],
  ['inbox-full', "the recipient's inbox is full (relay limits brep-inbox-messages and brep-inbox-bytes); send again when some mail has been read, or ask the recipient to reserve room for you"],
  ['storage-full', "the relay's storage is full, or your network address has used its share of the rest (relay limits store-bytes, store-messages and state-bytes, or its disk); try again later, or tell the relay's operator"],
  ['retained-full', "the relay retains no more values for you (relay limits retained-values and retained-bytes); clear some of yours, or tell the relay's operator"],
  ['too-large', 'the message is larger than the relay accepts (relay limit brep-payload-bytes); send less at a time, or send it as a file'],
  ['rate-limited', 'this connection sends too fast (relay limits brep-rate and brep-byte-rate); send more slowly'],
  ['overloaded', "the relay or the recipient's queue has no room (relay limits outbox-messages, outbox-bytes and transit-bytes); try again later"],
  ['too many rooms', 'leave one (relay limit brep-rooms)'],
  ['room full', 'try again when a member has left (relay limit brep-room-members)'],
  ['too many games', 'cancel a search (relay limit brep-games)'],
  ['too many subscriptions', 'close one, or use a wildcard (relay limit brep-subscriptions)'],
  ['too many watched keys', 'stop watching one (relay limit brep-watches)'],
  ['too many endpoints', 'close a channel listener (relay limit endpoints)'],
  ['too many contacts', 'give up the room reserved for one (the limit is 256)'],
  ['table full', "the relay's table of blocks, contacts or cards is full, or your network address has used its share of the rest; try again tomorrow, or tell the relay's operator"],
  ['too many blocked keys', 'unblock one (the limit is 1,000)'],
]);

/** Returns the error for a relay's refusal. Its reason may be empty. */
export function refusal(code: RelayCode, reason: string): SottoError {
  const parts = [reason === code ? '' : reason, advice.get(reason || code)];
  return new SottoError(code, parts.filter(Boolean).join(': ') || code, true);
}

/** Returns the error for an answer that is not `ok`. */
export function refusalIn({ code, msg }: Record<string, unknown>): SottoError {
  return refusal(relayCodeNamed(String(code)) ?? 'internal', String(msg ?? code));
}
