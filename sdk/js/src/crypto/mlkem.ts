// ML-KEM-768 (FIPS 203), from the platform where it has that, and otherwise in JavaScript.

import { type KEMPrepared, ml_kem768 } from '@noble/post-quantum/ml-kem.js';
import { builtinModule } from '../util/builtin.js';
import { type Bytes, concat, equal, fromHex, own } from '../util/bytes.js';

export interface PublicKey {
  encapsulate(): Promise<{ secret: Bytes; enc: Bytes }>;
}

export interface PrivateKey {
  public: Bytes;
  decapsulate(enc: Bytes): Promise<Bytes>;
  /** Overwrites what scripts can reach of the key. */
  erase(): void;
}

export interface MLKEM {
  /** Rejects unless the bytes are a valid encapsulation key. */
  importPublic(encoded: Bytes): Promise<PublicKey>;
  /** Expands a 64-byte seed. */
  importSeed(seed: Bytes): Promise<PrivateKey>;
}

export const inJavaScript: MLKEM = {
  async importPublic(encoded) {
    const prepared = ml_kem768.prepare(encoded);
    return {
      async encapsulate() {
        const { sharedSecret, cipherText } = prepared.encapsulate();
        return { secret: own(sharedSecret), enc: own(cipherText) };
      },
    };
  },

  async importSeed(seed) {
    const { publicKey, secretKey } = ml_kem768.keygen(seed);
    let prepared: KEMPrepared | undefined;
    return {
      public: own(publicKey),
      decapsulate: async (enc) => own((prepared ??= ml_kem768.prepare(publicKey)).decapsulate(enc, secretKey)),
      erase: () => void secretKey.fill(0),
    };
  },
};

/** The additions of "Modern Algorithms in the Web Cryptography API" that are used here. */
interface ModernSubtle {
  importKey(format: 'raw-public' | 'raw-seed', key: Bytes, algorithm: string, extractable: boolean, usages: string[]): Promise<CryptoKey>;
  exportKey(format: 'raw-public', key: CryptoKey): Promise<ArrayBuffer>;
  getPublicKey(key: CryptoKey, usages: string[]): Promise<CryptoKey>;
  encapsulateBits(algorithm: string, key: CryptoKey): Promise<{ sharedKey: ArrayBuffer; ciphertext: ArrayBuffer }>;
  decapsulateBits(algorithm: string, key: CryptoKey, ciphertext: Bytes): Promise<ArrayBuffer>;
}

const algorithm = 'ML-KEM-768';
const subtle = (): ModernSubtle => crypto.subtle as unknown as ModernSubtle;

export const inWebCrypto: MLKEM = {
  async importPublic(encoded) {
    const key = await subtle().importKey('raw-public', encoded, algorithm, false, ['encapsulateBits']);
    return {
      async encapsulate() {
        const { sharedKey, ciphertext } = await subtle().encapsulateBits(algorithm, key);
        return { secret: new Uint8Array(sharedKey), enc: new Uint8Array(ciphertext) };
      },
    };
  },

  async importSeed(seed) {
    const key = await subtle().importKey('raw-seed', seed, algorithm, false, ['decapsulateBits']);
    return {
      public: new Uint8Array(await subtle().exportKey('raw-public', await subtle().getPublicKey(key, []))),
      decapsulate: async (enc) => new Uint8Array(await subtle().decapsulateBits(algorithm, key, enc)),
      erase: () => undefined,
    };
  },
};

interface NodeKey {
  export(options: { format: 'der'; type: 'spki' }): Uint8Array;
}

interface NodeCrypto {
  createPrivateKey(source: object): NodeKey;
  createPublicKey(source: object): NodeKey;
  encapsulate(key: NodeKey): { sharedKey: Bytes; ciphertext: Bytes };
  decapsulate(key: NodeKey, ciphertext: Bytes): Bytes;
}

const node = (): NodeCrypto => builtinModule<NodeCrypto>('node:crypto')!;

// What precedes an encapsulation key in SubjectPublicKeyInfo, and a seed in PKCS #8.
const spkiHead = fromHex('308204b2300b0609608648016503040402038204a100', 22)!;
const pkcs8Head = fromHex('3054020100300b060960864801650304040204428040', 22)!;

export const inNode: MLKEM = {
  async importPublic(encoded) {
    const key = node().createPublicKey({ key: concat(spkiHead, encoded), format: 'der', type: 'spki' });
    return {
      async encapsulate() {
        const { sharedKey, ciphertext } = node().encapsulate(key);
        return { secret: own(sharedKey), enc: own(ciphertext) };
      },
    };
  },

  async importSeed(seed) {
    const encoded = concat(pkcs8Head, seed);
    const key = node().createPrivateKey({ key: encoded, format: 'der', type: 'pkcs8' });
    encoded.fill(0);
    return {
      public: new Uint8Array(node().createPublicKey(key).export({ format: 'der', type: 'spki' }).subarray(spkiHead.length)),
      decapsulate: async (enc) => own(node().decapsulate(key, enc)),
      erase: () => undefined,
    };
  },
};

let chosen: Promise<MLKEM> | undefined;

/** Returns the first implementation that works on this platform. */
export function mlkem(): Promise<MLKEM> {
  return (chosen ??= choose());
}

async function choose(): Promise<MLKEM> {
  // Node's WebCrypto would print warnings that its ML-KEM is experimental.
  for (const candidate of [inNode, inWebCrypto]) {
    try {
      const key = await candidate.importSeed(new Uint8Array(64));
      const { secret, enc } = await (await candidate.importPublic(key.public)).encapsulate();
      if (equal(await key.decapsulate(enc), secret)) return candidate;
    } catch {
      // The platform lacks it.
    }
  }
  return inJavaScript;
}
