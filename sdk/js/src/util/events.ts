import { aFunction, check } from './check.js';

/** Removes the listener for which it was returned. */
export type Off = () => void;

/** A typed event emitter. Each event carries one value. */
export class Emitter<Events extends { error: Error }> {
  private readonly listeners: { [K in keyof Events]?: Set<(value: Events[K]) => unknown> } = {};

  /** Adds a listener, and returns a function that removes it. */
  on<K extends keyof Events>(name: K, f: (value: Events[K]) => unknown): Off {
    check('the listener', f, aFunction);
    const set = (this.listeners[name] ??= new Set());
    set.add(f);
    return () => void set.delete(f);
  }

  /** Like `on`, but removes the listener at its first event. */
  once<K extends keyof Events>(name: K, f: (value: Events[K]) => unknown): Off {
    check('the listener', f, aFunction);
    const off = this.on(name, (value) => {
      off();
      return f(value);
    });
    return off;
  }

  /** @internal */
  protected removeListener<K extends keyof Events>(name: K, f: (value: Events[K]) => unknown): void {
    this.listeners[name]?.delete(f);
  }

  protected listenersOf<K extends keyof Events>(name: K): ((value: Events[K]) => unknown)[] {
    return [...(this.listeners[name] ?? [])];
  }

  /** Calls the listeners, and does not wait. What one throws is an `error` event. */
  protected emit<K extends keyof Events>(name: K, value: Events[K]): void {
    for (const f of this.listenersOf(name)) {
      void (async () => f(value))().catch((err: unknown) => {
        if (name === 'error') throw err; // unhandled, as there is nobody else to tell
        this.emit('error', (err instanceof Error ? err : new Error(String(err))) as Events['error']);
      });
    }
  }

  /** @internal Vue does not wrap an object that has a tag in a proxy, through which #private fields cannot be read. */
  get [Symbol.toStringTag](): string {
    return this.constructor.name;
  }
}

/** Calls f at events of a browser, which Node has not, until the returned function is called. */
export function onEvents(types: string[], f: () => void): () => void {
  if (typeof globalThis.addEventListener !== 'function') return () => undefined;
  for (const type of types) globalThis.addEventListener(type, f);
  return () => {
    for (const type of types) globalThis.removeEventListener(type, f);
  };
}
