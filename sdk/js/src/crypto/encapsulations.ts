// Lets the letters to one recipient share a key encapsulation (spec native.md, "Shared encapsulations").
// One encapsulation must never seal two plaintexts under one id, even in copies of a process.

import { type Bytes, hex } from '../util/bytes.js';

const lifetime = 60_000;
const maxLetters = 256; // for one encapsulation
const maxEntries = 1024;

export interface Encapsulation {
  secret: Bytes;
  enc: Bytes;
}

interface Entry {
  encapsulation: Promise<Encapsulation>;
  created: number; // by the wall clock, which goes on while the machine sleeps
  ids: Set<string>;
  timer: ReturnType<typeof setTimeout>;
}

/** A sender's encapsulations, in memory only. Whoever makes one must close it. */
export class Encapsulations {
  readonly #entries = new Map<string, Entry>();
  #closed = false;

  /** Returns the encapsulation for the letter with an id. It is not async, so that checking and recording the id are one step. */
  get(card: { owner: Bytes; id: Bytes }, id: Bytes, encapsulate: () => Promise<Encapsulation>): Promise<Encapsulation> {
    const key = hex(card.owner) + hex(card.id);
    const name = hex(id);
    const known = this.#entries.get(key);
    if (known !== undefined && known.ids.size < maxLetters && Math.abs(Date.now() - known.created) < lifetime && !known.ids.has(name)) {
      known.ids.add(name);
      return known.encapsulation;
    }
    this.#remove(key);
    const encapsulation = encapsulate();
    if (this.#closed || this.#entries.size === maxEntries) return encapsulation;
    const drop = (): void => {
      if (this.#entries.get(key)?.encapsulation === encapsulation) this.#remove(key);
    };
    const timer = setTimeout(drop, lifetime);
    (timer as { unref?(): void }).unref?.(); // it is no reason for Node to keep running
    this.#entries.set(key, { encapsulation, created: Date.now(), ids: new Set([name]), timer });
    encapsulation.catch(drop);
    return encapsulation;
  }

  /** Drops all encapsulations. Later letters share none. */
  close(): void {
    this.#closed = true;
    for (const key of this.#entries.keys()) this.#remove(key);
  }

  #remove(key: string): void {
    clearTimeout(this.#entries.get(key)?.timer);
    this.#entries.delete(key);
  }
}
