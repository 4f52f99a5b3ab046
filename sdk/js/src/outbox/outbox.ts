// Messages that have no final receipt yet. They are kept, and sent again, the same
// bytes, in order, after every reconnect (spec native.md, "Delivery").

import { untilAborted } from '../util/abort.js';
import { type Bytes, hex } from '../util/bytes.js';
import type { Content } from '../crypto/content.js';
import { atDeadline } from '../util/deadline.js';
import { asError, SottoError } from '../errors.js';
import { Outcomes } from './outcomes.js';
import { OutboxStore, type StoredMessage } from '../store/outboxstore.js';
import type { Storage } from '../store/storage.js';
import { decodeFrame, encodeFrame, type Frame } from '../wire/frame.js';
import type { Queued } from '../work.js';

/** For how long a message is tried. */
const retryTime = 7 * 24 * 3600 * 1000;

/** Of how many messages that have come far enough later receipts are understood. */
const rememberDone = 10_000;

/**
 * The delivery status of an outgoing message, in ascending order. Steps may be skipped.
 *
 * - `queued`: waiting in this client
 * - `written`: sent to a legacy relay, which gives no receipts
 * - `handed`: passed to a connection of the recipient, according to the relay
 * - `stored`: stored for the recipient, according to the relay
 * - `read`: acknowledged by the recipient's client, with a verified signature
 */
export type Status = 'queued' | 'written' | 'handed' | 'stored' | 'read';

export const statuses: Status[] = ['queued', 'written', 'handed', 'stored', 'read'];

/** Says whether a status is as good as another one. A legacy session has nothing better than `written`. */
export function reaches(status: Status, wanted: Status): boolean {
  return status === 'written' || statuses.indexOf(status) >= statuses.indexOf(wanted);
}

/** One call of the message listeners. */
export interface ListenerCall {
  from: string; // the sender of its letter
  endedAt?: number;
}

/** A message on its way. */
export interface Pending {
  frame: Frame; // without a sender
  made: number; // ms since 1970
  place: number; // in the order of sending
  stream?: string; // see Resender
  isAwaited?: boolean; // the application's call of `send` waits for its receipt
  awaitedBy?: ListenerCall; // the listener that has made that call
  requeued?: Queued; // see Sender.requeue
  status: Status;
  error?: SottoError; // why it ended
  number?: number; // its place in the storage, if it is to be kept there
  deadline?: number; // ms since 1970
  cancelDeadline?: () => void;
  isKeyed?: boolean; // it has an idempotency key, or may have one because it comes from the storage
  isAnsweredHere?: boolean; // a repeat whose outcome was known, so that it was never queued
  readWaits?: number; // how many calls wait for it to be read
  durable?: boolean; // see durable.ts
  transmissions?: number; // of a durable letter: how often it may have been sent, also by an earlier client
  isShared?: boolean; // several calls have sent it, with one idempotency key
  reported: boolean; // sent by the application, which gets events for it
  watchers: Set<() => void>; // called when status or error is another
  sealing?: Sealing;
  /** Set while a resealed frame has no receipt. These are called when it gets one, or fails. */
  awaitingReceipt?: (() => void)[];
  /** Whether a relay without a disk may be trusted with it, so that it takes no room here for days. */
  expendable?: boolean;
}

type Traits = Partial<
  Pick<Pending, 'reported' | 'sealing' | 'expendable' | 'isAwaited' | 'awaitedBy' | 'deadline' | 'isKeyed' | 'durable'>
>;

/** What it takes to seal a message again. The content is never stored. */
export interface Sealing {
  content?: Content; // dropped when memory is short
  serial: bigint; // of the card that was used; 0 for none
  resealed: boolean;
}

export class Outbox {
  /** Gets the messages that are taken over from the storage. */
  onRestored: ((p: Pending) => void) | undefined;
  /** Gets the messages that are still to be sent at their deadline. */
  onDeadline: ((p: Pending) => void) | undefined;
  /** Called once, when a message first waits for room behind one that is kept until its recipient reads it. */
  onFullOfUnread: (() => void) | undefined;
  readonly outcomes = new Outcomes();
  private readonly store: OutboxStore<Pending>;
  private readonly all = new Map<string, Pending>(); // by id in hex, oldest first
  private readonly done = new Map<string, Pending>(); // have come far enough, and may come further
  private unsent: Pending[] = []; // what was not given to this connection yet
  private readonly parked = new Set<Pending>(); // those in all that take no room; see park
  private repeats: Pending[] = []; // the parked ones that were not given to this connection yet
  private readonly resealable = new Set<Sealing>(); // of messages in done, oldest first
  private resealableBytes = 0;
  private bytes = 0; // of the messages that take room
  private places = 0;
  private room: (() => void)[] = []; // called when there is more of it
  private wake: (() => void) | undefined; // called when there is something unsent
  private loaded: Promise<void> | undefined;
  private error: SottoError | undefined; // nothing is taken any more

