import { type AESKey, importAES } from '#aes';
import { type Bytes, fromHex, hex, random, u64, view } from '../util/bytes.js';
import { aBoolean, aFunction, anAmount, aSignal, aString, checkOptions, type Rule } from '../util/check.js';
import type { Client } from '../client.js';
import { untilAborted } from '../util/abort.js';
import { pauseIfBusy } from '../util/pause.js';
import { encodeRequest, invalidReply, Op } from './conn.js';
import {
  chunkSize, encodeHeader, extendHash, headerSize, idOf, initialHash, maxNumber, sealChunk, sealedSize, segmentSize, tagSize,
} from './format.js';
import { type FileContent, Plaintext } from './plaintext.js';
import { FileRef } from './ref.js';
import { Remote } from './remote.js';
import { childOf, over } from './waiting.js';

export interface PutFileOptions {
  /** A name of up to 765 bytes. Default: that of a File, or none. */
  name?: string;
  /** A media type of up to 255 bytes, such as `image/jpeg`. Default: that of a Blob, or none. */
  type?: string;
  /** The size of a stream in bytes; any other is an error. With it, a file that the relay has no room for is refused before it is sent. */
  size?: number;
  /**
   * How long the relay keeps the file, in ms from the end of the upload. If it is not set, zero or too long, the relay's
   * limit applies. By default that limit is 100 years, but it is 90 days for a public link or at a relay that stores files in
   * memory. The reference's `expires` has the resulting time.
   */
  ttl?: number;
  /**
   * Marks the file as a link, if the relay has public links. Whoever has its reference can then fetch it with
   * `openPublicFile`, even if the relay is private. Leave it off for the attachments of chats.
   */
  link?: boolean;
  /**
   * Called with the file's token, and awaited, before anything is sent. An application that stores the token can erase an
   * upload that was cut off by its own end.
   */
  onStart?(token: string): unknown;
  /** Called with the number of bytes that have reached the relay, which never falls, and the total if that is known. */
  onProgress?(done: number, size: number | undefined): void;
  /** An abort cancels the upload. */
  signal?: AbortSignal;
}

const aSize: Rule = { wanted: 'a whole number of bytes', test: (value) => Number.isInteger(value) && anAmount.test(value) && Number(value) < maxNumber / 2 };

/** How long a failed upload tries to erase itself, in ms. */
const eraseTime = 3000;

/**
 * Encrypts and uploads a file, and resolves when the relay has stored all of it. It waits for a connection, and continues
 * after a reconnect. The relay's limits are `too-large`, `quota` and `storage-full`. After an error it cancels a stream
 * and erases what it has uploaded; if it is not connected then, the relay does so a day later.
 */
export async function putFile(client: Client, content: FileContent, options: PutFileOptions = {}): Promise<FileRef> {
  checkOptions(options, {
    name: aString, type: aString, size: aSize, ttl: anAmount, link: aBoolean,
    onStart: aFunction, onProgress: aFunction, signal: aSignal,
  });
  const remote = new Remote(client);
  const inherited = (field: 'name' | 'type') => (aString.test((content as File)?.[field]) ? (content as File)[field] : '');
  const header = encodeHeader(options.name ?? inherited('name'), options.type ?? inherited('type'));
  return new Upload(remote, new Plaintext(header, content, options.size ?? undefined), options).run();
}

class Upload {
  private readonly key = random(32);
  private readonly token = random(16);
  private readonly life: AbortController;
  private readonly cleanup = new AbortController(); // outlives an abort, so that an ERASE cannot overtake the CREATE
  private created: Promise<unknown> | undefined;
  private readonly chunk = new Uint8Array(chunkSize);
  private hash = initialHash();
  private chunks = 0;
  private arrived = 0; // of the sealed file
  private reported = 0;

  constructor(private readonly remote: Remote, private readonly plaintext: Plaintext, private readonly options: PutFileOptions) {
    this.life = childOf(options.signal ?? undefined);
  }

  async run(): Promise<FileRef> {
    try {
      return await untilAborted(this.send().then(() => this.finish()), this.life.signal);
    } catch (err) {
      this.life.abort(err);
      this.plaintext.stop(err);
      await this.erase();
      throw err;
    } finally {
      this.life.abort(over);
      this.cleanup.abort(over);
    }
  }

