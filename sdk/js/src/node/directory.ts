import { mkdir, open, rename, stat } from 'node:fs/promises';
import { dirname } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { SottoError } from '../errors.js';

const setgid = 0o2000;

export async function makePrivateDirectory(dir: string): Promise<void> {
  const first = await mkdir(dir, { recursive: true, mode: 0o700 });
  if (process.platform === 'win32') return; // it has no modes, and cannot sync a directory
  const { mode } = await stat(dir);
  if ((mode & (hasFSGroup(mode) ? 0o002 : 0o022)) !== 0) {
    throw new SottoError('denied', `other users can write to ${dir}; run chmod 700 on it, or use a new subdirectory`);
  }
  if (first === undefined) return;
  for (let made = dir; made.length >= first.length; made = dirname(made)) await syncDirectory(dirname(made));
}

/** Reports whether Kubernetes' fsGroup explains a group's access. It opens a volume to the pod's own group at each mount. */
function hasFSGroup(mode: number): boolean {
  return Boolean(process.env.KUBERNETES_SERVICE_HOST) && (mode & setgid) !== 0;
}

/** Renames a file. On Windows, it keeps trying for two seconds while a program such as a virus scanner has either open. */
export async function replaceFile(from: string, to: string): Promise<void> {
  for (let pause = 1; ; pause *= 2) {
    try {
      return await rename(from, to);
    } catch (err) {
      const isBusy = process.platform === 'win32' && ['EPERM', 'EBUSY'].includes((err as NodeJS.ErrnoException).code!);
      if (!isBusy || pause > 1024) throw err;
    }
    await setTimeout(pause);
  }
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