  /** Messages are kept under names that begin with prefix. */
  constructor(
    private readonly storage: Storage, prefix: string,
    private readonly maxMessages: number, private readonly maxBytes: number,
    private readonly onError: (err: SottoError) => void = () => undefined,
    /** Called when the status or error of a `reported` message changes. */
    private readonly onReport: (p: Pending) => void = () => undefined,
  ) {
    this.store = new OutboxStore(storage, prefix, encode);
  }

  /** How many messages are on their way, and their bytes. */
  get size(): { messages: number; bytes: number } {
    return { messages: this.all.size, bytes: this.bytes };
  }

  /** Reads what an earlier client left, once: it goes out before anything newer. */
  load(): Promise<void> {
    return (this.loaded ??= this.read());
  }

  /** Takes over the stored messages that are not known yet, such as those of a tab that has closed. */
  read(): Promise<void> {
    return this.store.read((stored) => {
      try {
        const p = decode(stored);
        this.expireIfLate(p.frame.id);
        if (this.find(p.frame.id) !== undefined) return undefined;
        this.put(p);
        this.onRestored?.(p);
        return p;
      } catch (err) {
        this.onError(asError(err)); // it is damaged; the others go out
        return undefined;
      }
    });
  }

  /** Resolves when there is more room. */
  nextRoom(): Promise<void> {
    return new Promise((resolve) => this.room.push(resolve));
  }

  /** Whether a message is waiting for room. */
  get isCrowded(): boolean {
    return this.room.length > 0;
  }

  /** Returns the oldest message on its way that matches. */
  oldest(matches: (p: Pending) => boolean): Pending | undefined {
    for (const p of this.all.values()) if (matches(p)) return p;
    return undefined;
  }

  /**
   * Takes a message, and waits for room if there is none. One of any size passes when it is alone. If keep is `later`, the
   * caller passes the result to `save`. With `awaitsRead`, it passes it to `endReadWait` when it stops waiting.
   */
  async add(
    frame: Frame, keep: boolean | 'later', signal?: AbortSignal,
    { awaitsRead, ...traits }: Traits & { awaitsRead?: boolean } = {},
    waitForRoom = () => untilAborted(this.nextRoom(), signal),
  ): Promise<Pending> {
    await this.load();
    const knownOutcome = () => (traits.isKeyed ? this.outcomes.find(recipientOf(frame), frame.id) : undefined);
    while (this.error === undefined && !this.hasRoom(frame) && knownOutcome() === undefined) {
      this.reportUnread();
      await waitForRoom();
    }
    if (this.error !== undefined) throw this.error;
    signal?.throwIfAborted();
    const outcome = knownOutcome();
    if (outcome !== undefined) return this.answer(frame, traits, outcome);
    this.expireIfLate(frame.id);
    const p = this.join(frame.id, traits) ?? this.create(frame, keep !== false, traits);
    if (awaitsRead) p.readWaits = (p.readWaits ?? 0) + 1;
    if (keep === true) await this.save([p]);
    return p;
  }

  private hasRoom({ id, payload }: Frame): boolean {
    const count = this.all.size - this.parked.size;
    if (count === 0 || this.isPending(id)) return true;
    return count < this.maxMessages && this.bytes + payload.length <= this.maxBytes;
  }

  /** Ends a repeat with the outcome of the first letter, without sending it. */
  private answer(frame: Frame, traits: Traits, outcome: SottoError | 'read'): Pending {
    const p: Pending = {
      ...traits, frame, made: Date.now(), place: 0, status: 'queued', reported: true, watchers: new Set(), isAnsweredHere: true,
    };
    if (outcome === 'read') p.status = 'read';
    else p.error = outcome;
    this.onReport(p);
    return p;
  }

  private reportUnread(): void {
    const report = this.onFullOfUnread;
    if (report === undefined || this.oldest((p) => !this.isParked(p))?.status !== 'stored') return;
    this.onFullOfUnread = undefined;
    report();
  }

  /** Returns the pending message that a notice, or a letter with an idempotency key, repeats. */
  private join(id: Bytes, traits: Traits): Pending | undefined {
    const p = this.all.get(hex(id));
    if (p === undefined) return undefined;
    p.isShared = true;
    if (!traits.isAwaited) {
      // This caller relies on the client to repeat the message after a temporary failure.
      p.isAwaited = false;
      delete p.awaitedBy;
    }
    return p;
  }

