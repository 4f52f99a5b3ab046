// What the members of a group share for an epoch (spec native.md, "Groups" and "Blinded
// topics"), as the Go package crypto has it.
//
//   GROUP_KEY  group 16 ‖ epoch u32 ‖ key 32
//   sealed     group 16 ‖ epoch u32 ‖ nonce 12 ‖ AES-256-GCM, with the name of the topic
//              or room, as it goes over the wire, as aad; padded as in SEALED

import { base64url, type Bytes, concat, equal, fromHex, hex, isZero, random, u16, u32, utf8, view } from '../util/bytes.js';
import { malformed, SottoError } from '../errors.js';
import { ContentType, isWellFormed } from './content.js';
import { openGCM } from './hpke.js';
import { pad, unpad } from './seal.js';

const headSize = 16 + 4;

/** How many levels of 22 characters a topic of 512 bytes has. */
const mostLevels = 22;

/**
 * How much relays learn about the names of a group's topics.
 *
 * - `clear`: the whole name
 * - `blinded`: which topics share leading levels. Filters may have `+` or `#` only as the last level
 * - `flat`: which levels are equal. Filters may have `+` anywhere
 *
 * Blinded and flat names have at most 22 levels.
 */
export type Names = 'clear' | 'blinded' | 'flat';

/** Returns the epoch that something sealed names, or 0 if it is not for the group with this id. */
export function epochOf(sealed: Bytes, group: string): number {
  return sealed.length >= headSize && hex(sealed.subarray(0, 16)) === group ? view(sealed).getUint32(16) : 0;
}

export class GroupKey {
  readonly id: string; // 32 hexadecimal digits
  readonly epoch: number;
  readonly #encoded: Bytes; // shown by no inspection
  private aead: Promise<CryptoKey> | undefined;
  private topics: Promise<CryptoKey> | undefined;

  /** Takes what is sent to members. */
  constructor(encoded: Bytes) {
    this.#encoded = encoded;
    if (encoded.length !== headSize + 32) throw malformed('invalid group key');
    if (isZero(encoded.subarray(headSize))) throw new SottoError('weak-key', 'the group key is all zeros');
    this.id = hex(encoded.subarray(0, 16));
    this.epoch = view(encoded).getUint32(16);
  }

  /** Returns a random key, by default the first of a new group. */
  static generate(id = hex(random(16)), epoch = 1): GroupKey {
    return new GroupKey(concat(fromHex(id, 16)!, u32(epoch), random(32)));
  }

  /** Returns what is sent to members, sealed: it has the key in the clear. */
  encode(): Bytes {
    return this.#encoded.slice();
  }

  equals(other: GroupKey | undefined): boolean {
    return other !== undefined && equal(this.#encoded, other.#encoded);
  }

  /** Encrypts bytes for the members. */
  async seal(name: string, data: Bytes): Promise<Bytes> {
    const nonce = random(12);
    const how = { name: 'AES-GCM', iv: nonce, additionalData: utf8(name) };
    const sealed = await crypto.subtle.encrypt(how, await this.key(), pad({ type: ContentType.raw, data }));
    return concat(this.#encoded.subarray(0, headSize), nonce, new Uint8Array(sealed));
  }

  /** Says whether something is sealed with this key. */
  fits(sealed: Bytes): boolean {
    return sealed.length >= headSize && equal(sealed.subarray(0, headSize), this.#encoded.subarray(0, headSize));
  }

  /** Decrypts what is sealed with this key. */
  async open(name: string, sealed: Bytes): Promise<Bytes> {
    const [nonce, ciphertext] = [sealed.subarray(headSize, headSize + 12), sealed.subarray(headSize + 12)];
    if (ciphertext.length < 16) throw malformed('the publication is not sealed for a group; use { clear: true } to receive it');
    return unpad(await openGCM(await this.key(), nonce, ciphertext, utf8(name))).data;
  }

  private key(): Promise<CryptoKey> {
    return (this.aead ??= crypto.subtle.importKey(
      'raw', this.#encoded.slice(headSize), 'AES-GCM', false, ['encrypt', 'decrypt'],
    ));
  }

  /** Returns the name of a topic, or a filter, for relays. */
  async blind(name: string, names: Names, isFilter: boolean): Promise<string> {
    if (names === 'clear') return name;
    const levels = name.split('/');
    if (name === '' || levels.length > mostLevels || !isWellFormed(name)) throw malformed(`the topic cannot be blinded; it must be valid, non-empty text of at most ${mostLevels} levels`);
    const key = await (this.topics ??= this.topicKey());
    let above: Bytes = new Uint8Array(0);
    for (const [i, level] of levels.entries()) {
      const last = i === levels.length - 1;
      if (isFilter && last && (level === '#' || level === '+')) continue;
      if (isFilter && level === '+') {
        if (names === 'flat') continue;
        throw malformed('a blinded filter allows + only as its last level; use names: "flat" to allow it anywhere');
      }
      if (/[+#\0]/.test(level)) throw malformed('invalid topic or filter; wildcards are allowed only as whole levels of a filter, and # must be last');
      const b = utf8(level);
      above = concat(names === 'flat' ? new Uint8Array(0) : above, u16(b.length), b);
      const mac = new Uint8Array(await crypto.subtle.sign('HMAC', key, above));
      levels[i] = base64url(mac.subarray(0, 16));
    }
    return levels.join('/');
  }

  /** Returns the secret that encrypts the log entries of this epoch. */
  logKey(): Promise<Bytes> {
    return this.derive('sotto log key v1\x00');
  }

  private async topicKey(): Promise<CryptoKey> {
    return crypto.subtle.importKey('raw', await this.derive('sotto topic key v1\x00'), { name: 'HMAC', hash: 'SHA-256' }, false, ['sign']);
  }

  private async derive(label: string): Promise<Bytes> {
    const seed = await crypto.subtle.importKey('raw', this.#encoded.slice(headSize), 'HKDF', false, ['deriveBits']);
    const info = concat(utf8(label), this.#encoded.subarray(0, headSize));
    const how = { name: 'HKDF', hash: 'SHA-256', salt: new Uint8Array(0), info };
    return new Uint8Array(await crypto.subtle.deriveBits(how, seed, 256));
  }
}
