// There is one rule for a message that the relay refuses (spec native.md, "Refusals"): its lane holds the message and all later
// messages, and sends the refused message again after growing pauses, until the time that giveUpAt returns.

import { SottoError } from '../errors.js';
import { Type } from '../wire/frame.js';
import type { Lane, Setback } from './lane.js';
import { mayPass } from '../util/patience.js';
import { isPublication, type Pending, recipientOf } from './message.js';
import type { Outbox } from './outbox.js';
import type { Patience } from '../util/patience.js';
import { decodePublication } from '../wire/payload.js';
import type { Queue } from '../work.js';

// All times are in ms.
const minPause = 1000;
const maxPause = 30_000;

/** How long a full inbox without progress holds up new letters, `flush` and `shutdown`, in ms. */
const stallTime = 120_000;

const atOnce = 0;

export function isLackOfRoom({ code }: SottoError): boolean {
  return code === 'quota' || code === 'inbox-full' || code === 'storage-full';
}

export interface RefusalsOptions {
  outbox: Outbox;
  patience: Patience;
  queue: Queue;
  /** With the option `durable`, no inbox stalls. */
  durable: boolean;
  /** Reports whether a room has yet to be joined again after a login. */
  isRestoring(room: string): boolean;
  /** Called when the letters to a recipient begin to wait because of a refusal. */
  onWaiting(to: string, refusal: SottoError): void;
}

export class Refusals {
  constructor(private readonly options: RefusalsOptions) {}

  /** Returns the time from which a refusal makes a message fail, given that the setback of its lane began at `since`. */
  private giveUpAt(p: Pending, refusal: SottoError, since: number): number {
    const { timeout, queuedTimeout } = this.options.patience;
    const { backlog, lastChance } = p.lane!;
    if (p.kind === 'ephemeral' || p.stage === 'absent') return atOnce;
    if (isLackOfRoom(refusal)) {
      // Sending an evicted letter again would evict another letter.
      const wasEvicted = p.stage === 'kept' && p.status === 'stored' && !p.followsOwnCopy;
      if (p.kind === 'transient' || wasEvicted) return atOnce;
      return p.isAwaited ? backlog.readingUntil : Math.max(backlog.readingUntil, since + queuedTimeout);
    }
    if (!this.isTemporary(p, refusal) || p.isAwaited || p.place <= lastChance) return atOnce;
    return since + (p.kind === 'transient' ? timeout : queuedTimeout);
  }

  private isTemporary({ frame }: Pending, { code }: SottoError): boolean {
    if (code === 'not-in-room' && frame.type === Type.roomSend) {
      return this.options.isRestoring(decodePublication(frame.payload).name);
    }
    return code === 'internal' || code === 'overloaded' || code === 'going-away' || code === 'rate-limited';
  }

  /** Handles a refusal. A refusal out of turn says only that an earlier message was refused, and does not count as an attempt. */
  take(p: Pending, refusal: SottoError, isOutOfTurn: boolean): void {
    if (!isOutOfTurn || p.stage !== 'inFlight' || p.wasDeferred || p.kind === 'ephemeral') return this.holdOrFail(p, refusal);
    p.wasDeferred = true;
    p.transmissions--;
    this.hold(p);
  }

  private holdOrFail(p: Pending, refusal: SottoError): void {
    const lane = p.lane!;
    const lacksRoom = isLackOfRoom(refusal);
    const known = lane.setback?.lacksRoom === lacksRoom ? lane.setback : undefined;
    if (p.stage === 'inFlight' && lacksRoom) {
      p.transmissions--;
      lane.backlog.hasUncounted = p.kind === 'letter';
    } else if (p.stage === 'inFlight' && isPublication(p) && !mayPass(refusal)) {
      p.transmissions--;
    }
    const giveUp = this.giveUpAt(p, refusal, known?.since ?? Date.now());
    if (Date.now() >= giveUp) {
      // A policy may be refusing only some of the held messages, on purpose. So each of them gets one attempt of its own.
      if (known !== undefined && giveUp !== atOnce && !lacksRoom) lane.lastChance = lane.held.last?.place ?? 0;
      return this.options.outbox.fail(p, qualify(p, refusal));
    }
    if (p.stage === 'queued' || p.stage === 'held') return; // the refusal is about an earlier attempt
    if (known === undefined) lane.endSetback();
    const setback = known ?? { refusal, lacksRoom, since: Date.now(), attempts: 0, isStalled: false };
    setback.refusal = refusal;
    lane.setback = setback;
    this.pause(lane, setback, giveUp);
    this.hold(p);
    this.watchStall(lane, setback);
    this.options.queue.review();
    this.warn(p, refusal);
  }

  private warn(p: Pending, refusal: SottoError): void {
    if (p.kind !== 'letter' || p.isAwaited || p.lane!.hasWarned) return;
    p.lane!.hasWarned = true;
    this.options.onWaiting(recipientOf(p.frame), refusal);
  }

  private hold(p: Pending): void {
    p.wasRefused = true;
    p.followsOwnCopy = false;
    p.lane!.window = 1;
    this.options.outbox.schedule.setStage(p, 'held');
  }

  /**
   * Sets the time of the next attempt. The pause is cut short, so that there is an attempt just before a message is given up or
   * the lane stalls.
   */
  private pause(lane: Lane<Pending>, setback: Setback, giveUp: number): void {
    if (setback.pause !== undefined) return; // several messages were on their way together
    const backoff = Math.min(minPause * 2 ** setback.attempts++, maxPause) * (1 + Math.random()) / 2;
    const untilStall = setback.since + stallTime - Date.now();
    setback.pause = setTimeout(() => {
      lane.endPause();
      this.options.outbox.schedule.review(lane);
    }, Math.min(backoff, giveUp - Date.now(), untilStall > 0 ? untilStall : Infinity));
  }

  /**
   * Stops all waiting for a lane that has lacked room for stallTime. Letters that were already accepted for sending stay in the
   * lane.
   */
  private watchStall(lane: Lane<Pending>, setback: Setback): void {
    if (this.options.durable || !setback.lacksRoom || Date.now() - setback.since < stallTime) return;
    setback.isStalled = true;
    const awaited = [...lane.held].filter((p) => (p.isAwaited || p.isOnTrial) && p.status === 'queued');
    for (const p of awaited) this.options.outbox.fail(p, qualify(p, setback.refusal));
  }

  /** Notes that the relay has accepted a message. */
  accepted(p: Pending): void {
    if (p.stage !== 'inFlight') return;
    const lane = p.lane!;
    this.options.queue.end(p.requeued);
    delete p.requeued;
    p.wasRefused = false;
    lane.window++;
    lane.hasWarned &&= lane.backlog.hasUncounted;
    lane.endSetback();
    this.options.outbox.schedule.setStage(p, 'kept');
  }
}

/** Notes that the recipient of a lane is making room. */
export function noteProgress({ setback }: Lane<Pending>): void {
  if (!setback?.lacksRoom) return;
  setback.since = Date.now();
  setback.attempts = 0;
  setback.isStalled = false;
}

/** Adds to a refusal for lack of room that an earlier transmission may have been handled. */
function qualify(p: Pending, refusal: SottoError): SottoError {
  if (!isLackOfRoom(refusal) || p.kind !== 'letter' || p.transmissions <= 0) return refusal;
  const message = `${refusal.message}; the outcome is unknown, because the message may have reached its recipient earlier`;
  return new SottoError(refusal.code, message, true, refusal.detail);
}
