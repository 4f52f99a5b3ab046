// What a client presents to a private relay, or to a proxy in front of it: a token and extra headers.

import { check, type Rule } from '../util/check.js';
import { HeadersUnsupported, SottoError } from '../errors.js';
import { readToken } from '../util/note.js';
import type { WebSocketClass, WebSocketLike } from './session.js';

/** An access token, or a function that returns the one for a relay's URL, or undefined if that relay gets none. */
export type Token = string | ((url: string) => string | undefined | Promise<string | undefined>);

/** Extra HTTP headers: an object of names and values, a Headers, or a list of pairs. */
export type ExtraHeaders = Record<string, string> | Iterable<readonly [string, string]>;

export const tokenRule = 'a token goes only to the relays in the option url; add this relay there, or set the option shareToken';

const aToken: Rule = { wanted: 'a string, or a function that returns one', test: (value) => !value || typeof value === 'string' || typeof value === 'function' };

const someHeaders: Rule = {
  wanted: "an object such as { 'X-Name': 'value' }, with valid names and values of printable ASCII",
  test: (value) => typeof value === 'object' && !(value instanceof Promise) && entriesOf(value as ExtraHeaders).every(isHeader),
};

function entriesOf(headers: ExtraHeaders): (readonly [string, string])[] {
  return Symbol.iterator in headers ? [...headers] : Object.entries(headers);
}

function isHeader(entry: unknown): boolean {
  if (!Array.isArray(entry)) return false;
  const [name, value] = entry as unknown[];
  return /^[\w!#$%&'*+.^`|~-]+$/.test(String(name)) && typeof value === 'string' && /^[\t -~]*$/.test(value.trim());
}

/** The fields are private at run time too, so that inspecting a client shows neither. */
export class Credentials {
  readonly #token: Token | undefined;
  readonly #headers = new Map<string, string>(); // by lower-case name

  constructor(private readonly WebSocket: WebSocketClass, { token, headers }: { token?: Token; headers?: ExtraHeaders }) {
    check('the option token', token, aToken);
    if (typeof token === 'string') readToken(token); // fails now, and not at every attempt to connect
    this.#token = token || undefined;
    if (!headers) return;
    // An iterator can be read only once.
    const given = typeof headers === 'object' && Symbol.iterator in headers ? [...headers] : headers;
    check('the option headers', given, someHeaders);
    for (const [name, value] of entriesOf(given)) {
      const earlier = this.#headers.get(name.toLowerCase());
      this.#headers.set(name.toLowerCase(), earlier === undefined ? value.trim() : `${earlier}, ${value.trim()}`);
    }
    if (this.#headers.size > 0 && WebSocket === globalThis.WebSocket && !isServerRuntime()) throw new HeadersUnsupported();
  }

  get hasToken(): boolean {
    return this.#token !== undefined;
  }

  /** Returns the token for a relay, without what it was pasted with. */
  async token(url: string): Promise<string | undefined> {
    const token = typeof this.#token === 'function' ? await this.#token(url) : this.#token;
    return token ? readToken(token) : undefined;
  }

  /** Returns a class whose sockets present a token, if there is one, and the headers, unless they are left out. */
  socketClass(token: string | undefined, withHeaders = true): WebSocketClass {
    const open = (url: string) => openSocket(this.WebSocket, url, token, withHeaders ? Object.fromEntries(this.#headers) : {});
    return function (url: string) {
      return open(url);
    } as unknown as WebSocketClass;
  }
}

function openSocket(WebSocket: WebSocketClass, url: string, token: string | undefined, headers: Record<string, string>): WebSocketLike {
  const target = token === undefined ? url : withToken(url, token);
  if (Object.keys(headers).length > 0) return openWithHeaders(WebSocket, target, headers);
  try {
    return new WebSocket(target);
  } catch (err) {
    if (token === undefined) throw err;
    // The message may quote the URL.
    throw new SottoError('internal', `the WebSocket rejects the URL (${(err as Error).name}); a page on https needs wss://`);
  }
}

function withToken(url: string, token: string): string {
  const u = new URL(url);
  u.searchParams.set('access_token', token);
  return u.href;
}

/** Throws if the class rejects the headers, or does not look at them. */
function openWithHeaders(WebSocket: WebSocketClass, url: string, headers: Record<string, string>): WebSocketLike {
  let seen = false;
  const options = {
    get headers() {
      seen = true;
      return headers;
    },
  };
  try {
    const socket = new (WebSocket as new (url: string, options: object) => WebSocketLike)(url, options);
    if (seen) return socket;
    socket.addEventListener('error', () => undefined); // ws reports the close of a socket that is not open yet
    socket.close();
  } catch {
    // A standard WebSocket takes the second argument for an invalid subprotocol.
  }
  throw new HeadersUnsupported();
}

function isServerRuntime(): boolean {
  const { process, Deno } = globalThis as { process?: { versions?: { node?: string } }; Deno?: unknown };
  return process?.versions?.node !== undefined || Deno !== undefined;
}
