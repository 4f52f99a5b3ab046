// The senders whom the user has blocked. Each relay enforces its own list, but does not show it.

import { type Client, type Key, normalizeRelayURL, type Storage } from '../../../sdk/js/src/index.js';
import { serial } from '../util/serial.js';

export interface BlocksOptions {
  storage: Storage;
  client(): Client;
  /** Resolves when this device has the choices of the user's other devices. */
  choicesArrived(): Promise<void>;
  onChange(): void;
  /** The relay could not be told of a choice. The page tries again after the next login. */
  onError(err: unknown): void;
}

export class Blocks {
  /** Is told of the user's choices, with a name as in `names`. */
  onBlock = async (_name: string, _isBlocked: boolean): Promise<void> => {};

  /** Tells the selected relay of the choices that it lacks. It must be called after each login. */
  readonly resume = serial(async () => {
    const { storage, client, onError } = this.options;
    if (!client().connected) return;
    const marks = await storage.list(this.untoldPrefix).catch(() => []);
    for (const [mark, key] of marks) await this.tellRelay(mark, key as Key).catch(onError);
  });

  constructor(private readonly options: BlocksOptions) {}

  /** Returns the keys that are blocked at the selected relay. */
  async list(): Promise<Key[]> {
    const prefix = this.nameOf('');
    return (await this.names()).filter((name) => name.startsWith(prefix)).map((name) => name.slice(prefix.length));
  }

  /** Returns the blocks at all relays, each as the relay and the key. */
  async names(): Promise<string[]> {
    const { prefix } = this;
    return (await this.options.storage.list(prefix)).map(([name]) => name.slice(prefix.length));
  }

  /** The relay still delivers what it has accepted before a block, so the page checks too. */
  async has(key: Key): Promise<boolean> {
    return (await this.options.storage.get(this.prefix + this.nameOf(key))) !== undefined;
  }

  /** Resolves when the choice is stored. The relay is told as soon as there is a connection, also after a reload. */
  block(key: Key): Promise<void> {
    return this.choose(key, true);
  }

  unblock(key: Key): Promise<void> {
    return this.choose(key, false);
  }

  /** Empties the list, after the relay has erased its own. */
  async clear(): Promise<void> {
    for (const name of (await this.list()).map((key) => this.nameOf(key))) {
      await this.onBlock(name, false);
      await this.store(name, false);
    }
  }

  async store(name: string, isBlocked: boolean): Promise<void> {
    if (isBlocked) await this.options.storage.set(this.prefix + name, { version: 1 });
    else await this.options.storage.delete(this.prefix + name);
    this.options.onChange();
  }

  private async choose(key: Key, isBlocked: boolean): Promise<void> {
    const name = this.nameOf(key);
    // Each choice has its own mark, so that the answer to an earlier request does not remove the mark of a later choice.
    const mark = this.untoldPrefix + crypto.randomUUID();
    await this.onBlock(name, isBlocked);
    await Promise.all([this.store(name, isBlocked), this.options.storage.set(mark, key)]);
    this.resume();
  }

  private async tellRelay(mark: string, key: Key): Promise<void> {
    const { storage, client, choicesArrived } = this.options;
    await choicesArrived(); // another device may have chosen otherwise since
    const isBlocked = await this.has(key);
    if (!mark.startsWith(this.untoldPrefix)) return; // the user has selected another relay
    await (isBlocked ? client().block(key) : client().unblock(key));
    await storage.delete(mark);
  }

  private nameOf(key: Key): string {
    return `${encodeURIComponent(normalizeRelayURL(this.options.client().server.url))}/${key}`;
  }

  private get untoldPrefix(): string {
    return `demo/block-untold-v1/${this.options.client().key}/${this.nameOf('')}`;
  }

  private get prefix(): string {
    return `demo/blocked/${this.options.client().key}/`;
  }
}
