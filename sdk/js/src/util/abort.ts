// Watching and combining abort signals.

/** All waits on a signal share one listener, because Node warns of a leak at the eleventh. */
class Watchers extends Set<() => void> {
  handleEvent(): void {
    for (const f of this) f();
  }
}

const watchersOf = new WeakMap<AbortSignal, Watchers>();

/** Calls f when the signal is aborted, until the returned function is called. */
export function onAbort(signal: AbortSignal | undefined, f: () => void): () => void {
  if (!signal || signal.aborted) return () => undefined;
  const watchers = watchersOf.get(signal) ?? new Watchers();
  const watcher = (): void => f();
  watchersOf.set(signal, watchers.add(watcher));
  signal.addEventListener('abort', watchers, { once: true }); // no effect if it is there already
  return () => {
    if (watchers.delete(watcher) && watchers.size === 0) signal.removeEventListener('abort', watchers);
  };
}

/** Waits for p, or until the signal is aborted, and then throws its reason. */
export async function untilAborted<T>(p: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  if (!signal) return p;
  let unwatch!: () => void;
  const aborted = new Promise<never>((_, reject) => {
    unwatch = onAbort(signal, () => reject(signal.reason));
    if (signal.aborted) reject(signal.reason);
  });
  try {
    return await Promise.race([aborted, p]); // p is waited for in any case, so that its end is nobody's surprise
  } finally {
    unwatch();
  }
}

const sourcesOf = new WeakMap<AbortSignal, AbortSignal[]>();

/**
 * Like AbortSignal.any, but keeps the sources alive. Node 20 holds them weakly, so that a signal from AbortSignal.timeout
 * never fires after a garbage collection.
 */
export function anySignal(sources: AbortSignal[]): AbortSignal {
  const signal = AbortSignal.any(sources); // oxlint-disable-line no-restricted-properties
  sourcesOf.set(signal, sources);
  return signal;
}
