// Messages that have no final receipt yet. They are kept, and sent again, the same
// bytes, in order, after every reconnect (spec native.md, "Delivery").

import { untilAborted } from '../util/abort.js';
import { fits } from './backlog.js';
import { builtinModule } from '../util/builtin.js';
import { hex } from '../util/bytes.js';
import { atDeadline } from '../util/deadline.js';
import { asError, SottoError, withUnknownOutcome } from '../errors.js';
import { Line } from '../util/line.js';
import {
  isPublication, newPending, type Pending, recipientOf, type Sealing, type Status, statuses, type Traits,
} from './message.js';
import { Outcomes } from './outcomes.js';
import { OutboxStore, type StoredMessage } from '../store/outboxstore.js';
import { retryTime } from '../util/patience.js';
import { Schedule } from './schedule.js';
import type { Storage } from '../store/storage.js';
import { decodeFrame, encodeFrame, type Frame } from '../wire/frame.js';
import { Writes } from './writes.js';

/** Of how many messages that have come far enough later receipts are understood. */
const rememberDone = 10_000;

/** What the call that adds a message waits for. */
interface Waits {
  awaitsStored?: boolean;
  awaitsRead?: boolean;
}

/** A call of `add` that waits for room. */
interface Waiter {
  frame: Frame;
  wake?(): void;
}

export class Outbox {
  /** Gets the messages that are taken over from the storage. */
  onRestored: ((p: Pending) => void) | undefined;
  /** Gets the messages that are still to be sent at their deadline. */
  onDeadline: ((p: Pending) => void) | undefined;
  /** Called with each message that ends while it is in flight. */
  onAbandoned: ((p: Pending) => void) | undefined;
  /** Called once, when a message first waits for room behind one that is kept until its recipient reads it. */
  onFullOfUnread: (() => void) | undefined;
  readonly outcomes = new Outcomes();
  readonly schedule = new Schedule(() => this.wakeNext());
  private readonly store: OutboxStore<Pending>;
  private readonly writes: Writes;
  /** Only Node.js postpones writes. A page may be closed at any moment, so it always writes a letter before sending it. */
  private readonly isNode = builtinModule('node:fs') !== undefined;
  /** Whether the client is connected to a durable relay. */
  private isAtDurableRelay = false;
  /** The pending messages are listed by their ids in hex, oldest first. */
  private readonly all = new Map<string, Pending>();
  /** These messages have had the receipt that their senders wanted, and may still get a better one. */
  private readonly done = new Map<string, Pending>();
  /** This holds the messages in `done`, oldest first. */
  private readonly doneOrder = new Line<Pending>();
  /** This holds what is needed to seal the messages in `done` again, oldest first. */
  private readonly resealable = new Line<Sealing>();
  private resealableBytes = 0;
  /** The waiting senders are in the order of their calls. */
  private readonly waiters = new Line<Waiter>();
  private loaded: Promise<void> | undefined;
  /** Once this is set, the outbox accepts no more messages. */
  private error: SottoError | undefined;

  /** Messages are kept under names that begin with prefix. */
  constructor(
    private readonly storage: Storage, prefix: string,
    private readonly maxMessages: number, private readonly maxBytes: number,
    private readonly onError: (err: SottoError) => void = () => undefined,
    /** Called when the status or error of a `reported` message changes. */
    private readonly onReport: (p: Pending) => void = () => undefined,
  ) {
    this.store = new OutboxStore(storage, prefix, encode);
    this.writes = new Writes(this.store, (p, err) => this.takeFailedWrite(p, asError(err)));
  }

  /**
   * Handles a failed write to the storage. A letter that is already on its way cannot be taken back, so it does not fail, and the
   * relay's answer decides its outcome.
   */
  private takeFailedWrite(p: Pending, err: SottoError): void {
    const isOnItsWay = p.error === undefined && p.reported && p.transmissions > 0;
    if (!isOnItsWay && !this.isSecure(p)) return this.fail(p, err);
    p.isUnsaved = true;
    this.store.remove(p);
    this.onError(err);
  }

  /** Reads what an earlier client left, once: it goes out before anything newer. */
  load(): Promise<void> {
    return (this.loaded ??= this.read().catch((err: unknown) => {
      this.loaded = undefined; // the storage may work at the next call
      throw err;
    }));
  }