  private create(frame: Frame, keep: boolean, traits: Traits): Pending {
    const number = keep ? this.store.nextNumber() : undefined;
    const fields = { frame, number, made: Date.now(), place: 0, status: 'queued' as const, reported: false, ...traits };
    const settled = this.done.get(hex(frame.id));
    if (settled?.reported) {
      // The relay may have dropped the first letter since, so the repeat is sent. Calls that wait for the first get its receipts.
      const sealing = settled.sealing?.content && { ...settled.sealing, resealed: false }; // the first content wins
      this.forget(settled);
      this.enqueue(Object.assign(settled, fields, { sealing, isShared: true }));
      return settled;
    }
    const p: Pending = { ...fields, watchers: new Set() };
    this.put(p);
    return p;
  }

  /** Writes the messages that are to be kept, unless they have ended. If the storage fails, so do they. */
  async save(messages: Pending[]): Promise<void> {
    const kept = messages.filter((p) => p.number !== undefined && this.has(p) && !this.isParked(p));
    const fresh = kept.filter((p) => !this.store.has(p)); // the others were written by the calls that they repeat
    try {
      await this.store.save(kept);
    } catch (err) {
      for (const p of fresh) this.fail(p, asError(err));
      throw err;
    }
  }

  /**
   * Sends another frame with the same id in place of a message's frame. It does not wait for
   * room, which only the messages to be replaced might free. The memory for contents bounds the excess.
   */
  async replace(p: Pending, frame: Frame, sealing: Sealing): Promise<void> {
    if (this.find(frame.id) !== p) return; // it has ended meanwhile
    this.remove(p);
    this.forget(p);
    this.unsent = this.unsent.filter((other) => other !== p);
    p.frame = frame;
    p.sealing = sealing;
    p.awaitingReceipt ??= [];
    this.enqueue(p);
    if (p.number === undefined) return;
    p.number = this.store.nextNumber();
    // The message has been accepted, so it goes out even if the storage fails.
    await this.store.save([p]).catch((err: unknown) => this.onError(asError(err)));
  }

  private put(p: Pending): void {
    if (p.reported) p.watchers.add(() => this.onReport(p));
    this.enqueue(p);
  }

  private enqueue(p: Pending): void {
    p.place = ++this.places;
    if (p.deadline !== undefined && !this.closed) p.cancelDeadline = atDeadline(p.deadline, () => this.onDeadline?.(p));
    this.all.set(hex(p.frame.id), p);
    this.bytes += p.frame.payload.length;
    this.unsent.push(p);
    this.wake?.();
  }

  /** Begins a new connection: everything is to be sent, again or for the first time. */
  rewind(): void {
    this.unsent = [...this.all.values()].filter((p) => !this.isParked(p));
    this.repeats = [...this.parked];
    this.wake?.();
  }

  /** Returns a message that was taken to its place among those for this connection. */
  resend(p: Pending): void {
    const later = this.unsent.findIndex((other) => other.place >= p.place);
    if (this.unsent[later] === p) return;
    this.unsent.splice(later < 0 ? this.unsent.length : later, 0, p);
    this.wake?.();
  }

  /** Reports whether an earlier message has returned since this one was taken. */
  isPreceded(p: Pending): boolean {
    return this.unsent.length > 0 && this.unsent[0]!.place < p.place;
  }

  get closed(): boolean {
    return this.error !== undefined;
  }

  /** Returns the next message for this connection, once there is one. */
  async take(signal: AbortSignal): Promise<Pending> {
    for (;;) {
      signal.throwIfAborted();
      const p = this.unsent.shift() ?? this.repeats.shift();
      if (p !== undefined && this.all.get(hex(p.frame.id)) === p) return p;
      if (p === undefined) await untilAborted(new Promise<void>((resolve) => (this.wake = resolve)), signal);
    }
  }

  /** Returns the message with this id, if it is on its way, or may come further. */
  find(id: Bytes): Pending | undefined {
    return this.all.get(hex(id)) ?? this.done.get(hex(id));
  }

  /** Says whether the next client with this storage would find a message. */
  outlasts(p: Pending): boolean {
    return this.store.has(p) && this.storage.persistent;
  }

  /** Says whether a message is still to be sent. */
  has(p: Pending): boolean {
    return this.all.get(hex(p.frame.id)) === p;
  }

  isPending(id: Bytes): boolean {
    return this.all.has(hex(id));
  }

