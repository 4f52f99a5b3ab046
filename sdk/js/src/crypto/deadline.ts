// A letter that must not be handled after a certain time.
//
//   content type 10  version u8 (1) ‖ deadline u64, in ms since 1970 ‖ a content of type 0 to 3

import { type Bytes, concat, u64, view } from '../util/bytes.js';
import { malformed } from '../errors.js';
import { type Content, ContentType, decodeContent, encodeContent } from './content.js';

const version = 1;
const headSize = 1 + 8;

/** Reports whether a time lies between 1970 and the end of the year 9999. */
export function isDeadline(ms: number): boolean {
  return ms >= 1 && ms <= 253_402_300_799_999;
}

export function encodeDeadline(deadline: number, content: Content): Content {
  return { type: ContentType.deadline, data: concat(Uint8Array.of(version), u64(BigInt(deadline)), encodeContent(content)) };
}

/** Returns undefined for a version or an inner type that only a later release knows. */
export function decodeDeadline(b: Bytes): { deadline: number; content: Content } | undefined {
  if (b.length > 0 && b[0] !== version) return undefined;
  if (b.length <= headSize) throw malformed('the letter with a deadline is truncated');
  if (b[headSize]! > ContentType.file) return undefined;
  const deadline = Number(view(b).getBigUint64(1));
  if (!isDeadline(deadline)) throw malformed('the deadline of the letter is out of range');
  return { deadline, content: decodeContent(b.subarray(headSize)) };
}
