import { prepareToSign, sign } from '#signatures';
import { type Bytes, concat, fromHex, hex, isZero, random, u64, utf8 } from '../util/bytes.js';
import { aFlag, aRawKey, aString, check, checkOptions } from '../util/check.js';
import { SottoError } from '../errors.js';
import { readIdentityText } from '../util/note.js';
import { checkPlatform } from '../util/platform.js';
import { toMontgomery } from './curve.js';
import { scalarOf, signWithScalar } from './ed25519.js';
import { longestForLibgcrypt, mayBeLibgcrypt } from './libgcrypt.js';
import { checkKey } from './verify.js';
import { importWrappable, reveal } from './wrap.js';
import { exportPrivate, importPair, type X25519Pair } from './x25519.js';

/** An Ed25519 public key, which is also its holder's address: 64 lower-case hexadecimal digits. */
export type Key = string;

/** Returns the 32 bytes of a key, which is not checked further. All but 64 lower-case digits is `malformed`. */
export function keyBytes(key: Key): Bytes {
  const b = fromHex(key, 32);
  if (b === undefined) throw new SottoError('malformed', 'a key must have 64 lower-case hexadecimal digits');
  return b;
}

/** Returns the bytes of a key that somebody can be shown to hold; all else is `malformed` or `weak-key`. */
export function checkedKeyBytes(key: Key): Bytes {
  const b = keyBytes(key);
  checkKey(b);
  return b;
}

/** The keys of an identity, in the form in which a Storage with `holdsKeys` keeps them. */
export interface IdentityKeys {
  public: Bytes;
  signing: CryptoKey;
  derived: CryptoKey;
  seed: CryptoKey; // for HKDF
  separate?: X25519Pair;
}

/**
 * An Ed25519 key pair, whose public key is the holder's address, and the X25519 key pair derived
 * from it. It is immutable.
 */
export class Identity {
  /** The public key. */
  readonly key: Key;
  /** The public key, 32 bytes. */
  readonly public: Bytes;
  /** The X25519 pair derived from the seed. It opens messages sealed without a card. */
  readonly derived: X25519Pair;
  /** The X25519 pair for ENCRYPTED_DATA and boxes: a separate one, or else the derived one. */
  readonly x25519: X25519Pair;

  readonly #keys: IdentityKeys; // shown by no inspection

  private constructor(keys: IdentityKeys) {
    this.#keys = keys;
    this.key = hex(keys.public);
    this.public = keys.public;
    this.derived = { public: toMontgomery(keys.public), private: keys.derived };
    this.x25519 = keys.separate ?? this.derived;
  }

  /**
   * Generates a random identity. By default it is not extractable: `export` fails, and only a Storage
   * with `holdsKeys`, such as IndexedDBStorage, can store it. A script can still copy the key that signs and
   * decrypts: in the page that has generated it, and in WebKit also from that storage.
   */
  static generate(options: { extractable?: boolean } = {}): Promise<Identity> {
    return Identity.fromSeed(random(32), options);
  }

  /** Derives an identity from a 32-byte Ed25519 seed (RFC 8032). */
  static async fromSeed(seed: Bytes, options: { extractable?: boolean } = {}): Promise<Identity> {
    await checkPlatform();
    check('the seed', seed, aRawKey);
    checkOptions(options, { extractable: aFlag });
    const extractable = options.extractable ?? false;
    const signing = await importPair('Ed25519', seed, extractable);
    prepareToSign(signing.private, seed);
    const derived = await importWrappable(await scalarOf(seed), extractable);
    return new Identity({
      public: signing.public,
      signing: signing.private,
      derived: derived.private,
      seed: await crypto.subtle.importKey('raw', seed, 'HKDF', false, ['deriveBits']),
    });
  }

  /** Restores an identity from the result of `toKeys`. */
  static fromKeys(keys: IdentityKeys): Identity {
    return new Identity(keys);
  }

