import { readFileSync } from 'node:fs';
import { mkdir, open, readdir, rename, rm, stat } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { malformed, SottoError } from '../errors.js';
import { fromText, type Storage, toText } from '../store/storage.js';
import { Turns } from '../util/turns.js';
import { lock, type Unlock } from './lock.js';
import { decodeRecord, encodeRecord, fileNameOf, recordFile } from './recordfile.js';

/** The file that a write fills before it replaces the record's. */
const unfinished = 'record.tmp';

/**
 * Keeps values in a directory, one file each, readable only by their owner. Secret keys are not
 * encrypted. Calls take effect in order, and a write is atomic and resolves once it is on disk.
 */
export class FileStorage implements Storage {
  readonly holdsKeys = false;
  readonly persistent = true;

  readonly #records: Map<string, string>; // as JSON; hidden from inspection, because it holds secrets
  private readonly turns = new Turns();
  private closed: Promise<void> | undefined;

  private constructor(private readonly dir: string, records: Map<string, string>, private readonly unlock: Unlock) {
    if (!(records instanceof Map)) throw malformed('use await FileStorage.open(directory) instead of new FileStorage');
    this.#records = records;
  }

  /**
   * Opens a directory, creating it if necessary, and locks it until `close` or the end of the
   * process. It rejects with `denied` if the directory is in use or others can write to it, with
   * `malformed` if a file is damaged, and with `unsupported-version` if one is from a newer version.
   */
  static async open(directory: string): Promise<FileStorage> {
    if (typeof directory !== 'string' || directory === '') throw malformed('FileStorage.open needs the path of a directory');
    const dir = resolve(directory);
    await makePrivateDirectory(dir);
    const unlock = await lock(dir);
    try {
      const paths = (await readdir(dir)).filter((name) => recordFile.test(name)).map((name) => join(dir, name));
      // There may be tens of thousands of small files, which are read much faster synchronously.
      const records = new Map(paths.map((path) => decodeRecord(path, readFileSync(path, 'utf8'))));
      await rm(join(dir, unfinished), { force: true });
      return new FileStorage(dir, records, unlock);
    } catch (err) {
      await unlock();
      throw err;
    }
  }

  get(name: string): Promise<unknown> {
    return this.inTurn(async () => {
      const json = this.#records.get(name);
      return json === undefined ? undefined : fromText(json);
    });
  }

  async set(name: string, value: unknown): Promise<void> {
    const json = encodeValue(name, value);
    await this.inTurn(() => this.write(name, json));
  }

  async add(name: string, value: unknown): Promise<boolean> {
    const json = encodeValue(name, value);
    return this.inTurn(async () => {
      if (this.#records.has(name)) return false;
      await this.write(name, json);
      return true;
    });
  }

  delete(name: string): Promise<void> {
    return this.inTurn(async () => {
      if (!this.#records.has(name)) return;
      await rm(join(this.dir, fileNameOf(name)), { force: true });
      this.#records.delete(name);
      await syncDirectory(this.dir);
    });
  }

  list(prefix: string): Promise<[name: string, value: unknown][]> {
    return this.inTurn(async () => {
      const names = [...this.#records.keys()].filter((name) => name.startsWith(prefix)).toSorted();
      return names.map((name) => [name, fromText(this.#records.get(name)!)]);
    });
  }

  /** Finishes the pending calls and unlocks the directory. Close the clients that use it first. */
  close(): Promise<void> {
    return (this.closed ??= this.inTurn(this.unlock));
  }

  private async inTurn<T>(f: () => Promise<T>): Promise<T> {
    if (this.closed !== undefined) throw new SottoError('closed', 'the FileStorage is closed');
    return this.turns.run('', f);
  }

  private async write(name: string, json: string): Promise<void> {
    const temporary = join(this.dir, unfinished);
    const file = await open(temporary, 'w', 0o600);
    try {
      await file.writeFile(encodeRecord(name, json));
      await file.sync();
    } finally {
      await file.close();
    }
    await rename(temporary, join(this.dir, fileNameOf(name)));
    this.#records.set(name, json);
    await syncDirectory(this.dir);
  }

  /** @internal Keeps Vue from wrapping it in a proxy; see Emitter. */
  get [Symbol.toStringTag](): string {
    return 'FileStorage';
  }
}

/** Encodes a value, and refuses a record that would keep the directory from opening again. */
function encodeValue(name: string, value: unknown): string {
  const json = toText(value) as string | undefined;
  if (typeof name !== 'string' || json === undefined) throw malformed('a record needs a string as its name, and a value that JSON can encode');
  return json;
}

async function makePrivateDirectory(dir: string): Promise<void> {
  const first = await mkdir(dir, { recursive: true, mode: 0o700 });
  if (process.platform === 'win32') return; // it has no modes, and cannot sync a directory
  if (((await stat(dir)).mode & 0o022) !== 0) {
    throw new SottoError('denied', `other users can write to ${dir}; run chmod 700 on it, or use a new subdirectory`);
  }
  if (first === undefined) return;
  for (let made = dir; made.length >= first.length; made = dirname(made)) await syncDirectory(dirname(made));
}

async function syncDirectory(dir: string): Promise<void> {
  if (process.platform === 'win32') return;
  const handle = await open(dir, 'r');
  try {
    await handle.sync();
  } finally {
    await handle.close();
  }
}
