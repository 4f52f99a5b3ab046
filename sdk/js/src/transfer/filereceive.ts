// Files of any size that come in. Nothing is asked for, and nothing written, before the
// application has accepted the name and the size.

import { createSHA256, type Hash } from '#primitives';
import { type Bytes, hex } from '../util/bytes.js';
import {
  areOfDifferentRuns, encodeControl, type FileControl, type FileHeader, type FilePart, Layout,
} from '../crypto/filepart.js';
import type { Key } from '../crypto/identity.js';
import { asError, SottoError } from '../errors.js';
import { localName } from './filename.js';
import { inverted, Reason, reasonControl, reasonOfWriteError, withReason } from './filereason.js';
import { HeldParts } from './heldparts.js';
import type { Delivery } from '../inbound/inbox.js';
import type { SendPart } from './sending.js';
import { Spool } from '../spool/spool.js';
import { type Frame, isStoredFirst, wantsReply } from '../wire/frame.js';

/** A file that a sender offers. The name and size are as the sender claims. */
export interface FileOffer {
  from: Key;
  /** The id of the transfer, in hex. */
  transfer: string;
  /** The file name, without a directory. It is safe to append to a path on this platform. */
  name: string;
  size: number; // bytes
  /** The time of the offer, as in `Letter.time`. A client always sets it. */
  time?: Date;
}

/** The state of an incoming file. The last event of a transfer has `whole` or `error` set. */
export interface FileProgress extends FileOffer {
  /** The number of bytes received. */
  done: number;
  /** Whether the file is complete and matches the announced SHA-256. */
  whole: boolean;
  /** The complete file, if it was accepted with `true`. Above 16 MiB, it may be readable only while this page is open. */
  blob?: Blob;
  /** Why the transfer failed. */
  error?: SottoError;
}

/**
 * Decides about an offered file. Return false or undefined to refuse it. Return true
 * to collect it in a Blob, or a stream to receive it in chunks. The stream is closed once the
 * file is complete and verified, and aborted otherwise. Return 'later', or throw, to refuse it for
 * now: if the sender has left it at the relay, it is offered again after the next login.
 */
export type AcceptFile = (o: FileOffer) => Decision | Promise<Decision>;
type Decision = boolean | undefined | 'later' | WritableStream<Uint8Array>;

/** A transfer that has made no progress for that long is ended at the next offer. */
const idleTime = 24 * 3600 * 1000;
/** The same if that offer needs its place. Its sender may have been killed, and so could not cancel it. */
const abandonedTime = 2 * 60 * 1000;

const mostOfOne = 4;
const mostOfAll = 16;
const rememberEnds = 1024;

/** How long parts may occupy the relay's window while the application decides, in ms. */
const holdTime = 5000;

/** What it takes to receive files that were left at the relay. */
export interface StoredFiles {
  /** The size of the largest such file, or 0 if the relay cannot keep skipped parts. */
  room(): Promise<number>;
  /** Logs in again, so that the relay delivers the skipped parts. */
  refetch(): void;
  /** Tells the sender that its file was dropped. */
  dropped(from: Key, transfer: Bytes, reply: boolean): void;
}

/** What is known about a transfer, also before its offer and after its end. */
interface Transfer {
  from: Key;
  id: Bytes;
  reply: boolean; // the sender is a secondary session
  held: HeldParts;
  accepted?: boolean;
  missed?: number; // the lowest index that was skipped in this session without being written
  crowdedOut?: boolean; // it was postponed in this session for lack of room
  last?: number; // the index of the last part, once the file is whole
}

interface Incoming {
  transfer: Transfer;
  storable: boolean; // the sender may leave the file at the relay
  deciding?: Promise<unknown>; // resolves at the decision, or after holdTime
  offer: FileOffer;
  header: FileHeader;
  layout: Layout;
  next: number; // index of the part that is written next
  began?: Promise<void>; // writing part 0, once it was accepted
  touched: number; // when it made progress, ms since 1970
  lost: number; // what was next when it was last found missing
  hash?: Hash; // once it was accepted
  writer?: WritableStreamDefaultWriter<Uint8Array>;
  spool?: Spool; // if the application wants a Blob
  told: number; // what the sender was told last
  due: boolean; // the sender is to be told what has come
  telling: boolean;
  cancelled: boolean;
  reason?: number; // that the sender has given for a cancel to come
}

export class FileReceiver {
  private readonly incoming = new Map<string, Incoming>();
  /** The transfers that are not running, oldest first. */
  private readonly ends = new Map<string, Transfer>();

