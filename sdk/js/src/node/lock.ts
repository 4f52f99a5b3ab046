// An exclusive lock on a directory. Node has no flock, so the holder listens on a local socket,
// which the system also closes when the process dies. A process id would not do: ids are reused,
// and containers that share a volume have different ones.

import { createHash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { chmod, mkdtemp, readdir, realpath, rm, symlink } from 'node:fs/promises';
import { connect, createServer, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { SottoError } from '../errors.js';

export type Unlock = () => Promise<void>;

const socketName = /^lock-[0-9a-f]{12}$/;
const maxSocketPath = 103; // bytes, on macOS; Linux allows four more

/** Locks a directory, or rejects with `denied` if it is locked already. */
export function lock(dir: string): Promise<Unlock> {
  return process.platform === 'win32' ? lockWithPipe(dir) : lockWithSocket(dir);
}

/**
 * Each contender listens on a socket of its own before it looks for those of others. So of two
 * that start together at least one gives up, and a dead one's socket can be removed safely.
 */
async function lockWithSocket(dir: string): Promise<Unlock> {
  const own = `lock-${randomBytes(6).toString('hex')}`;
  return withShortPath(dir, own, async (short) => {
    const server = await listen(join(short, own));
    const unlock = async (): Promise<void> => {
      await close(server);
      await rm(join(dir, own), { force: true });
    };
    try {
      await chmod(join(dir, own), 0o600);
      for (const name of await readdir(dir)) {
        if (name === own || !socketName.test(name)) continue;
        if (await isListening(join(short, name))) throw inUse(dir);
        await rm(join(dir, name), { force: true });
      }
    } catch (err) {
      await unlock();
      throw err;
    }
    return unlock;
  });
}

async function lockWithPipe(dir: string): Promise<Unlock> {
  const id = createHash('sha256').update(await realpath(dir)).digest('hex');
  const server = await listen(`\\\\.\\pipe\\sotto-${id}`).catch((err: NodeJS.ErrnoException) => {
    throw err.code === 'EADDRINUSE' ? inUse(dir) : err;
  });
  return () => close(server);
}

/** Calls f with a path of dir that leaves room for the name in a socket address. */
async function withShortPath<T>(dir: string, name: string, f: (short: string) => Promise<T>): Promise<T> {
  const fits = (path: string): boolean => Buffer.byteLength(join(path, name)) <= maxSocketPath;
  if (fits(dir)) return f(dir);
  const parent = await mkdtemp(join(fits(join(tmpdir(), 'sotto-XXXXXX/d')) ? tmpdir() : '/tmp', 'sotto-'));
  try {
    await symlink(dir, join(parent, 'd'));
    return await f(join(parent, 'd'));
  } finally {
    await rm(parent, { recursive: true });
  }
}

async function listen(path: string): Promise<Server> {
  // Without `exclusive`, the workers of a cluster would share their primary's socket.
  const server = createServer((socket) => socket.destroy()).listen({ path, exclusive: true }).unref();
  await once(server, 'listening');
  return server;
}

function close(server: Server): Promise<void> {
  return new Promise((resolve) => server.close(() => resolve()));
}

async function isListening(path: string): Promise<boolean> {
  const socket = connect(path);
  try {
    await once(socket, 'connect');
    return true;
  } catch (err) {
    return !['ECONNREFUSED', 'ENOENT'].includes((err as NodeJS.ErrnoException).code ?? '');
  } finally {
    socket.destroy();
  }
}

function inUse(dir: string): SottoError {
  return new SottoError('denied', `${dir} is in use by another process or FileStorage; close that one, or use another directory`);
}
