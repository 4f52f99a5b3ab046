// The relays that a client knows, and the one that it uses.

import { checkedKeyBytes, type Key } from './crypto/identity.js';
import { malformed, SottoError } from './errors.js';
import type { Storage } from './storage.js';
import { addressOf } from './trust.js';
import type { ServerInfo } from './wire/nodeinfo.js';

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
    this.all = configured.map(({ url, key }) => ({ url: checkedURL(url), ...(key && { key }), discovered: false }));
    if (this.all.length === 0) throw malformed('no relay to connect to');
    this.current = this.all[0]!;
    this.fixed = this.all.length;
  }

  /** Reads what was added, discovered and selected before, once. */
  load(): Promise<void> {
    return (this.loaded ??= this.read());
  }

  private async read(): Promise<void> {
    const kept = (await this.storage.get('servers')) as { others: Server[]; selected: string } | undefined;
    try {
      for (const s of kept?.others ?? []) if (this.find(checkedURL(s.url)) === undefined) this.all.push(s);
    } catch {
      // It is damaged. What was configured serves.
    }
    this.current = (kept && this.find(kept.selected)) ?? this.current;
  }

  list(): Server[] {
    return this.all.map((s) => ({ ...s }));
  }

  get selected(): Server {
    return { ...this.current };
  }

  /** Selects a relay that is in the list, by its URL. */
  async select(url: string): Promise<void> {
    await this.load();
    const s = this.find(url);
    if (s === undefined) throw malformed('not in the list of servers');
    if (s === this.current) return;
    this.current = s;
    await this.changed();
  }

  /** Adds a relay, or replaces an entry that `remove` could remove. */
  async add(url: string, key?: Key): Promise<void> {
    if (key !== undefined) checkedKeyBytes(key);
    await this.load();
    this.all = [...this.without(checkedURL(url)), { url, ...(key && { key }), discovered: false }];
    await this.changed();
  }

  /** Removes a relay that is neither selected nor from the options. */
  async remove(url: string): Promise<void> {
    await this.load();
    this.all = this.without(url);
    await this.changed();
  }

  private without(url: string): Server[] {
    const s = this.find(url);
    if (s !== undefined && (s === this.current || this.all.indexOf(s) < this.fixed)) {
      throw new SottoError('denied', 'the relay is selected, or configured in the options');
    }
    return this.all.filter((other) => other !== s);
  }

  /** Returns the configured relay at an address, if it is one. */
  configured(address: string): Server | undefined {
    const s = this.find(address);
    return s?.discovered === false ? s : undefined;
  }

  /** Adds what a relay told of. What is no WebSocket URL is passed over. */
  async discover(found: ServerInfo[]): Promise<void> {
    let news = false;
    for (const { address, key } of found) {
      if (this.find(address) !== undefined || this.all.filter((s) => s.discovered).length >= most) continue;
      try {
        this.all.push({ url: checkedURL(address), ...(key && { key }), discovered: true });
        news = true;
      } catch {
        continue; // of another medium
      }
    }
    if (news) await this.changed();
  }

  private find(url: string): Server | undefined {
    return this.all.find((s) => s.url === url || addressOf(s.url) === safeAddressOf(url));
  }

  private async changed(): Promise<void> {
    await this.storage.set('servers', {
      others: this.all.slice(this.fixed),
      selected: this.current.url,
    });
    this.onChange();
  }
}

/** Returns url, or throws if it is not a WebSocket URL. */
export function checkedURL(url: string): string {
  const { protocol } = parse(url);
  if (protocol !== 'ws:' && protocol !== 'wss:') throw malformed('a relay has a ws:// or wss:// URL');
  return url;
}

function parse(url: string): URL {
  try {
    return new URL(url);
  } catch {
    throw malformed('not a URL');
  }
}

function safeAddressOf(url: string): string | undefined {
  try {
    return addressOf(url);
  } catch {
    return undefined;
  }
}

/** Says whether a connection to url is encrypted, or stays on this machine. */
export function isPrivate(url: string): boolean {
  const { protocol, hostname } = new URL(url);
  return protocol === 'wss:' || hostname === 'localhost' || hostname === '[::1]' || /^127(\.\d+){3}$/.test(hostname);
}
