// The flow control of one outgoing file (spec native.md, "Files").

import { onAbort } from '../util/abort.js';
import { type Bytes, hex } from '../util/bytes.js';
import type { Content } from '../crypto/content.js';
import { encodePart, type FileControl, Layout } from '../crypto/filepart.js';
import type { Key } from '../crypto/identity.js';
import { asError, SottoError } from '../errors.js';
import { withReason } from './filereason.js';
import { type Pending, reaches } from '../outbox/message.js';
import { sleep } from '../util/timers.js';
import type { Handling, SendOptions } from '../outbox/sender.js';

export interface SendFileOptions {
  /** The file name, without a directory. Default: the name of the File. Required for other Blobs. */
  name?: string;
  /** Called with the number of bytes that the recipient has confirmed, and the total. */
  onProgress?(done: number, size: number): void;
  /** Called before the offer is sent, with the id that the recipient sees as `transfer`. */
  onStart?(id: string): void;
  /** Called once, when the relay has taken the offer. A message that is sent afterwards cannot overtake it. */
  onOffered?(): void;
  /** Called when the whole file has been left at the relay, because the recipient did not answer. A late receipt will have this id. */
  onStored?(id: string): void;
  /** With `stored`, `sendFile` also resolves at that point. Default: `read`, when the recipient has the file. */
  until?: 'stored' | 'read';
  /** An abort cancels the transfer. */
  signal?: AbortSignal;
}

/** How many bytes go with an offer: few, as they come unasked. */
const firstPart = 16 << 10;

/** How many parts are sent beyond those that the receiver has. */
const window = 16;

/** How often a receiver may go back without getting further in between. */
const maxReturns = 16;

/** After this much silence, in ms, the file is left at the relay: before and after it was accepted. */
const offerSilence = 3000;
const transferSilence = 15_000;

/** After this much silence a secondary session asks again, since replies may be lost. It doubles each time. */
const firstProbe = 60_000;
const lastProbe = 3600_000;

/** Sends a content of the transfer, in order, and returns at the relay's receipt. */
export type SendPart = (to: Key, content: Content, options?: SendOptions, how?: Handling) => Promise<unknown>;

/** What a transfer needs to know about the session. */
export interface Route {
  /** The size of the largest file that can be left at the relay. */
  room: number;
  secondary: boolean;
}

/** The file that is being sent cannot be read. Platforms also report a change in this way. */
export class UnreadableFile extends SottoError {
  constructor(cause: unknown) {
    const detail = cause instanceof Error ? cause.message : String(cause);
    super('malformed', `the file was changed, moved or deleted since it was opened, or cannot be read (${detail}); open it again and send that`);
  }
}

export async function read(file: Blob, from: number, to: number): Promise<Bytes> {
  try {
    return new Uint8Array(await file.slice(from, to).arrayBuffer());
  } catch (err) {
    throw new UnreadableFile(err);
  }
}

/** One file on its way. */
export class Sending {
  /** Why the receiver is about to cancel the transfer. */
  reason: number | undefined;
  private readonly layout: Layout;
  private offered = false; // the relay has taken a part
  private accepted = false;
  private have = -1; // the latest part that the receiver has
  private most = -1; // the highest that was
  private returns = 0; // how often it went back without progress in between
  private next = 0;
  private flight = 0; // parts without a receipt
  private pauses = 0;
  /**
   * - `live`: parts are sent only as the receiver asks for them
   * - `storable`: likewise, but the rest is left at the relay if the receiver falls silent
   * - `storing`, `stored`: that has begun, or is complete
   * - `dropped`: the receiver has not kept what was left there
   */
  private mode: 'live' | 'storable' | 'storing' | 'stored' | 'dropped';
  private readonly stored = new Set<number>(); // the parts that the relay has stored
  private probeAfter = firstProbe;
  private probing = false; // the next `accept` answers a probe
  private error: SottoError | undefined;
  private wake: (() => void) | undefined;

  constructor(
    private readonly to: Key, private readonly transfer: Bytes, private readonly file: Blob,
    private readonly header: { name: string; size: number; sha256: string }, private readonly send: SendPart,
    private readonly route: Route,
  ) {
    this.layout = new Layout(file.size, Math.min(file.size, firstPart));
    this.mode = file.size < route.room ? 'storable' : 'live';
  }

  /** Whether the relay may hold parts that do not make up the file. */
  get partlyStored(): boolean {
    return this.stored.size > 0 && this.stored.size < this.layout.parts;
  }

  /**
   * Takes what the receiver says. Who says the same again, or less, has lost what came
   * after that: the offer in a restart, parts in a power cut.
   */
  hear(c: FileControl): void {
    if (c.op === 'cancel') {
      const what = this.accepted ? 'the transfer was ended by the other side' : 'the file was refused';
      return this.end(new SottoError('cancelled', withReason(what, this.reason)));
    }
    if (c.op === 'accept') {
      const restarted = this.accepted && !this.probing;
      if (restarted) this.goBack(-1);
      this.accepted = !restarted;
      this.probing = false;
    } else if (c.have > this.have) {
      this.accepted = true;
      this.have = Math.min(c.have, this.layout.parts - 1);
      this.next = Math.max(this.next, this.have + 1);
      if (this.have > this.most) [this.most, this.returns, this.probeAfter] = [this.have, 0, firstProbe];
    } else {
      this.goBack(c.have);
    }
    this.wake?.();
  }

