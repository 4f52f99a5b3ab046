// Where a download goes. No target shows content under the file's name before its stream has closed.

import { Spool } from '../../../sdk/js/src/files/index.js';

/** The largest file that is collected in memory, which a phone can still be expected to hold. */
const memoryLimit = 500e6;

export interface Target {
  stream: WritableStream<Uint8Array<ArrayBuffer>>;
  /** Returns the content for the browser to save. A target without it has saved the file when its stream has closed. */
  content?(): Blob;
  /** Removes what the download has left. */
  discard(): Promise<void>;
}

type Picker = (options: { suggestedName: string }) => Promise<FileSystemFileHandle & { remove(): Promise<void> }>;

const picker = (globalThis as { showSaveFilePicker?: Picker }).showSaveFilePicker;

export const hasSaveDialog = picker !== undefined;

export class TooLarge extends Error {}

/** Returns a temporary copy, which the browser saves once it is verified. Without room for one, it rejects with TooLarge. */
export async function temporaryTarget(size: number): Promise<Target> {
  const spool = await Spool.open(size);
  if (!spool.isOnDisk && size > memoryLimit) throw new TooLarge();
  return { stream: spool.stream, content: () => spool.blob('application/octet-stream'), discard: () => spool.discard() };
}

/**
 * Returns a file that the user chooses, or undefined if they close the dialog. It must be called during a click.
 * The dialog itself empties a file that exists, before anything is downloaded, so this is the last resort.
 */
export async function chosenTarget(name: string): Promise<Target | undefined> {
  let handle: Awaited<ReturnType<Picker>>;
  try {
    handle = await picker!({ suggestedName: name });
  } catch (err) {
    if ((err as Error).name === 'AbortError') return undefined;
    throw new TooLarge(); // a policy forbids the dialog
  }
  // The content goes to a temporary file until the stream closes.
  const discard = async (): Promise<void> => {
    if ((await handle.getFile()).size === 0) await handle.remove();
  };
  try {
    return { stream: await handle.createWritable(), discard };
  } catch (err) {
    await discard().catch(() => undefined);
    throw err;
  }
}

/** Joins parts into about 1 MiB each, because every write to a file costs the browser a round trip between processes. */
export function joinParts(): TransformStream<Uint8Array, Uint8Array<ArrayBuffer>> {
  let [joined, size] = [new Uint8Array(0), 0];
  return new TransformStream({
    transform(part, controller) {
      if (size + part.length > joined.length) {
        if (size > 0) controller.enqueue(joined.subarray(0, size));
        [joined, size] = [new Uint8Array(Math.max(part.length, 1 << 20)), 0];
      }
      joined.set(part, size);
      size += part.length;
    },
    flush: (controller) => controller.enqueue(joined.subarray(0, size)),
  });
}
