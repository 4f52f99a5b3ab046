// The markers in message ids that released clients ignore (spec groups.md, "Telling members").

import { type Bytes, concat, equal, random, utf8 } from '../bytes.js';
import { type Content, ContentType } from '../crypto/content.js';

const rosterMarker = utf8('rost');
const signalMarker = utf8('grup');
const signals = ['ask', 'changed', 'removed', 'leave', 'host'] as const;

export type Signal = (typeof signals)[number];

/** Returns an id for a GROUP_KEY letter from an owner that keeps a roster. */
export function keyLetterID(): Bytes {
  return concat(rosterMarker, random(12));
}

export function offersRoster(id: Bytes): boolean {
  return equal(id.subarray(0, 4), rosterMarker);
}

export function signalID(signal: Signal): Bytes {
  return concat(signalMarker, Uint8Array.of(signals.indexOf(signal) + 1), random(11));
}

/** Returns the signal that a message carries, if any. */
export function signalOf(id: Bytes, { type, data }: Content): Signal | undefined {
  return type === ContentType.fileControl && data[16] === 2 && equal(id.subarray(0, 4), signalMarker) ? signals[id[4]! - 1] : undefined;
}
