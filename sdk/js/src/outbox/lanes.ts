// Makes senders wait for a recipient that is reading, before the relay would refuse their letters
// (spec native.md, "Flow control").

import { type Bytes, hex } from '../util/bytes.js';
import { limitOf } from '../session/capabilities.js';
import { DurableLane, isLackOfRoom, isOutage, type Load, qualify } from './durable.js';
import { SottoError } from '../errors.js';
import type { Outbox, Pending } from './outbox.js';
import { untilAborted } from '../util/abort.js';
import type { Answer } from '../session/requests.js';
import { isRunning, tooSlow, type Turn, WaitBudget, within } from './waitbudget.js';
import { Flag, isStoredFirst, Type } from '../wire/frame.js';
import { ReceiptStatus } from '../wire/payload.js';

const patience = 10_000; // for a recipient that acknowledges nothing
const probeInterval = 3000; // the silence after which one letter is let through, for the news in its receipt
const retryInterval = 1000;
const minSweep = 1024; // lanes

const defaultQuota: Load = { messages: 1000, bytes: 32 << 20 };
const readerWindow: Load = { messages: 256, bytes: 8 << 20 };
const backlogWindow: Load = { messages: 16, bytes: 256 << 10 }; // so that hundreds of senders fit an inbox

/** A letter that its recipient has not read. */
interface Unread {
  lane: Lane;
  id: string;
  size: number;
  place: number;
  refusal?: SottoError;
  enqueued: number; // Pending.place when it was counted
}

/** The letters to one recipient. */
class Lane {
  unread: Unread[] = []; // oldest first
  bytes = 0; // of unread
  count = 0;
  present = false; // the recipient has been connected since the lane was last idle
  reading = false; // and acknowledges messages
  backlog = false; // the newest letter had to be stored
  readAt = 0; // when the recipient last acknowledged one
  progress = 0; // the same, or when patience began anew
  admitted = 0;
  probeAt = 0; // when one letter may exceed the window
  answered = false; // there has been a receipt, so `present` is known
  readonly inFlight = new Set<Pending>(); // without a receipt on this connection
  crowded = false; // a letter was refused, so they go one at a time
  held: Pending[] = []; // oldest first
  released: Pending | undefined; // from held, on its way to the connection
  retryAt = 0;
  limiting = false; // Lanes.limitHeld is running
  readonly waiters: (() => void)[] = [];
  timer: ReturnType<typeof setTimeout> | undefined;

  constructor(readonly to: string, readonly durable?: DurableLane) {}

  get load(): Load {
    return { messages: this.unread.length, bytes: this.bytes };
  }

  get isWorthWaiting(): boolean {
    return this.present && Date.now() - this.progress < patience;
  }

  get isIdle(): boolean {
    return this.held.length === 0 && !this.durable?.unaccepted.size && Date.now() - Math.max(this.admitted, this.progress) > patience;
  }

  /** Only answers may use the end of the quota, so two listeners that answer each other never both wait. */
  hasRoom(size: number, quota: Load, isAnswer: boolean, online: boolean): boolean {
    let { messages, bytes } = quota;
    if (!isAnswer) {
      const window = this.backlog ? backlogWindow : readerWindow;
      const hasWindow = this.reading && this.durable === undefined;
      messages = Math.min(messages - 1 - Math.floor(messages / 64), hasWindow ? window.messages : Infinity);
      bytes = Math.min(bytes - bytes / 8, hasWindow ? window.bytes : Infinity);
    }
    const isBlocked = this.durable?.blocks(this.unread.length < quota.messages && this.bytes + size <= quota.bytes, online);
    if (isBlocked !== undefined) return !isBlocked;
    if (this.held.length > 0) return false;
    if (this.durable !== undefined && !this.reading) return true;
    if (this.unread.length === 0 || (this.unread.length < messages && this.bytes + size <= bytes)) return true;
    if (!this.answered) return !online;
    return !this.isWorthWaiting || Date.now() >= this.probeAt;
  }

  heard(reading: boolean): void {
    this.present = true;
    if (!reading) return;
    this.reading = true;
    this.readAt = this.progress = Date.now();
    this.probeAt = Date.now() + probeInterval;
  }

