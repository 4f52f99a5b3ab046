// The raw content of a request or a job (docs/spec/services.md, "Envelopes"): marker ‖ version u8 ‖ length u16 ‖ head ‖ body.

import { type Bytes, concat, equal, fromUTF8, isBytes, u16, utf8, view } from '../util/bytes.js';
import { anObject, check, optional, type Rule } from '../util/check.js';
import { isWellFormed } from '../crypto/content.js';
import type { Key } from '../crypto/identity.js';
import { malformed } from '../errors.js';
import { contentOf, type JSONBody, type Letter } from '../letter.js';

const marker = /* @__PURE__ */ utf8('sotto-envelope\x00');
const version = 1;
const maxSubject = 255;
const maxHead = 0xffff;

/** Matches a token of HTTP. */
const headerName = /^[\w!#$%&'*+.^`|~-]+$/;

/** The body of a request, a job or an answer. */
export type ServiceBody = string | Uint8Array | JSONBody;

/** Headers by name, as OpenTelemetry's propagators read and write them. */
export type Headers = Record<string, string>;

/** The headers of an outgoing request or job. A header whose value is undefined is left out. */
export type OutgoingHeaders = Partial<Headers>;

/** An incoming body. */
export class Payload {
  constructor(readonly bytes: Bytes) {}

  /** The body as text, with invalid UTF-8 replaced by U+FFFD. */
  get text(): string {
    return fromUTF8(this.bytes) ?? new TextDecoder().decode(this.bytes);
  }

  /** Parses the body as JSON, and may throw a SyntaxError. */
  json(): unknown {
    return JSON.parse(this.text);
  }
}

/** An incoming request or job. */
export class Request extends Payload {
  /** The authenticated key of the sender. */
  readonly from: Key;
  readonly subject: string;
  /** The names are in lower case. Several values of one name are joined with `, `. */
  readonly headers: Headers;
  readonly id: string;
  readonly attempt: number;

  /** @internal */
  constructor(
    { subject, headers, body }: Envelope,
    /** The underlying letter, to pass to the client's `retryAfter`, `skip` and `discard`. */
    readonly letter: Letter,
    /** It is aborted when `letter.signal` is. For a request, it is also aborted at the deadline. */
    readonly signal: AbortSignal,
  ) {
    super(body);
    this.from = letter.from;
    this.subject = subject;
    this.headers = headers;
    this.id = letter.id;
    this.attempt = letter.attempt;
  }

  /** @internal Keeps Vue from wrapping it in a proxy; see Emitter. */
  get [Symbol.toStringTag](): string {
    return 'Request';
  }
}

/** Says where the answer to a request goes. Both parts are 16 random bytes in hex. */
export interface Address {
  process: string;
  request: string;
}

export interface Envelope {
  subject: string;
  headers: Headers;
  answerTo: Address | undefined;
  body: Bytes;
}

/** Why content is no valid envelope. */
export type Defect = 'other' | 'newer' | 'malformed';

/** Returns the name under which a process listens for its answers. */
export const serviceName = (process: string): string => `answers/${process}`;

/**
 * This rule is stricter than `contentOf`, which would also accept a file, and would mistake a Payload's method `json` for a
 * value.
 */
const aBody: Rule = {
  wanted: 'a string, a Uint8Array or { json: value }; to pass on a request or an answer, use its bytes',
  test: (value) => {
    if (typeof value === 'string' || isBytes(value)) return true;
    return anObject.test(value) && 'json' in (value as object) && !(value instanceof Payload);
  },
};

export function bytesOfBody(body: ServiceBody | void): Bytes {
  check('the body', body, optional(aBody));
  return contentOf(body ?? '').data;
}

function isSubject(subject: unknown): subject is string {
  return typeof subject === 'string' && subject !== '' && utf8(subject).length <= maxSubject;
}

export function checkSubject(subject: string): void {
  if (!isSubject(subject) || !isWellFormed(subject)) throw malformed(`the subject must have 1 to ${maxSubject} bytes of UTF-8`);
}

function isHeaderValue(value: unknown): value is string {
  return typeof value === 'string' && !value.includes('\0') && !/[\r\n]/.test(value);
}

export function encodeEnvelope(envelope: Omit<Envelope, 'headers'> & { headers: OutgoingHeaders }): Bytes {
  const { subject, headers, answerTo, body } = envelope;
  checkSubject(subject);
  const entries = Object.entries(headers).filter(([, value]) => value !== undefined).map(([name, value]) => {
    if (!headerName.test(name)) throw malformed(`invalid header name ${JSON.stringify(name)}; use letters, digits and hyphens`);
    if (!isHeaderValue(value) || !isWellFormed(value)) {
      throw malformed(`the header ${name} must be a well-formed string without line breaks and NUL`);
    }
    return [name, [value]];
  });
  const head = utf8(JSON.stringify({
    subject,
    header: entries.length > 0 ? Object.fromEntries(entries) : undefined,
    answer_to: answerTo && answerTo.process + answerTo.request,
  }));
  if (head.length > maxHead) throw malformed(`the headers take ${head.length} bytes, but the limit is 64 KiB; use the body`);
  return concat(marker, Uint8Array.of(version), u16(head.length), head, body);
}

export function decodeEnvelope(data: Bytes): Envelope | Defect {
  if (!equal(data.subarray(0, marker.length), marker)) return 'other';
  const rest = data.subarray(marker.length);
  if (rest.length > 0 && rest[0] !== version) return 'newer';
  if (rest.length < 3) return 'malformed';
  const end = 3 + view(rest).getUint16(1);
  if (rest.length < end) return 'malformed';
  const { subject, header, answer_to: to } = decodeHead(rest.subarray(3, end));
  const headers = decodeHeaders(header ?? {});
  if (!isSubject(subject) || headers === undefined) return 'malformed';
  const envelope = { subject, headers, answerTo: undefined, body: rest.slice(end) };
  if (to === undefined || to === null) return envelope;
  if (typeof to !== 'string' || !/^[0-9a-f]{64}$/i.test(to)) return 'malformed';
  const address = to.toLowerCase();
  return { ...envelope, answerTo: { process: address.slice(0, 32), request: address.slice(32) } };
}

/** Returns no fields if the head is not JSON. */
function decodeHead(head: Bytes): Record<string, unknown> {
  try {
    return JSON.parse(fromUTF8(head) ?? '') ?? {};
  } catch {
    return {};
  }
}

function decodeHeaders(header: unknown): Headers | undefined {
  if (typeof header !== 'object' || Array.isArray(header)) return undefined;
  const lists = new Map<string, string[]>();
  for (const [name, listed] of Object.entries(header!)) {
    const values: unknown = listed ?? [];
    if (!headerName.test(name) || !Array.isArray(values) || !values.every(isHeaderValue)) return undefined;
    if (values.length > 0) lists.set(name.toLowerCase(), [...(lists.get(name.toLowerCase()) ?? []), ...values]);
  }
  return Object.fromEntries(Array.from(lists, ([name, values]) => [name, values.join(', ')]));
}

export function envelopeIn(letter: Letter): Envelope | Defect {
  if (letter.type !== 'raw' || letter.protection !== 'sealed') return 'other';
  const envelope = decodeEnvelope(letter.bytes);
  const lacksDeadline = typeof envelope !== 'string' && envelope.answerTo !== undefined && letter.deadline === undefined;
  return lacksDeadline ? 'malformed' : envelope;
}

/** Returns the request or job that a letter contains, or undefined if it contains neither. Use it for a dead job's letter. */
export function parse(letter: Letter | undefined): Request | undefined {
  if (letter === undefined) return undefined;
  const envelope = envelopeIn(letter);
  return typeof envelope === 'string' ? undefined : new Request(envelope, letter, letter.signal);
}
