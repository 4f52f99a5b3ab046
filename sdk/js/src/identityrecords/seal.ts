// The encryption of an identity's records (spec records.md, "Sealing").

import { type Bytes, concat, fromHex, fromUTF8, hex, random, u32, u64, utf8, view } from '../util/bytes.js';
import type { Identity } from '../crypto/identity.js';
import { padme } from '../crypto/padme.js';
import { SottoError } from '../errors.js';

/** The most bytes of a record's data. */
export const maxData = 40_000;

const format = 1;
const framingSize = 1 + 1 + 4;
const minPlaintext = 256;
const nonceSize = 12;
const tagSize = 16;

/** One version of a record. The id and the version are in hex. It is not modified. */
export interface Copy {
  id: string;
  version: string;
  name: string;
  /** Empty if the record has been deleted. */
  data: Bytes;
  sealed: Bytes;
}

/** Returns the first half of the version, which orders the versions of a record. */
export const timeOf = (copy: Copy | undefined): bigint => (copy === undefined ? 0n : BigInt(`0x${copy.version.slice(0, 16)}`));

/** Returns how much data a record can have without exceeding a sealed size. */
export function capacityOf(name: string, sealedSize: number): number {
  return Math.min(Math.max(0, sealedSize - nonceSize - tagSize - framingSize - utf8(name).length), maxData);
}

export function encodePlaintext(name: string, data: Bytes): Bytes {
  const encodedName = utf8(name);
  const b = new Uint8Array(Math.max(minPlaintext, padme(framingSize + encodedName.length + data.length)));
  b.set(concat(Uint8Array.of(format, encodedName.length), encodedName, u32(data.length), data));
  return b;
}

export function decodePlaintext(b: Bytes): { name: string; data: Bytes } {
  const dataAt = framingSize + (b[1] ?? 0);
  if (b[0] === format && dataAt <= b.length) {
    const name = fromUTF8(b.subarray(2, dataAt - 4));
    const end = dataAt + view(b).getUint32(dataAt - 4);
    if (name !== undefined && end <= b.length) return { name, data: b.slice(dataAt, end) };
  }
  throw new SottoError('unsupported-version', 'a record was written by a newer version of sotto; upgrade this client');
}

/** Encrypts and decrypts the records of one identity. */
export class RecordSealer {
  #key: Promise<CryptoKey> | undefined;

  constructor(private readonly identity: Identity) {}

  async idOf(name: string): Promise<string> {
    return hex(await this.derive('sotto record id v1\x00' + name, 16));
  }

  /** Returns a version that is later than all of `earlier`. */
  async seal(name: string, data: Bytes, ...earlier: (Copy | undefined)[]): Promise<Copy> {
    const time = earlier.reduce((latest, copy) => (timeOf(copy) < latest ? latest : timeOf(copy) + 1n), BigInt(Date.now()));
    const id = await this.idOf(name);
    const version = hex(concat(u64(time), random(8)));
    const iv = random(nonceSize);
    const ciphertext = await crypto.subtle.encrypt(parameters(id, version, iv), await this.key(), encodePlaintext(name, data));
    return { id, version, name, data, sealed: concat(iv, new Uint8Array(ciphertext)) };
  }

  /** Returns undefined for a record that is not authentic, and throws `unsupported-version` for one in a newer format. */
  async open(id: string, version: string, sealed: Bytes): Promise<Copy | undefined> {
    const how = parameters(id, version, sealed.slice(0, nonceSize));
    const plaintext = await crypto.subtle.decrypt(how, await this.key(), sealed.slice(nonceSize)).catch(() => undefined);
    return plaintext && { id, version, sealed, ...decodePlaintext(new Uint8Array(plaintext)) };
  }

  private async derive(info: string, size: number): Promise<Bytes> {
    const how = { name: 'HKDF', hash: 'SHA-256', salt: new Uint8Array(0), info: utf8(info) };
    return new Uint8Array(await crypto.subtle.deriveBits(how, this.identity.toKeys().seed, size * 8));
  }

  private key(): Promise<CryptoKey> {
    this.#key ??= this.derive('sotto record key v1\x00', 32)
      .then((raw) => crypto.subtle.importKey('raw', raw, 'AES-GCM', false, ['encrypt', 'decrypt']));
    return this.#key;
  }
}

function parameters(id: string, version: string, iv: Bytes): AesGcmParams {
  return { name: 'AES-GCM', iv, additionalData: fromHex(id + version, 32) ?? new Uint8Array(0) };
}
