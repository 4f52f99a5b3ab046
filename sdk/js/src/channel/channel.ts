import { type Bytes, isBytes } from '../util/bytes.js';
import { bytesOf, checkSignal } from '../util/check.js';
import type { Key } from '../crypto/identity.js';
import { SottoError } from '../errors.js';
import type { Connection } from './connection.js';
import { AbortReason, maxMessage } from './wire.js';

const maxChunk = 64 << 10;

/**
 * A live connection to another key, from `Channels.dial` or a `Listener`. It carries messages once
 * and in order in both directions, and survives reconnects.
 *
 * Once it has failed, its methods reject with `aborted`, `timeout`, `overloaded` or `closed`.
 * Messages that have arrived whole can still be received.
 */
export class Channel implements AsyncIterable<Bytes> {
  readonly #connection: Connection; // holds keys, which no inspection may show
  #readable: ReadableStream<Bytes> | undefined;
  #writable: WritableStream<Uint8Array> | undefined;

  /** @internal */
  constructor(connection: Connection) {
    this.#connection = connection;
  }

  /** The authenticated key of the other party. */
  get peer(): Key {
    return this.#connection.peer;
  }

  /** The number of queued bytes that the peer has not acknowledged. */
  get buffered(): number {
    return this.#connection.buffered;
  }

  /**
   * Queues a copy of a message of up to 1 MiB; a string is sent as UTF-8. It waits while 2 MiB are
   * unacknowledged. Messages keep the order of the calls, and one whose call rejects is not sent.
   */
  async send(message: Uint8Array | string, signal?: AbortSignal): Promise<void> {
    checkSignal(signal);
    return this.#connection.send(checkedBytes('message', message, maxMessage), signal);
  }

  /** Resolves to the next message, or to undefined once the peer has ended its stream regularly. */
  async receive(signal?: AbortSignal): Promise<Bytes | undefined> {
    checkSignal(signal);
    return this.#connection.read(signal);
  }

  /** Yields messages until the peer ends its stream. Leaving the loop does not close the channel. */
  [Symbol.asyncIterator](): AsyncIterator<Bytes, undefined> {
    return {
      next: async () => {
        const value = await this.#connection.read();
        return value === undefined ? { done: true, value } : { done: false, value };
      },
    };
  }

  /** The incoming bytes. Cancelling it closes the channel if sending has ended, and aborts it otherwise. */
  get readable(): ReadableStream<Bytes> {
    return (this.#readable ??= new ReadableStream<Bytes>({
      pull: async (controller) => {
        let chunk = await this.receive();
        while (chunk?.length === 0) chunk = await this.receive();
        if (chunk === undefined) controller.close();
        else controller.enqueue(chunk);
      },
      cancel: () => (this.#connection.writeClosed ? this.close() : this.abort()),
    }, { highWaterMark: 0 }));
  }

  /** The outgoing bytes, sent as messages of at most 64 KiB. Closing it is `closeWrite`, and aborting it is `abort`. */
  get writable(): WritableStream<Uint8Array> {
    return (this.#writable ??= new WritableStream<Uint8Array>({
      // The method `abort` of a sink would be called only after a blocked write.
      start: (controller) => controller.signal?.addEventListener('abort', () => this.abort()),
      write: async (chunk) => {
        const bytes = checkedBytes('chunk', chunk, Infinity);
        for (let at = 0; at < bytes.length; at += maxChunk) await this.send(bytes.subarray(at, at + maxChunk));
      },
      close: () => this.closeWrite(),
      abort: () => this.abort(),
    }));
  }

  /**
   * Ends the outgoing stream, and resolves when the peer's client has all of it. Receiving goes on.
   * A channel whose streams have both ended needs no `close`.
   */
  async closeWrite(signal?: AbortSignal): Promise<void> {
    checkSignal(signal);
    return this.#connection.closeWrite(signal);
  }

  /**
   * Ends the outgoing stream and discards incoming messages. It waits up to 5 s for the peer's
   * acknowledgement, and then goes on in the background. It never rejects: to learn whether
   * everything has arrived, await `closeWrite` first.
   */
  close(): Promise<void> {
    return this.#connection.close();
  }

  /** Ends the channel at once. Unacknowledged messages may be lost, and the peer gets `aborted`. */
  abort(): void {
    this.#connection.abort(AbortReason.application);
  }

  /** @internal Keeps Vue from wrapping it in a proxy; see Emitter. */
  get [Symbol.toStringTag](): string {
    return 'Channel';
  }
}

/** @internal Returns the bytes of what the application sends, not necessarily as a copy. */
export function checkedBytes(what: string, value: Uint8Array | string, max: number): Uint8Array {
  const bytes = isBytes(value) ? value : bytesOf(value);
  if (bytes.length > max) throw new SottoError('too-large', `the ${what} has ${bytes.length} bytes, but the limit is ${max}; split it, or use a stream`);
  return bytes;
}
