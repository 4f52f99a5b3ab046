// The body of the call that carries an answer (docs/spec/services.md, "Answers"): kind u8 ‖ request id 16 ‖ body or text.

import { type Bytes, concat, fromHex, hex } from '../util/bytes.js';
import { maxErrorText } from '../channel/callwire.js';

const Kind = { body: 1, error: 2 } as const;
const headSize = 1 + 16;

/** The size of the largest answer, in bytes: that of a call, less the head. */
export const maxAnswer = 1_048_546;

/** What a handler has returned, or the text of its error. */
export type Result = Bytes | string;

export function encodeAnswer(request: string, result: Result): Bytes {
  if (typeof result === 'string') return concat(Uint8Array.of(Kind.error), fromHex(request, 16)!, errorText(result));
  if (result.length <= maxAnswer) return concat(Uint8Array.of(Kind.body), fromHex(request, 16)!, result);
  return encodeAnswer(request, `the answer has ${result.length} bytes, but the limit is ${maxAnswer}; use a stored file`);
}

export function decodeAnswer(b: Bytes): { request: string; result: Result } | undefined {
  if (b.length < headSize) return undefined;
  const request = hex(b.subarray(1, headSize));
  if (b[0] === Kind.body) return { request, result: b.slice(headSize) };
  if (b[0] === Kind.error) return { request, result: new TextDecoder().decode(b.subarray(headSize, headSize + maxErrorText)) };
  return undefined;
}

function errorText(text: string): Bytes {
  const bytes = new Uint8Array(maxErrorText);
  return bytes.subarray(0, new TextEncoder().encodeInto(text, bytes).written);
}
