// The frames of a pool's workers (spec pools.md, "Frames"). The header has the job's id.
//
//   JOB   sender 32 ‖ attempt u32 ‖ flags u8
//   WORK  sender 32 ‖ operation u8 ‖ value u32

import { type Bytes, concat, u32, view } from '../util/bytes.js';
import { malformed } from '../errors.js';
import { type Frame, newFrame, Type } from './frame.js';

export const Operation = { take: 1, leave: 2, return: 3, fail: 4, discard: 5, bury: 6 } as const;

/** The reasons for which a worker buries a job. */
export const Burial = { attempts: 1, unreadable: 2, notSealed: 3 } as const;

/** What the relay says about a job before it hands it over. */
export interface JobInfo {
  attempt: number;
  /** The job repeats one that was discarded. */
  isDiscarded: boolean;
}

export function decodeJob(payload: Bytes): JobInfo & { sender: Bytes } {
  if (payload.length !== 37) throw malformed('the relay sent a JOB of the wrong size');
  return { sender: payload.subarray(0, 32), attempt: view(payload).getUint32(32), isDiscarded: (payload[36]! & 1) !== 0 };
}

/** Returns a WORK frame, which is about a job unless the operation is `take` or `leave`. */
export function workFrame(operation: number, value = 0, job?: Frame): Frame {
  const payload = concat(job?.sender ?? new Uint8Array(32), Uint8Array.of(operation), u32(value));
  return newFrame(Type.work, { id: job?.id ?? new Uint8Array(16), payload });
}
