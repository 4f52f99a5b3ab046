// Where a download goes. No target shows content under the file's name before its stream has closed.

/** The largest file that is collected in memory, which a phone can still be expected to hold. */
const memoryLimit = 500e6;

const folderName = 'sotto-downloads';

/** How long a copy in the origin's storage is kept for the browser to save it, in ms. */
const copyTime = 30 * 60_000;

export interface Target {
  stream: WritableStream<Uint8Array<ArrayBuffer>>;
  /** Returns the content for the browser to save. A target without it has saved the file when its stream has closed. */
  content?(): Promise<Blob>;
  /** Removes what a failed download has left. */
  discard?(): Promise<void>;
}

type Picker = (options: { suggestedName: string }) => Promise<FileSystemFileHandle & { remove(): Promise<void> }>;

const picker = (globalThis as { showSaveFilePicker?: Picker }).showSaveFilePicker;

export class TooLarge extends Error {}

/** Reports whether this browser may be able to save a file of that size. */
export function canSave(size: number): boolean {
  return size <= memoryLimit || 'createWritable' in (globalThis.FileSystemFileHandle?.prototype ?? {});
}

/** Returns the best target, or undefined if the user has closed the dialog. It must be called during a click. */
export async function chooseTarget(name: string, size: number): Promise<Target | undefined> {
  let handle: Awaited<ReturnType<Picker>> | undefined;
  try {
    handle = await picker?.({ suggestedName: name });
  } catch (err) {
    if ((err as Error).name === 'AbortError') return undefined; // otherwise a policy forbids the dialog
  }
  if (handle === undefined) return size <= memoryLimit ? inMemory() : inStorage();
  // The dialog has created an empty file, and the content goes to a temporary one until the stream closes.
  const discard = async () => handle.remove();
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

function inMemory(): Target {
  const parts: Blob[] = [];
  return { stream: new WritableStream({ write: (part) => void parts.push(new Blob([part])) }), content: async () => new Blob(parts) };
}

/** Uses the origin's private file system. A lock tells other tabs that the copy is in use. */
async function inStorage(): Promise<Target> {
  const root = await navigator.storage.getDirectory().catch(() => Promise.reject(new TooLarge())); // as in a private window
  const [folder, name] = [await root.getDirectoryHandle(folderName, { create: true }), crypto.randomUUID()];
  await new Promise((held) => void navigator.locks.request(name, () => new Promise(() => held(undefined))));
  const handle = await folder.getFileHandle(name, { create: true });
  const discard = () => folder.removeEntry(name).catch(() => undefined);
  return {
    stream: await handle.createWritable(),
    content: () => {
      setTimeout(discard, copyTime);
      return handle.getFile();
    },
    discard,
  };
}

/** Removes the copies of tabs that have been closed. */
export async function removeOldCopies(): Promise<void> {
  const folder = await (await navigator.storage.getDirectory()).getDirectoryHandle(folderName);
  for await (const name of (folder as unknown as { keys(): AsyncIterable<string> }).keys()) {
    await navigator.locks.request(name, { ifAvailable: true }, (lock) => lock && folder.removeEntry(name));
  }
}
