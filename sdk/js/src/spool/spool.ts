// Collects a download into a Blob. A browser keeps Blobs in memory, so a large one is written to the origin's storage.
// A Web Lock marks such a copy as in use. Once its page has closed, `removeAbandonedCopies` in another page deletes it.

import type { Bytes } from '../util/bytes.js';
import { hold } from '../session/tabs.js';
import { inDatabase } from './database.js';
import { inFileSystem } from './filesystem.js';
import { type Copy, type Disk, inMemory } from './place.js';

/** The largest file that always stays in memory. */
const memorySize = 16 << 20;

/** Every write costs the browser a round trip between processes, so chunks are joined into parts of this size. */
const partSize = 2 << 20;

/** How much of the origin's quota a copy leaves for the application. */
const reserve = 256 << 20;

function disk(): Disk | undefined {
  if (!globalThis.isSecureContext || globalThis.navigator?.locks === undefined) return undefined;
  return 'createWritable' in (globalThis.FileSystemFileHandle?.prototype ?? {}) ? inFileSystem : inDatabase;
}

async function hasRoom(size: number): Promise<boolean> {
  const { quota = Infinity, usage = 0 } = (await navigator.storage?.estimate?.()) ?? {};
  return size + Math.min(size, reserve) <= quota - usage;
}

/** Returns undefined where the browser has no room or, as in most private windows, no disk. */
async function createOnDisk(size: number, inUse: AbortSignal): Promise<Copy | undefined> {
  const place = disk();
  if (place === undefined) return undefined;
  void removeAbandonedCopies();
  const name = crypto.randomUUID();
  await hold(name, {}, inUse);
  try {
    return (await hasRoom(size)) ? await place.create(name, size) : undefined;
  } catch {
    await place.remove(name).catch(() => undefined);
    return undefined;
  }
}

/** Deletes the copies of pages that have closed. It never rejects. */
export async function removeAbandonedCopies(): Promise<void> {
  const place = disk();
  if (place === undefined) return;
  for (const name of await place.list().catch(() => [])) {
    await navigator.locks.request(name, { ifAvailable: true }, (lock) => lock && place.remove(name)).catch(() => undefined);
  }
}

/** A file that is being collected. Write it to `stream`, and call `blob` once that has closed. */
export class Spool {
  /** It copies each chunk. A failure or an abort discards what was written. */
  readonly stream = new WritableStream<Uint8Array>({
    write: (chunk) => this.orDiscard(this.write(chunk)),
    close: () => this.orDiscard(this.close()),
    abort: () => this.discard(),
  });

  private filled = 0; // the bytes of `part` that are not written yet
  private content: Blob | undefined;

  private constructor(
    private readonly copy: Copy,
    /** Whether the file takes no memory. */
    readonly isOnDisk: boolean,
    private readonly inUse: AbortController,
    private part: Bytes,
  ) {}

  /** Prepares for a file of exactly that size. It never rejects. */
  static async open(size: number): Promise<Spool> {
    const inUse = new AbortController();
    const onDisk = size > memorySize ? await createOnDisk(size, inUse.signal) : undefined;
    if (onDisk === undefined) inUse.abort();
    const part = new Uint8Array(Math.max(1, Math.min(size, partSize)));
    return new Spool(onDisk ?? inMemory(), onDisk !== undefined, inUse, part);
  }

  /** Returns the content. It can be read until `discard` is called or the page closes. */
  blob(type = ''): Blob {
    if (this.content === undefined) throw new Error('the stream of the spool has not closed');
    return new Blob([this.content], { type });
  }

  /** Deletes the copy on the disk. It never rejects; what it fails to delete counts as abandoned. */
  async discard(): Promise<void> {
    await this.copy.remove().catch(() => undefined);
    this.inUse.abort();
  }

  private async write(chunk: Uint8Array): Promise<void> {
    for (let rest = chunk; rest.length > 0;) {
      const piece = rest.subarray(0, this.part.length - this.filled);
      this.part.set(piece, this.filled);
      this.filled += piece.length;
      rest = rest.subarray(piece.length);
      if (this.filled === this.part.length) await this.flush();
    }
  }

  private async flush(): Promise<void> {
    if (this.filled > 0) await this.copy.append(this.part.subarray(0, this.filled));
    this.filled = 0;
  }

  private async close(): Promise<void> {
    await this.flush();
    this.part = new Uint8Array(0);
    this.content = await this.copy.finish();
  }

  private async orDiscard(step: Promise<void>): Promise<void> {
    try {
      await step;
    } catch (err) {
      await this.discard();
      throw err;
    }
  }
}
