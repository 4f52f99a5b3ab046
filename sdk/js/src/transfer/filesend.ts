// Files of any size, on their way out (spec native.md, "Files").

import { createSHA256 } from '#primitives';
import { anySignal, untilAborted } from '../util/abort.js';
import { type Bytes, concat, hex, random } from '../util/bytes.js';
import { encodeControl, type FileControl, runMarker } from '../crypto/filepart.js';
import type { Key } from '../crypto/identity.js';
import { asError, type SottoError } from '../errors.js';
import { wireName } from './filename.js';
import { inverted, Reason, reasonControl } from './filereason.js';
import { read, type Route, type SendFileOptions, Sending, type SendPart, UnreadableFile } from './sending.js';

const rememberEnds = 1024;

export class FileSender {
  private readonly running = new Map<string, Sending>(); // by recipient and transfer
  private readonly ended = new Map<string, 'sent' | 'failed'>(); // likewise, oldest first
  private readonly runID = random(4);

  constructor(
    private readonly send: SendPart,
    private readonly route: (to: Key, signal: AbortSignal) => Promise<Route> = async () => ({ room: 0, secondary: false }),
  ) {}

  /** Sends a file, and returns when the receiver has it whole. */
  async sendFile(to: Key, file: Blob, o: SendFileOptions): Promise<void> {
    const name = wireName(o.name ?? (file as { name?: string }).name ?? '');
    o.signal?.throwIfAborted();
    const transfer = concat(random(8), this.runID, runMarker);
    const stop = new AbortController(); // ends what is on its way
    const signal = o.signal ? anySignal([o.signal, stop.signal]) : stop.signal;
    const header = { name, size: file.size, sha256: await sha256Of(file, signal) };
    const sending = new Sending(to, transfer, file, header, this.send, await untilAborted(this.route(to, signal), signal));
    o.onStart?.(hex(transfer));
    const key = to + hex(transfer);
    this.running.set(key, sending);
    try {
      await sending.run(o, signal);
      this.ended.set(key, 'sent');
    } catch (err) {
      const e = asError(err);
      stop.abort(e);
      this.ended.set(key, 'failed');
      if (e instanceof UnreadableFile) this.send(to, encodeControl(reasonControl(transfer, Reason.changed))).catch(() => undefined);
      // A receiver that has postponed the file must learn that the rest will not come.
      if (e.code === 'cancelled' ? sending.partlyStored : e.code !== 'closed') {
        this.send(to, encodeControl({ transfer, op: 'cancel' })).catch(() => undefined); // its patience will end
      }
      throw err;
    } finally {
      this.running.delete(key);
      if (this.ended.size > rememberEnds) this.ended.delete(this.ended.keys().next().value!);
    }
  }

  /** Takes what a receiver says. */
  hear(from: Key, c: FileControl): void {
    this.running.get(from + hex(c.transfer))?.hear(c);
    const explained = this.running.get(from + hex(inverted(c.transfer)));
    if (explained !== undefined && c.op === 'have') explained.reason = c.have;
  }

  hasSent(to: Key, transfer: Bytes): boolean {
    return [transfer, inverted(transfer)].some((id) => this.running.has(to + hex(id))) || this.ended.has(to + hex(transfer));
  }

  /** Takes a receiver's notice that it has dropped a file, and returns whether the failure is reported already. */
  discarded(from: Key, transfer: Bytes): boolean {
    const key = from + hex(transfer);
    this.hear(from, { transfer, op: 'cancel' });
    const reported = this.running.has(key) || this.ended.get(key) === 'failed';
    if (this.ended.has(key)) this.ended.set(key, 'failed');
    return reported;
  }

  /** Ends what runs. */
  close(err: SottoError): void {
    for (const s of this.running.values()) s.end(err);
  }
}

/** Computes the SHA-256 of a file piece by piece, which WebCrypto does not. */
async function sha256Of(file: Blob, signal: AbortSignal): Promise<string> {
  const hash = createSHA256();
  for (let at = 0; at < file.size; at += 1 << 20) {
    signal.throwIfAborted();
    hash.update(await read(file, at, at + (1 << 20)));
  }
  return hex(hash.digest());
}
