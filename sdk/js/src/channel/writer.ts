// Writes the frames of all channels of a client: in turn, at the relay's rates, and beside its letters.

import { yieldAfterEncrypting } from '#aes';
import type { Bytes } from '../util/bytes.js';
import type { ChannelPort, Login } from '../channelport.js';
import type { Session } from '../session/session.js';
import { Flag, newFrame, Type } from '../wire/frame.js';
import { Condition } from './waiting.js';

/** Something that has a frame to send. */
export interface Source {
  /**
   * Returns a payload of at most `limit` bytes, which competes with `letterBytes` in flight. It is called
   * when the frame can be written, and calls never overlap.
   */
  take(limit: number, letterBytes: number): Promise<Bytes | undefined> | Bytes | undefined;
}

// Letters may fill the socket's buffer up to 1 MiB. Channels count only their own bytes in it, and
// stay below that, so neither starves the other.
const maxBuffered = 512 << 10;
const bufferPollTime = 10;
const maxPosted = 1024;

export class Writer {
  private readonly sources = new Set<Source>(); // in the order of their turns
  private readonly work = new Condition();
  private readonly traffic = new Condition();
  private readonly idle = new Condition();
  private busy = false;
  private posted = 0;
  private running: Promise<void> = Promise.resolve();

  constructor(private readonly port: Pick<ChannelPort, 'pacer' | 'letters'>, private readonly onError: (err: unknown) => void) {}

  /** Gives a source one turn, unless it is waiting for one. */
  schedule(source: Source): void {
    if (this.sources.has(source)) return;
    this.sources.add(source);
    this.work.notify();
  }

  cancel(source: Source): void {
    this.sources.delete(source);
  }

  /** Sends a payload once, or drops it if too many are waiting. */
  post(payload: Bytes): void {
    if (this.posted >= maxPosted) return;
    this.posted++;
    this.schedule({
      take: () => {
        this.posted--;
        return payload;
      },
    });
  }

  /** Has a waiting writer look again. Timers are slow in a background tab, but arriving frames are not. */
  nudge(): void {
    this.traffic.notify();
  }

  /** Waits until nothing is left to write, or for `ms`. */
  async flush(ms: number): Promise<void> {
    if (this.busy || this.sources.size > 0) await this.idle.wait(undefined, ms);
  }

  /** Writes to a session until it ends. */
  start(login: Login, limit: number): void {
    // A record for the previous session may still be being sealed.
    this.running = this.running.then(() => this.run(login, limit)).catch((err: unknown) => {
      if (!login.signal.aborted) this.onError(err);
    }).finally(() => this.rest());
  }

  private async run({ session, signal }: Login, limit: number): Promise<void> {
    const unsent = new Unsent(session);
    for (;;) {
      while (this.sources.size === 0) {
        this.rest();
        await this.work.wait(signal);
      }
      this.busy = true;
      while (unsent.bytes > maxBuffered) await this.traffic.wait(signal, bufferPollTime);
      // The frame is reserved before its contents are chosen, so that a wait makes the batch larger.
      await this.pause(this.port.pacer.reserve(1, 0), signal);
      const [source] = this.sources;
      if (source === undefined) continue;
      this.sources.delete(source);
      const payload = await source.take(limit, this.port.letters.bytes);
      if (payload === undefined) continue;
      await this.pause(this.port.pacer.reserve(0, payload.length), signal);
      session.send(newFrame(Type.sealed, { flags: Flag.ephemeral, payload }));
      unsent.add(payload.length);
      await yieldAfterEncrypting(); // otherwise each message in a run of small messages would get a record of its own
    }
  }

  private rest(): void {
    this.busy = false;
    this.idle.notify();
  }

  private async pause(ms: number, signal: AbortSignal): Promise<void> {
    signal.throwIfAborted();
    const end = performance.now() + ms;
    for (let left = ms; left > 0; left = end - performance.now()) await this.traffic.wait(signal, left);
  }
}

/** The channel frames that are still in a socket's buffer. */
class Unsent {
  private readonly frames: { end: number; size: number }[] = [];
  private total = 0;

  constructor(private readonly session: Session) {}

  get bytes(): number {
    const gone = this.session.written - this.session.buffered;
    while (this.frames.length > 0 && this.frames[0]!.end <= gone) this.total -= this.frames.shift()!.size;
    return this.total;
  }

  /** Counts the frame that was just written. */
  add(size: number): void {
    this.frames.push({ end: this.session.written, size });
    this.total += size;
  }
}
