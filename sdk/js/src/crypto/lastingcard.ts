// Lasting cards name the key to which the keys of hosted groups are sealed (spec groups.md, "Lasting cards").
//
//   01 ‖ identity 32 ‖ X-Wing 1216 ‖ Ed25519 64 over a label and all before

import { type Bytes, concat, equal, utf8 } from '../util/bytes.js';
import { malformed } from '../errors.js';
import { headerSize } from '../wire/frame.js';
import type { Identity } from './identity.js';
import type { OpenKey, SealKey } from './seal.js';
import { verify } from './verify.js';
import { encapsulate, PrivateKey } from './xwing.js';

const signedSize = 1 + 32 + 1216;
export const lastingCardSize = signedSize + 64;

/** An identity has only one such card, and a constant lets a signer see which frames of a key block are sealed to one. */
const keyID = utf8('lasting1');

const toSign = (card: Bytes): Bytes => concat(utf8('sotto lasting card v1\x00'), card.subarray(0, signedSize));

/** Returns an identity's encoded card, and the key that opens what is sealed to it. */
export async function newLastingCard(self: Identity): Promise<{ card: Bytes; key: OpenKey }> {
  const expanded = await PrivateKey.fromSeed(await self.lastingSeed());
  const signed = concat(Uint8Array.of(1), self.public, expanded.public);
  return { card: concat(signed, await self.sign(toSign(signed))), key: { suite: 3, id: keyID, expanded } };
}

/** Returns the key in a card that has been verified. */
export function lastingSealKey(card: Bytes): SealKey {
  return { owner: card.subarray(1, 33), suite: 3, id: keyID, public: card.subarray(33, signedSize) };
}

/** Rejects unless a card is signed by its identity, and has a key that can be sealed to. */
export async function verifyLastingCard(card: Bytes): Promise<void> {
  if (card.length !== lastingCardSize || card[0] !== 1) throw malformed('invalid lasting card');
  const key = lastingSealKey(card);
  await verify(key.owner, toSign(card), card.subarray(signedSize));
  await encapsulate(key.public);
}

/** Reports whether a frame of a key block is sealed to its recipient's lasting card. */
export function isLasting(frame: Bytes | undefined): boolean {
  const at = headerSize + 32 + 1; // after the recipient and the suite
  return frame !== undefined && equal(frame.subarray(at, at + keyID.length), keyID);
}
