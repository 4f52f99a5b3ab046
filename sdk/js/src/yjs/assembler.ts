import { type Bytes, concat } from '../util/bytes.js';
import type { Key } from '../crypto/identity.js';
import { decodePart } from './format.js';
import { MiB } from './limits.js';

/** An upload counts as abandoned after this many ms without a part. */
const patience = 3 * 60_000;
const maxBytes = 64 * MiB;
const maxUploads = 256;

interface Upload {
  id: string;
  parts: Bytes[];
  size: number;
  /** The position in the log before its first part. */
  start: string;
  latest: number; // when its last part was written
}

/** Puts together the updates in an overflow log. */
export class Assembler {
  private readonly uploads = new Map<string, Upload>(); // by author and id, oldest first

  /** `abandoned` has the ids of this provider's uploads that have failed. */
  constructor(private readonly abandoned: ReadonlySet<string> = new Set()) {}

  /** Takes an item, with the cursor before its entry, and returns the update that it completes, if any. */
  add(item: Bytes, from: Key, time: number, before: () => string): Bytes | undefined {
    const part = decodePart(item);
    if (part === undefined) return undefined;
    const name = from + part.id;
    if (part.offset === 0) this.uploads.set(name, { id: part.id, parts: [], size: 0, start: before(), latest: 0 });
    const upload = this.uploads.get(name);
    if (upload?.size !== part.offset) return undefined;
    upload.parts.push(part.data);
    upload.size += part.data.length;
    upload.latest = time;
    if (upload.size >= part.total) this.uploads.delete(name);
    this.limit();
    return upload.size === part.total ? concat(...upload.parts) : undefined;
  }

  private limit(): void {
    let bytes = [...this.uploads.values()].reduce((sum, { size }) => sum + size, 0);
    for (const [name, { size }] of this.uploads) {
      if (bytes <= maxBytes && this.uploads.size <= maxUploads) return;
      bytes -= size;
      this.uploads.delete(name);
    }
  }

  /** Returns the position before the oldest upload that is in progress, if there is one. */
  busySince(now: number): string | undefined {
    for (const [name, { id }] of this.uploads) if (this.abandoned.has(id)) this.uploads.delete(name);
    return [...this.uploads.values()].find(({ latest }) => now - latest < patience)?.start;
  }
}