  /** Adds a durable letter to those that are held, in order. */
  hold(p: Pending): void {
    if (this.held.includes(p)) return;
    const later = this.held.findIndex((other) => other.place > p.place);
    this.held.splice(later < 0 ? this.held.length : later, 0, p);
  }

  /** Notes that a letter is no longer to be sent in this lane. */
  withdraw(p: Pending): void {
    this.inFlight.delete(p);
    this.held = this.held.filter((other) => other !== p);
    if (this.released === p) this.released = undefined;
    this.durable?.ended(p);
  }

  drop(start: number, count: number): void {
    for (const { size } of this.unread.splice(start, count)) this.bytes -= size;
  }
}

export class Lanes {
  /** Whether a letter has ever had to wait in `admit`. */
  hasBlocked = false;
  private quota = defaultQuota; // what the relay stores from one sender for one recipient
  private readonly lanes = new Map<string, Lane>();
  private readonly letters = new WeakMap<Pending, Unread>();
  private budget = new WaitBudget();
  private sweepAt = minSweep;
  private connection: AbortSignal | undefined;
  private deferred = new WeakSet<Pending>(); // on this connection, which a relay does only once

  /** `onWaiting` is called when the durable letters to a recipient begin to wait because of a refusal. */
  constructor(
    private readonly outbox: Outbox, readonly isDurable = false,
    private readonly onWaiting?: (to: string, refusal: SottoError) => void,
  ) {}

  /** Takes the quota from an answer to `capabilities`. */
  adopt(answer: Answer): void {
    const limit = (name: string, otherwise: number): number => (Number.isFinite(limitOf(answer, name)) ? limitOf(answer, name) : otherwise);
    this.quota = { messages: limit('inbox_sender_messages', defaultQuota.messages), bytes: limit('inbox_sender_bytes', defaultQuota.bytes) };
  }

  /** Reports whether a letter to this recipient is waiting in `admit`. */
  isBlocked(to: string): boolean {
    return (this.lanes.get(to)?.waiters.length ?? 0) > 0;
  }

  /** Reports whether a letter is waiting to be sent again, because the recipient had no room. */
  isHeld(p: Pending): boolean {
    const lane = this.letters.get(p)?.lane;
    return lane !== undefined && (lane.released === p || lane.held.includes(p));
  }

  /** Returns the error for a letter about a group, which does not wait in `admit`, if it may not be queued. */
  refusalOfOwn(to: string): SottoError | undefined {
    return this.lanes.get(to)?.durable?.refusalOfOwn();
  }

  private get online(): boolean {
    return this.connection?.aborted === false;
  }

  /**
   * Waits until a letter may be added to the outbox. When a listener has no time left for the recipient, the
   * result is the letter's error. The relay might hand it over, but could not store it if the recipient left.
   */
  async admit(to: string, size: number, turn: Turn, signal?: AbortSignal): Promise<SottoError | undefined> {
    for (let lane: Lane | undefined; (lane = this.lanes.get(to)) !== undefined && !this.outbox.closed; ) {
      if (lane.hasRoom(size, this.quota, turn.isAnswer(), this.online)) break;
      this.hasBlocked = true;
      const [call, refusal, change] = [turn.holdsUp(), this.refusalIn(lane), this.nextChange.bind(this, lane)];
      const isBehindRelay = lane.held.length > 0 || Boolean(lane.durable?.unaccepted.size);
      const waitsForRelay = !this.online || (isBehindRelay && refusal === undefined);
      if (!isRunning(call) || waitsForRelay) await untilAborted(change(), signal);
      else if (!(await this.budget.wait(to, call, change, signal))) {
        return tooSlow(refusal ?? new SottoError('quota', 'it has as many unread messages from you as the relay stores'));
      }
    }
    return undefined;
  }

