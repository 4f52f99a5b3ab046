// What groups and chats between two both do with the files that the relay stores.

import { openFile, Spool } from '../../../sdk/js/src/files/index.js';
import type { Client } from '../../../sdk/js/src/index.js';

type OnProgress = (done: number, total?: number) => void;

/** Downloads a file. A large one has a temporary copy, which is deleted as soon as it is `unwanted`. */
export async function download(client: Client, ref: string, unwanted: AbortSignal, onProgress: OnProgress): Promise<Spool> {
  const file = await openFile(client, ref, { signal: unwanted, onProgress });
  const spool = await Spool.open(file.size);
  unwanted.addEventListener('abort', () => void spool.discard());
  await file.stream.pipeTo(spool.stream, { signal: unwanted });
  return spool;
}

/**
 * Returns the content of a spool in a form that can be stored, and discards the spool. A private window of Chromium would store
 * only a reference to the temporary copy, which the next page deletes.
 */
export async function takeContent(spool: Spool): Promise<Blob> {
  try {
    return await new Response(spool.blob().stream()).blob();
  } finally {
    await spool.discard();
  }
}

/** Returns a function that passes progress on in steps of 2%. */
export function inSteps(show: (done: number) => void): OnProgress {
  let shown = 0;
  return (done, total = 0) => {
    if (done - shown < total / 50) return;
    shown = done;
    show(done);
  };
}

export function hasCode(err: unknown, ...codes: string[]): boolean {
  return codes.includes((err as { code?: string } | undefined)?.code ?? '');
}

/** Reports whether the relay has refused an upload for a reason that another attempt would meet too. */
export function isRefusal(err: unknown): boolean {
  return hasCode(err, 'unsupported-version', 'too-large', 'quota', 'storage-full', 'denied');
}
