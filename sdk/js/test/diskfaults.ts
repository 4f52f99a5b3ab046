// Watches the calls by which the SDK changes files, so that a test can count them, fail one, or end the process at one.

import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';

type Functions = Record<string, (...args: unknown[]) => unknown>;

/**
 * Calls `before` with the name of each such call. If `before` throws, the call fails. It returns a function that ends the watch.
 */
export async function watchDisk(before: (name: string, args: unknown[]) => void): Promise<() => void> {
  const handle = await fs.promises.open(process.execPath);
  await handle.close();
  const restore: (() => void)[] = [];
  const wrap = (owner: Functions, name: string, report: (err: unknown, args: unknown[]) => unknown): void => {
    const original = owner[name]!;
    owner[name] = function (this: unknown, ...args) {
      try {
        before(name, args);
      } catch (err) {
        return report(err, args);
      }
      return original.apply(this, args);
    };
    restore.push(() => (owner[name] = original));
  };
  for (const name of ['writeSync', 'ftruncateSync', 'unlinkSync']) {
    wrap(fs as unknown as Functions, name, (err) => {
      throw err;
    });
  }
  wrap(fs as unknown as Functions, 'fdatasync', (err, [, callback]) => (callback as (err: unknown) => void)(err));
  wrap(fs.promises as unknown as Functions, 'rename', (err) => Promise.reject(err));
  wrap(Object.getPrototypeOf(handle) as Functions, 'sync', (err) => Promise.reject(err)); // the sync of a directory
  syncBuiltinESMExports();
  return () => {
    for (const undo of restore) undo();
    syncBuiltinESMExports();
  };
}
