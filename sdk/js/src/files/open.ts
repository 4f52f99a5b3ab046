import { type AESKey, importAES } from '#aes';
import { onAbort } from '../util/abort.js';
import { type Bytes, equal, hex } from '../util/bytes.js';
import { aFunction, aSignal, checkOptions } from '../util/check.js';
import type { Client } from '../client.js';
import { SottoError } from '../errors.js';
import { fit, localName } from '../transfer/filename.js';
import { pauseIfBusy } from '../util/pause.js';
import { Spool } from '../spool/spool.js';
import {
  type Chunk, chunkCount, chunkSize, damaged, decodeHeader, extendHash, headerSize, initialHash, openChunk, sealedChunkSize,
  sealedSize, segmentChunks,
} from './format.js';
import { decodeRef, type FileRef, type RefFields } from './ref.js';
import { Remote } from './remote.js';
import { childOf, over } from './waiting.js';

export interface OpenFileOptions {
  /** Called with the number of bytes that have been read from the stream, and the total. */
  onProgress?(done: number, size: number): void;
  /** An abort ends the download, also after `openFile` has resolved. */
  signal?: AbortSignal;
}

/** A stored file that can be read once. */
export interface StoredFile {
  /** The uploader's name for it, made safe to append to a path, or an empty string. */
  readonly name: string;
  /** The media type that the uploader claims, or an empty string. */
  readonly type: string;
  readonly size: number;
  /**
   * The content, which is fetched as it is read. Each part is authentic, and the last one is withheld until the whole file
   * has matched the reference. Otherwise the stream fails with `unopened`, and what has been read must be discarded.
   */
  readonly stream: ReadableStream<Uint8Array<ArrayBuffer>>;
  /**
   * Reads the stream into a Blob. So that its URL cannot run scripts, it has `type` only if that is an image other
   * than SVG, audio or video, and otherwise `application/octet-stream`. Above 16 MiB, a browser keeps it on its disk
   * if it can, and it is then readable only while this page is open.
   */
  blob(): Promise<Blob>;
}

/** How many READs of one file are requested or buffered. */
const readAhead = 12;

/**
 * Fetches the start of a file, which has its name and type. It waits for a connection, and the download continues after a
 * reconnect. It rejects with `not-found` if the file has expired or was erased, and with `not-here` at another relay.
 */
export async function openFile(client: Client, ref: FileRef | string, options: OpenFileOptions = {}): Promise<StoredFile> {
  const fields = decodeRef(ref);
  const remote = new Remote(client, hex(fields.relay));
  const reader: SealedReader = {
    get readChunks() {
      return remote.conn!.down.readChunks;
    },
    read: (offset, length, signal) => remote.run(signal, (conn, attempt) => conn.read(fields.id, offset, length, attempt)),
  };
  return openFrom(reader, fields, options);
}

/** @internal Gets parts of a sealed file from its relay, in a session or by HTTP. */
export interface SealedReader {
  /** How many chunks the next read should ask for. */
  readonly readChunks: number;
  read(offset: number, length: number, signal: AbortSignal): Promise<Bytes>;
}

/** @internal */
export async function openFrom(reader: SealedReader, fields: RefFields, options: OpenFileOptions): Promise<StoredFile> {
  checkOptions(options, { onProgress: aFunction, signal: aSignal });
  const download = new Download(reader, fields, childOf(options.signal ?? undefined));
  const { name, type } = await download.header();
  const stream = download.stream((done) => options.onProgress?.(done, fields.size));
  const { size } = fields;
  return { name: name && localName(fit(name, (s) => s)), type, size, stream, blob: () => blobOf(stream, size, type) };
}

async function blobOf(stream: ReadableStream<Bytes>, size: number, type: string): Promise<Blob> {
  const spool = await Spool.open(size);
  try {
    await stream.pipeTo(spool.stream);
  } catch (err) {
    await spool.discard(); // a stream that was already being read has not aborted it
    throw err;
  }
  return spool.blob(/^(image|audio|video)\/[\w.-]+(?=;|$)/i.exec(type)?.[0] ?? 'application/octet-stream');
}

class Download {
  private readonly key: Promise<AESKey>;
  private readonly count: number; // of all chunks
  private readonly pending: Promise<Chunk[]>[] = [];
  private fetched: Chunk[] = [];
  private requested = 0;
  private taken = 0;
  private hash = initialHash(); // of the chunks that were taken

  constructor(private readonly reader: SealedReader, private readonly ref: RefFields, private readonly life: AbortController) {
    this.key = importAES(ref.key);
    this.count = chunkCount(ref.size);
  }

  async header(): Promise<{ name: string; type: string }> {
    try {
      this.fetched = await this.fetch(this.requested++, 1);
      this.life.signal.throwIfAborted();
      return decodeHeader(this.fetched[0]!.bytes);
    } catch (err) {
      this.life.abort(err);
      throw err;
    }
  }

  stream(onProgress: (done: number) => void): ReadableStream<Bytes> {
    const { life } = this;
    let done = 0;
    return new ReadableStream<Bytes>({
      start: (controller) => {
        const fail = () => life.signal.reason !== over && controller.error(life.signal.reason);
        if (life.signal.aborted) fail();
        onAbort(life.signal, fail);
      },
      pull: (controller) => this.nextContent().then((content) => {
        life.signal.throwIfAborted();
        onProgress((done += content.length));
        if (content.length > 0) controller.enqueue(content);
        if (done < this.ref.size) return;
        controller.close();
        life.abort(over);
      }).catch((err: unknown) => life.abort(err)),
      cancel: () => life.abort(over),
    }, { highWaterMark: 0 });
  }

  /** Returns the content of the next chunk, and the last of it only if the whole file matches. */
  private async nextContent(): Promise<Bytes> {
    const offset = this.taken * chunkSize;
    const [start, end] = [Math.max(headerSize - offset, 0), headerSize + this.ref.size - offset];
    const chunk = await this.nextChunk();
    if (end <= chunk.length) {
      while (this.taken < this.count) await this.nextChunk(); // the padding
      if (!equal(this.hash, this.ref.hash)) throw damaged();
    }
    return start === 0 && end >= chunk.length ? chunk : chunk.slice(start, end);
  }

  private async nextChunk(): Promise<Bytes> {
    if (this.fetched.length === 0) {
      while (this.pending.length < readAhead && this.requested < this.count) this.request();
      this.fetched = await this.pending.shift()!;
    }
    await pauseIfBusy();
    const chunk = this.fetched.shift()!;
    this.hash = extendHash(this.hash, chunk.digest);
    this.taken++;
    return chunk.bytes;
  }

  private request(): void {
    const first = this.requested;
    const n = Math.min(this.reader.readChunks, this.count - first, segmentChunks - (first % segmentChunks));
    const chunks = this.fetch(first, n);
    chunks.catch(() => undefined); // it is reported in its turn
    this.pending.push(chunks);
    this.requested += n;
  }

  private async fetch(first: number, n: number): Promise<Chunk[]> {
    const offset = first * sealedChunkSize;
    const length = Math.min(n * sealedChunkSize, sealedSize(this.ref.size) - offset);
    const sealed = await this.reader.read(offset, length, this.life.signal).catch((err: unknown) => {
      throw err instanceof SottoError && err.byRelay && err.code === 'malformed' ? damaged() : err; // it is shorter than its reference says
    });
    if (sealed.length !== length) throw damaged();
    const key = await this.key;
    return Promise.all(Array.from({ length: n }, (_, i) =>
      openChunk(key, first + i, first + i === this.count - 1, sealed.subarray(i * sealedChunkSize, (i + 1) * sealedChunkSize))));
  }
}