  /**
   * Waits until a full outbox may have room. A listener waits at the expense of the recipient of the oldest
   * letter there. If that has no time left, its letter is no longer kept for sending again. If that is a durable one
   * which the relay lacks, the new letter fails instead.
   */
  async waitForRoom(turn: Turn, signal?: AbortSignal): Promise<void> {
    const { outbox } = this;
    const [call, change] = [turn.holdsUp(), () => outbox.nextRoom()];
    if (!isRunning(call)) return untilAborted(change(), signal);
    const takesRoom = (p: Pending): boolean => this.letters.has(p) && !outbox.isParked(p);
    const oldest = outbox.oldest((p) => takesRoom(p) && (p.status !== 'queued' || this.refusalOf(p) !== undefined));
    if (oldest === undefined || !this.online) return within(retryInterval, change(), signal);
    if (await this.budget.wait(this.letters.get(oldest)!.lane.to, call, change, signal)) return;
    const refusal = this.refusalOf(oldest);
    if (refusal !== undefined && oldest.durable) throw tooSlow(refusal);
    if (refusal !== undefined) outbox.fail(oldest, tooSlow(refusal));
    else if (oldest.status !== 'queued') outbox.park(oldest);
  }

  /** Fails the held letters that a listener is waiting for, once their recipient has no time left. */
  private async limitHeld(lane: Lane): Promise<void> {
    lane.limiting = true;
    for (let refusal; this.online && (refusal = this.refusalIn(lane)) !== undefined; ) {
      const p = lane.held.find((other) => isRunning(other.awaitedBy));
      if (p === undefined) break;
      const inTime = await this.budget.wait(lane.to, p.awaitedBy!, () => this.nextChange(lane));
      if (!inTime) this.outbox.fail(p, tooSlow(refusal));
    }
    lane.limiting = false;
  }

  /** Returns why the oldest held letter was refused, unless it is held only for the order. */
  private refusalIn(lane: Lane): SottoError | undefined {
    if (lane.durable !== undefined) return lane.durable.wantsRoom;
    return lane.held[0] && this.letters.get(lane.held[0])!.refusal;
  }

  /** Returns the refusal because of which a letter is held. */
  private refusalOf(p: Pending): SottoError | undefined {
    const { lane } = this.letters.get(p)!;
    return lane.held.includes(p) ? this.refusalIn(lane) : undefined;
  }

  private nextChange(lane: Lane): Promise<void> {
    this.schedule(lane);
    return new Promise((resolve) => lane.waiters.push(resolve));
  }

  /** Counts a message as unread if it is durable or one of the application's letters, and returns its record. */
  track(p: Pending): Unread | undefined {
    if (!p.durable && (!p.reported || (p.frame.flags & Flag.ephemeral) !== 0 || p.sealing?.resealed)) return undefined;
    const known = this.letters.get(p);
    const isQueuedAnew = p.durable && known?.enqueued !== p.place; // it was sealed again, or is a repeat with its key
    if ((known !== undefined && !isQueuedAnew) || !this.outbox.has(p)) return known;
    if (known !== undefined) {
      known.lane.withdraw(p);
      this.update(known.lane);
    }
    const lane = this.laneOf(p);
    if (lane.isIdle) Object.assign(lane, { present: false, reading: false, crowded: false, progress: Date.now() });
    if (lane.unread.length > 2 * this.quota.messages) lane.drop(0, 1); // a legacy recipient never acknowledges
    const letter: Unread = { lane, id: hex(p.frame.id), size: p.frame.payload.length + 120, place: lane.count++, enqueued: p.place };
    lane.durable?.unaccepted.add(p);
    lane.unread.push(letter);
    lane.bytes += letter.size;
    lane.admitted = Date.now();
    lane.probeAt = Date.now() + probeInterval;
    this.letters.set(p, letter);
    p.watchers.add(() => this.changed(p, letter));
    return letter;
  }

  /** Counts a durable letter that an earlier client has left. */
  restored(p: Pending): void {
    const durable = this.track(p)?.lane.durable;
    if (durable !== undefined) durable.hasOlder = !p.sealing?.resealed;
  }

  /** Resealed letters have a lane of their own, because the letters that wait for room may depend on them. */
  private laneOf(p: Pending): Lane {
    const to = hex(p.frame.payload.subarray(0, 32));
    const name = p.sealing?.resealed ? `resealed ${to}` : to;
    if (this.lanes.size >= this.sweepAt) {
      for (const [key, lane] of this.lanes) if (lane.isIdle && lane.waiters.length === 0) this.lanes.delete(key);
      this.sweepAt = Math.max(2 * this.lanes.size, minSweep);
    }
    if (!this.lanes.has(name)) this.lanes.set(name, new Lane(to, p.durable ? new DurableLane() : undefined));
    return this.lanes.get(name)!;
  }

