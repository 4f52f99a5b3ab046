// Sends messages again, in order, after the relay has refused them for a reason that may pass
// (spec native.md, "Temporary failures").

import { hex } from '../util/bytes.js';
import type { SottoError } from '../errors.js';
import type { Outbox, Pending } from './outbox.js';
import { type Backoff, mayPass, type Patience } from '../util/patience.js';
import { isRunning } from './waitbudget.js';
import { Flag, isLetter, Type } from '../wire/frame.js';
import { decodePublication } from '../wire/payload.js';

/** The messages of one stream, while the relay refuses them. */
interface Hold {
  refusal: SottoError; // the latest
  backoff: Backoff;
  waiting: Set<Pending>;
  probe?: Pending; // the one that is being tried
  isPausing: boolean;
  wake(): void;
}

export class Resender {
  private readonly holds = new Map<string, Hold>(); // by stream
  private readonly inFlight = new Set<Pending>(); // without a receipt on this connection, in the order of sending
  private readonly onLastAttempt = new WeakSet<Pending>();
  private readonly overtaken = new WeakSet<Pending>();
  private deferred = new WeakSet<Pending>(); // on this connection, which a relay does only once
  private readonly wasRefused = new WeakSet<Pending>();

  constructor(
    private readonly outbox: Outbox, private readonly patience: Patience, private readonly isRestoring: (room: string) => boolean,
  ) {}

  /** Begins a new connection, on which the outbox sends everything again. */
  reconnected(): void {
    this.inFlight.clear();
    this.deferred = new WeakSet();
    for (const hold of this.holds.values()) hold.wake();
  }

  /** Reports whether a message may be written now. If not, it fails or returns to the outbox later. */
  maySend(p: Pending): boolean {
    if (this.inFlight.has(p) && !p.sealing?.resealed) return false; // a reconnect and a hold have both returned it
    const hold = this.holdOf(p);
    if (hold === undefined || hold.probe === p) return true;
    // A listener that waited for one recipient would hold up the letters of all other senders.
    if (isRunning(p.awaitedBy)) this.outbox.fail(p, hold.refusal);
    else hold.waiting.add(p);
    return false;
  }

  /** Notes that a message has been written, and will get a receipt. */
  sent(p: Pending): void {
    if (isEphemeral(p)) return;
    this.inFlight.add(p);
    if (this.inFlight.size <= 2 * this.outbox.size.messages) return;
    for (const other of this.inFlight) if (!this.outbox.has(other)) this.inFlight.delete(other); // it was given up
  }

  /** Notes that a message has left the outbox without a receipt or an error. */
  abandoned(p: Pending): void {
    this.holdOf(p)?.wake();
  }

  /** Takes a receipt, and reports whether it is a refusal after which the message is sent again. */
  receipt(p: Pending, refusal: SottoError | undefined): boolean {
    // Of a settled publication, not even the name is left.
    if (!isLetter(p.frame.type) && !this.outbox.has(p)) return false;
    if (refusal === undefined && keepsOrder(p)) this.overtake(p);
    this.inFlight.delete(p);
    const isTemporary = refusal !== undefined && this.isTemporary(p, refusal);
    const isHeld = isTemporary && this.hold(p, refusal);
    const hold = this.holdOf(p);
    if (!isHeld) hold?.waiting.delete(p);
    if (hold?.probe === p) {
      hold.probe = undefined;
      if (!isTemporary) this.recover(streamOf(p), hold);
      else if (hold.backoff.isOver) this.giveUp(streamOf(p), hold);
      else if (isHeld) void pause(hold);
    }
    hold?.wake();
    return isHeld;
  }

  /**
   * Takes the refusal of a message that would have overtaken a failed one, as a session asks for with `ordered`. That is no
   * attempt. If it returns false, the refusal is one like any other.
   */
  defer(p: Pending, refusal: SottoError): boolean {
    if (!this.isRepeatable(p) || this.deferred.has(p)) return false;
    if (isRunning(p.awaitedBy) && this.holdOf(p)?.isPausing) return false; // see maySend
    this.deferred.add(p);
    this.inFlight.delete(p);
    const hold = this.addToHold(p, refusal);
    if (hold.probe === p) hold.probe = undefined;
    hold.wake();
    return true;
  }