  constructor(
    private readonly send: SendPart, private readonly accept: AcceptFile,
    private readonly onProgress: (p: FileProgress) => void, private readonly stored?: StoredFiles,
  ) {}

  /** Takes a part, and returns when it is written. Those of one transfer but the offer come one after the other. */
  async part(from: Key, p: FilePart, delivery?: Delivery): Promise<void> {
    const key = from + hex(p.transfer);
    const left = delivery !== undefined && isStoredFirst(delivery.frame);
    const t = this.incoming.get(key);
    const known = t?.transfer ?? this.ends.get(key);
    const isNewOffer = t === undefined && known?.last === undefined && p.header !== undefined;
    const transfer = known === undefined || (isNewOffer && known.held.released) ? this.newTransfer(from, p.transfer) : known;
    const repeated = delivery !== undefined && transfer.held.has(delivery);
    if (!repeated) transfer.reply = delivery !== undefined && wantsReply(delivery.frame);
    if (left && t === undefined && p.header === undefined) miss(transfer, p);
    if (isNewOffer) {
      await this.offered(key, transfer, p, left, new Date(delivery?.frame.time ?? Date.now()));
    } else if (t !== undefined) {
      if (p.header === undefined) await this.follow(key, t, p, left);
      else if (!repeated) this.offeredAgain(key, t, p);
    } else if (transfer.last !== undefined) {
      void this.say(transfer, transfer.last);
    } else if (known === undefined) {
      // A part without an offer, which was lost with an earlier page: ask for it, once.
      void this.say(transfer, 'accept');
      this.remember(key, transfer);
    }
    if (delivery === undefined || !(left || t?.storable)) return;
    // Keeping every part of a file that exceeds the sender's quota would stall the transfer.
    const needed = left ? 0 : t!.offer.size;
    // A sender that got no further than its offer does not consider the file stored.
    const onlyOffered = p.header !== undefined && !p.last && !transfer.accepted;
    if (needed < ((await this.stored?.room()) ?? 0)) await transfer.held.add(delivery, left && !onlyOffered);
  }

  /** Refuses a part without keeping any state, since the other parts may go to other workers of a pool. */
  refuse(from: Key, p: FilePart, frame: Frame): void {
    const reply = wantsReply(frame);
    if (p.header !== undefined) this.cancel({ ...this.newTransfer(from, p.transfer), reply }, undefined);
    if (p.last && isStoredFirst(frame)) this.stored?.dropped(from, p.transfer, reply);
  }

  /** Begins a new session, in which the relay delivers all skipped parts again. */
  rewind(): void {
    for (const transfer of [...this.ends.values(), ...[...this.incoming.values()].map((t) => t.transfer)]) {
      delete transfer.missed;
      delete transfer.crowdedOut;
    }
  }

  private refetch(): void {
    this.rewind();
    this.stored?.refetch();
  }

  private hasRoom(from: Key, except?: Incoming): boolean {
    const others = [...this.incoming.values()].filter((t) => t !== except);
    return others.length < mostOfAll && others.filter((t) => t.offer.from === from).length < mostOfOne;
  }

  /** Ends the transfers that an offer supersedes, and the abandoned ones that are in its way, the idlest first. */
  private makeRoom(transfer: Transfer, header: FileHeader, storable: boolean): void {
    const { from } = transfer;
    for (const [key, t] of this.incoming) {
      if (!storable && !t.storable && isOtherRunOf(t, transfer, header)) this.end(key, t, restarted());
    }
    for (const [key, t] of [...this.incoming].sort(([, a], [, b]) => a.touched - b.touched)) {
      const inTheWay = t.next > 0 && !this.hasRoom(from) && this.hasRoom(from, t);
      if (Date.now() - t.touched < (inTheWay ? abandonedTime : idleTime)) continue;
      this.end(key, t, new SottoError('timeout', 'the transfer has stalled; send the file again while both sides are online'), 'postpone', Reason.stalled);
    }
  }

  /** Fetches the files that were waiting for room. A postponed file frees none: it would come again first. */
  private useRoom(): void {
    if ([...this.ends.values()].some((t) => t.crowdedOut && !t.held.released && this.hasRoom(t.from))) this.refetch();
  }

  private newTransfer(from: Key, id: Bytes): Transfer {
    const transfer: Transfer = { from, id, reply: false, held: new HeldParts(() => this.stored?.dropped(from, id, transfer.reply)) };
    return transfer;
  }

