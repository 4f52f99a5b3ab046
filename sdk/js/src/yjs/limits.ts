import { asError, SottoError } from '../errors.js';

export const MiB = 1 << 20;

/** A document may have 16 MiB of content. The rest is for the overhead of Yjs. */
export const maxSize = 17 * MiB;
export const warningSize = 12 * MiB;

const inMiB = (size: number): string => `${(size / MiB).toFixed(1)} MiB`;

export function tooLarge(size: number, keepsHistory: boolean): SottoError {
  const remedy = keepsHistory ? 'it keeps its history, so delete the unsaved content, or continue in a new document' : 'delete some of its content';
  return new SottoError('too-large', `the document has grown too large to be saved (${inMiB(size)}; the limit is 16 MiB); ${remedy}`);
}

export function nearLimit(size: number): SottoError {
  return new SottoError('too-large', `the document has ${inMiB(size)}, and cannot be saved beyond 16 MiB`);
}

export function noRoom({ code }: SottoError, action: 'save' | 'compact'): SottoError {
  const remedy = "delete content, if need be until less than 4 MiB is left, or ask the relay's operator for more room";
  return new SottoError(code, `the relay has no room to ${action} the document; ${remedy}`, true);
}

/** Reports whether the relay has refused something because the log, the share of its writer, or the store is full. */
export function lacksRoom(err: unknown): boolean {
  return ['inbox-full', 'quota', 'storage-full'].includes(asError(err).code);
}

/** Returns the error for work that has to be repeated because of a reconnect or a new snapshot. It is not reported. */
export function interrupted(): SottoError {
  return new SottoError('disconnected', 'the document is being read again');
}

/** Returns how many ms to wait after a number of failures in a row. */
export function retryDelay(failures: number): number {
  return Math.min(250 * 2 ** failures, 30_000);
}
