// The access tokens for private relays. Each is kept for the relay that it was entered for.

import { normalizeRelayURL, type Storage } from '../../sdk/js/src/index.js';

export class Tokens {
  constructor(private readonly storage: Storage) {}

  async get(url: string): Promise<string | undefined> {
    const token = await this.storage.get(nameOf(url));
    return typeof token === 'string' ? token : undefined;
  }

  async set(url: string, token: string): Promise<void> {
    if (isLikeRecoveryKey(token)) {
      throw new Error('that is a recovery key, which no relay may get; enter it under “Link this device”');
    }
    await this.storage.set(nameOf(url), token);
  }
}

function nameOf(url: string): string {
  return `demo/token-v1/${normalizeRelayURL(url)}`;
}

/** Reports whether a text has the prefix of a recovery key, or its nine groups of digits. */
export function isLikeRecoveryKey(text: string): boolean {
  return /s[o0]tt[o0]\W*rec[o0]very\W*v|\b([0-9a-foil]{8}\W+){8}[0-9a-foil]/i.test(text);
}