  private async offered(key: string, transfer: Transfer, p: FilePart, storable: boolean, time: Date): Promise<void> {
    const { from } = transfer;
    const header = p.header!;
    this.makeRoom(transfer, header, storable);
    const layout = new Layout(header.size, p.data.length);
    transfer.crowdedOut = storable && !this.hasRoom(from);
    if (!this.hasRoom(from) || !layout.fits(p)) {
      if (!layout.fits(p)) void transfer.held.release('discard');
      this.remember(key, transfer);
      return this.cancel(transfer, layout.fits(p) ? Reason.tooMany : Reason.damaged);
    }
    const offer = { from, transfer: hex(p.transfer), name: localName(header.name), size: header.size, time };
    const t: Incoming = {
      transfer, storable,
      offer, header, layout, next: 0, touched: Date.now(), lost: -1, told: -1, due: false, telling: false, cancelled: false,
    };
    this.incoming.set(key, t);
    const decided = this.decide(key, t, p.data);
    let timer: ReturnType<typeof setTimeout> | undefined;
    t.deciding = Promise.race([decided, new Promise((resolve) => (timer = setTimeout(resolve, holdTime)))]);
    await decided.finally(() => clearTimeout(timer));
  }

  /** Asks the application about a file and, if it accepts, writes the first part. */
  private async decide(key: string, t: Incoming, first: Bytes): Promise<void> {
    let decision: Decision;
    try {
      decision = await this.accept(t.offer);
      if (decision === true) {
        t.spool = await Spool.open(t.offer.size);
        decision = t.spool.stream;
      }
      t.hash = createSHA256();
    } catch (err) {
      if (t.cancelled) return;
      const error = new SottoError('cancelled', `the file was refused for now, because acceptFile failed: ${asError(err).message}`);
      return this.end(key, t, error, 'postpone', reasonOfWriteError(err)); // a failure is no reason to destroy the file
    }
    if (t.cancelled) {
      if (decision && typeof decision === 'object') await decision.abort(new SottoError('cancelled', 'the transfer has ended')).catch(() => undefined);
      return;
    }
    if (!decision) return this.end(key, t, new SottoError('cancelled', 'the file was refused'));
    if (decision === 'later') return this.end(key, t, new SottoError('cancelled', 'the file was refused for now'), 'postpone');
    t.transfer.accepted = true;
    t.writer = decision.getWriter();
    void this.say(t.transfer, 'accept');
    await (t.began = this.write(key, t, first));
  }

  /** The sender of a part 0 that is known wants to know how far the file has come. */
  private offeredAgain(key: string, t: Incoming, p: FilePart): void {
    if (JSON.stringify(p.header) !== JSON.stringify(t.header) || p.data.length !== t.layout.first) {
      return this.end(key, t, damaged(), 'discard', Reason.damaged);
    }
    if (t.began === undefined) return; // whoever decides has not yet
    void this.say(t.transfer, 'accept');
    this.tell(key, t);
  }

  private async follow(key: string, t: Incoming, p: FilePart, left: boolean): Promise<void> {
    if (!t.layout.fits(p)) return this.end(key, t, damaged(), 'discard', Reason.damaged);
    if (t.storable) await t.deciding;
    if (t.began === undefined) {
      if (t.storable) miss(t.transfer, p);
      return;
    }
    await t.began;
    if (t.cancelled) return;
    if (p.index === t.next) return this.write(key, t, p.data);
    if (p.index < t.next) return;
    if (left) miss(t.transfer, p);
    if (t.lost === t.next) return;
    // Something is missing. A sender that is told the same again goes back there.
    t.lost = t.next;
    if (t.told !== t.next - 1) void this.say(t.transfer, t.next - 1);
    t.told = t.next - 1;
    void this.say(t.transfer, t.told);
  }

  private async write(key: string, t: Incoming, data: Bytes): Promise<void> {
    try {
      t.hash!.update(data);
      await t.writer?.write(data);
    } catch (err) {
      return this.end(key, t, asError(err), 'postpone', reasonOfWriteError(err));
    }
    if (t.cancelled) return;
    t.next++;
    t.touched = Date.now();
    if (t.next === t.layout.parts) return this.finish(key, t);
    this.onProgress({ ...t.offer, done: t.layout.offset(t.next), whole: false });
    this.tell(key, t);
    if (t.next !== t.transfer.missed) return;
    t.lost = t.next; // the relay has that part, so the sender is not asked for it
    this.refetch();
  }

  private async finish(key: string, t: Incoming): Promise<void> {
    if (hex(t.hash!.digest()) !== t.header.sha256) return this.end(key, t, damaged(), 'discard', Reason.damaged);
    try {
      await t.writer?.close();
    } catch (err) {
      return this.end(key, t, asError(err), 'postpone', reasonOfWriteError(err));
    }
    this.dropEarlierRuns(t);
    this.incoming.delete(key);
    t.transfer.last = t.layout.parts - 1;
    this.remember(key, t.transfer);
    const blob = t.spool?.blob();
    this.onProgress({ ...t.offer, done: t.offer.size, whole: true, ...(blob && { blob }) });
    void this.say(t.transfer, t.transfer.last);
    await t.transfer.held.release('take');
    this.useRoom();
  }