  /** Makes the next `load` read the storage again, because another client may have left messages there. */
  expectMore(): void {
    this.loaded = undefined;
  }

  /** Takes over the stored messages that are not known yet. */
  private read(): Promise<void> {
    return this.store.read((stored) => {
      try {
        const p = decode(stored);
        this.expireIfLate(this.all.get(p.id));
        if (this.find(p.id) !== undefined) return undefined;
        this.put(p);
        this.onRestored?.(p);
        return p;
      } catch (err) {
        this.onError(asError(err)); // it is damaged; the others go out
        return undefined;
      }
    });
  }

  /** Whether a message is waiting for room. */
  get isCrowded(): boolean {
    return this.waiters.size > 0 || !this.canHoldMore;
  }

  /** Whether the held messages are within their own limit. */
  private get canHoldMore(): boolean {
    return fits(this.schedule.held, 0, { messages: 4 * this.maxMessages, bytes: 2 * this.maxBytes });
  }

  /** Returns the oldest message on its way that matches. */
  oldest(matches: (p: Pending) => boolean): Pending | undefined {
    for (const p of this.all.values()) if (matches(p)) return p;
    return undefined;
  }

  /**
   * Adds a message, and waits for room if there is none. A message of any size is accepted if no other message is pending.
   *
   * It does not wait for the storage. The caller awaits the result's `saved`, or passes the result to `save` if keep is `later`.
   * With `awaitsStored`, the write may be postponed, so the caller must also use `awaitWrite`. With `awaitsRead`, the caller must
   * call `endReadWait` when it stops waiting.
   */
  async add(
    frame: Frame, keep: boolean | 'later', signal?: AbortSignal,
    { awaitsStored, awaitsRead, ...traits }: Traits & Waits = { kind: 'letter' },
    waitForRoom = (room: Promise<void>) => untilAborted(room, signal),
  ): Promise<Pending> {
    await this.load();
    const id = hex(frame.id);
    const knownOutcome = () => (traits.isKeyed ? this.outcomes.find(recipientOf(frame), frame.id) : undefined);
    const waiter: Waiter = { frame };
    try {
      while (!this.closed && !this.hasRoom(frame) && !this.all.has(id) && knownOutcome() === undefined) {
        this.reportUnread();
        this.waiters.add(waiter);
        await waitForRoom(new Promise((resolve) => (waiter.wake = resolve)));
      }
    } finally {
      if (this.waiters.delete(waiter)) this.wakeNext();
    }
    if (this.error !== undefined) throw this.error;
    signal?.throwIfAborted();
    const outcome = knownOutcome();
    if (outcome !== undefined) return this.answer(frame, traits, outcome);
    this.expireIfLate(this.all.get(id));
    const joined = this.join(id, traits);
    const p = joined ?? this.create(frame, keep !== false, traits);
    if (awaitsRead) p.readWaits = (p.readWaits ?? 0) + 1;
    if (keep !== true || !this.needsRecord(p)) return p;
    const mayPostpone = awaitsStored && this.isNode && this.isAtDurableRelay;
    if (!mayPostpone) this.writes.write([p]);
    else if (joined === undefined) this.writes.postpone(p);
    return p;
  }

  private hasRoom({ payload }: Frame): boolean {
    return fits(this.schedule.pending, payload.length, { messages: this.maxMessages, bytes: this.maxBytes });
  }

  /** Wakes the oldest waiter if it can go on. When that waiter leaves, it wakes the next waiter. */
  private wakeNext(): void {
    const { first } = this.waiters;
    if (first !== undefined && (this.closed || this.hasRoom(first.frame))) first.wake!();
  }

  /** Ends a repeat with the outcome of the first letter, without sending it. */
  private answer(frame: Frame, traits: Traits, outcome: SottoError | 'read'): Pending {
    const p = newPending(frame, traits);
    p.isAnsweredHere = true;
    if (outcome === 'read') p.status = 'read';
    else p.error = outcome;
    this.onReport(p);
    return p;
  }

  private reportUnread(): void {
    const report = this.onFullOfUnread;
    if (report === undefined || this.oldest((p) => !p.isParked && p.stage !== 'held')?.status !== 'stored') return;
    this.onFullOfUnread = undefined;
    report();
  }

