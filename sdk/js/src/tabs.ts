// Coordination between the tabs and workers of one origin, with Web Locks.

import { Turns } from './turns.js';

/** Returns the browser's lock manager. Recent versions of Node have one too, but no tabs. */
function locks(): LockManager | undefined {
  return globalThis.isSecureContext ? globalThis.navigator?.locks : undefined;
}

const turns = new Turns();

/** Runs f while no other tab runs a function under the same name. */
export function exclusively<T>(name: string, f: () => Promise<T>): Promise<T> {
  return turns.run(name, async () => {
    const done = new AbortController();
    await hold(`sotto/record/${name}`, {}, done.signal);
    try {
      return await f();
    } finally {
      done.abort();
    }
  });
}

/**
 * Takes a lock and holds it until the signal is aborted. It resolves to false if the lock is
 * taken and `ifAvailable` is set, or if the wait is aborted. Without Web Locks it succeeds.
 */
export function hold(name: string, options: LockOptions, until: AbortSignal): Promise<boolean> {
  const manager = locks();
  if (manager === undefined) return Promise.resolve(true);
  return new Promise((resolve) => {
    manager.request(name, options.ifAvailable ? options : { ...options, signal: until }, async (lock) => {
      resolve(lock !== null);
      if (lock !== null && !until.aborted) await new Promise((release) => until.addEventListener('abort', release));
    }).catch(() => resolve(!until.aborted)); // a sandboxed page may not use locks
  });
}

/** Returns the ids of the tabs that hold a lock, or that wait for it. */
export async function tabsAt(name: string, state: 'held' | 'pending'): Promise<(string | undefined)[]> {
  const snapshot = await locks()?.query().catch(() => undefined);
  return (snapshot?.[state] ?? []).filter((lock) => lock.name === name).map((lock) => lock.clientId);
}

/** Returns a channel to the other tabs, if there can be any. */
export function tabChannel(name: string): BroadcastChannel | undefined {
  return locks() && new BroadcastChannel(`sotto/${name}`);
}