  /** Drops the starts of a whole file that its sender has left before a restart. No more of their parts will come. */
  private dropEarlierRuns(whole: Incoming): void {
    for (const [key, t] of this.incoming) {
      if (t === whole) return;
      if (!isOtherRunOf(t, whole.transfer, whole.header) || t.began === undefined || t.transfer.missed !== undefined) continue;
      const { next } = t;
      setTimeout(() => { // some may still be waiting to be written
        if (t.cancelled || t.next !== next || next === t.layout.parts) return;
        this.stop(key, t, restarted());
        void t.transfer.held.cancel().then(() => this.useRoom());
      }, holdTime);
    }
  }

  /** Takes a position, which may be the reason why its sender is about to cancel a transfer. */
  hearReason(from: Key, id: Bytes, reason: number): void {
    const t = this.incoming.get(from + hex(inverted(id)));
    if (t !== undefined && reason === Reason.changed) t.reason = reason;
  }

  /** Takes a sender's word that a transfer is over. */
  cancelled(from: Key, transfer: Bytes): void {
    const key = from + hex(transfer);
    const t = this.incoming.get(key);
    if (t !== undefined) this.stop(key, t, new SottoError('cancelled', withReason('the transfer was ended by the other side', t.reason)));
    void this.ends.get(key)?.held.cancel();
    if (t !== undefined) this.useRoom();
  }

  /** Ends all, as the page ends. */
  close(): void {
    for (const [key, t] of this.incoming) this.stop(key, t, new SottoError('closed', 'closed'));
  }

  /** Fails a transfer and tells the sender. The parts of a postponed one stay at the relay. */
  private end(key: string, t: Incoming, error: SottoError, parts: 'discard' | 'postpone' = 'discard', reason?: number): void {
    this.stop(key, t, error);
    this.cancel(t.transfer, reason);
    if (parts === 'discard') void t.transfer.held.release('discard').then(() => this.useRoom());
  }

  private cancel(transfer: Transfer, reason: number | undefined): void {
    if (reason !== undefined) {
      this.send(transfer.from, encodeControl(reasonControl(transfer.id, reason)), {}, { reply: transfer.reply }).catch(() => undefined);
    }
    void this.say(transfer, 'cancel');
  }

  private stop(key: string, t: Incoming, error: SottoError): void {
    t.cancelled = true;
    this.incoming.delete(key);
    this.remember(key, t.transfer);
    t.writer?.abort(error).catch(() => undefined); // it is of no use any more
    this.onProgress({ ...t.offer, done: t.layout.offset(t.next), whole: false, error });
  }

  /** Tells how far the file has come, once for all that comes while that is on its way. */
  private tell(key: string, t: Incoming): void {
    t.due = true;
    if (t.telling) return;
    t.telling = true;
    void (async () => {
      while (t.due && this.incoming.get(key) === t) {
        t.due = false;
        t.told = t.next - 1;
        await this.say(t.transfer, t.told);
      }
      t.telling = false;
    })();
  }

  /** Sends a control. A number is the index of the last part that has come. It never rejects. */
  private async say({ from, id: transfer, reply }: Transfer, what: 'accept' | 'cancel' | number): Promise<void> {
    const control: FileControl = typeof what === 'number' ? { transfer, op: 'have', have: what } : { transfer, op: what };
    await this.send(from, encodeControl(control), {}, { reply }).catch(() => undefined); // refused by a relay that is full, or the end
  }

  private remember(key: string, transfer: Transfer): void {
    this.ends.set(key, transfer);
    if (this.ends.size > rememberEnds) this.ends.delete(this.ends.keys().next().value!);
  }
}

function miss(transfer: Transfer, p: FilePart): void {
  transfer.missed = Math.min(transfer.missed ?? Infinity, p.index);
}

function isOtherRunOf(t: Incoming, { from, id }: Transfer, header: FileHeader): boolean {
  return t.offer.from === from && JSON.stringify(t.header) === JSON.stringify(header) && areOfDifferentRuns(id, t.transfer.id);
}

const restarted = (): SottoError => new SottoError('cancelled', 'the sender has restarted, and offers the file again');

const damaged = () => new SottoError('malformed', 'the file does not match its announced size or checksum; ask the sender to send it again');
