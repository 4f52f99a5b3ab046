// The access tokens for private relays. Each is kept for the relay that it was entered for.

import { normalizeRelayURL, type Storage } from '../../sdk/js/src/index.js';

export class Tokens {
  constructor(private readonly storage: Storage) {}

  async get(url: string): Promise<string | undefined> {
    const token = await this.storage.get(nameOf(url));
    return typeof token === 'string' ? token : undefined;
  }

  set(url: string, token: string): Promise<void> {
    return this.storage.set(nameOf(url), token);
  }
}

function nameOf(url: string): string {
  return `demo/token-v1/${normalizeRelayURL(url)}`;
}
