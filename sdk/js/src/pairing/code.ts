// Codes, such as 4821-harbor-corn@relay.example.org, as they are made, written and read.

import { type Bytes, hex, random, utf8, view } from '../util/bytes.js';
import { aString, check } from '../util/check.js';
import { words } from '../crypto/words.js';
import { malformed } from '../errors.js';
import { isLoopback, readURL, unwrap } from '../util/input.js';

const shortNumbers = { min: 1000, max: 9999 };
const passNumbers = { min: 100_000_000, max: 999_999_999 }; // too many to try out
const minPrefix = 4; // the letters that identify a word

/** What the inviter tells the joiner. Its words are secret until it has been redeemed, and only `toString` shows them. */
export class Code {
  /**
   * The URL of the relay at which the inviter waits, if the code names one. The inviter has chosen it, so
   * send it no token. A Go program may name a tcp:// or tls:// URL, which this package cannot use.
   */
  readonly relay: string | undefined;
  /** @internal */
  readonly number: number;
  readonly #words: string;

  /** @internal */
  constructor(number: number, chosen: string[], relay: string | undefined) {
    this.number = number;
    this.#words = chosen.join('-');
    this.relay = relay === undefined ? undefined : readRelay(relay);
  }

  /**
   * An access token with which a new device can call `receiveIdentity` at a private relay that admits guests, if the code has
   * one. It allows nothing else, and reveals only the code's number.
   */
  get pass(): string | undefined {
    return this.number >= passNumbers.min ? `sotto-pass.device.${this.number}` : undefined;
  }

  /** @internal */
  password(): Bytes {
    return utf8(this.#words);
  }

  /** Returns the code in a form that no shell interprets. */
  toString(): string {
    return `${this.number}-${this.#words}${this.relay === undefined ? '' : `@${writeRelay(this.relay)}`}`;
  }

  /** @internal Keeps Vue from wrapping it in a proxy; see Emitter. */
  get [Symbol.toStringTag](): string {
    return 'Code';
  }
}

/** @internal */
export function newCode(relay: string | undefined, hasPass = false): Code {
  const { min, max } = hasPass ? passNumbers : shortNumbers;
  const [bits, list] = [view(random(12)), words.split(' ')];
  const chosen = [8, 10].map((at) => list[bits.getUint16(at) % list.length]!);
  return new Code(min + Number(bits.getBigUint64(0) % BigInt(max - min + 1)), chosen, relay);
}

/**
 * Reads a code as a person may type it: in any case, with spaces for dashes, and with only the first four
 * letters of a word. It throws `malformed`, and suggests the nearest word for one that is not on the list.
 */
export function parseCode(text: string): Code {
  check('the code', text, aString);
  const [, short = '', relay] = /^([^@]*)(?:@(.*))?$/s.exec(unwrap(text.trim().replace(/[.,]+$/, '')))!; // it may end a sentence
  const [number = '', ...typed] = short.toLowerCase().split(/[\s\p{Dash}]+/u).filter(Boolean);
  if (!/^\d{1,9}$/.test(number) || typed.length !== 2 || typed.some((word) => word.length > 32)) {
    throw malformed('invalid code; expected a number and two words, such as 4821-harbor-corn');
  }
  return new Code(Number(number), typed.map(readWord), relay);
}

function readWord(typed: string): string {
  const list = words.split(' ');
  const word = list.find((w) => w === typed || (typed.length >= minPrefix && w.startsWith(typed)));
  if (word !== undefined) return word;
  const distances = list.map((w) => editDistance(typed, w));
  throw malformed(`codes do not contain the word ${JSON.stringify(typed)}; did you mean "${list[distances.indexOf(Math.min(...distances))]}"?`);
}

/** Counts the letters that must be inserted, deleted, replaced or swapped with their neighbour. */
function editDistance(a: string, b: string): number {
  const rows = [Array.from({ length: b.length + 1 }, (_, j) => j)];
  for (let i = 1; i <= a.length; i++) {
    const [row, above] = [[i], rows[i - 1]!];
    for (let j = 1; j <= b.length; j++) {
      const swapped = i > 1 && j > 1 && a[i - 1] === b[j - 2] && a[i - 2] === b[j - 1] ? rows[i - 2]![j - 2]! + 1 : Infinity;
      row.push(Math.min(above[j]! + 1, row[j - 1]! + 1, above[j - 1]! + (a[i - 1] === b[j - 1] ? 0 : 1), swapped));
    }
    rows.push(row);
  }
  return rows[a.length]![b.length]!;
}

/** Like readURL, but a host name without scheme or port means wss, and the query, which may hold a token, is dropped. */
function readRelay(text: string): string {
  const typed = unwrap(text).replace(/%5B/gi, '[').replace(/%5D/gi, ']').split('?')[0]!;
  const [, stream, rest = ''] = /^(?:(tcp|tls):\/\/)?(.*)$/is.exec(typed)!;
  const needsScheme = stream !== undefined || (!typed.includes(':') && !isLoopback(typed.split('/')[0]!));
  const url = readURL(needsScheme ? `wss://${rest}` : typed);
  if (!/^wss?:\/\/[^@/]+(\/|$)/.test(url)) throw malformed('the relay in a code needs a host, and must not have a user name');
  return stream === undefined ? url : url.replace('wss', stream.toLowerCase());
}

function writeRelay(url: string): string {
  const bare = url.slice(url.indexOf('://') + 3);
  return (isSpellingOf(url, bare) ? bare : url).replace(/[^A-Za-z0-9._:/%-]/gu, (c) => hex(utf8(c)).toUpperCase().replace(/../g, '%$&'));
}

function isSpellingOf(url: string, text: string): boolean {
  try {
    return readRelay(text) === url;
  } catch {
    return false;
  }
}
