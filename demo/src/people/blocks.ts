// The senders whom the user has blocked. Each relay enforces its own list, but does not show it.

import { type Client, type Key, normalizeRelayURL, type Storage } from '../../../sdk/js/src/index.js';

export class Blocks {
  /** Is told of the user's choices, with a name as in `names`. */
  onBlock = async (_name: string, _isBlocked: boolean): Promise<void> => {};

  constructor(private readonly storage: Storage, private readonly client: () => Client, private readonly onChange: () => void) {}

  /** Returns the keys that are blocked at the selected relay. */
  async list(): Promise<Key[]> {
    const prefix = this.nameOf('');
    return (await this.names()).filter((name) => name.startsWith(prefix)).map((name) => name.slice(prefix.length));
  }

  /** Returns the blocks at all relays, each as the relay and the key. */
  async names(): Promise<string[]> {
    const { prefix } = this;
    return (await this.storage.list(prefix)).map(([name]) => name.slice(prefix.length));
  }

  /** The relay still delivers what it has accepted before a block, so the page checks too. */
  async has(key: Key): Promise<boolean> {
    return (await this.storage.get(this.prefix + this.nameOf(key))) !== undefined;
  }

  async block(key: Key): Promise<void> {
    await this.client().block(key);
    await this.choose(key, true);
  }

  async unblock(key: Key): Promise<void> {
    await this.client().unblock(key);
    await this.choose(key, false);
  }

  /** Empties the list, after the relay has erased its own. */
  async clear(): Promise<void> {
    for (const key of await this.list()) await this.choose(key, false);
  }

  async store(name: string, isBlocked: boolean): Promise<void> {
    if (isBlocked) await this.storage.set(this.prefix + name, { version: 1 });
    else await this.storage.delete(this.prefix + name);
    this.onChange();
  }

  private async choose(key: Key, isBlocked: boolean): Promise<void> {
    await this.onBlock(this.nameOf(key), isBlocked);
    await this.store(this.nameOf(key), isBlocked);
  }

  private nameOf(key: Key): string {
    return `${encodeURIComponent(normalizeRelayURL(this.client().server.url))}/${key}`;
  }

  private get prefix(): string {
    return `demo/blocked/${this.client().key}/`;
  }
}
