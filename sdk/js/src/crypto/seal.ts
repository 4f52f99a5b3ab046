// SEALED payloads (spec native.md, "Sealing").

import { type AESKey, importAES } from '#aes';
import { type Bytes, concat, equal, hex, isZero, u32, utf8, view } from '../util/bytes.js';
import { asError, malformed, SottoError } from '../errors.js';
import { Recent } from '../util/recent.js';
import { frameToSign, decodeSealed } from '../wire/payload.js';
import { Type } from '../wire/frame.js';
import { type Content, decodeContent, headOf } from './content.js';
import { decapsulateX25519, encapsulateX25519, kemX25519, kemXWing, openWith, sealWith, unopened } from './hpke.js';
import { toMontgomery } from './curve.js';
import type { Identity } from './identity.js';
import { padme } from './padme.js';
import { symmetric } from './symmetric.js';
import { verify } from './verify.js';
import type { X25519Pair } from './x25519.js';
import * as xwing from './xwing.js';

/** The key encapsulation of a sealed message: 2 is X25519, and 3 is X-Wing, which is post-quantum. */
export type Suite = 2 | 3;

/** A public key to seal to. Whoever makes one has verified the card that it is from. */
export interface SealKey {
  owner: Bytes; // the recipient's Ed25519 key, checked
  suite: Suite;
  id: Bytes; // 8; zero for the key derived from the identity
  public: Bytes; // 32, or 1216 in suite 3
}

/** The private half of a SealKey. */
export interface OpenKey {
  suite: Suite;
  id: Bytes;
  pair?: X25519Pair; // suite 2
  seed?: Bytes; // suite 3
  expanded?: xwing.PrivateKey; // from the seed, at its first use
  /** In suite 3, the id by which a letter that uses a letter key names this key. */
  letterKeyID?: Bytes;
  /**
   * The letter keys that were most recently derived from this key. They reveal no more than this key does, and are dropped with
   * it.
   */
  letterKeys?: Recent<string, { head: Bytes; key: AESKey }>;
  /** Whether the key may also be in cards with other ids, and so is tried on an unknown id. */
  reused?: boolean;
}

const derivedKeys = /* @__PURE__ */ new Recent<string, Bytes>(1024);

/** Returns the key derived from a checked Ed25519 key: to seal to somebody of whom nothing else is known. */
export function derivedSealKey(owner: Bytes): SealKey {
  return { owner, suite: 2, id: new Uint8Array(8), public: derivedKeys.get(hex(owner), () => toMontgomery(owner)) };
}

/** Returns the private half of an identity's derived key. */
export function derivedOpenKey(self: Identity): OpenKey {
  return { suite: 2, id: new Uint8Array(8), pair: self.derived };
}

/** Returns the payload of a SEALED frame with that message id, and the signature for its header. */
export async function seal(
  from: Identity, to: SealKey, id: Bytes, content: Content,
): Promise<{ payload: Bytes; signature: Bytes }> {
  const info = sealInfo(to.suite, from.public, to.owner, id);
  const plaintext = pad(content);
  const { secret, enc } = await encapsulate(to);
  const ciphertext = await sealWith(kemOf(to.suite), secret, info, plaintext);
  return signSealed(from, id, [to.owner, Uint8Array.of(to.suite), to.id, enc, ciphertext]);
}

/**
 * The content of a SEALED frame. A letter that uses a letter key also has a token, with which the recipient confirms that it has
 * read the letter.
 */
export type Unsealed = Content & { token?: Bytes };

/**
 * Opens the payload of a SEALED frame from sender to self with the one of the keys that
 * it is sealed to, after its signature was found to hold.
 */
export async function openSealed(
  self: Bytes, sender: Bytes, id: Bytes, signature: Bytes, payload: Bytes, keys: OpenKey[],
): Promise<Unsealed> {
  const { recipient, suite, keyID, enc, ciphertext } = decodeSealed(payload);
  await verify(sender, frameToSign(Type.sealed, id, payload), signature);
  const withHPKE = (key: OpenKey) => async (): Promise<Unsealed> =>
    unpad(await openWith(kemOf(key.suite), await decapsulate(key, enc), sealInfo(key.suite, sender, self, id), ciphertext));
  const withLetterKey = (key: OpenKey) => () => openWithLetterKey(key, sender, id, payload);

  const candidates = equal(self, recipient) ? keys.filter((k) => k.suite === suite) : [];
  const named = [
    ...candidates.filter((k) => k.letterKeyID !== undefined && equal(k.letterKeyID, keyID)).map(withLetterKey),
    ...candidates.filter((k) => equal(k.id, keyID)).map(withHPKE),
  ];
  if (named.length > 0) return (await firstOpened(named)) ?? unopened();

  const reused = candidates.filter((k) => k.reused);
  const opened = await firstOpened([...(suite === 3 ? reused.map(withLetterKey) : []), ...reused.map(withHPKE)]);
  if (opened !== undefined) return opened;
  throw new SottoError('unknown-key',
    'the message is sealed to a key that this client does not have; ask the sender to send it again');
}

