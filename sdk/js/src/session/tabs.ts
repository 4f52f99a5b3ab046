// Coordination between the tabs and workers of one origin, with Web Locks.

import { hex, random } from '../util/bytes.js';
import { sleep } from '../util/timers.js';
import { Turns } from '../util/turns.js';

/** Returns the browser's lock manager. Recent versions of Node have one too, but no tabs. */
function locks(): LockManager | undefined {
  return globalThis.isSecureContext ? globalThis.navigator?.locks : undefined;
}

const turns = new Turns();

/** Set while this page is frozen. It resolves when the page is resumed. */
let thaw: Promise<void> | undefined;

function noteFreeze(): void {
  thaw = new Promise<void>((resolve) => document.addEventListener('resume', () => resolve((thaw = undefined)), { once: true }));
}

/** Reports whether this page is frozen. Chromium runs the listeners of a tabChannel even then, but little else. */
export function isFrozen(): boolean {
  return thaw !== undefined;
}

/**
 * Runs f while no other tab runs a function under the same name. With a patience, it waits only
 * so many ms for the other tab, which may be frozen.
 */
export function exclusively<T>(name: string, f: () => Promise<T>, patience?: number): Promise<T> {
  return turns.run(name, async () => {
    await thaw; // a frozen page would get the lock, and keep it
    const done = new AbortController();
    const held = hold(`sotto/record/${name}`, {}, done.signal);
    await (patience === undefined ? held : Promise.race([held, sleep(patience, done.signal)]));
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
 * onStolen is called if another tab takes the lock away.
 */
export function hold(name: string, options: LockOptions, until: AbortSignal, onStolen?: () => void): Promise<boolean> {
  const manager = locks();
  if (manager === undefined) return Promise.resolve(true);
  return new Promise((resolve) => {
    manager.request(name, options.ifAvailable || options.steal ? options : { ...options, signal: until }, async (lock) => {
      resolve(lock !== null);
      if (lock !== null && !until.aborted) await new Promise((release) => until.addEventListener('abort', release));
    }).catch((err: Error) => {
      const stolen = err.name === 'AbortError' && !until.aborted;
      resolve(!stolen && !until.aborted); // a sandboxed page may not use locks
      if (stolen) onStolen?.();
    });
  });
}

/** Waits until no tab holds a lock, or the signal is aborted. */
export async function untilFree(name: string, signal: AbortSignal, mode: LockMode = 'exclusive'): Promise<void> {
  await locks()?.request(name, { signal, mode }, () => undefined).catch(() => undefined);
}

/** Returns the ids of the tabs that hold a lock. */
export async function tabsAt(name: string): Promise<(string | undefined)[]> {
  const snapshot = await locks()?.query().catch(() => undefined);
  return (snapshot?.held ?? []).filter((lock) => lock.name === name).map((lock) => lock.clientId);
}

/** Returns the names of the exclusive locks that any tab holds, and that begin with prefix. */
export async function heldLocks(prefix: string): Promise<string[]> {
  const snapshot = await locks()?.query().catch(() => undefined);
  return (snapshot?.held ?? []).flatMap(({ name, mode }) => (mode === 'exclusive' && name?.startsWith(prefix) ? [name] : []));
}

/** Returns the id by which tabsAt names this tab, or undefined if it cannot use locks. */
export async function tabID(): Promise<string | undefined> {
  if (locks() === undefined) return undefined;
  const name = `sotto/id/${hex(random(16))}`;
  const done = new AbortController();
  await hold(name, {}, done.signal);
  const [id] = await tabsAt(name);
  done.abort();
  return id;
}

/** Calls freeze before the browser suspends this page, and resume afterwards, until the signal is aborted. */
export function onFreeze(freeze: () => void, resume: () => void, signal: AbortSignal): void {
  globalThis.document?.addEventListener('freeze', freeze, { signal });
  globalThis.document?.addEventListener('resume', resume, { signal });
}

/** Returns a channel to the other tabs, if there can be any. */
export function tabChannel(name: string): BroadcastChannel | undefined {
  globalThis.document?.addEventListener('freeze', noteFreeze);
  return locks() && new BroadcastChannel(`sotto/${name}`);
}
