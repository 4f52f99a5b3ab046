import { importAES } from '#aes';
import { hmac } from '#primitives';
import { type Bytes, concat } from '../util/bytes.js';

/** HMAC-SHA256 and AES-256-GCM under keys that are used once. Keep an AES key that is used again as an `AESKey`. */
export const symmetric = {
  hmac,

  /** Returns the ciphertext, which ends with the tag. */
  async encrypt(key: Bytes, nonce: Bytes, plaintext: Bytes, aad?: Bytes): Promise<Bytes> {
    return concat(...(await (await importAES(key)).encrypt(nonce, plaintext, aad)));
  },

  /** Rejects unless the ciphertext is authentic. */
  async decrypt(key: Bytes, nonce: Bytes, ciphertext: Bytes, aad?: Bytes): Promise<Bytes> {
    return (await importAES(key)).decrypt(nonce, ciphertext, aad);
  },
};
