// HPKE (RFC 9180) in base mode, for one message, with HKDF-SHA256 and AES-256-GCM, or for exports only.
// What is kept out: other suites, other modes, and contexts of several messages.

import { type Bytes, concat, u16, utf8 } from '../util/bytes.js';
import { SottoError } from '../errors.js';
import { symmetric } from './symmetric.js';
import { exchange, generateX25519, type X25519Pair } from './x25519.js';

/** KEM identifiers of RFC 9180 and of X-Wing. */
export const kemX25519 = 0x0020;
export const kemXWing = 0x647a;

const kdf = 0x0001;
const aeadGCM = 0x0002;
const aeadExportOnly = 0xffff;
const keySize = 32;
const nonceSize = 12;
const none = new Uint8Array(0);

/** HKDF with the labels of one suite (RFC 9180, section 4). */
class LabeledKDF {
  constructor(private readonly suite: Bytes) {}

  extract(salt: Bytes, label: string, ikm: Bytes): Bytes {
    return symmetric.hmac(salt, concat(utf8('HPKE-v1'), this.suite, utf8(label), ikm));
  }

  /** Expands to at most 32 bytes, which is all that is needed: one block of HKDF. */
  expand(prk: Bytes, label: string, info: Bytes, size: number): Bytes {
    const labeled = concat(u16(size), utf8('HPKE-v1'), this.suite, utf8(label), info, Uint8Array.of(1));
    return symmetric.hmac(prk, labeled).slice(0, size);
  }
}

/** Returns the secret of DHKEM from the exchanged one (RFC 9180, section 4.1). */
function dhkemSecret(shared: Bytes, enc: Bytes, recipient: Bytes): Bytes {
  const kdf = new LabeledKDF(concat(utf8('KEM'), u16(kemX25519)));
  return kdf.expand(kdf.extract(none, 'eae_prk', shared), 'shared_secret', concat(enc, recipient), 32);
}

/** Encapsulates to an X25519 key. */
export async function encapsulateX25519(to: Bytes): Promise<{ secret: Bytes; enc: Bytes }> {
  const ephemeral = await generateX25519();
  const enc = ephemeral.public;
  return { enc, secret: dhkemSecret(await exchange(ephemeral.private, to), enc, to) };
}

/** Returns the secret that was encapsulated to an X25519 key. */
export async function decapsulateX25519(self: X25519Pair, enc: Bytes): Promise<Bytes> {
  return dhkemSecret(await exchange(self.private, enc), enc, self.public);
}

/** Runs the key schedule (RFC 9180, section 5.1) up to the secret from which all else is expanded. */
function extractSecret(kem: number, aead: number, secret: Bytes, info: Bytes): { labeled: LabeledKDF; prk: Bytes; context: Bytes } {
  const labeled = new LabeledKDF(concat(utf8('HPKE'), u16(kem), u16(kdf), u16(aead)));
  const context = concat(
    Uint8Array.of(0),
    labeled.extract(none, 'psk_id_hash', none),
    labeled.extract(none, 'info_hash', info),
  );
  return { labeled, context, prk: labeled.extract(secret, 'secret', none) };
}

/** Returns a 32-byte export (RFC 9180, section 5.3) for each name, from a context with the export-only AEAD. */
export function exportWith(kem: number, secret: Bytes, info: Bytes, names: string[]): Bytes[] {
  const { labeled, prk, context } = extractSecret(kem, aeadExportOnly, secret, info);
  const exporter = labeled.expand(prk, 'exp', context, keySize);
  const exports = names.map((name) => labeled.expand(exporter, 'sec', utf8(name), keySize));
  prk.fill(0);
  exporter.fill(0);
  return exports;
}

/** Returns the key and nonce of the first message. */
function schedule(kem: number, secret: Bytes, info: Bytes): { key: Bytes; nonce: Bytes } {
  const { labeled, prk, context } = extractSecret(kem, aeadGCM, secret, info);
  return { key: labeled.expand(prk, 'key', context, keySize), nonce: labeled.expand(prk, 'base_nonce', context, nonceSize) };
}

/** Encrypts one message under a secret, with which no other message may use the same info. */
export async function sealWith(kem: number, secret: Bytes, info: Bytes, plaintext: Bytes): Promise<Bytes> {
  const { key, nonce } = schedule(kem, secret, info);
  return symmetric.encrypt(key, nonce, plaintext);
}

/** Decrypts it. What does not open is `unopened`. */
export async function openWith(kem: number, secret: Bytes, info: Bytes, ciphertext: Bytes): Promise<Bytes> {
  const { key, nonce } = schedule(kem, secret, info);
  return symmetric.decrypt(key, nonce, ciphertext).catch(unopened);
}

/** Decrypts AES-GCM. What does not open is `unopened`. */
export async function openGCM(key: CryptoKey, nonce: Bytes, ciphertext: Bytes, aad: Bytes = none): Promise<Bytes> {
  try {
    return new Uint8Array(
      await crypto.subtle.decrypt({ name: 'AES-GCM', iv: nonce, additionalData: aad }, key, ciphertext),
    );
  } catch {
    return unopened();
  }
}

export function unopened(): never {
  throw new SottoError('unopened', 'cannot decrypt the message: it was altered, or is for another key');
}
