// All waits on a signal share one listener, because Node warns of a leak at the eleventh.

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
