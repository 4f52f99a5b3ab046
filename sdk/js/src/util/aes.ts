// AES-256-GCM for every platform but Node.js, which gets node/aes.ts instead. Import it as '#aes'; see primitives.ts.

type Bytes = Uint8Array<ArrayBuffer>;

/** An AES-256-GCM key. Its methods read their arguments before they return, so the caller may reuse those buffers at once. */
export interface AESKey {
  /** Returns the ciphertext, which ends with the tag. It comes in parts, since callers copy it into a larger message anyway. */
  encrypt(nonce: Bytes, plaintext: Bytes, aad?: Bytes): Promise<Bytes[]>;
  /** Rejects unless the ciphertext is authentic. */
  decrypt(nonce: Bytes, ciphertext: Bytes, aad?: Bytes): Promise<Bytes>;
}

const none = /* @__PURE__ */ new Uint8Array(0);

/** Copies a key of 32 bytes to where scripts cannot read it. */
export async function importAES(raw: Bytes): Promise<AESKey> {
  const key = await crypto.subtle.importKey('raw', raw, 'AES-GCM', false, ['encrypt', 'decrypt']);
  return {
    async encrypt(iv, plaintext, additionalData = none) {
      return [new Uint8Array(await crypto.subtle.encrypt({ name: 'AES-GCM', iv, additionalData }, key, plaintext))];
    },
    async decrypt(iv, ciphertext, additionalData = none) {
      return new Uint8Array(await crypto.subtle.decrypt({ name: 'AES-GCM', iv, additionalData }, key, ciphertext));
    },
  };
}

/**
 * Lets other work run, on platforms where encrypting does not yield by itself. A caller needs this pause to batch the messages
 * that arrive meanwhile. WebCrypto always yields, so this version does nothing.
 */
export async function yieldAfterEncrypting(): Promise<void> {}