  /** Notes how far a message has come. It is sent again until it is settled. */
  advance(p: Pending, status: Status): void {
    endReceiptWait(p);
    if (statuses.indexOf(status) <= statuses.indexOf(p.status)) return;
    p.status = status;
    if (status === 'read') this.forget(p);
    if (status === 'read' && p.isKeyed) this.outcomes.note(recipientOf(p.frame), p.frame.id, 'read');
    for (const watch of [...p.watchers]) watch();
  }

  /**
   * Settles a message, unless a call waits for it to be read. The relay keeps no receipt for an absent sender, so such a letter
   * is parked: it is sent again after each reconnect. It must not hold up other messages, so it goes last, and takes no room.
   */
  park(p: Pending): void {
    if (!p.readWaits) return this.settle(p);
    if (!this.has(p) || this.isParked(p)) return;
    this.parked.add(p);
    this.freeRoom(p);
  }

  isParked(p: Pending): boolean {
    return this.parked.has(p);
  }

  /** Notes that a call no longer waits for a letter to be read. */
  endReadWait(p: Pending): void {
    if (!p.readWaits) return;
    p.readWaits--;
    if (p.readWaits === 0 && this.isParked(p)) this.settle(p);
  }

  /** Says that a message has come far enough. */
  settle(p: Pending): void {
    if (!this.remove(p) || p.status === 'read') return;
    // Its recipient is needed, to check an acknowledgement, and its suite for later receipts.
    p.frame = { ...p.frame, payload: p.frame.payload.slice(0, 33) };
    this.done.set(hex(p.frame.id), p);
    if (this.done.size > rememberDone) this.forget(this.done.values().next().value!);
    if (p.sealing?.content === undefined) return;
    this.resealable.add(p.sealing);
    this.resealableBytes += p.sealing.content.data.length;
    while (this.resealableBytes > this.maxBytes) this.dropContent(this.resealable.values().next().value!);
  }

  /** Removes a settled message, and returns whether it was one. */
  private forget(p: Pending): boolean {
    if (p.sealing !== undefined) this.dropContent(p.sealing);
    const id = hex(p.frame.id);
    return this.done.get(id) === p && this.done.delete(id);
  }

  private dropContent(sealing: Sealing): void {
    if (this.resealable.delete(sealing)) this.resealableBytes -= sealing.content!.data.length;
    delete sealing.content;
  }

  /** Ends a message. */
  fail(p: Pending, err: SottoError): void {
    if (!this.remove(p) && !this.forget(p)) return;
    p.error = err;
    endReceiptWait(p);
    for (const watch of [...p.watchers]) watch();
  }

  private remove(p: Pending): boolean {
    if (!this.has(p)) return false;
    this.all.delete(hex(p.frame.id));
    p.cancelDeadline?.();
    if (!this.parked.delete(p)) this.freeRoom(p);
    return true;
  }

  private freeRoom(p: Pending): void {
    this.bytes -= p.frame.payload.length;
    this.store.remove(p);
    for (const wake of this.room.splice(0)) wake();
  }

  /** Ends a pending message whose deadline has passed, without waiting for its timer. */
  expireIfLate(id: Bytes): void {
    const p = this.all.get(hex(id));
    if (p?.deadline !== undefined && Date.now() >= p.deadline) this.onDeadline?.(p);
  }

  /** Ends what has been tried for too long. */
  removeOld(): void {
    for (const p of this.all.values()) {
      if (Date.now() - p.made >= retryTime) this.fail(p, new SottoError('expired', 'the message was not confirmed within 7 days; send it again'));
    }
  }

  /** Takes nothing more. What is kept in the storage is left to the next client. */
  close(err: SottoError): Promise<void> {
    this.error = err;
    const stored = this.store.close();
    for (const p of [...this.all.values(), ...this.done.values()]) this.fail(p, err);
    for (const wake of this.room.splice(0)) wake();
    return stored;
  }
}

function encode({ number, frame, made, reported, sealing, deadline }: Pending): StoredMessage {
  return {
    number: number!, frame: encodeFrame(frame), made, reported,
    ...(sealing?.resealed && { resealedTo: String(sealing.serial) }),
    ...(deadline !== undefined && { deadline }),
  };
}

function decode({ frame, resealedTo, ...fields }: StoredMessage): Pending {
  const p: Pending = { ...fields, frame: decodeFrame(frame), place: 0, status: 'queued', watchers: new Set() };
  p.isKeyed = p.reported;
  if (resealedTo !== undefined) {
    p.sealing = { serial: BigInt(resealedTo), resealed: true };
    p.awaitingReceipt = [];
  }
  return p;
}

function recipientOf(frame: Frame): string {
  return hex(frame.payload.subarray(0, 32));
}

function endReceiptWait(p: Pending): void {
  for (const wake of p.awaitingReceipt ?? []) wake();
  delete p.awaitingReceipt;
}
