// X-Wing: ML-KEM-768 with X25519 (draft-connolly-cfrg-xwing-kem). It is composed here, so that
// each half can come from the platform, and the checks are the same on every platform.

import { sha3_256, shake256 } from '@noble/hashes/sha3.js';
import { type Bytes, concat, own, utf8 } from '../util/bytes.js';
import { malformed, SottoError } from '../errors.js';
import { Recent } from '../util/recent.js';
import { type Exchanger, newExchanger } from './exchanger.js';
import { mlkem, type PrivateKey as MLKEMPrivateKey, type PublicKey as MLKEMPublicKey } from './mlkem.js';

// The X25519 half of a public key or an encapsulation is its last 32 bytes.
const mlkemPublicSize = 1184;
const mlkemEncSize = 1088;

const label = utf8('\\.//^\\');

/** Expanded ML-KEM keys, by the array that holds the X-Wing key. */
const recipients = /* @__PURE__ */ new Recent<Bytes, Promise<MLKEMPublicKey>>(64);

/** Encapsulates to a public key, which must not be modified afterwards. An invalid one is `malformed`. */
export async function encapsulate(to: Bytes): Promise<{ secret: Bytes; enc: Bytes }> {
  const toX25519 = to.subarray(mlkemPublicSize);
  const ephemeral = await newExchanger();
  try {
    const key = await recipients.get(to, async () => (await mlkem()).importPublic(to.subarray(0, mlkemPublicSize)));
    const shared = await ephemeral.exchange(toX25519);
    const { secret, enc } = await key.encapsulate();
    return { secret: combine(secret, shared, ephemeral.public, toX25519), enc: concat(enc, ephemeral.public) };
  } catch {
    throw malformed('not an X-Wing key');
  }
}

/** An expanded private key. */
export class PrivateKey {
  readonly public: Bytes;
  readonly #mlkem: MLKEMPrivateKey;
  readonly #x25519: Exchanger;

  private constructor(postQuantum: MLKEMPrivateKey, x25519: Exchanger) {
    this.public = concat(postQuantum.public, x25519.public);
    this.#mlkem = postQuantum;
    this.#x25519 = x25519;
  }

  /** Expands a 32-byte seed. */
  static async fromSeed(seed: Bytes): Promise<PrivateKey> {
    const expanded = own(shake256(seed, { dkLen: 96 }));
    try {
      return new PrivateKey(await (await mlkem()).importSeed(expanded.subarray(0, 64)), await newExchanger(expanded.subarray(64)));
    } finally {
      expanded.fill(0);
    }
  }

  /** Returns the secret that was encapsulated to this key. An invalid encapsulation is `unopened`. */
  async decapsulate(enc: Bytes): Promise<Bytes> {
    const ephemeral = enc.subarray(mlkemEncSize);
    try {
      const shared = await this.#x25519.exchange(ephemeral);
      return combine(await this.#mlkem.decapsulate(enc.subarray(0, mlkemEncSize)), shared, ephemeral, this.#x25519.public);
    } catch {
      throw new SottoError('unopened', 'the message was encrypted for another key');
    }
  }

  /** Overwrites what scripts can reach of the key. The platform frees the rest once the key is dropped. */
  erase(): void {
    this.#mlkem.erase();
  }
}

/** Returns the shared secret, and erases those of the two halves. */
function combine(mlkemSecret: Bytes, x25519Secret: Bytes, ephemeral: Bytes, recipient: Bytes): Bytes {
  const secret = sha3_256.create().update(mlkemSecret).update(x25519Secret).update(ephemeral).update(recipient).update(label).digest();
  mlkemSecret.fill(0);
  x25519Secret.fill(0);
  return own(secret);
}
