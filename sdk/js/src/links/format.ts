// The formats of invitation links and their letters (spec invitations.md).

import { sha256Sync } from '#primitives';
import { base64url, type Bytes, concat, fromHex, fromUTF8, hex, random, u32, utf8, view } from '../util/bytes.js';
import { aString, check } from '../util/check.js';
import type { Content } from '../crypto/content.js';
import { checkedKeyBytes, type Key, keyBytes } from '../crypto/identity.js';
import { malformed, SottoError } from '../errors.js';
import { linkContent } from '../groups/letters.js';
import { formatGroupName, parseGroupName } from '../groups/name.js';
import { hasReaders } from '../groups/readers.js';
import { findLink } from '../util/pasted.js';

/** An invitation to a group. Anybody can make one with any fields, so ask the user before joining. */
export interface Link {
  /** The text to give to newcomers. It has the secret, so inspecting or copying the object leaves it out. */
  readonly url: string;
  /** Identifies the link among those of its maker. It is not secret. */
  readonly id: string;
  /** The group's name for people, as the maker gives it. It is untrusted text. */
  readonly name: string;
  /** As in `group.name`. */
  readonly group: string;
  /** The relay's URL, which may be empty. */
  readonly relay: string;
  readonly relayKey: Key;
  /** The owner or an admin, whose client answers the requests. */
  readonly maker: Key;
  readonly expires: Date;
  /** Whether the maker decides on each request. */
  readonly approval: boolean;
  /** Whether only the group's owner and admins can write, so that the newcomer becomes a reader. */
  readonly readOnly: boolean;
}

export type Terms = Omit<Link, 'url' | 'id' | 'readOnly'> & { secret: Bytes };

/** The refusals, in the order of their numbers. */
export const refusals = ['used-up', 'expired', 'revoked', 'declined', 'full'] as const;

export type LinkLetter = { group: string } & (
  | { kind: 'request'; nonce: Bytes; secret: Bytes; name: string }
  | { kind: 'refusal'; nonce: Bytes; reason: (typeof refusals)[number] }
  | { kind: 'departure'; from: number; to: number });

export const isRelayURL = (url: string): boolean => url.length <= 255 && /^((wss?|tcp|tls):\/\/[!-~]+)?$/.test(url);

export const linkID = (secret: Bytes): string => hex(sha256Sync(concat(utf8('sotto invitation v1\x00'), secret)).subarray(0, 8));

const groupAt = (b: Bytes, at: number): string => formatGroupName({ owner: hex(b.subarray(at, at + 32)), id: hex(b.subarray(at + 32, at + 48)) });

export const demoPage = (relay: string): string =>
  (relay.startsWith('ws') ? `http${relay.slice(2).replace(/\/$/, '').replace(/\/brep$/, '')}/demo/` : '');

/** Returns a link without its checksum. Its name and relay must be valid. */
export function encodeTerms(t: Terms): Bytes {
  const { owner, id } = parseGroupName(t.group);
  return concat(
    Uint8Array.of(1), keyBytes(t.relayKey), keyBytes(owner), fromHex(id, 16)!, keyBytes(t.maker), t.secret, u32(t.expires.getTime() / 1000),
    Uint8Array.of(t.approval ? 1 : 0), ...[t.relay, t.name].map(utf8).flatMap((text) => [Uint8Array.of(text.length), text]),
  );
}

/** Returns the text of a link. */
export function encodeLink(t: Terms, page = demoPage(t.relay)): string {
  const b = encodeTerms(t);
  return (page && `${page}#join=`) + base64url(concat(b, sha256Sync(b).subarray(0, 4)));
}

const damaged = (): SottoError => malformed('the invitation link is incomplete or damaged; copy the whole link, or ask for a new one');

export function decodeLink(text: string): Terms {
  const found = findLink(text, 'invitation');
  if (found === 'none' && (text.trim() === '' || text.includes('/'))) {
    throw malformed('the invitation link lacks the part that begins with #join=; copy the whole link');
  }
  if (typeof found === 'string') throw damaged();
  return decodeTerms(found.subarray(0, -4));
}

/** Adds a new secret, with which the link ends in neither - nor _. Chat programs take those for punctuation. */
export function withSecret(fields: Omit<Terms, 'secret'>): Terms {
  for (;;) {
    const terms = { ...fields, secret: random(16) };
    if (!/[-_]$/.test(encodeLink(terms))) return terms;
  }
}

export function decodeTerms(b: Bytes): Terms {
  if (b[0] !== 1) {
    throw new SottoError('unsupported-version', 'the invitation link was made by a newer version; upgrade this client');
  }
  const nameAt = 135 + (b[134] ?? Infinity);
  if (b[nameAt] !== b.length - nameAt - 1) throw damaged();
  const [relay, name] = [fromUTF8(b.subarray(135, nameAt)), fromUTF8(b.subarray(nameAt + 1))];
  if (relay === undefined || !isRelayURL(relay) || name === undefined) throw damaged();
  const [relayKey, owner, maker] = [1, 33, 81].map((at) => hex(b.subarray(at, at + 32))) as [Key, Key, Key];
  try {
    for (const key of [owner, maker]) checkedKeyBytes(key);
  } catch {
    throw damaged();
  }
  return { name, group: groupAt(b, 33), relay, relayKey, maker, expires: new Date(view(b).getUint32(129) * 1000), approval: (b[133]! & 1) !== 0, secret: b.slice(113, 129) };
}

export function linkOf(terms: Terms, page?: string): Link {
  const { secret, ...fields } = terms;
  const link = { id: linkID(secret), ...fields, readOnly: hasReaders(terms.group) };
  return Object.defineProperty(link, 'url', { value: encodeLink(terms, page) }) as Link;
}

/**
 * Reads any URL with the fragment of a link, such as `location.href`, or that fragment's value alone. It also finds
 * one among other words, in quoted lines or inside the URL of a mail checker. It throws `malformed`,
 * or `unsupported-version` for a newer format.
 */
export function parseLink(text: string): Link {
  check('the link', text, aString);
  return linkOf(decodeLink(text));
}

export function encodeLinkLetter(l: Exclude<LinkLetter, { kind: 'departure' }>): Content {
  const group = parseGroupName(l.group);
  return l.kind === 'request' ? linkContent(1, group, l.nonce, l.secret, utf8(l.name)) : linkContent(2, group, l.nonce, Uint8Array.of(refusals.indexOf(l.reason) + 1));
}

export function decodeLinkLetter(b: Bytes): LinkLetter {
  const [group, rest] = [groupAt(b, 1), b.subarray(49)];
  const [nonce, name] = [rest.slice(0, 8), rest.length >= 24 && rest.length <= 24 + 255 ? fromUTF8(rest.subarray(24)) : undefined];
  if (b[0] === 1 && name !== undefined) return { kind: 'request', group, nonce, secret: rest.slice(8, 24), name };
  if (b[0] === 2 && rest.length === 9) return { kind: 'refusal', group, nonce, reason: refusals[rest[8]! - 1] ?? 'revoked' };
  if (b[0] === 3 && rest.length === 8) return { kind: 'departure', group, from: view(rest).getUint32(0), to: view(rest).getUint32(4) };
  throw malformed('invalid message about an invitation link');
}
