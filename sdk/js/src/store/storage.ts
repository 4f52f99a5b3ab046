// Where a client keeps what has to survive it.

import { base64, fromBase64, isBytes } from '../util/bytes.js';
import { malformed } from '../errors.js';
import { persistence } from './persistence.js';

/**
 * A key-value store for the state of a client. Values are strings, numbers, booleans,
 * Uint8Arrays, and arrays and plain objects of those; also CryptoKeys if `holdsKeys` is true.
 * Calls may overlap. The store holds secret keys, so it must be private.
 */
export interface Storage {
  readonly holdsKeys: boolean;
  /** Whether values survive the page or program. */
  readonly persistent: boolean;
  /** Returns the value, or undefined if there is none. */
  get(name: string): Promise<unknown>;
  set(name: string, value: unknown): Promise<void>;
  /** Sets a value only if the name has none, and returns whether it did. */
  add(name: string, value: unknown): Promise<boolean>;
  delete(name: string): Promise<void>;
  /** Returns the entries whose names begin with prefix, sorted by name. */
  list(prefix: string): Promise<[name: string, value: unknown][]>;
}

/** Keeps values in memory, without copying them. */
export class MemoryStorage implements Storage {
  readonly holdsKeys = true;
  readonly persistent: boolean = false;
  private readonly values = new Map<string, unknown>();

  async get(name: string): Promise<unknown> {
    return this.values.get(name);
  }

  async set(name: string, value: unknown): Promise<void> {
    this.values.set(name, value);
  }

  async add(name: string, value: unknown): Promise<boolean> {
    if (this.values.has(name)) return false;
    this.values.set(name, value);
    return true;
  }

  async delete(name: string): Promise<void> {
    this.values.delete(name);
  }

  async list(prefix: string): Promise<[string, unknown][]> {
    return [...this.values].filter(([name]) => name.startsWith(prefix)).sort(([a], [b]) => (a < b ? -1 : 1));
  }

  /** @internal Keeps Vue from wrapping it, and so the stored values, in proxies. */
  get [Symbol.toStringTag](): string {
    return 'MemoryStorage';
  }
}

/** The part of the Web Storage API that WebStorage uses. */
export type WebStorageArea = Pick<globalThis.Storage, 'getItem' | 'setItem' | 'removeItem' | 'key' | 'length'>;

/**
 * Keeps values as text in localStorage or a similar area. Every script of the origin can read
 * them, including secret keys, so prefer IndexedDBStorage.
 */
export class WebStorage implements Storage {
  readonly holdsKeys = false;
  readonly persistent = true;

  /** The prefix is prepended to every name in the area. */
  constructor(private readonly area: WebStorageArea = globalThis.localStorage ?? unavailable('localStorage'), private readonly prefix = 'sotto:') {
    void persistence(); // which asks browsers that decide by themselves
  }

  async get(name: string): Promise<unknown> {
    const text = this.area.getItem(this.prefix + name);
    return text === null ? undefined : fromText(text);
  }

  async set(name: string, value: unknown): Promise<void> {
    this.area.setItem(this.prefix + name, toText(value));
  }

  async add(name: string, value: unknown): Promise<boolean> {
    if (this.area.getItem(this.prefix + name) !== null) return false;
    this.area.setItem(this.prefix + name, toText(value));
    return true;
  }

  async delete(name: string): Promise<void> {
    this.area.removeItem(this.prefix + name);
  }

  async list(prefix: string): Promise<[string, unknown][]> {
    const found: [string, unknown][] = [];
    for (let i = 0; i < this.area.length; i++) {
      const name = this.area.key(i)!;
      if (!name.startsWith(this.prefix + prefix)) continue;
      try {
        found.push([name.slice(this.prefix.length), fromText(this.area.getItem(name)!)]);
      } catch {
        found.push([name.slice(this.prefix.length), null]); // unreadable, as IndexedDB reports it
      }
    }
    return found.sort(([a], [b]) => (a < b ? -1 : 1));
  }
}

