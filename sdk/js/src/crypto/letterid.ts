// The ids of letters that have an idempotency key, and the tokens of letters.

import { type Bytes, concat, utf8 } from '../util/bytes.js';
import type { Identity } from './identity.js';
import { symmetric } from './symmetric.js';

/** Derives 16 bytes for a letter. It uses a secret of the identity, so that a relay can neither guess nor check the bytes. */
export class LetterMAC {
  #secret: Promise<Bytes> | undefined;

  /** The label chooses the secret. */
  constructor(private readonly identity: Identity, private readonly label: string) {}

  async derive(recipient: Bytes, data: Bytes): Promise<Bytes> {
    this.#secret ??= this.deriveSecret();
    return symmetric.hmac(await this.#secret, concat(recipient, data)).slice(0, 16);
  }

  private async deriveSecret(): Promise<Bytes> {
    const how = { name: 'HKDF', hash: 'SHA-256', salt: new Uint8Array(0), info: utf8(this.label) };
    return new Uint8Array(await crypto.subtle.deriveBits(how, this.identity.toKeys().seed, 256));
  }
}