  /** Returns the pending message that a notice, or a letter with an idempotency key, repeats. */
  private join(id: string, traits: Traits): Pending | undefined {
    const p = this.all.get(id);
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
    const p = newPending(frame, traits);
    p.isOnTrial = !this.canHoldMore;
    if (keep) p.number = this.store.nextNumber();
    const settled = this.done.get(p.id);
    if (settled?.reported) {
      // The relay may have dropped the first letter since, so the repeat is sent. Calls that wait for the first get its receipts.
      const sealing = settled.sealing?.content && { ...settled.sealing, resealed: false }; // the first content wins
      this.forget(settled);
      delete settled.saved;
      this.enqueue(Object.assign(settled, p, { number: p.number, watchers: settled.watchers, sealing, isShared: true }));
      return settled;
    }
    this.put(p);
    return p;
  }

  /**
   * Writes the messages that are to be kept, unless they have ended. If the storage fails, the messages that are still unsent
   * fail too.
   */
  async save(messages: Pending[]): Promise<void> {
    const kept = messages.filter((p) => this.needsRecord(p));
    this.writes.write(kept);
    await Promise.all(kept.map((p) => p.saved));
  }

  /**
   * A call must await this before it reports a message's receipt, or reports that the outbox is closed. It rejects if the message
   * has failed because its write has failed.
   */
  awaitWrite(p: Pending): Promise<void> | undefined {
    this.writes.hasten(p);
    return this.isSecure(p) ? undefined : p.saved;
  }

  /** Says whether a message has failed only because the outbox was closed. */
  isLeftBehind(p: Pending): boolean {
    return this.closed && p.error?.code === this.error?.code;
  }

  private needsRecord(p: Pending): boolean {
    return p.number !== undefined && this.has(p) && !p.isParked;
  }

  /** Says whether a message has reached a status at which it needs no record in the storage. */
  private isSecure(p: Pending): boolean {
    return p.error === undefined && !this.needsRecord(p);
  }

  /**
   * Sends another frame with the same id in place of a message's frame. It does not wait for
   * room, which only the messages to be replaced might free. The memory for contents bounds the excess.
   */
  async replace(p: Pending, frame: Frame, sealing: Sealing): Promise<void> {
    if (this.find(p.id) !== p) return; // it has ended meanwhile
    p.followsOwnCopy ||= p.stage === 'inFlight';
    this.remove(p);
    this.forget(p);
    p.frame = frame;
    p.sealing = sealing;
    p.awaitingReceipt ??= [];
    this.enqueue(p);
    if (p.number === undefined) return;
    p.number = this.store.nextNumber();
    this.writes.hastenEarlier(p);
    // The message has been accepted, so it goes out even if the storage fails.
    await this.store.save([p]).catch((err: unknown) => this.onError(asError(err)));
  }

  private put(p: Pending): void {
    if (p.reported) p.watchers.add(() => this.onReport(p));
    this.enqueue(p);
  }

  private enqueue(p: Pending): void {
    if (p.deadline !== undefined && !this.closed) p.cancelDeadline = atDeadline(p.deadline, () => this.onDeadline?.(p));
    this.all.set(p.id, p);
    this.schedule.append(p);
  }

  /** Begins a new connection: everything is to be sent, again or for the first time. */
  rewind(isDurable = false): void {
    this.isAtDurableRelay = isDurable;
    const all = [...this.all.values()];
    this.schedule.rewind([...all.filter((p) => !p.isParked), ...all.filter((p) => p.isParked)]);
  }

  /** Notes that the connection has ended. */
  disconnect(): void {
    this.isAtDurableRelay = false;
    void this.writes.hastenAll();
  }

  get closed(): boolean {
    return this.error !== undefined;
  }

  /** Returns the message with this id in hex, if it is on its way, or may still reach a higher status. */
  find(id: string): Pending | undefined {
    return this.all.get(id) ?? this.done.get(id);
  }

  /** Says whether the next client with this storage would find a message. */
  outlasts(p: Pending): boolean {
    return this.store.has(p) && this.storage.persistent;
  }

  /** Says whether a message is still to be sent. */
  has(p: Pending): boolean {
    return p.stage !== 'absent';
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
    if (!this.has(p) || p.isParked) return;
    this.erase(p);
    this.schedule.setStage(p, p.stage, true);
  }

  /** Notes that a call no longer waits for a letter to be read. */
  endReadWait(p: Pending): void {
    if (!p.readWaits) return;
    p.readWaits--;
    if (p.readWaits === 0 && p.isParked) this.settle(p);
  }