  private changed(p: Pending, letter: Unread): void {
    const { lane } = letter;
    lane.answered ||= p.status === 'written'; // a legacy relay gives no receipts
    if (p.error !== undefined) {
      lane.withdraw(p);
      if (lane.unread.includes(letter)) lane.drop(lane.unread.indexOf(letter), 1);
    } else if (p.durable && p.status === 'written') {
      lane.durable!.accepted();
      lane.withdraw(p);
    }
    this.update(lane);
  }

  /** Begins a new connection, on which the outbox sends everything again. */
  reconnected(connection: AbortSignal): void {
    this.connection = connection;
    this.budget = new WaitBudget();
    this.deferred = new WeakSet();
    for (const lane of this.lanes.values()) {
      lane.inFlight.clear();
      if (lane.durable?.unaccepted.size) lane.durable.untried = true;
      Object.assign(lane, { held: [], released: undefined, progress: Date.now(), probeAt: 0 }); // read receipts may have been lost
      this.update(lane);
    }
  }

  /** Reports whether a message may be written now. If not, it returns to the outbox when its turn has come. */
  maySend(p: Pending): boolean {
    const lane = this.track(p)?.lane;
    if (lane?.durable !== undefined) return this.maySendDurable(p, lane, lane.durable);
    if (lane === undefined || lane.inFlight.has(p)) return true; // a letter stays in flight while the Resender has it
    if (lane.released === p) {
      lane.released = undefined;
    } else if (p.status === 'queued' &&
      (lane.held.length > 0 || lane.released !== undefined || (lane.crowded && lane.inFlight.size > 0 && lane.isWorthWaiting))) {
      if (!lane.held.includes(p)) lane.held.push(p); // the Resender may have returned it too
      if (!lane.limiting) void this.limitHeld(lane);
      return false;
    }
    lane.inFlight.add(p);
    return true;
  }

  private maySendDurable(p: Pending, lane: Lane, durable: DurableLane): boolean {
    durable.watchQuota(lane.load, this.quota, lane.reading);
    const awaitsReceipts = lane.inFlight.size > 0 && durable.awaitsReceipts(p, lane.reading);
    // A resealed letter replaces its unreadable copy, and so may make the room that a held one waits for.
    const isBehind = p.sealing?.resealed ? durable.hasOutage : lane.held.length > 0 || lane.released !== undefined || awaitsReceipts;
    if (lane.released === p) {
      lane.released = undefined;
    } else if (isBehind && !this.outbox.isParked(p)) {
      lane.hold(p);
      this.update(lane);
      return false;
    }
    lane.inFlight.add(p);
    p.transmissions = (p.transmissions ?? 0) + 1;
    return true;
  }

  /** Takes a receipt for a durable letter in the outbox. A refused one is held, or else fails. */
  durableReceipt(p: Pending, flags: number, refusal: SottoError | undefined): void {
    const letter = this.track(p)!;
    const { lane } = letter;
    const wasInFlight = lane.inFlight.delete(p);
    lane.answered = true;
    if ((flags & Flag.recipientConnected) !== 0) lane.heard((flags & Flag.recipientReading) !== 0);
    lane.reading &&= Date.now() - lane.readAt < probeInterval;
    if (refusal === undefined) {
      if (wasInFlight) lane.durable!.accepted();
      if (wasInFlight && p.sealing?.resealed) lane.drop(0, 1); // no read receipt comes to that lane
      if (wasInFlight || lane.durable!.unaccepted.has(p)) lane.withdraw(p);
    } else if (wasInFlight && (flags & Flag.outOfTurn) !== 0 && !this.deferred.has(p)) {
      this.deferred.add(p);
      lane.durable!.requeued(p);
      lane.hold(p);
    } else {
      this.holdOrFail(p, lane, refusal, wasInFlight);
    }
    this.update(lane);
  }

