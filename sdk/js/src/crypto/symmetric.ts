// HMAC-SHA256 and AES-256-GCM under keys that are used once. Importing such a key into WebCrypto
// costs far more than using it, most of all in Node, whose own module needs no import.

import { hmac as hmacWith } from '@noble/hashes/hmac.js';
import { sha256 } from '@noble/hashes/sha2.js';
import { builtinModule } from '../util/builtin.js';
import { type Bytes, concat, own } from '../util/bytes.js';

export interface Symmetric {
  hmac(key: Bytes, data: Bytes): Bytes;
  /** Returns the ciphertext, which ends with the tag. */
  encrypt(key: Bytes, nonce: Bytes, plaintext: Bytes): Promise<Bytes>;
  /** Rejects unless the ciphertext is authentic. */
  decrypt(key: Bytes, nonce: Bytes, ciphertext: Bytes): Promise<Bytes>;
}

async function gcm(operation: 'encrypt' | 'decrypt', key: Bytes, iv: Bytes, text: Bytes): Promise<Bytes> {
  const imported = await crypto.subtle.importKey('raw', key, 'AES-GCM', false, [operation]);
  return new Uint8Array(await crypto.subtle[operation]({ name: 'AES-GCM', iv }, imported, text));
}

export const portable: Symmetric = {
  hmac: (key, data) => own(hmacWith(sha256, key, data)),
  encrypt: (key, nonce, plaintext) => gcm('encrypt', key, nonce, plaintext),
  decrypt: (key, nonce, ciphertext) => gcm('decrypt', key, nonce, ciphertext),
};

interface NodeCipher {
  update(data: Bytes): Uint8Array;
  final(): Uint8Array;
  getAuthTag(): Uint8Array;
  setAuthTag(tag: Bytes): void;
}

interface NodeCrypto {
  createHmac(hash: string, key: Bytes): { update(data: Bytes): { digest(): Bytes } };
  createCipheriv(cipher: string, key: Bytes, nonce: Bytes): NodeCipher;
  createDecipheriv(cipher: string, key: Bytes, nonce: Bytes, options: { authTagLength: number }): NodeCipher;
}

const tagSize = 16;

/** The results are plain arrays, because a Buffer's `slice` does not copy. */
function inNode(node: NodeCrypto): Symmetric {
  return {
    hmac: (key, data) => new Uint8Array(node.createHmac('sha256', key).update(data).digest()),
    async encrypt(key, nonce, plaintext) {
      const cipher = node.createCipheriv('aes-256-gcm', key, nonce);
      return concat(cipher.update(plaintext), cipher.final(), cipher.getAuthTag());
    },
    async decrypt(key, nonce, ciphertext) {
      const cipher = node.createDecipheriv('aes-256-gcm', key, nonce, { authTagLength: tagSize });
      cipher.setAuthTag(ciphertext.subarray(-tagSize));
      return concat(cipher.update(ciphertext.subarray(0, -tagSize)), cipher.final());
    },
  };
}

/** Uses Node's module where it has the cipher. Other runtimes have only parts of it. */
function choose(): Symmetric {
  try {
    const node = builtinModule<NodeCrypto>('node:crypto')!;
    node.createDecipheriv('aes-256-gcm', new Uint8Array(32), new Uint8Array(12), { authTagLength: tagSize });
    return inNode(node);
  } catch {
    return portable;
  }
}

/** The implementation to use on this platform. */
export const symmetric: Symmetric = choose();
