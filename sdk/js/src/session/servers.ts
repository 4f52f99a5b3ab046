// The relays that a client knows, and the one that it uses.

import { checkedKeyBytes, type Key } from '../crypto/identity.js';
import { malformed, SottoError } from '../errors.js';
import { isLoopback, readKey, readURL } from '../util/input.js';
import type { Storage } from '../store/storage.js';
import { exclusively } from './tabs.js';
import { addressOf, rememberKey, spellingOf } from './trust.js';
import type { ServerInfo } from '../wire/nodeinfo.js';

/** How long a change waits for another tab, in ms. Every login makes one, and messages wait behind it. */
const lockPatience = 5000;

/** A relay. */
export interface Server {
  url: string;
  /** The pinned key. For a discovered relay it is only another relay's claim, and is not enforced. */
  key?: Key;
  /**
   * Whether it was announced by a relay rather than configured or added. A discovered relay is
   * never selected automatically.
   */
  discovered: boolean;
}

const most = 200; // that are discovered

export class Servers {
  private all: Server[];
  private current: Server;
  private readonly fixed: number; // the first so many come from the options, and are not stored
  private loaded: Promise<void> | undefined;

  constructor(configured: { url: string; key?: Key }[], private readonly storage: Storage, private readonly onChange: () => void) {
    this.all = configured.map(({ url, key }) => ({ url: readURL(url), ...(key && { key: readKey(key) }), discovered: false }));
    if (this.all.length === 0) throw malformed('the option url must name at least one relay');
    this.current = this.all[0]!;
    this.fixed = this.all.length;
  }

  /** Reads what was added, discovered and selected before, once. */
  load(): Promise<void> {
    return (this.loaded ??= this.read().then((selected) => {
      this.current = this.find(selected ?? '') ?? this.current;
    }));
  }

  /** Reads the stored list, and returns the URL that is selected there. */
  private async read(): Promise<string | undefined> {
    const kept = (await this.storage.get('servers')) as { others: Server[]; selected: string } | undefined;
    if (kept === undefined) return undefined;
    this.all = this.all.slice(0, this.fixed);
    for (const s of [...kept.others, this.current]) {
      // A stored list may have two spellings of one relay, of which only one has a pinned key.
      if (isWebSocketURL(s.url) && !this.all.some((other) => spellingOf(other.url) === spellingOf(s.url))) this.all.push(s);
    }
    this.current = this.find(this.current.url)!;
    return kept.selected;
  }

  list(): Server[] {
    return this.all.map((s) => ({ ...s }));
  }

  get selected(): Server {
    return { ...this.current };
  }

  /** Selects a relay that is in the list, by its URL. */
  async select(url: string): Promise<void> {
    await this.change(() => {
      const s = this.find(url);
      if (s === undefined) throw notListed();
      this.current = s;
    });
  }

  /** Makes a key the one that a listed relay must have, unless it is known to have another. */
  async expect(url: string, key: Key): Promise<void> {
    await this.load();
    const server = this.find(url);
    if (server === undefined) throw notListed();
    if (server.discovered || server.key === undefined) return rememberKey(this.storage, server.url, key);
    if (server.key !== key) throw new SottoError('key-mismatch', `the relay's pinned key is ${server.key}, not ${key}`);
  }

  /** Adds a relay, or replaces an entry that `remove` could remove. */
  async add(url: string, key?: Key): Promise<void> {
    url = readURL(url);
    if (key !== undefined) checkedKeyBytes((key = readKey(key)));
    await this.change(() => {
      this.all = [...this.without(url), { url, ...(key && { key }), discovered: false }];
    });
  }

  /** Removes a relay that is neither selected nor from the options. */
  async remove(url: string): Promise<void> {
    await this.change(() => {
      this.all = this.without(url);
    });
  }

  private without(url: string): Server[] {
    const s = this.find(url);
    if (s !== undefined && (s === this.current || this.all.indexOf(s) < this.fixed)) {
      throw new SottoError('denied', 'cannot change a selected or configured relay; select another one, or change the option url');
    }
    return this.all.filter((other) => other !== s);
  }

  /** Whether a URL has the scheme, host and port of a relay from the options. */
  hasFixedOrigin(url: string): boolean {
    return this.all.slice(0, this.fixed).some((s) => new URL(s.url).origin === new URL(url).origin);
  }

  /** Whether a URL is that of a relay from the options. Another path may lead to another operator's relay. */
  isFixed(url: string): boolean {
    return this.all.slice(0, this.fixed).some((s) => addressOf(s.url) === addressOf(url));
  }

  /** Returns the configured relay at an address, if it is one. */
  configured(address: string): Server | undefined {
    const s = this.find(address);
    return s?.discovered === false ? s : undefined;
  }

  /** Adds what a relay told of. What is no WebSocket URL is passed over. */
  async discover(found: ServerInfo[]): Promise<void> {
    if (found.some((s) => this.find(s.address) === undefined)) await this.change(() => this.append(found));
  }

  private append(found: ServerInfo[]): void {
    for (const { address, key } of found) {
      if (this.find(address) !== undefined || this.all.filter((s) => s.discovered).length >= most) continue;
      try {
        if (isWebSocketURL(address)) this.all.push({ url: readURL(address), ...(key && { key }), discovered: true });
      } catch {
        continue; // invalid
      }
    }
  }

  private find(url: string): Server | undefined {
    return this.all.find((s) => s.url === url) ?? this.all.find((s) => addressOf(s.url) === safeAddressOf(url));
  }

  /** Applies an edit to the stored list, which another tab may have changed. */
  private async change(edit: () => void): Promise<void> {
    await this.load();
    await exclusively('servers', async () => {
      const before = JSON.stringify([this.all, this.current]);
      const stored = await this.read();
      const { current } = this;
      const all = [...this.all];
      edit();
      const selected = this.current === current ? stored ?? current.url : this.current.url;
      await this.storage.set('servers', { others: this.all.slice(this.fixed), selected }).catch((err: unknown) => {
        this.all = all;
        this.current = current;
        throw err;
      });
      if (JSON.stringify([this.all, this.current]) !== before) this.onChange();
    }, lockPatience);
  }
}

function notListed(): SottoError {
  return malformed('the relay is not in the list of servers; call addServer first');
}

function isWebSocketURL(url: string): boolean {
  return /^\s*wss?:/i.test(url) && URL.canParse(url);
}

function safeAddressOf(url: string): string | undefined {
  try {
    return addressOf(readURL(url));
  } catch {
    return undefined;
  }
}

/** Says whether a connection to url is encrypted, or stays on this machine. */
export function isPrivate(url: string): boolean {
  const { protocol, hostname } = new URL(url);
  return protocol === 'wss:' || isLoopback(hostname);
}
