// The implementation of '#aes' for Node.js. util/aes.ts documents it.

import { createCipheriv, createDecipheriv, createSecretKey } from 'node:crypto';
import { setImmediate } from 'node:timers/promises';
import type { AESKey } from '../util/aes.js';

const tagSize = 16;

/**
 * Returns a plain array that shares its buffer with nothing else. It avoids a copy where it can, because copying each chunk of a
 * file would create much garbage.
 */
function plain(b: Uint8Array): Uint8Array<ArrayBuffer> {
  return b.length === b.buffer.byteLength ? new Uint8Array(b.buffer as ArrayBuffer) : new Uint8Array(b);
}

export async function importAES(raw: Uint8Array<ArrayBuffer>): Promise<AESKey> {
  const key = createSecretKey(raw);
  return {
    async encrypt(nonce, plaintext, aad) {
      const cipher = createCipheriv('aes-256-gcm', key, nonce);
      if (aad !== undefined) cipher.setAAD(aad);
      const ciphertext = cipher.update(plaintext);
      cipher.final(); // GCM holds back no bytes
      return [plain(ciphertext), plain(cipher.getAuthTag())];
    },
    async decrypt(nonce, ciphertext, aad) {
      const cipher = createDecipheriv('aes-256-gcm', key, nonce, { authTagLength: tagSize });
      if (aad !== undefined) cipher.setAAD(aad);
      cipher.setAuthTag(ciphertext.subarray(-tagSize));
      const plaintext = cipher.update(ciphertext.subarray(0, -tagSize));
      cipher.final(); // throws unless the tag is right
      return plain(plaintext);
    },
  };
}

export function yieldAfterEncrypting(): Promise<void> {
  return setImmediate();
}
