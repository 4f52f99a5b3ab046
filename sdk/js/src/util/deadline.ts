// Waiting for the deadline of a letter.

import { anySignal } from './abort.js';
import { SottoError } from '../errors.js';

/** The clock is read at least this often, in ms, because timers do not notice when it is set or the device sleeps. */
const checkInterval = 60_000;

export function deadlineError(message: string): SottoError {
  return new SottoError('expired', message, false, 'deadline');
}

/** Calls f once the local clock has reached the deadline, unless the returned function is called first. */
export function atDeadline(deadline: number, f: () => void): () => void {
  let timer: ReturnType<typeof setTimeout>;
  const wait = (): void => {
    const left = Math.max(0, deadline - Date.now());
    timer = setTimeout(() => (Date.now() >= deadline ? f() : wait()), Math.min(left, checkInterval));
  };
  wait();
  return () => clearTimeout(timer);
}

/** Runs f with a signal that is also aborted at the deadline. */
export async function beforeDeadline<T>(
  deadline: number | undefined, signal: AbortSignal | undefined, f: (signal?: AbortSignal) => Promise<T>,
): Promise<T> {
  if (deadline === undefined) return f(signal);
  const unsent = () => deadlineError('the deadline passed before the message was queued');
  if (Date.now() >= deadline) throw unsent();
  const late = new AbortController();
  const cancel = atDeadline(deadline, () => late.abort(unsent()));
  return f(signal ? anySignal([signal, late.signal]) : late.signal).finally(cancel);
}
