// The relays that the page's Content-Security-Policy lets it use.

import { type Key, normalizeRelayURL, parseRelayURL } from '../../sdk/js/src/index.js';
import { PlainError } from './util/problems.js';

export interface RelayAddress {
  url: string;
  key: Key;
}

/** Returns the URL of the relay that serves a file of the demo. It is right behind a proxy with a path too. */
export function relayBeside(file: string): string {
  const url = new URL('../brep', file);
  url.protocol = url.protocol === 'https:' ? 'wss:' : 'ws:';
  return url.href;
}

export function sameRelay(a: string, b: string): boolean {
  return normalizeRelayURL(a) === normalizeRelayURL(b);
}

/** Like sameRelay, but also ignores a final /brep, and which name the loopback host has. It must not decide where a token goes. */
export function probablySameRelay(a: string, b: string): boolean {
  return withoutAliases(a) === withoutAliases(b);
}

function withoutAliases(address: string): string {
  const url = new URL(normalizeRelayURL(address));
  if (/^(\[::1\]|127(\.\d+){3})$/.test(url.hostname)) url.hostname = 'localhost';
  url.pathname = url.pathname.replace(/\/brep$/, '');
  return url.href;
}

/** Returns the relay that served the page, followed by those that its operator has named. */
export async function loadRelayURLs(home: string): Promise<string[]> {
  // A copy of the page on a plain web server has no such list.
  const others = await fetch('relays.json').then((r) => r.json() as Promise<string[]>).catch(() => []);
  const all = [home, ...others.filter((url) => URL.canParse(url))];
  return all.filter((url, i) => all.findIndex((other) => sameRelay(other, url)) === i);
}

export class AllowedRelays {
  private constructor(readonly home: string, readonly urls: string[]) {}

  static async load(home: string): Promise<AllowedRelays> {
    return new AllowedRelays(home, await loadRelayURLs(home));
  }

  /** Explains why the page cannot use a relay, or returns undefined if it can. */
  objection(url: string): PlainError | undefined {
    if (this.atOriginOf(url) !== undefined) return undefined;
    return new PlainError(`This page is not allowed to connect to ${new URL(url).origin}. Ask its operator.`,
      `The operator can allow it by running sotto serve with --demo-relay ${normalizeRelayURL(url)}.`);
  }

  /** Reads the address of a relay or of its demo page. It throws unless the relay is allowed. */
  read(text: string): string {
    const typed = text.replace(/#[^"'`>”’]*/, '').trim();
    const byHost = this.urls.find((url) => new URL(url).host === typed.toLowerCase().replace(/\/$/, ''));
    const url = byHost ?? parseRelayURL(typed).replace(/(?<!\/)\/demo(\/(index\.html)?)?$/, '/');
    const objection = this.objection(url);
    if (objection !== undefined) throw objection;
    const named = this.urls.find((other) => sameRelay(other, url) || sameRelay(other, `${url}/brep`));
    return named ?? (new URL(url).pathname === '/' ? this.atOriginOf(url)! : url);
  }

  private atOriginOf(url: string): string | undefined {
    return this.urls.find((other) => new URL(other).origin === new URL(url).origin);
  }
}
