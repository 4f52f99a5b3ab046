// Why a transfer is about to be cancelled (spec native.md, "Files"). A reason travels as a position
// of the transfer with the inverted id.

import type { Bytes } from '../util/bytes.js';
import type { FileControl } from '../crypto/filepart.js';

export const Reason = { diskFull: 1, unwritable: 2, limit: 3, tooMany: 4, damaged: 5, stalled: 6, changed: 7 } as const;

const texts: Record<number, string | undefined> = {
  [Reason.diskFull]: "the recipient's disk is full; send it again when they have freed some space",
  [Reason.unwritable]: 'the recipient cannot save it; send it again when they have corrected that',
  [Reason.limit]: "it exceeds the recipient's size limits; send it again when they have raised them",
  [Reason.tooMany]: 'the recipient has too many transfers in progress; send it again in two minutes, when stalled ones give way',
  [Reason.damaged]: 'what arrived does not match its checksum; send it again',
  [Reason.stalled]: 'the recipient has given up waiting for the rest; send it again',
  [Reason.changed]: 'the file changed or became unreadable while it was being sent',
};

export function inverted(transfer: Bytes): Bytes {
  return transfer.map((b) => ~b);
}

export function reasonControl(transfer: Bytes, reason: number): FileControl {
  return { transfer: inverted(transfer), op: 'have', have: reason };
}

/** Adds a reason to a message, if it is a known one. */
export function withReason(message: string, reason = 0): string {
  return texts[reason] === undefined ? message : `${message}: ${texts[reason]}`;
}

/** Returns what a sender may learn about an error of the stream that its file is written to. */
export function reasonOfWriteError(err: unknown): number {
  const { name, code } = (err ?? {}) as { name?: unknown; code?: unknown };
  return name === 'QuotaExceededError' || code === 'ENOSPC' || code === 'EDQUOT' ? Reason.diskFull : Reason.unwritable;
}