async function firstOpened(attempts: (() => Promise<Unsealed>)[]): Promise<Unsealed | undefined> {
  for (const attempt of attempts) {
    try {
      return await attempt();
    } catch (err) {
      if (asError(err).code !== 'unopened') throw err;
    }
  }
  return undefined;
}

// A payload with a letter key is:
// recipient 32 ‖ 03 ‖ key id 8 ‖ enc 1120 ‖ nonce ‖ AES-256-GCM(padded content ‖ token).
const nameSize = 32 + 1 + 8;
const headSize = nameSize + 1120;
export const nonceSize = 12;
const tokenSize = 16;

/** How many letter keys a private key remembers. */
const maxLetterKeys = 1024;

export interface LetterKey {
  key: AESKey;
  nonceKey: Bytes;
}

/** Returns the keys of the payloads that begin with head: two blocks of HKDF without a salt. */
export async function deriveLetterKey(secret: Bytes, sender: Bytes, head: Bytes): Promise<LetterKey> {
  const prk = symmetric.hmac(new Uint8Array(32), secret);
  const info = concat(utf8('sotto letter key v1\x00'), sender, head.subarray(0, nameSize));
  const key = symmetric.hmac(prk, concat(info, Uint8Array.of(1)));
  return { key: await importAES(key), nonceKey: symmetric.hmac(prk, concat(key, info, Uint8Array.of(2))) };
}

/** Opens a payload that uses a letter key. The cache of letter keys only saves time, and never changes the result. */
async function openWithLetterKey(own: OpenKey, sender: Bytes, id: Bytes, payload: Bytes): Promise<Unsealed> {
  if (payload.length < headSize + nonceSize + tokenSize) unopened();
  const head = payload.subarray(0, headSize);
  const name = hex(sender) + hex(head.subarray(-16));
  const similar = own.letterKeys?.peek(name);
  const known = similar !== undefined && equal(similar.head, head) ? similar : undefined;
  const { key } = known ?? (await deriveLetterKey(await decapsulate(own, head.subarray(nameSize)), sender, head));
  const nonce = payload.subarray(headSize, headSize + nonceSize);
  const plaintext = await key.decrypt(nonce, payload.subarray(headSize + nonceSize), id).catch(unopened);
  own.letterKeys ??= new Recent(maxLetterKeys);
  own.letterKeys.set(name, known ?? { head: head.slice(), key }); // only now, since a wrong key decapsulates too
  return { ...unpad(plaintext.subarray(0, -tokenSize)), token: plaintext.slice(-tokenSize) };
}

const kemOf = (suite: Suite) => (suite === 3 ? kemXWing : kemX25519);

async function encapsulate(to: SealKey): Promise<{ secret: Bytes; enc: Bytes }> {
  if (to.suite === 2) return encapsulateX25519(to.public);
  return xwing.encapsulate(to.public);
}

async function decapsulate(key: OpenKey, enc: Bytes): Promise<Bytes> {
  if (key.suite === 3) return (key.expanded ??= await xwing.PrivateKey.fromSeed(key.seed!)).decapsulate(enc);
  try {
    return await decapsulateX25519(key.pair!, enc);
  } catch {
    throw new SottoError('unopened', 'encapsulated with a weak key');
  }
}

function sealInfo(suite: Suite, sender: Bytes, recipient: Bytes, id: Bytes): Bytes {
  return concat(utf8('sotto seal v1\x00'), Uint8Array.of(suite), sender, recipient, id);
}

/** Returns u32 n ‖ content ‖ zeros, up to a Padmé length, and then the trailer. */
export function pad(c: Content, trailer: Bytes = new Uint8Array(0)): Bytes {
  const head = headOf(c);
  const size = head.length + c.data.length;
  const end = padme(4 + size);
  const b = new Uint8Array(end + trailer.length);
  b.set(u32(size));
  b.set(head, 4);
  b.set(c.data, 4 + head.length);
  b.set(trailer, end);
  return b;
}

/**
 * Joins the parts of a SEALED payload, and signs it. The returned payload is a view of the end of the signed bytes, which saves a
 * copy.
 */
export async function signSealed(from: Identity, id: Bytes, parts: Bytes[]): Promise<{ payload: Bytes; signature: Bytes }> {
  const signed = frameToSign(Type.sealed, id, ...parts);
  const size = parts.reduce((sum, part) => sum + part.length, 0);
  return { payload: signed.subarray(signed.length - size), signature: await from.sign(signed) };
}

/** Returns the content in what pad made. */
export function unpad(b: Bytes): Content {
  if (b.length < 4 || b.length !== padme(b.length)) throw malformed('invalid padding length');
  const end = 4 + view(b).getUint32(0);
  if (end > b.length || !isZero(b.subarray(end))) throw malformed('the padding is not all zeros');
  return decodeContent(b.subarray(4, end));
}
