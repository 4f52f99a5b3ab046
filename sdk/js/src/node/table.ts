import { type Change, sizeOf } from './logformat.js';

/** The content of a log, in memory. */
export class Table {
  /** The bytes that the records would take in a new log. */
  size = 0;

  readonly #records = new Map<string, string>(); // as JSON; hidden from inspection, because it holds secrets

  get(name: string): string | undefined {
    return this.#records.get(name);
  }

  /** Returns the records whose names begin with prefix, sorted by name. */
  list(prefix: string): [name: string, json: string][] {
    const names = [...this.#records.keys()].filter((name) => name.startsWith(prefix)).toSorted();
    return names.map((name) => [name, this.#records.get(name)!]);
  }

  apply([name, json]: Change): void {
    const old = this.#records.get(name);
    if (old !== undefined) this.size -= sizeOf([name, old]);
    if (json === undefined) {
      this.#records.delete(name);
      return;
    }
    this.#records.set(name, json);
    this.size += sizeOf([name, json]);
  }

  /** Yields the records as they would be after some changes. */
  * after(changes: Map<string, string | undefined>): Generator<Change> {
    for (const record of this.#records) {
      if (!changes.has(record[0])) yield record;
    }
    for (const change of changes) {
      if (change[1] !== undefined) yield change;
    }
  }
}