  private isTemporary({ frame }: Pending, refusal: SottoError): boolean {
    if (refusal.code !== 'not-in-room' || frame.type !== Type.roomSend) return mayPass(refusal);
    return this.isRestoring(decodePublication(frame.payload).name);
  }

  private holdOf(p: Pending): Hold | undefined {
    return this.holds.size === 0 || isEphemeral(p) ? undefined : this.holds.get(streamOf(p));
  }

  /** Ends the attempts of the messages before one that the relay has accepted. They would arrive out of order. */
  private overtake(p: Pending): void {
    for (const other of this.inFlight) {
      if (other.place >= p.place) break;
      if (this.outbox.has(other) && streamOf(other) === streamOf(p)) this.overtaken.add(other);
    }
    const hold = this.holdOf(p);
    if (hold === undefined) return;
    for (const other of hold.waiting) {
      // One that is stored is only being repeated for a relay without a disk.
      if (other.place < p.place && other.status !== 'stored') this.outbox.fail(other, hold.refusal);
    }
  }

  private hold(p: Pending, refusal: SottoError): boolean {
    const known = this.holdOf(p);
    if (!this.isRepeatable(p) || p.isAwaited || this.onLastAttempt.has(p) || known?.backoff.isOver) return false;
    const hold = this.addToHold(p, refusal);
    hold.refusal = refusal;
    if (known === undefined) void pause(hold);
    return true;
  }

  private isRepeatable(p: Pending): boolean {
    return this.patience.isEnabled && !isEphemeral(p) && !this.overtaken.has(p) && this.outbox.has(p);
  }

  private addToHold(p: Pending, refusal: SottoError): Hold {
    const stream = streamOf(p);
    const hold = this.holds.get(stream) ?? {
      refusal, backoff: this.patience.backoff(), waiting: new Set(), isPausing: false,
      wake: () => queueMicrotask(() => this.advance(stream)),
    };
    this.holds.set(stream, hold);
    this.wasRefused.add(p);
    hold.waiting.add(p);
    return hold;
  }

  /** Tries the first message of a hold, once the pause is over and all those on their way have been answered. */
  private advance(stream: string): void {
    const hold = this.holds.get(stream);
    if (hold === undefined || hold.isPausing) return;
    const unanswered = [hold.probe, ...this.inFlight].find((p) => p && this.outbox.has(p) && streamOf(p) === stream);
    if (unanswered === undefined) {
      hold.probe = this.outbox.oldest((p) => hold.waiting.has(p));
      if (hold.probe === undefined) return this.release(stream, hold);
      hold.waiting.delete(hold.probe);
      this.outbox.resend(hold.probe);
    }
    (unanswered ?? hold.probe!).watchers.add(hold.wake); // it may end without a receipt
  }

  /** The refused messages follow one at a time, since the relay keeps a message from overtaking only once. */
  private recover(stream: string, hold: Hold): void {
    hold.backoff = this.patience.backoff();
    if (![...hold.waiting].some((p) => this.wasRefused.has(p) && this.outbox.has(p))) this.release(stream, hold);
  }

  /** Gives each message one attempt of its own, since a policy may be refusing only the first. */
  private giveUp(stream: string, hold: Hold): void {
    for (const p of hold.waiting) this.onLastAttempt.add(p);
    this.release(stream, hold);
  }

  private release(stream: string, hold: Hold): void {
    this.holds.delete(stream);
    for (const p of hold.waiting) if (this.outbox.has(p)) this.outbox.resend(p);
  }
}

async function pause(hold: Hold): Promise<void> {
  hold.isPausing = true;
  await hold.backoff.pause();
  hold.isPausing = false;
  hold.wake();
}

const isEphemeral = (p: Pending): boolean => (p.frame.flags & Flag.ephemeral) !== 0;

/** The client's own letters, such as group keys and the parts of files, are better late than lost. */
const keepsOrder = (p: Pending): boolean => (p.reported || !isLetter(p.frame.type)) && !isEphemeral(p);

/** Names the messages that are held together: those for one topic or room, or the application's or the client's for one key. */
function streamOf(p: Pending): string {
  const { type, payload } = p.frame;
  p.stream ??= isLetter(type) ? `${p.reported} ${hex(payload.subarray(0, 32))}` : `${type} ${decodePublication(payload).name}`;
  return p.stream;
}