  /** Returns the keys in a form that a Storage with `holdsKeys` can store. */
  toKeys(): IdentityKeys {
    return { ...this.#keys };
  }

  /** Returns a copy with a separate 32-byte X25519 private key, as MERK-BREP users have. */
  async withX25519(secret: Bytes): Promise<Identity> {
    check('the X25519 key', secret, aRawKey);
    return new Identity({ ...this.#keys, separate: await importWrappable(secret, this.extractable) });
  }

  /** Whether `export` works. */
  get extractable(): boolean {
    return this.#keys.signing.extractable;
  }

  /**
   * Returns the 64-byte Ed25519 signature of msg. If another party can influence msg, it must
   * begin with a domain separation label.
   */
  async sign(msg: Bytes): Promise<Bytes> {
    if (msg.byteLength > longestForLibgcrypt && (await mayBeLibgcrypt())) return this.#signInScript(msg);
    return sign(this.#keys.signing, msg);
  }

  /** The derived X25519 key is the scalar that signs, and WebKit has always stored it in a form that a script can read. */
  async #signInScript(msg: Bytes): Promise<Bytes> {
    const scalar = await reveal(this.#keys.derived);
    if (scalar === undefined) {
      const reason = 'this browser signs long messages only with an identity from loadIdentity or Identity.import';
      throw new SottoError('too-large', reason);
    }
    try {
      return await signWithScalar(scalar, msg);
    } finally {
      scalar.fill(0);
    }
  }

  /**
   * Derives the 64-byte secret of the card with this number, for clients without persistent
   * storage. It can always be derived again, so it gives no forward secrecy.
   */
  async cardSecret(number: bigint): Promise<Bytes> {
    const info = concat(utf8('sotto card keys v1\x00'), u64(number));
    const how = { name: 'HKDF', hash: 'SHA-256', salt: new Uint8Array(0), info };
    return new Uint8Array(await crypto.subtle.deriveBits(how, this.#keys.seed, 512));
  }

  /** @internal Derives the X-Wing seed of the lasting card. */
  async lastingSeed(): Promise<Bytes> {
    const how = { name: 'HKDF', hash: 'SHA-256', salt: new Uint8Array(0), info: utf8('sotto lasting key v1\x00') };
    return new Uint8Array(await crypto.subtle.deriveBits(how, this.#keys.seed, 256));
  }

  /**
   * Returns the identity, including its secret keys, in the file format of `sotto --identity
   * FILE`. Rejects with `identity` if it is not extractable.
   */
  async export(): Promise<string> {
    if (!this.extractable) throw new SottoError('identity', 'this identity cannot be exported; create or import it with { extractable: true }');
    const lines = [
      version,
      `ed25519-public ${this.key}`,
      `ed25519-seed ${hex(await exportPrivate(this.#keys.signing))}`,
    ];
    if (this.#keys.separate !== undefined) {
      lines.push(
        `x25519-public ${hex(this.#keys.separate.public)}`,
        `x25519-private ${hex(await exportPrivate(this.#keys.separate.private))}`,
      );
    }
    return lines.join('\n') + '\n';
  }

  /**
   * Parses an identity file. Rejects with `identity` unless it has the lines that `export`
   * writes. A byte order mark, line endings and white space around the lines do not matter.
   */
  static async import(text: string, options: { extractable?: boolean } = {}): Promise<Identity> {
    await checkPlatform();
    check('the identity file', text, aString);
    text = readIdentityText(text);
    const fields = new Map(text.split('\n').map((line) => line.split(' ', 2) as [string, string | undefined]));
    const seed = fromHex(fields.get('ed25519-seed') ?? '', 32);
    const separate = fromHex(fields.get('x25519-private') ?? '', 32);
    if (seed === undefined) throw damaged();
    try {
      let open = await Identity.fromSeed(seed, { extractable: true });
      if (separate !== undefined) open = await open.withX25519(separate);
      // This compares the public keys too, and finds lines that are missing, in
      // another order, repeated or unknown.
      if ((await open.export()) !== text) throw damaged();
    } catch {
      throw damaged();
    }
    const id = await Identity.fromSeed(seed, options);
    return separate === undefined ? id : id.withX25519(separate);
  }

  /** Returns the public key, so that JSON.stringify reveals nothing else. */
  toJSON(): Key {
    return this.key;
  }

  /** @internal Keeps Vue from wrapping it in a proxy; see Emitter. */
  get [Symbol.toStringTag](): string {
    return 'Identity';
  }
}

const version = 'sotto identity v1';

const damaged = () => new SottoError('identity', 'the text is not a complete identity file; copy the whole file again, or restore a backup');

/** Returns 16 random bytes for a message, never zero. */
export function newID(): Bytes {
  const id = random(16);
  return isZero(id) ? newID() : id;
}
