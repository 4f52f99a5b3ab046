// The ids of letters that have an idempotency key.

import { type Bytes, concat, utf8 } from '../util/bytes.js';
import type { Identity } from './identity.js';

/** Derives ids with a secret of the identity, so that a relay cannot guess the keys from them. */
export class LetterIDs {
  #secret: Promise<CryptoKey> | undefined;

  constructor(private readonly identity: Identity) {}

  /** Returns the id without its markers. */
  async derive(recipient: Bytes, key: string): Promise<Bytes> {
    this.#secret ??= this.deriveSecret();
    const mac = await crypto.subtle.sign('HMAC', await this.#secret, concat(recipient, utf8(key)));
    return new Uint8Array(mac, 0, 16);
  }

  private async deriveSecret(): Promise<CryptoKey> {
    const how = { name: 'HKDF', hash: 'SHA-256', salt: new Uint8Array(0), info: utf8('sotto letter id v1\x00') };
    const secret = await crypto.subtle.deriveBits(how, this.identity.toKeys().seed, 256);
    return crypto.subtle.importKey('raw', secret, { name: 'HMAC', hash: 'SHA-256' }, false, ['sign']);
  }
}
