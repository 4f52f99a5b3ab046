// The references of stored files (spec files.md, "References and links").

import { base64url, type Bytes, concat, crc32, hex, isZero, u32, u64, view } from '../util/bytes.js';
import { check } from '../util/check.js';
import type { Key } from '../crypto/identity.js';
import { malformed, SottoError } from '../errors.js';
import { findLink } from '../util/pasted.js';
import { idOf, maxNumber } from './format.js';

const kindID = 1;
const kindToken = 2;
const refSize = 133;

export interface RefFields {
  relay: Bytes;
  id: Bytes;
  token?: Bytes;
  key: Bytes;
  hash: Bytes;
  size: number;
  expiry: number; // in Unix seconds
}

function encodeRef(r: RefFields, token: Bytes | undefined): string {
  const b = concat(Uint8Array.of(token ? kindToken : kindID), r.relay, token ?? r.id, r.key, r.hash, u64(BigInt(r.size)), u64(BigInt(r.expiry)));
  return base64url(concat(b, u32(crc32(b))));
}

// It does not quote the text, which may contain a key.
const invalid = (): SottoError => malformed('the link or reference is incomplete or damaged; copy all of it again');

/** Decodes what a caller has passed as a reference. */
export function decodeRef(ref: FileRef | string): RefFields {
  const text = (ref as FileRef | undefined)?.toStringWithToken?.() ?? (ref as string);
  check('the reference', text, { wanted: 'a result of putFile or parseRef, or its text', test: (value) => typeof value === 'string' });
  const b = findLink(text, 'file');
  if (typeof b === 'string') throw invalid();
  if (b[0]! > kindToken) throw new SottoError('unsupported-version', 'the link or reference is of a newer format; upgrade the client');
  if (b[0] === 0 || b.length !== refSize) throw invalid();
  const [size, expiry] = [Number(view(b).getBigUint64(113)), Number(view(b).getBigUint64(121))];
  const file = b.slice(33, 49);
  const token = b[0] === kindToken ? file : undefined;
  if (size > maxNumber || expiry > maxNumber || (token && isZero(token))) throw invalid();
  return { relay: b.slice(1, 33), id: token ? idOf(token) : file, token, key: b.slice(49, 81), hash: b.slice(81, 113), size, expiry };
}

/**
 * The reference of a stored file. It contains the file's key, so treat it like the content. As a string and in
 * JSON, it is the text that lets others read the file, but not erase it.
 */
export class FileRef {
  /** The key of the relay that has the file. */
  readonly relay: Key;
  /** The size of the content in bytes. */
  readonly size: number;
  /** When the relay planned to delete the file, in ms since 1970. An upgrade of the relay may have postponed the deletion. */
  readonly expires: number;
  readonly #fields: RefFields; // with secrets, shown by no inspection

  /** @internal */
  constructor(fields: RefFields) {
    this.#fields = fields;
    this.relay = hex(fields.relay);
    this.size = fields.size;
    this.expires = fields.expiry * 1000;
  }

  /** The secret that erases the file, as 32 hexadecimal digits. Only the result of `putFile` has it, and its `toStringWithToken`. */
  get token(): string | undefined {
    return this.#fields.token && hex(this.#fields.token);
  }

  toString(): string {
    return encodeRef(this.#fields, undefined);
  }

  toJSON(): string {
    return this.toString();
  }

  /** Returns a text that also lets its reader erase the file, if this reference has the token. */
  toStringWithToken(): string {
    return encodeRef(this.#fields, this.#fields.token);
  }

  /** @internal Keeps Vue from wrapping it in a proxy, which cannot reach private fields. */
  get [Symbol.toStringTag](): string {
    return 'FileRef';
  }
}

/**
 * Decodes the text of a reference, or a link that ends in one, also among other words, in quoted lines or inside the URL of a
 * mail checker. It throws `malformed`, or `unsupported-version` for a newer format.
 */
export function parseRef(text: string): FileRef {
  return new FileRef(decodeRef(text));
}
