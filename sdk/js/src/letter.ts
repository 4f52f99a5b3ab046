// What clients tell one another: content on its way out, and letters that came in.

import { type Bytes, equal, fromUTF8, hex, isBytes, utf8 } from './util/bytes.js';
import { aString, check, copyBytes } from './util/check.js';
import { type Content, ContentType, isWellFormed } from './crypto/content.js';
import { decodeDeadline } from './crypto/deadline.js';
import { decrypt } from './crypto/encrypted.js';
import type { Identity, Key } from './crypto/identity.js';
import { openSealed, type OpenKey, type Suite } from './crypto/seal.js';
import { openSigned } from './crypto/signed.js';
import { malformed, SottoError } from './errors.js';
import { isSubstitute, markID } from './inbound/acks.js';
import { localName, wireName } from './transfer/filename.js';
import { type Frame, Type } from './wire/frame.js';
import { decodeSealed } from './wire/payload.js';

/** The content of an outgoing message: text, raw bytes, a JSON value or a small file. */
export type Body = string | Uint8Array | JSONBody | FileBody;

export interface JSONBody {
  json: unknown;
}

/** A file that fits in one message. Use `Client.sendFile` for larger ones. */
export interface FileBody {
  /** The file's name, which must not contain a directory. */
  name: string;
  bytes: Uint8Array;
}

/** Returns the content of a body, which shares no bytes with it; `malformed` if it cannot be sent. */
export function contentOf(body: Body): Content {
  if (typeof body === 'string') {
    if (!isWellFormed(body)) throw malformed('the text contains a lone surrogate; call toWellFormed on it, or send bytes');
    return { type: ContentType.text, data: utf8(body) };
  }
  if (isBytes(body)) return { type: ContentType.raw, data: new Uint8Array(body) };
  check('the body', body, {
    wanted: 'a string, a Uint8Array, { json: value } or a file as { name, bytes }',
    test: () => typeof body === 'object' && body !== null && ('json' in body || 'bytes' in body),
  });
  if ('json' in body) return { type: ContentType.json, data: utf8(jsonOf(body.json)) };
  check('the name of the file', body.name, aString);
  return { type: ContentType.file, name: wireName(body.name), data: copyBytes('the bytes of the file', body.bytes) };
}

function jsonOf(value: unknown): string {
  let text: string | undefined;
  try {
    text = JSON.stringify(value);
  } catch (err) {
    if (!(err instanceof TypeError)) throw err;
  }
  if (text === undefined) throw malformed('the value cannot be encoded as JSON; it must not be undefined, circular or contain a bigint');
  return text;
}

/**
 * How an incoming message was protected.
 *
 * - `sealed`: encrypted for this client, and bound to its sender, recipient and id
 * - `encrypted`: encrypted for this client. The sender signed the ciphertext, but may not be its author
 * - `signed`: signed by the sender for this recipient. Relays could read it
 * - `legacy`: like `signed`, but the signature does not cover the recipient
 * - `unsigned`, `clear`: not protected. Only the relay vouches for the sender
 */
export type Protection = 'sealed' | 'encrypted' | 'signed' | 'legacy' | 'unsigned' | 'clear';

/** An incoming message. */
export class Letter {
  /**
   * When the relay accepted the message, if it has waited there, and otherwise when it arrived. It is never
   * later than the arrival. The time that the relay reports is not verified, and a legacy relay reports none.
   */
  readonly time: Date;
  #signal: AbortSignal | undefined;

  constructor(
    /** The sender's key. `protection` tells whether it is authenticated. */
    readonly from: Key,
    /** The message id in hex; all zeros from a legacy relay. */
    readonly id: string,
    readonly protection: Protection,
    private readonly content: Content,
    /** The suite of a `sealed` message. Only 3 is post-quantum. */
    readonly suite?: Suite,
    time = new Date(),
    /** The sender's deadline, which had not passed when the listeners were called. */
    readonly deadline?: Date,
    /**
     * Starts at 1, and grows with each `retryAfter` and each failure of a listener. A new Client starts at 1 again, except in a
     * pool, where the relay counts the attempts.
     */
    readonly attempt = 1,
    signal?: AbortSignal,
  ) {
    this.time = time;
    this.#signal = signal;
  }

