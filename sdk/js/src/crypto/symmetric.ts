import { decrypt, encrypt, hmac } from '#primitives';

/** HMAC-SHA256 and AES-256-GCM under raw keys. In Node.js, importing a key into WebCrypto costs far more than using it. */
export const symmetric = { hmac, encrypt, decrypt };
