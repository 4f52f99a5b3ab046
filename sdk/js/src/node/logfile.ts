// The file of a FileStorage. Writes only reach the system's cache, so they are made synchronously, which takes far less
// CPU time than the thread pool. Syncs wait for the disk, and are asynchronous.

import { randomBytes } from 'node:crypto';
import { closeSync, fdatasync, fstatSync, ftruncateSync, openSync, readSync, writeSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { malformed } from '../errors.js';
import { replaceFile, syncDirectory } from './directory.js';
import { type Change, decodeLog, encodeFrame, encodeHeader, headerSize, type Place, sizeOf, type Source } from './logformat.js';
import { logName } from './recordfile.js';

/** The file that a rewrite fills before it replaces the log. Format v1 used the same name, so its leftovers are removed too. */
const unfinished = 'record.tmp';

/** The file grows by this many zeros at a time. Overwriting them changes no metadata, so its sync is cheaper. */
const growth = 128 << 10;

/** The approximate number of bytes that are read or rewritten at a time. */
const pieceSize = 1 << 20;

/** The caller holds the directory's lock, and waits for each call before it makes the next. */
export class LogFile {
  /** Whether the file may hold changes whose write has failed. If so, the next write must be a rewrite. */
  isInDoubt = false;

  readonly path: string;
  private fd: number | undefined; // not a FileHandle, which Node.js reports if it is collected without being closed
  private end: Place = { generation: 0n, offset: 0 };
  private allocated = 0;

  constructor(private readonly dir: string) {
    this.path = join(dir, logName);
  }

  /** The bytes in use. */
  get size(): number {
    return this.end.offset;
  }

  /** Passes the file's changes to `apply`, and removes what an interrupted write has left. A damaged file is not changed. */
  async load(apply: (change: Change) => void): Promise<void> {
    const fd = this.open();
    const source = sourceOf(this.path, fd);
    const { committed, end } = decodeLog(source, apply);
    if (source.size > committed) {
      ftruncateSync(fd, end.offset);
      await commit(fd, end);
    }
    this.end = end;
    this.allocated = end.offset;
    await rm(join(this.dir, unfinished), { force: true });
    await syncDirectory(this.dir); // the process that renamed the file may have been killed before it synced the directory
  }

  /** Adds changes that take effect together, with one sync. */
  async append(changes: Change[]): Promise<void> {
    const fd = this.open();
    const frame = encodeFrame(this.end, changes);
    const end = { generation: this.end.generation, offset: this.end.offset + frame.length };
    try {
      writeAll(fd, frame, this.end.offset);
      if (end.offset > this.allocated) this.grow(fd, end.offset);
      await commit(fd, end);
      this.checkNotRemoved();
    } catch (err) {
      this.undoAppend(fd);
      throw err;
    }
    this.end = end;
  }

  /** Atomically creates the file, or replaces it with one of a new generation. */
  async rewrite(content: Iterable<Change>): Promise<void> {
    this.checkNotRemoved();
    const temporary = join(this.dir, unfinished);
    try {
      const end = await writeLog(temporary, content);
      this.release(); // Windows cannot replace an open file
      await replaceFile(temporary, this.path);
      this.end = end;
      this.allocated = end.offset;
    } catch (err) {
      await rm(temporary, { force: true }).catch(() => undefined); // the unfinished file may be filling the disk
      throw err;
    }
    this.isInDoubt = true;
    await syncDirectory(this.dir);
    this.isInDoubt = false;
  }

  close(): void {
    try {
      if (this.fd !== undefined && this.allocated > this.size && !this.isInDoubt) ftruncateSync(this.fd, this.size);
    } finally {
      this.release();
    }
  }

  private open(): number {
    return (this.fd ??= openSync(this.path, 'r+'));
  }

  private release(): void {
    const { fd } = this;
    this.fd = undefined;
    if (fd !== undefined) closeSync(fd);
  }

  /** Throws if the log has been removed or replaced. Writes to the unlinked file would succeed, and be lost. */
  private checkNotRemoved(): void {
    if (this.fd === undefined || fstatSync(this.fd).nlink > 0) return;
    throw malformed(`${this.path} was removed or replaced while it was open; close the FileStorage, and open it again`);
  }

  private grow(fd: number, offset: number): void {
    this.allocated = offset;
    try {
      this.allocated += writeSync(fd, Buffer.alloc(growth), 0, growth, offset);
    } catch {
      // Growing the file is optional. The disk may have room for the frame, but not for the zeros.
    }
  }

  /** Removes the frame of a failed append. The frame may be complete, in which case the next `load` would commit it. */
  private undoAppend(fd: number): void {
    try {
      writeAll(fd, encodeHeader(this.end), 0);
      ftruncateSync(fd, this.size);
      this.allocated = this.size;
    } catch {
      this.isInDoubt = true;
    }
  }
}

function sourceOf(path: string, fd: number): Source {
  const { size } = fstatSync(fd);
  let piece = Buffer.alloc(0);
  let start = 0;
  const read = (offset: number, length: number): Buffer => {
    if (offset < start || offset + length > start + piece.length) {
      start = offset;
      piece = Buffer.alloc(Math.min(Math.max(length, pieceSize), size - offset));
      for (let done = 0; done < piece.length;) {
        const count = readSync(fd, piece, done, Math.min(pieceSize, piece.length - done), offset + done);
        if (count === 0) throw malformed(`${path} was shortened while it was being read; stop the program that changes it`);
        done += count;
      }
    }
    return piece.subarray(offset - start, offset - start + length);
  };
  return { path, size, read };
}

function writeAll(fd: number, b: Buffer, offset: number): void {
  for (let done = 0; done < b.length;) done += writeSync(fd, b, done, b.length - done, offset + done);
}

function sync(fd: number): Promise<void> {
  return new Promise((resolve, reject) => fdatasync(fd, (err) => (err ? reject(err) : resolve())));
}

/** Syncs the file, and then notes that in its header. The header needs no sync of its own; see `decodeLog`. */
async function commit(fd: number, end: Place): Promise<void> {
  await sync(fd);
  writeAll(fd, encodeHeader(end), 0);
}

/** Writes, syncs and closes a new file, and returns where it ends. */
async function writeLog(path: string, content: Iterable<Change>): Promise<Place> {
  await rm(path, { force: true });
  const fd = openSync(path, 'wx', 0o600);
  try {
    const end = { generation: randomBytes(8).readBigUInt64BE(), offset: headerSize };
    for (const changes of inPieces(content)) {
      const frame = encodeFrame(end, changes);
      writeAll(fd, frame, end.offset);
      end.offset += frame.length;
      await setImmediate(); // so that a large log does not hold up the event loop
    }
    writeAll(fd, encodeHeader(end), 0);
    await sync(fd);
    return end;
  } finally {
    closeSync(fd);
  }
}

function* inPieces(content: Iterable<Change>): Generator<Change[]> {
  let piece: Change[] = [];
  let size = 0;
  for (const change of content) {
    piece.push(change);
    size += sizeOf(change);
    if (size < pieceSize) continue;
    yield piece;
    piece = [];
    size = 0;
  }
  if (piece.length > 0) yield piece;
}
