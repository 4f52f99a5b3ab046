// SEALED payloads (spec native.md, "Sealing").

import { type Bytes, concat, equal, hex, isZero, u32, utf8, view } from '../util/bytes.js';
import { asError, malformed, SottoError } from '../errors.js';
import { Recent } from '../util/recent.js';
import { frameToSign, decodeSealed } from '../wire/payload.js';
import { Type } from '../wire/frame.js';
import { type Content, decodeContent, encodeContent } from './content.js';
import type { Encapsulations } from './encapsulations.js';
import { decapsulateX25519, encapsulateX25519, kemX25519, kemXWing, openWith, sealWith } from './hpke.js';
import { toMontgomery } from './curve.js';
import type { Identity } from './identity.js';
import { padme } from './padme.js';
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
  /** The secrets that it has decapsulated last, in suite 3. They reveal no more than the key does, and go with it. */
  secrets?: Recent<string, { enc: Bytes; secret: Bytes }>;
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

/**
 * Returns the payload of a SEALED frame with that message id, and the signature for its header. With `shared`, the caller must be
 * sure that no copy of the process seals another content under that id with that cache.
 */
export async function seal(
  from: Identity, to: SealKey, id: Bytes, content: Content, shared?: Encapsulations,
): Promise<{ payload: Bytes; signature: Bytes }> {
  const info = sealInfo(to.suite, from.public, to.owner, id);
  const plaintext = pad(content);
  const { secret, enc } = await (shared !== undefined && to.suite === 3 ? shared.get(to, id, () => encapsulate(to)) : encapsulate(to));
  const ciphertext = await sealWith(kemOf(to.suite), secret, info, plaintext);
  const payload = concat(to.owner, Uint8Array.of(to.suite), to.id, enc, ciphertext);
  return { payload, signature: await from.sign(frameToSign(Type.sealed, id, payload)) };
}

/**
 * Opens the payload of a SEALED frame from sender to self with the one of the keys that
 * it is sealed to, after its signature was found to hold.
 */
export async function openSealed(
  self: Bytes, sender: Bytes, id: Bytes, signature: Bytes, payload: Bytes, keys: OpenKey[],
): Promise<Content> {
  const sealed = decodeSealed(payload);
  await verify(sender, frameToSign(Type.sealed, id, payload), signature);
  const open = (key: OpenKey) => openWithKey(key, sender, sealInfo(key.suite, sender, self, id), sealed);
  const candidates = equal(self, sealed.recipient) ? keys.filter((k) => k.suite === sealed.suite) : [];
  const named = candidates.find((k) => equal(k.id, sealed.keyID));
  if (named !== undefined) return unpad(await open(named));
  for (const key of candidates.filter((k) => k.reused)) {
    try {
      return unpad(await open(key));
    } catch (err) {
      if (asError(err).code !== 'unopened') throw err;
    }
  }
  throw new SottoError('unknown-key', 'the message is sealed to a key that this client does not have; ask the sender to send it again');
}

/** How many secrets a private key remembers. */
const maxSecrets = 1024;

async function openWithKey(
  key: OpenKey, sender: Bytes, info: Bytes, { enc, ciphertext }: { enc: Bytes; ciphertext: Bytes },
): Promise<Bytes> {
  const name = hex(sender) + hex(enc.subarray(-16));
  const similar = key.secrets?.peek(name);
  const known = similar !== undefined && equal(similar.enc, enc) ? similar : undefined;
  const secret = known?.secret ?? (await decapsulate(key, enc));
  const plaintext = await openWith(kemOf(key.suite), secret, info, ciphertext);
  if (key.suite === 3) { // only now, since a wrong key decapsulates too
    key.secrets ??= new Recent(maxSecrets);
    key.secrets.set(name, known ?? { enc: enc.slice(), secret });
  }
  return plaintext;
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

/** Returns u32 n ‖ content ‖ zeros, up to a Padmé length. */
export function pad(c: Content): Bytes {
  const content = encodeContent(c);
  const b = new Uint8Array(padme(4 + content.length));
  b.set(u32(content.length));
  b.set(content, 4);
  return b;
}

/** Returns the content in what pad made. */
export function unpad(b: Bytes): Content {
  if (b.length < 4 || b.length !== padme(b.length)) throw malformed('invalid padding length');
  const end = 4 + view(b).getUint32(0);
  if (end > b.length || !isZero(b.subarray(end))) throw malformed('the padding is not all zeros');
  return decodeContent(b.subarray(4, end));
}