  /** Stores all segments, several at a time. Each is kept until it is stored, so that the same bytes can be sent again. */
  private async send(): Promise<void> {
    await this.options.onStart?.(hex(this.token));
    const key = importAES(this.key);
    const pending: Promise<Bytes>[] = [];
    let spare: Bytes | undefined;
    for (let index = 0; !this.plaintext.done; index++) {
      const segment = await this.seal(key, spare);
      if (index === 0) await this.create();
      const stored = this.store(index, segment);
      stored.catch((err: unknown) => this.life.abort(err));
      pending.push(stored);
      spare = undefined;
      while (pending.length > this.remote.conn!.up.segments) spare = await pending.shift();
    }
    await Promise.all(pending);
  }

  /** Reads and seals the next segment, into a buffer that is no longer needed if there is one. */
  private async seal(key: Promise<AESKey>, spare: Bytes | undefined): Promise<Bytes> {
    const { plaintext } = this;
    const segment = spare ?? new Uint8Array(Math.min(segmentSize, plaintext.total === undefined ? Infinity : sealedSize(plaintext.total)));
    const sealing = [];
    let size = 0;
    while (!plaintext.done && size < segment.length) {
      const [at, text] = [size, await plaintext.next(this.chunk)];
      await pauseIfBusy();
      this.life.signal.throwIfAborted();
      size += text.length + tagSize;
      sealing.push(sealChunk(await key, this.chunks++, plaintext.done, text, segment.subarray(at)));
    }
    for (const digest of await Promise.all(sealing)) this.hash = extendHash(this.hash, digest);
    return segment.subarray(0, size);
  }

  private create(): Promise<unknown> {
    const { total } = this.plaintext;
    this.life.signal.throwIfAborted();
    const request = encodeRequest(Op.create, this.token, u64(BigInt(total === undefined ? 0 : sealedSize(total))));
    return (this.created = this.remote.ask(request, this.cleanup.signal));
  }

  private async store(index: number, segment: Bytes): Promise<Bytes> {
    let counted = 0;
    await this.remote.run(this.life.signal, (conn, signal) => conn.store(this.token, index, segment, signal, (arrived) => {
      if (arrived <= counted) return; // the segment is being sent again
      this.arrived += arrived - counted;
      counted = arrived;
      this.report();
    }));
    return segment;
  }

  private report(): void {
    const { total, size } = this.plaintext;
    // The padding is spread over the content if possible.
    const done = total === undefined ? Math.min(this.arrived - headerSize, size) : total * (this.arrived / sealedSize(total));
    this.reported = Math.max(this.reported, Math.floor(done));
    try {
      this.options.onProgress?.(this.reported, total);
    } catch (err) {
      this.life.abort(err);
    }
  }

  private async finish(): Promise<FileRef> {
    const { token, key, hash, plaintext: { size } } = this;
    const ttl = Math.min(Math.ceil(Number(this.options.ttl ?? 0) / 1000), maxNumber);
    const result = await this.remote.run(this.life.signal, (conn, signal) => {
      const op = this.options.link && conn.hasPublicLinks ? Op.finishLink : Op.finish; // each connection may be to another node
      return conn.ask(encodeRequest(op, token, u64(BigInt(sealedSize(size))), u64(BigInt(ttl))), signal);
    });
    const expiry = result.length === 8 ? Number(view(result).getBigUint64(0)) : Infinity;
    if (expiry > maxNumber) throw invalidReply();
    return new FileRef({ relay: fromHex(this.remote.key!, 32)!, id: idOf(token), token, key, hash, size, expiry });
  }

  /** Undoes a failed upload, if that can be done quickly. */
  private async erase(): Promise<void> {
    if (this.created === undefined || this.remote.offline) return;
    const timer = setTimeout(() => this.cleanup.abort(over), eraseTime);
    await this.created.then(() => this.remote.ask(encodeRequest(Op.erase, this.token), this.cleanup.signal)).catch(() => undefined);
    clearTimeout(timer);
  }
}