  /** Says that a message has come far enough. */
  settle(p: Pending): void {
    if (!this.remove(p) || p.status === 'read') return;
    // Its recipient is needed, to check an acknowledgement, and its suite for later receipts.
    p.frame = { ...p.frame, payload: p.frame.payload.slice(0, 33) };
    this.done.set(p.id, p);
    this.doneOrder.add(p);
    if (this.doneOrder.size > rememberDone) this.forget(this.doneOrder.first!);
    if (p.sealing?.content === undefined) return;
    this.resealable.add(p.sealing);
    this.resealableBytes += p.sealing.content.data.length;
    while (this.resealableBytes > this.maxBytes) this.dropContent(this.resealable.first!);
  }

  /** Removes a settled message, and returns whether it was one. */
  private forget(p: Pending): boolean {
    if (p.sealing !== undefined) this.dropContent(p.sealing);
    this.doneOrder.delete(p);
    return this.done.get(p.id) === p && this.done.delete(p.id);
  }

  private dropContent(sealing: Sealing): void {
    if (this.resealable.delete(sealing)) this.resealableBytes -= sealing.content!.data.length;
    delete sealing.content;
  }

  /** Ends a message. */
  fail(p: Pending, err: SottoError): void {
    if (p.stage === 'inFlight') this.onAbandoned?.(p);
    if (!this.remove(p) && !this.forget(p)) return;
    const refusesRepeat = err.byRelay && err.code !== 'expired' && p.transmissions > 1;
    // Any other refusal of a letter, by the relay or by the recipient, is a certain failure.
    const mayHaveArrived = p.transmissions > 0 && (isPublication(p) || this.closed || err.code === 'internal' || refusesRepeat);
    p.error = mayHaveArrived ? withUnknownOutcome(err, 'the relay may have passed the message on') : err;
    endReceiptWait(p);
    for (const watch of [...p.watchers]) watch();
  }

  private remove(p: Pending): boolean {
    if (!this.has(p)) return false;
    this.all.delete(p.id);
    p.cancelDeadline?.();
    this.erase(p);
    this.schedule.setStage(p, 'absent', false);
    return true;
  }

  private erase(p: Pending): void {
    this.writes.cancel(p);
    this.store.remove(p);
  }

  /** Ends a pending message that has been tried for too long, or whose deadline has passed before its timer has fired. */
  expireIfLate(p: Pending | undefined): void {
    if (p === undefined || !this.has(p)) return;
    const now = Date.now();
    if (p.deadline !== undefined && now >= p.deadline) {
      this.onDeadline?.(p);
    } else if (now - p.made >= retryTime) {
      const err = new SottoError('expired', 'the message was not confirmed within 7 days; send it again');
      this.fail(p, p.transmissions > 0 ? withUnknownOutcome(err, 'it may have arrived') : err);
    }
  }

  /** Takes nothing more. What is kept in the storage is left to the next client. */
  async close(err: SottoError): Promise<void> {
    this.error = err;
    const written = this.writes.hastenAll();
    const left = new Set([...this.all.values()].filter((p) => this.outlasts(p)));
    const stored = [written, this.store.close()];
    for (const p of [...this.all.values(), ...this.done.values()]) {
      this.fail(p, left.has(p) ? withUnknownOutcome(err, 'the next client with this storage sends the message') : err);
    }
    await Promise.all(stored);
  }
}

function encode({ number, frame, made, reported, sealing, deadline }: Pending): StoredMessage {
  return {
    number: number!, frame: encodeFrame(frame), made, reported: Boolean(reported),
    ...(sealing?.resealed && { resealedTo: String(sealing.serial) }),
    ...(deadline !== undefined && { deadline }),
  };
}

function decode({ frame, resealedTo, ...fields }: StoredMessage): Pending {
  const p = newPending(decodeFrame(frame), { kind: 'letter', isKeyed: fields.reported });
  Object.assign(p, fields);
  p.transmissions = 1;
  if (resealedTo !== undefined) {
    p.sealing = { serial: BigInt(resealedTo), resealed: true };
    p.awaitingReceipt = [];
  }
  return p;
}

function endReceiptWait(p: Pending): void {
  for (const wake of p.awaitingReceipt ?? []) wake();
  delete p.awaitingReceipt;
}
