// Waits that a timer ends.

import { untilAborted } from './abort.js';

/** Waits. An abort ends that with its reason. */
export async function sleep(ms: number, signal: AbortSignal): Promise<void> {
  let timer: ReturnType<typeof setTimeout>;
  // Browsers cut a delay to 32 bits, which can turn a negative one into days.
  const time = new Promise<void>((resolve) => (timer = setTimeout(resolve, Math.max(0, ms))));
  try {
    await untilAborted(time, signal);
  } finally {
    clearTimeout(timer!);
  }
}

/** Waits for p, but for no more than ms. It resolves to undefined if the time runs out. */
export async function within<T>(ms: number, p: Promise<T>, signal?: AbortSignal): Promise<T | undefined> {
  let timer: ReturnType<typeof setTimeout> | undefined;
  const timeout = new Promise<undefined>((resolve) => (timer = setTimeout(() => resolve(undefined), ms)));
  return await untilAborted(Promise.race([p, timeout]), signal).finally(() => clearTimeout(timer));
}
