// The messages of calls (docs/spec/channel.md, "Calls"): kind u8 ‖ call id u64 ‖ rest.

import { type Bytes, view } from '../util/bytes.js';
import { getU64, maxMessage, setU64 } from './wire.js';

export const CallKind = { request: 1, response: 2, error: 3, refusal: 4, cancellation: 5 } as const;

/** The id of a refusal that stands for all later requests, because the listener is shutting down. */
export const allCalls = 0;

/** For so many ms a listener that shuts down waits for requests that may be on their way, so that it can refuse them. */
export const callerGrace = 2000;

const headSize = 9;
const requestHeadSize = headSize + 4;

/** The size of the largest request or response, in bytes. */
export const maxCallBody = maxMessage - requestHeadSize;
export const maxErrorText = 1024;

export interface CallMessage {
  kind: number;
  id: number;
  /** Of a request: in ms, or 0 for no limit. */
  timeLeft: number;
  body: Bytes;
}

/** Returns what precedes the body of a message. */
export function encodeCallHead(kind: number, id: number, timeLeft = 0): Bytes {
  const head = new Uint8Array(kind === CallKind.request ? requestHeadSize : headSize);
  head[0] = kind;
  setU64(view(head), 1, id);
  if (kind === CallKind.request) view(head).setUint32(headSize, timeLeft);
  return head;
}

const maxBodyOf: Record<number, number | undefined> = {
  [CallKind.request]: maxCallBody,
  [CallKind.response]: maxCallBody,
  [CallKind.error]: maxErrorText,
  [CallKind.refusal]: 0,
  [CallKind.cancellation]: 0,
};

/** Decodes a message, or returns undefined if it is malformed. */
export function decodeCall(b: Bytes): CallMessage | undefined {
  const kind = b[0] ?? 0;
  const start = kind === CallKind.request ? requestHeadSize : headSize;
  const max = maxBodyOf[kind];
  if (max === undefined || b.length < start || b.length - start > max) return undefined;
  const v = view(b);
  // A copy, so that the body's buffer holds nothing else.
  return { kind, id: getU64(v, 1), timeLeft: kind === CallKind.request ? v.getUint32(headSize) : 0, body: b.slice(start) };
}
