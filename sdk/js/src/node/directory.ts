import { mkdir, open, stat } from 'node:fs/promises';
import { dirname } from 'node:path';
import { SottoError } from '../errors.js';

export async function makePrivateDirectory(dir: string): Promise<void> {
  const first = await mkdir(dir, { recursive: true, mode: 0o700 });
  if (process.platform === 'win32') return; // it has no modes, and cannot sync a directory
  if (((await stat(dir)).mode & 0o022) !== 0) {
    throw new SottoError('denied', `other users can write to ${dir}; run chmod 700 on it, or use a new subdirectory`);
  }
  if (first === undefined) return;
  for (let made = dir; made.length >= first.length; made = dirname(made)) await syncDirectory(dirname(made));
}

export async function syncDirectory(dir: string): Promise<void> {
  if (process.platform === 'win32') return;
  const handle = await open(dir, 'r');
  try {
    await handle.sync();
  } finally {
    await handle.close();
  }
}