  private goBack(have: number): void {
    this.mode = 'live'; // a second copy might not fit at the relay
    this.have = have;
    this.next = have + 1;
    if (++this.returns > maxReturns) this.end(new SottoError('timeout', 'the transfer has stalled; send the file again while both sides are online'));
  }

  end(err: SottoError): void {
    this.error ??= err;
    this.wake?.();
  }

  /** Sends until the receiver has the file or, if the options say so, the relay. */
  async run(o: SendFileOptions, signal: AbortSignal): Promise<void> {
    const unwatch = onAbort(signal, () => this.wake?.());
    let told = -1;
    let toldOffer = false;
    try {
      for (;;) {
        signal.throwIfAborted();
        if (this.error !== undefined) throw this.error;
        if (!toldOffer && (this.offered || this.accepted)) {
          toldOffer = true;
          o.onOffered?.();
        }
        if (this.most > told) {
          told = this.most;
          o.onProgress?.(this.layout.offset(told + 1), this.file.size);
        }
        if (this.have === this.layout.parts - 1) return;
        if (this.mode === 'storing' && this.isRestStored()) {
          this.mode = 'stored';
          o.onStored?.(hex(this.transfer));
          if (o.until === 'stored') return;
        } else if (this.next <= this.limit && this.flight < window) {
          await this.part(this.next++, signal);
        } else if (await this.staysSilent()) {
          await this.onSilence(signal);
        }
      }
    } finally {
      unwatch();
    }
  }

  /** The highest index that may be sent now. */
  private get limit(): number {
    const last = this.layout.parts - 1;
    if (this.mode === 'storing') return last;
    return this.accepted ? Math.min(this.have + window, last) : 0;
  }

  private isRestStored(): boolean {
    for (let index = this.layout.parts - 1; index > this.have; index--) if (!this.stored.has(index)) return false;
    return true;
  }

  /** How long to wait for the receiver, in ms. The time for uploading parts does not count. */
  private get patience(): number | undefined {
    if (this.flight > 0) return undefined;
    if (this.mode === 'storable') return this.accepted ? transferSilence : offerSilence;
    if (this.mode === 'dropped') return offerSilence;
    return this.route.secondary ? this.probeAfter : undefined;
  }

  /** Waits for the next event, and returns true if the patience runs out first. */
  private staysSilent(): Promise<boolean> {
    const { patience } = this;
    return new Promise((resolve) => {
      const timer = patience === undefined ? undefined : setTimeout(resolve, patience, true);
      this.wake = () => {
        clearTimeout(timer);
        resolve(false);
      };
    });
  }

  private async onSilence(signal: AbortSignal): Promise<void> {
    if (this.mode === 'storable') {
      this.mode = 'storing';
    } else if (this.mode === 'dropped') {
      this.mode = 'live';
      this.next = Math.max(1, this.have + 1);
    } else {
      this.probing = true;
      this.probeAfter = Math.min(2 * this.probeAfter, lastProbe);
      await this.part(0, signal);
    }
  }

  private async part(index: number, signal: AbortSignal): Promise<void> {
    const data = await read(this.file, this.layout.offset(index), this.layout.offset(index + 1));
    const content = encodePart({
      transfer: this.transfer, index, last: index === this.layout.parts - 1, data,
      ...(index === 0 && { header: this.header }),
    });
    this.flight++;
    const store = this.mode === 'storing' || (this.mode === 'storable' && index === 0);
    const quiet = index > 0 || this.probing;
    void this.send(this.to, content, { signal, quiet, until: store ? 'stored' : 'handed' }, { watch: (p) => this.watch(index, p) })
      .then(() => ([this.pauses, this.offered] = [0, true]), (err: unknown) => this.refused(index, asError(err), signal))
      .finally(() => {
        this.flight--;
        this.wake?.();
      });
  }

  /** Follows a part beyond its first receipt. */
  private watch(index: number, { status, error }: Pick<Pending, 'status' | 'error'>): void {
    if (error !== undefined) {
      this.mode = 'live';
      if (index <= this.have) return;
      if (!isTemporary(error)) return this.end(error);
      if (status !== 'queued') this.next = Math.min(this.next, index); // otherwise `refused` does so after a pause
    } else if (this.mode === 'live' || !reaches(status, 'stored')) {
      return;
    } else if (index === 0 && status === 'read') {
      // The offer is gone from the relay. A receiver that has not learned its relay's limits acknowledges the offer at once.
      this.mode = this.mode === 'storable' ? 'live' : 'dropped';
    } else {
      this.stored.add(index);
    }
    this.wake?.();
  }

  /** The relay has refused a part. It is tried again if the reason is temporary. */
  private async refused(index: number, err: SottoError, signal: AbortSignal): Promise<void> {
    if (!isTemporary(err)) return this.end(err);
    await sleep(Math.min(1000 * 2 ** this.pauses++, 60_000), signal).catch(() => undefined);
    this.next = Math.min(this.next, Math.max(index, this.have + 1));
  }
}

function isTemporary(err: SottoError): boolean {
  return ['rate-limited', 'overloaded', 'quota', 'inbox-full', 'storage-full'].includes(err.code);
}