  private holdOrFail(p: Pending, lane: Lane, refusal: SottoError, wasInFlight: boolean): void {
    const durable = lane.durable!;
    const wasEvicted = !wasInFlight && p.status === 'stored' && isLackOfRoom(refusal); // a repeat would evict another
    const mayPass = isLackOfRoom(refusal) || isOutage(refusal);
    if (isLackOfRoom(refusal) && !wasEvicted) durable.wasFull = true;
    if (p.isAwaited || wasEvicted || !mayPass) return this.outbox.fail(p, qualify(p, refusal));
    durable.requeued(p);
    lane.hold(p);
    const isSameFailure = durable.hasOutage && isOutage(refusal) && Date.now() < lane.retryAt; // they were on their way together
    if (!isSameFailure) lane.retryAt = Date.now() + durable.pauseAfter(refusal, Date.now() - lane.progress);
    if (durable.beginWait()) this.onWaiting?.(lane.to, refusal);
    if (lane.held[0] === p) this.outbox.removeOld();
  }

  /** Takes a receipt. A refusal for lack of room is in `full`, and the result says whether the letter will be sent again. */
  receipt(p: Pending, flags: number, status: number, full: SottoError | undefined): boolean {
    const letter = this.letters.get(p);
    if (letter === undefined || !letter.lane.inFlight.delete(p)) return false;
    const { lane } = letter;
    lane.answered = true;
    if ((flags & Flag.recipientConnected) !== 0) lane.heard((flags & Flag.recipientReading) !== 0);
    const isAfter = (other: Pending): boolean => this.letters.get(other)!.place > letter.place;
    const retry = full !== undefined && lane.isWorthWaiting;
    if (retry) {
      letter.refusal = full;
      lane.held = [...lane.held.filter((other) => !isAfter(other)), p, ...lane.held.filter(isAfter)];
      Object.assign(lane, { crowded: true, retryAt: Date.now() + retryInterval });
    } else {
      // Held letters fail with this one, or because it has overtaken them.
      for (const other of lane.held) {
        const refusal = full ?? (isAfter(other) ? undefined : this.letters.get(other)!.refusal);
        if (refusal !== undefined) this.outbox.fail(other, refusal);
      }
      lane.present ||= status === ReceiptStatus.handed && p.frame.type === Type.sealed;
      lane.backlog = status === ReceiptStatus.stored && !isStoredFirst(p.frame);
      lane.reading &&= Date.now() - lane.readAt < probeInterval;
    }
    this.update(lane);
    return retry;
  }

  /** Notes that a durable letter has left the outbox, although it may lack a receipt on this connection. */
  abandoned(p: Pending): void {
    const lane = this.letters.get(p)?.lane;
    if (lane?.durable === undefined) return;
    lane.withdraw(p);
    this.update(lane);
  }

  /** Notes that a recipient has read or discarded a letter, and so has passed the earlier ones too. */
  consumed(to: string, id: Bytes): void {
    const mayBeOlder = this.isDurable && !this.lanes.has(to) && this.lanes.size < minSweep;
    if (mayBeOlder) this.lanes.set(to, new Lane(to, new DurableLane()));
    const lane = this.lanes.get(to);
    if (lane === undefined) return;
    const name = hex(id);
    lane.heard(true);
    if (!lane.durable?.hasOutage) lane.retryAt = 0;
    const [count, before] = [lane.unread.findIndex((letter) => letter.id === name) + 1, lane.bytes];
    lane.drop(0, count);
    if (lane.durable !== undefined) lane.durable.hasOlder = count === 0;
    if (count > 0) lane.durable?.watchCatchUp(lane.load, this.quota);
    lane.durable?.watchQuota(lane.load, this.quota, lane.reading);
    this.budget.credit(to, count, before - lane.bytes);
    if (lane.unread.length === 0 && !lane.durable?.hasOlder) Object.assign(lane, { crowded: false, reading: false });
    this.update(lane);
  }

  /** Lets waiting senders look again, and releases the next held letter if that is due. */
  private update(lane: Lane): void {
    for (const wake of lane.waiters.splice(0)) wake();
    if (lane.durable?.isOpen(lane.reading) && lane.released === undefined) {
      for (const p of lane.held.splice(0)) this.outbox.resend(p);
    }
    if (lane.held.length > 0 && lane.released === undefined && lane.inFlight.size === 0 && Date.now() >= lane.retryAt) {
      this.outbox.resend((lane.released = lane.held.shift()!));
    }
    if (lane.held.length === 0) return;
    this.schedule(lane);
    if (!lane.limiting) void this.limitHeld(lane);
  }

  private schedule(lane: Lane): void {
    lane.timer ??= setTimeout(() => {
      lane.timer = undefined;
      this.update(lane);
    }, retryInterval);
  }
}
