import { type Bytes, isZero } from '../util/bytes.js';
import { malformed } from '../errors.js';
import type { LogLink, LogReply, RosterView } from '../logport.js';
import { untilAborted } from '../util/abort.js';
import { type Frame, headerSize, Type, typeOffset } from '../wire/frame.js';
import { noAnchor } from './cursor.js';
import { credit, Mode, readFrame } from './frames.js';
import { checkConnected, type Source, verifyMove, Wakeup } from './source.js';

const maxBuffered = credit + (8 << 20); // a relay may exceed the credit by one entry
const maxStalls = 64; // replies in a row

const sizeOf = (page: LogReply): number => page.entries.reduce((size, e) => size + e.frame.length, headerSize);

/** Reads a log forwards on one connection, with one READ after another. */
export class Follower {
  private replies: Replies | undefined;
  private repaired = false;
  private moveClaimed = false; // by the last reply, whose entries come first
  private highest = 0n; // seq
  private stalls = 0; // replies since the last that got further in the log

  constructor(private readonly source: Source, readonly link: LogLink, private readonly mode: number, private readonly signal?: AbortSignal) {}

  /** Returns the next reply and its roster, or undefined if the anchor is gone. `anchor` is that of the last entry that was read. */
  async next(anchor: Bytes): Promise<[RosterView, LogReply] | undefined> {
    const { source, link, signal } = this;
    const moved = this.moveClaimed ? await untilAborted(verifyMove(source, link), signal) : undefined;
    if (moved !== undefined) throw moved;
    for (;;) {
      if (this.replies === undefined) await untilAborted(source.view(link), signal);
      this.replies ??= new Replies(link, source.id, anchor, this.mode);
      const page = await this.replies.next(signal);
      const roster = await untilAborted(source.view(link, page.roster), signal);
      if (page.last) this.replies = undefined;
      this.checkProgress(page);
      if (page.error?.code === 'not-found' && !isZero(anchor)) return undefined;
      if (page.error !== undefined && (page.error.code !== 'not-in-room' || this.repaired)) throw page.error;
      this.repaired = page.error !== undefined; // view has presented the roster
      this.moveClaimed = page.moved === true;
      if (!this.repaired) return [roster, page];
    }
  }

  stop(): void {
    this.replies?.stop();
  }

  private checkProgress(page: LogReply): void {
    const last = page.entries.at(-1);
    // The seq of a snapshot says nothing about those of entries.
    if (last !== undefined && last.seq > this.highest && last.frame[typeOffset] !== Type.snapshot) {
      this.highest = last.seq;
      this.stalls = 0;
      return;
    }
    // An idle reader gets any number of these.
    if (last === undefined && !page.last && (page.caughtUp || page.snapshotID !== undefined)) return;
    this.stalls++;
    if (this.stalls > maxStalls) throw malformed('the relay keeps replying without getting further in the log');
  }
}

/** Asks the relay for the entries after an anchor, and buffers the replies. */
class Replies {
  private readonly read: Frame;
  private readonly pages: LogReply[] = [];
  private readonly wakeup = new Wakeup();
  private bytes = 0;
  private ended = false;
  private error: unknown;

  constructor(private readonly link: LogLink, private readonly log: Bytes, anchor: Bytes, mode: number) {
    this.read = readFrame(log, mode, anchor);
    link.send(this.read, (page) => this.add(page)).catch((err: unknown) => {
      this.error = err;
      this.wakeup.notify();
    });
  }

  private add(page: LogReply): void {
    this.bytes += sizeOf(page);
    if (this.bytes > maxBuffered) this.error = malformed('the relay sent more than was asked for');
    else this.pages.push(page);
    this.ended = page.last;
    this.wakeup.notify();
  }

  /** Waits for the next reply. */
  async next(signal?: AbortSignal): Promise<LogReply> {
    for (;;) {
      signal?.throwIfAborted();
      checkConnected(this.link);
      if (this.error !== undefined) throw this.error;
      const page = this.pages.shift();
      if (page !== undefined) {
        this.bytes -= sizeOf(page);
        return page;
      }
      await this.wakeup.wait(this.link.signal, signal);
    }
  }

  /** Ends the read, unless the relay has. It also ends with the connection. */
  stop(): void {
    this.link.forget(this.read.id);
    if (!this.ended) this.link.send(readFrame(this.log, Mode.stop, noAnchor, 0, this.read.id)).catch(() => undefined);
    this.ended = true;
  }
}
