// Cuts the header, the content and the padding of a file into chunks.

import type { Bytes } from '../util/bytes.js';
import { check } from '../util/check.js';
import { malformed } from '../errors.js';
import { headerSize, paddedSize } from './format.js';

/** What can be stored. Bytes must not be changed during the upload. */
export type FileContent = Blob | ArrayBuffer | ArrayBufferView | ReadableStream<Uint8Array> | AsyncIterable<Uint8Array>;

interface Source {
  size?: number;
  next(): Promise<{ done?: boolean; value?: unknown }>;
  stop?(reason: unknown): unknown;
}

function asBytes(value: unknown): Uint8Array | undefined {
  if (ArrayBuffer.isView(value)) return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
  return Object.prototype.toString.call(value).endsWith('ArrayBuffer]') ? new Uint8Array(value as ArrayBuffer) : undefined;
}

/** Reads by position, because a Blob's own stream may read far ahead. */
function slices(size: number, slice: (start: number, end: number) => unknown): Source {
  let at = 0;
  return { size, next: async () => (at < size ? { value: await slice(at, (at += 1 << 20)) } : { done: true }) };
}

/** Matches by methods instead of by class, so that polyfills and values from other frames pass. */
function sourceOf(content: FileContent): Source {
  const [bytes, any] = [asBytes(content), Object(content) as Blob & ReadableStream & AsyncIterable<unknown>];
  if (bytes) return slices(bytes.length, (start, end) => bytes.subarray(start, end));
  if (typeof any.size === 'number' && typeof any.slice === 'function') return slices(any.size, (start, end) => any.slice(start, end).arrayBuffer());
  if (typeof any.getReader === 'function') { // Safari cannot iterate over a stream
    const reader = any.getReader();
    return { next: () => reader.read(), stop: (reason) => reader.cancel(reason) };
  }
  check('the content', content, { wanted: 'a Blob, bytes, or a stream or an async iterable of bytes', test: () => Symbol.asyncIterator in any });
  const iterator = any[Symbol.asyncIterator]();
  return { next: () => iterator.next(), stop: () => iterator.return?.() };
}

export class Plaintext {
  /** The size of the content so far. */
  size = 0;
  /** The size of all of the content, as soon as it is known. */
  total: number | undefined;
  /** Whether the last chunk has been returned. */
  done = false;
  private readonly source: Source;
  private padding: number | undefined; // what is left of it, once the content has ended

  /** `unread` starts as the header. */
  constructor(private unread: Uint8Array, content: FileContent, promised: number | undefined) {
    this.source = sourceOf(content);
    this.total = promised ?? this.source.size;
  }

  /** Fills a chunk, or a part of it if that is the last, and returns that part. */
  async next(chunk: Bytes): Promise<Bytes> {
    let n = 0;
    while ((await this.hasContent()) && n < chunk.length) {
      const part = this.unread.subarray(0, chunk.length - n);
      chunk.set(part, n);
      n += part.length;
      this.unread = this.unread.subarray(part.length);
    }
    if (this.padding === undefined) return chunk;
    const zeros = Math.min(this.padding, chunk.length - n);
    this.padding -= zeros;
    this.done = this.padding === 0;
    return chunk.fill(0, n).subarray(0, n + zeros);
  }

  private async hasContent(): Promise<boolean> {
    while (this.unread.length === 0 && this.padding === undefined) {
      const { done, value } = await this.source.next();
      const bytes = done ? this.unread : asBytes(value);
      if (bytes === undefined) throw malformed('the content must yield bytes, such as a Uint8Array, and not text');
      this.unread = bytes;
      this.size += bytes.length;
      if (this.total !== undefined && (done ? this.size !== this.total : this.size > this.total)) {
        throw malformed(`the content does not have the expected ${this.total} bytes; it may have changed meanwhile`);
      }
      if (done) [this.total, this.padding] = [this.size, paddedSize(this.size) - headerSize - this.size];
    }
    return this.unread.length > 0;
  }

  /** Lets the content's source release what it holds. It does not wait, since the source may be blocked. */
  stop(reason: unknown): void {
    (async () => this.source.stop?.(reason))().catch(() => undefined);
  }
}
