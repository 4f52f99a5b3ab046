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

/** The result of `anySignal`. It refers to its source signals, but they refer to it only while it has a listener. */
class AnySignal {
  private source: AbortSignal | undefined; // the source that has aborted this signal
  private readonly watches = new Map<EventListenerOrEventListenerObject, (() => void)[]>();

  constructor(private readonly sources: AbortSignal[]) {}

  get aborted(): boolean {
    this.source ??= this.sources.find((source) => source.aborted);
    return this.source !== undefined;
  }

  get reason(): unknown {
    return this.aborted ? this.source!.reason : undefined;
  }

  throwIfAborted(): void {
    if (this.aborted) throw this.reason;
  }

  addEventListener(type: 'abort', listener: EventListenerOrEventListenerObject): void {
    if (this.aborted || this.watches.has(listener)) return;
    this.watches.set(listener, this.sources.map((source) => onAbort(source, () => {
      this.source ??= source;
      this.removeEventListener(type, listener);
      if (typeof listener === 'function') listener(new Event(type));
      else listener.handleEvent(new Event(type));
    })));
  }

  removeEventListener(_type: 'abort', listener: EventListenerOrEventListenerObject): void {
    for (const unwatch of this.watches.get(listener) ?? []) unwatch();
    this.watches.delete(listener);
  }
}

/**
 * Like AbortSignal.any, but only for this package's own waits: neither the platform nor the application may get the result.
 * Node 20's AbortSignal.any leaks memory in each source, and lets a source from AbortSignal.timeout be garbage-collected.
 */
export function anySignal(sources: AbortSignal[]): AbortSignal {
  return new AnySignal(sources) as unknown as AbortSignal;
}
