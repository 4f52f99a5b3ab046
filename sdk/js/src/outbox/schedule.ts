// Decides which message is sent next, and counts the messages in each stage.

import { untilAborted } from '../util/abort.js';
import type { Load } from './backlog.js';
import { isDispensable } from '../groups/letters.js';
import { Lane } from './lane.js';
import { Line } from '../util/line.js';
import { laneName, type Pending, sizeOf, type Stage } from './message.js';

/** Idle lanes are not deleted while there are fewer lanes than this. */
const minSweep = 1024;

export class Schedule {
  /** The messages that count against the option `pending`, with the size of their payloads. */
  readonly pending: Load = { messages: 0, bytes: 0 };
  /** The held messages, which have a limit of their own. */
  readonly held: Load = { messages: 0, bytes: 0 };
  readonly lanes = new Map<string, Lane<Pending>>();
  /** The queued messages are in the order in which they will be sent. */
  private readonly queued = new Line<Pending>();
  /** In these lanes, the first held message may be sent. */
  private readonly due = new Line<Lane<Pending>>();
  private places = 0;
  private sweepAt = minSweep;
  /** This is called when there is something to send. */
  private wake: (() => void) | undefined;
  /** Called with each message that becomes held. */
  onHeld: ((p: Pending) => void) | undefined;

  /** `onRoom` is called when `pending` has decreased. */
  constructor(private readonly onRoom: () => void) {}

  /** Returns a lane, which is made if need be. Whenever the number of lanes has doubled, the idle ones are forgotten. */
  lane(name: string): Lane<Pending> {
    const known = this.lanes.get(name);
    if (known !== undefined) return known;
    if (this.lanes.size >= this.sweepAt) {
      for (const [key, lane] of this.lanes) {
        if (lane.members === 0 && !lane.hasWaiters && lane.backlog.isIdle) this.lanes.delete(key);
      }
      this.sweepAt = Math.max(2 * this.lanes.size, minSweep);
    }
    const lane = new Lane<Pending>();
    this.lanes.set(name, lane);
    return lane;
  }

  append(p: Pending): void {
    p.lane = this.lane(laneName(p));
    p.place = ++this.places;
    this.setStage(p, 'queued');
  }

  /** This is the only way to change the stage of a message, and the counters and lists that depend on it. */
  setStage(p: Pending, stage: Stage, isParked = p.isParked): void {
    const lane = p.lane!;
    const before = this.pending.messages;
    this.count(p, -1);
    if (p.stage === 'queued') this.queued.delete(p);
    if (p.stage === 'held') lane.held.delete(p);
    p.stage = stage;
    p.isParked = isParked;
    this.count(p, 1);
    if (stage === 'held') lane.hold(p);
    if (stage === 'queued') {
      this.queued.add(p);
      this.wake?.();
    }
    if (this.pending.messages < before) this.onRoom();
    this.review(lane);
    if (stage === 'held') this.onHeld?.(p);
  }

  private count({ frame, lane, stage, isParked }: Pending, sign: 1 | -1): void {
    if (stage === 'absent') return;
    lane!.members += sign;
    if (stage === 'inFlight') lane!.inFlight += sign;
    if (stage !== 'kept') addTo(lane!.open, sizeOf(frame), sign);
    if (!isParked) addTo(stage === 'held' ? this.held : this.pending, frame.payload.length, sign);
  }

  /** Must be called whenever a lane has changed. It wakes the callers that may now go on. */
  review(lane: Lane<Pending>): void {
    if (lane.open.messages === 0) lane.endSetback();
    if (lane.mayResend) {
      this.due.add(lane);
      this.wake?.();
    }
    lane.wake();
  }

  /** Begins a new connection, on which these messages are sent, again or for the first time. */
  rewind(messages: Pending[]): void {
    for (const p of messages) {
      p.wasDeferred = false;
      // The relay may repeat a refusal that it remembers, and accept the next letter, so repeated letters start one at a time. A
      // group's rosters are exempt: overtaking does them no harm, whereas an admin who gets only the first roster may act on it.
      if (p.kind === 'letter' && p.transmissions > 0 && !isDispensable(p.frame.id)) p.lane!.window = 1;
      this.setStage(p, 'queued');
    }
    for (const lane of this.lanes.values()) {
      // Receipts may have been lost; the next letter's receipt shows whether the recipient is reading.
      lane.backlog.readingUntil = 0;
      if (lane.setback !== undefined) lane.setback.since = Date.now(); // time offline does not count
      lane.wake();
    }
  }

  /** Returns the next message for this connection, once there is one. It is then in flight. */
  async take(signal: AbortSignal): Promise<Pending> {
    for (;;) {
      signal.throwIfAborted();
      const p = this.nextHeld() ?? this.nextQueued();
      if (p !== undefined) {
        if (p.wasRefused) p.lane!.window = 1;
        this.setStage(p, 'inFlight');
        return p;
      }
      await untilAborted(new Promise<void>((resolve) => (this.wake = resolve)), signal);
    }
  }

  /**
   * Reports whether a message from `take` is still to be sent. The message is held instead if an earlier message was refused in
   * the meantime.
   */
  confirmTurn(p: Pending): boolean {
    const { first } = p.lane!.held;
    if (p.stage === 'inFlight' && first !== undefined && first.place < p.place) this.setStage(p, 'held');
    return p.stage === 'inFlight';
  }

  private nextHeld(): Pending | undefined {
    for (let lane = this.due.first; lane !== undefined; lane = this.due.first) {
      if (lane.mayResend) return lane.held.first;
      this.due.delete(lane);
    }
    return undefined;
  }

  private nextQueued(): Pending | undefined {
    for (let p = this.queued.first; p !== undefined; p = this.queued.first) {
      if (p.lane!.held.size === 0 && p.lane!.maySend(p)) return p;
      this.setStage(p, 'held');
    }
    return this.nextHeld();
  }
}

function addTo(load: Load, size: number, sign: 1 | -1): void {
  load.messages += sign;
  load.bytes += sign * size;
}