  /**
   * With the option `standby` or `sharedIdentity`, it is aborted when the client loses the primary role or its
   * connection, since another client may then get the message. A listener that fails after that leaves the message to the
   * relay, and one that returns has still handled it. A link that goes silent is noticed only by its heartbeat.
   * With the option `pool`, it is aborted only when the connection ends.
   */
  get signal(): AbortSignal {
    this.#signal ??= new AbortController().signal;
    return this.#signal;
  }

  /** The type of the content. */
  get type(): 'text' | 'json' | 'file' | 'raw' {
    return (['raw', 'text', 'json', 'file'] as const)[this.content.type] ?? 'raw';
  }

  /** The content. Text and JSON are in UTF-8. */
  get bytes(): Bytes {
    return this.content.data;
  }

  /** The file name, which is safe to append to a path on this platform. Undefined for other types. */
  get name(): string | undefined {
    return this.content.name && localName(this.content.name);
  }

  /** The content as text, with invalid UTF-8 replaced by U+FFFD. */
  get text(): string {
    return fromUTF8(this.content.data) ?? new TextDecoder().decode(this.content.data);
  }

  /** Parses the content as JSON. It can throw a SyntaxError only if `type` is not `json`. */
  json(): unknown {
    return JSON.parse(this.text);
  }

  /** @internal Keeps Vue from wrapping it in a proxy; see Emitter. */
  get [Symbol.toStringTag](): string {
    return 'Letter';
  }
}

/** What a frame says, and how it was protected. */
export interface Opened {
  content: Content;
  protection: Protection;
  suite?: Suite;
  /** The deadline is in ms since 1970. */
  deadline?: number;
  /** This is the receipt token; see Unsealed. */
  token?: Bytes;
}

/** Opens and verifies a frame for which isLetter holds. The result shares nothing with it. */
export async function openFrame(self: Identity, keys: OpenKey[], frame: Frame): Promise<Opened> {
  const f = { ...frame, payload: frame.payload.slice() };
  switch (f.type) {
    case Type.sealed: {
      const { token, ...content } = await openSealed(self.public, f.sender, f.id, f.signature, f.payload, keys);
      const unwrapped = content.type === ContentType.deadline ? decodeDeadline(content.data) : undefined;
      return { content, token, protection: 'sealed', suite: decodeSealed(f.payload).suite as Suite, ...unwrapped };
    }
    case Type.encryptedData:
      return { content: await decrypt(self, f.sender, f.signature, f.payload), protection: 'encrypted' };
    case Type.signedData: {
      const { content, trust } = await openSigned(self.public, f.sender, f.signature, f.payload);
      return { content, protection: trust };
    }
  }
  if (f.payload.length < 32) throw malformed('DATA is too short');
  if (!equal(f.payload.subarray(0, 32), self.public)) throw new SottoError('denied', 'the message is addressed to another recipient');
  return { content: { type: ContentType.raw, data: f.payload.subarray(32) }, protection: 'clear' };
}

/** Returns the letter in what a frame said. */
export function letterOf(f: Frame, opened: Opened, attempt = 1, signal?: AbortSignal): Letter {
  const time = new Date(f.time ?? Date.now());
  const deadline = opened.deadline === undefined ? undefined : new Date(opened.deadline);
  // A substitute gets a different id. Otherwise an application that remembers ids would take the real letter for a repeat.
  const id = isSubstitute(f) ? markID(f.id, false) : f.id;
  return new Letter(hex(f.sender), hex(id), opened.protection, opened.content, opened.suite, time, deadline, attempt, signal);
}
