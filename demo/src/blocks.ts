// The senders whom the user has blocked. Each relay enforces its own list, but does not show it.

import { type Client, type Key, normalizeRelayURL, type Storage } from '../../sdk/js/src/index.js';

export class Blocks {
  constructor(private readonly storage: Storage, private readonly client: () => Client, private readonly onChange: () => void) {}

  /** Returns the keys that are blocked at the selected relay. */
  async list(): Promise<Key[]> {
    const { prefix } = this;
    return (await this.storage.list(prefix)).map(([name]) => name.slice(prefix.length));
  }

  async block(key: Key): Promise<void> {
    await this.client().block(key);
    await this.storage.set(this.prefix + key, { version: 1 });
    this.onChange();
  }

  async unblock(key: Key): Promise<void> {
    await this.client().unblock(key);
    await this.storage.delete(this.prefix + key);
    this.onChange();
  }

  /** Empties the list, after the relay has erased its own. */
  async clear(): Promise<void> {
    for (const [name] of await this.storage.list(this.prefix)) await this.storage.delete(name);
    this.onChange();
  }

  private get prefix(): string {
    const { key, server } = this.client();
    return `demo/blocked/${key}/${encodeURIComponent(normalizeRelayURL(server.url))}/`;
  }
}
