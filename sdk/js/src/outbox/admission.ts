// Makes senders wait for a recipient or for room in the outbox, and limits that wait for a message listener
// (spec native.md, "Flow control").

import { untilAborted } from '../util/abort.js';
import type { Load } from './backlog.js';
import type { Lane } from './lane.js';
import { type Pending, recipientOf } from './message.js';
import type { Outbox } from './outbox.js';
import { noteProgress } from './refusal.js';
import { isRunning, tooSlow, type Turn, WaitBudget } from './waitbudget.js';
import { within } from '../util/timers.js';

/** This many letters about groups may wait for room at one recipient. */
const maxHeldAboutGroups = 64;

/** How often a listener looks again for a letter that can leave a full outbox, in ms. */
const checkInterval = 1000;

export class Admission {
  /** Whether a letter has ever had to wait for its recipient. */
  hasBlocked = false;
  /** What the relay stores from one sender for one recipient. */
  quota: Load = { messages: 1000, bytes: 32 << 20 };
  private budget = new WaitBudget();
  private connection: AbortSignal | undefined;
  /** These are the lanes for which limitHeld is running. */
  private readonly limited = new Set<Lane<Pending>>();

  constructor(private readonly outbox: Outbox) {}

  private get isOnline(): boolean {
    return this.connection?.aborted === false;
  }

  reconnected(connection: AbortSignal): void {
    this.connection = connection;
    this.budget = new WaitBudget();
  }

  /** Reports whether a letter is waiting for this recipient. */
  isBlocked(to: string): boolean {
    return this.outbox.schedule.lanes.get(to)?.hasWaiters ?? false;
  }

  /** Waits until one of the application's letters may be added to the outbox. */
  async admit(to: string, size: number, turn: Turn, signal?: AbortSignal): Promise<void> {
    while (!this.outbox.closed) {
      const lane = this.outbox.schedule.lanes.get(to);
      if (lane === undefined) return;
      const { noRoom } = lane;
      if (lane.isStalled) throw noRoom;
      const call = turn.caller;
      const isAdmitted = lane.backlog.admits(size, lane.open, this.quota, isRunning(call), lane.setback !== undefined);
      if (noRoom === undefined && (!this.isOnline || isAdmitted)) return;
      this.hasBlocked = true;
      turn.giveWay();
      if (noRoom === undefined || !isRunning(call) || !this.isOnline) {
        await untilAborted(lane.nextChange(), signal);
      } else if (!(await this.budget.wait(to, call, () => lane.nextChange(), signal))) {
        throw tooSlow(noRoom);
      }
    }
  }

  /**
   * Throws if too many letters about groups are held. These letters do not wait in `admit`, because waiting for one member would
   * hold up the other members.
   */
  admitAboutGroup(to: string): void {
    const lane = this.outbox.schedule.lanes.get(to);
    if (lane?.noRoom === undefined) return;
    if ([...lane.held].filter((p) => !p.reported).length >= maxHeldAboutGroups) throw lane.noRoom;
  }

  /**
   * Waits until a full outbox may have room. If a listener is waiting, the time is charged to the wait budget of the recipient of
   * the oldest unread letter. When that budget is used up, the letter is no longer kept for sending again.
   */
  async waitForRoom(room: Promise<void>, turn: Turn, signal?: AbortSignal): Promise<void> {
    const call = turn.holdsUp();
    if (!isRunning(call)) return untilAborted(room, signal);
    const oldest = this.outbox.oldest((p) => p.kind === 'letter' && p.stage === 'kept' && p.status !== 'queued' && !p.isParked);
    if (oldest === undefined || !this.isOnline) return within(checkInterval, room, signal);
    const inTime = await this.budget.wait(recipientOf(oldest.frame), call, () => room, signal);
    if (!inTime) this.outbox.park(oldest);
  }

  /** Fails the held letters that a listener is waiting for, once their recipient has no time left. */
  async limitHeld(lane: Lane<Pending>): Promise<void> {
    if (lane.setback === undefined || this.limited.has(lane)) return;
    this.hasBlocked = true;
    this.limited.add(lane);
    while (this.isOnline && lane.setback !== undefined) {
      const { refusal, lacksRoom } = lane.setback;
      const p = lane.held.find((other) => isRunning(other.awaitedBy));
      if (p === undefined) break;
      const inTime = await this.budget.wait(recipientOf(p.frame), p.awaitedBy!, () => lane.nextChange());
      if (!inTime) this.outbox.fail(p, lacksRoom ? tooSlow(refusal) : refusal);
    }
    this.limited.delete(lane);
  }

  /** Notes that a recipient has read or discarded a message, which may have left the outbox. */
  consumed(to: string, id: string): void {
    const p = this.outbox.find(id);
    if (p !== undefined && p.kind !== 'letter') return;
    const lane = this.outbox.schedule.lane(to);
    const { messages, bytes } = lane.backlog.consume(id, p !== undefined, this.quota);
    this.budget.credit(to, messages, bytes);
    noteProgress(lane);
    if (lane.noRoom !== undefined) lane.endPause();
    this.outbox.schedule.review(lane);
  }
}
