// Where a spool keeps its bytes.

import type { Bytes } from '../util/bytes.js';

/** The temporary copy of one file. */
export interface Copy {
  /** The caller changes the part again once this has resolved. */
  append(part: Bytes): Promise<void>;
  finish(): Promise<Blob>;
  /** It may be called at any time, and repeatedly. */
  remove(): Promise<void>;
}

/** A part of the origin's storage, which holds copies by name. */
export interface Disk {
  /** Rejects if the browser cannot keep that many bytes there, as far as it knows in advance. */
  create(name: string, size: number): Promise<Copy>;
  list(): Promise<string[]>;
  remove(name: string): Promise<void>;
}

export function inMemory(): Copy {
  let parts: Blob[] = [];
  return {
    async append(part) {
      parts.push(new Blob([part]));
    },
    finish: async () => new Blob(parts),
    async remove() {
      parts = [];
    },
  };
}