/** JSON, in which bytes are {"$bytes": base64}. */
export function toText(value: unknown): string {
  return JSON.stringify(value, function (this: Record<string, unknown>, name, v) {
    const original = this[name]; // v is the result of toJSON, which a Buffer has
    return isBytes(original) ? { $bytes: base64(original) } : v;
  });
}

export function fromText(text: string): unknown {
  return JSON.parse(text, (_, v) => (typeof v?.$bytes === 'string' ? fromBase64(v.$bytes) : v));
}

function unavailable(api: string): never {
  throw malformed(`${api} is not available; in Node, use FileStorage from @sotto-relay/client/node`);
}

/** Gives a QuotaExceededError a helpful message, since Chromium gives it none. */
function explained(err: DOMException | null): DOMException | null {
  if (err?.name !== 'QuotaExceededError') return err;
  return new DOMException("the browser's storage is full; free some space on the device, or delete data of this site", err.name);
}

/** Keeps values in IndexedDB, which can hold non-extractable CryptoKeys. A write resolves once it is on disk. */
export class IndexedDBStorage implements Storage {
  readonly holdsKeys = true;
  readonly persistent = true;
  private opened: Promise<IDBDatabase> | undefined;

  constructor(private readonly name = 'sotto', private readonly factory: IDBFactory = globalThis.indexedDB ?? unavailable('IndexedDB')) {}

  get(name: string): Promise<unknown> {
    return this.use('readonly', (store) => store.get(name));
  }

  async set(name: string, value: unknown): Promise<void> {
    await this.use('readwrite', (store) => store.put(value, name));
  }

  async add(name: string, value: unknown): Promise<boolean> {
    try {
      await this.use('readwrite', (store) => store.add(value, name));
      return true;
    } catch (err) {
      if ((err as DOMException | null)?.name === 'ConstraintError') return false;
      throw err;
    }
  }

  async delete(name: string): Promise<void> {
    await this.use('readwrite', (store) => store.delete(name));
  }

  async list(prefix: string): Promise<[string, unknown][]> {
    // Both in one transaction, so that they belong together.
    const range = IDBKeyRange.bound(prefix, prefix + '\uffff');
    let names: IDBRequest<IDBValidKey[]>;
    const values = await this.use('readonly', (store) => {
      names = store.getAllKeys(range);
      return store.getAll(range);
    });
    return names!.result.map((name, i) => [name as string, values[i]]);
  }

  /** Runs one transaction, and returns the result of its request once it is done. */
  private async use<T>(mode: IDBTransactionMode, ask: (store: IDBObjectStore) => IDBRequest<T>): Promise<T> {
    const db = await (this.opened ??= this.open().catch((err: unknown) => {
      this.opened = undefined; // it may go better the next time
      throw err;
    }));
    return new Promise((resolve, reject) => {
      const tx = db.transaction('values', mode, { durability: 'strict' });
      const request = ask(tx.objectStore('values'));
      const finish = (): void => resolve(request.result);
      // After `commit`, Chromium can report the end before it has loaded a large value.
      tx.oncomplete = () => (request.readyState === 'done' ? finish() : Object.assign(request, { onsuccess: finish, onerror: () => reject(request.error) }));
      tx.onabort = () => reject(explained(tx.error ?? request.error));
      tx.commit?.(); // or a tab that is frozen now would block the others
    });
  }

  private open(): Promise<IDBDatabase> {
    void persistence(); // which asks browsers that decide by themselves
    return new Promise((resolve, reject) => {
      const request = this.factory.open(this.name, 1);
      request.onupgradeneeded = () => request.result.createObjectStore('values');
      request.onsuccess = () => {
        const db = request.result;
        db.onclose = () => (this.opened = undefined); // by the browser
        db.onversionchange = () => { // another page wants to delete it
          db.close();
          this.opened = undefined;
        };
        resolve(db);
      };
      request.onerror = () => reject(request.error);
    });
  }
}
