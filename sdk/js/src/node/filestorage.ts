import { lstatSync } from 'node:fs';
import { resolve } from 'node:path';
import { malformed, SottoError } from '../errors.js';
import { fromText, type Storage, toText } from '../store/storage.js';
import { makePrivateDirectory } from './directory.js';
import { lock, type Unlock } from './lock.js';
import { LogFile } from './logfile.js';
import { readRecordFiles, removeRecordFiles } from './recordfile.js';
import { Table } from './table.js';
import { Writer } from './writer.js';

/**
 * Keeps values in a directory, in one log file that only the file's owner can read. Secret keys are not encrypted. Calls take
 * effect in order, and a write is atomic and resolves once it is on disk. Concurrent writes share a sync.
 */
export class FileStorage implements Storage {
  readonly holdsKeys = false;
  readonly persistent = true;

  private closed: Promise<void> | undefined;

  private constructor(private readonly writer: Writer, private readonly unlock: Unlock) {
    if (!(writer instanceof Writer)) throw malformed('use await FileStorage.open(directory) instead of new FileStorage');
  }

  /**
   * Opens a directory, creating it if necessary, and locks it until `close` or the end of the
   * process. It rejects with `denied` if the directory is in use or others can write to it, with
   * `malformed` if a file is damaged, and with `unsupported-version` if one is from a newer version.
   * It converts a directory in the earlier format, which has a file for each value. Earlier releases refuse the converted
   * directory.
   */
  static async open(directory: string): Promise<FileStorage> {
    if (typeof directory !== 'string' || directory === '') throw malformed('FileStorage.open needs the path of a directory');
    const dir = resolve(directory);
    await makePrivateDirectory(dir);
    const unlock = await lock(dir);
    try {
      return new FileStorage(await load(dir), unlock);
    } catch (err) {
      await unlock();
      throw err;
    }
  }

  async get(name: string): Promise<unknown> {
    this.checkOpen();
    const json = await this.writer.read((table) => table.get(name));
    return json === undefined ? undefined : fromText(json);
  }

  async set(name: string, value: unknown): Promise<void> {
    this.checkOpen();
    await this.writer.write([name, encodeValue(name, value)]);
  }

  async add(name: string, value: unknown): Promise<boolean> {
    this.checkOpen();
    return this.writer.write([name, encodeValue(name, value)], true);
  }

  async delete(name: string): Promise<void> {
    this.checkOpen();
    await this.writer.write([name, undefined]);
  }

  async list(prefix: string): Promise<[name: string, value: unknown][]> {
    this.checkOpen();
    const records = await this.writer.read((table) => table.list(prefix));
    return records.map(([name, json]) => [name, fromText(json)]);
  }

  /** Finishes the pending calls and unlocks the directory. Close the clients that use it first. */
  close(): Promise<void> {
    return (this.closed ??= this.writer.close().finally(this.unlock));
  }

  private checkOpen(): void {
    if (this.closed !== undefined) throw new SottoError('closed', 'the FileStorage is closed');
  }

  /** @internal Keeps Vue from wrapping it in a proxy; see Emitter. */
  get [Symbol.toStringTag](): string {
    return 'FileStorage';
  }
}

/** Reads the log of a locked directory. If there is none, it is first created from the record files. */
async function load(dir: string): Promise<Writer> {
  const records = await readRecordFiles(dir);
  const log = new LogFile(dir);
  const table = new Table();
  try {
    if (lstatSync(log.path, { throwIfNoEntry: false }) === undefined) await log.rewrite(records);
    await log.load((change) => table.apply(change));
    await removeRecordFiles(dir, records, table);
  } catch (err) {
    log.close();
    throw err;
  }
  return new Writer(log, table);
}

/** Encodes a value, and refuses a record that would keep the directory from opening again. */
function encodeValue(name: string, value: unknown): string {
  const json = toText(value) as string | undefined;
  if (typeof name !== 'string' || json === undefined) throw malformed('a record needs a string as its name, and a value that JSON can encode');
  return json;
}
