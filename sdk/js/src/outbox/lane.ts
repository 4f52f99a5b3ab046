// A lane groups the messages that must stay in order when one of them is sent again. It holds back those that cannot be sent yet.

import { Backlog, type Load } from './backlog.js';
import type { SottoError } from '../errors.js';
import { Line } from '../util/line.js';

/** How often a caller that waits for a lane checks it again, in ms. No event reports that a recipient has gone silent. */
const checkInterval = 1000;

/** The state of a lane from a refusal until the relay accepts one of its messages. */
export interface Setback {
  /** This is the latest refusal. */
  refusal: SottoError;
  lacksRoom: boolean;
  /** This is the time of the first refusal. It moves forward when the recipient makes room, and at a reconnect. */
  since: number;
  /** This counts the pauses since the first refusal, or since the recipient last made room. */
  attempts: number;
  /** This timer is set while the lane waits for its next attempt. */
  pause?: ReturnType<typeof setTimeout>;
  /** Whether the lane has lacked room for so long that nobody waits for it. */
  isStalled: boolean;
}

export class Lane<Message extends { place: number; wasRefused?: boolean }> {
  /** How many messages in the outbox belong to this lane. */
  members = 0;
  /** The lane's messages that have no receipt on this connection. */
  readonly open: Load = { messages: 0, bytes: 0 };
  /** How many of the `open` messages have been passed to the connection. */
  inFlight = 0;
  /** The limit of `inFlight`: one after a refusal, and one more with each receipt. */
  window = Infinity;
  /** Oldest first. */
  readonly held = new Line<Message>();
  /** The messages up to this place have waited through a whole outage, and get only one attempt of their own. */
  lastChance = 0;
  setback: Setback | undefined;
  /** The application has been told that letters wait, and the recipient has not caught up since. */
  hasWarned = false;
  readonly backlog = new Backlog();
  private readonly waiters: (() => void)[] = [];
  private hasTimer = false;

  /** The refusal, while the recipient has no room. */
  get noRoom(): SottoError | undefined {
    return this.setback?.lacksRoom ? this.setback.refusal : undefined;
  }

  get isStalled(): boolean {
    return this.setback?.isStalled ?? false;
  }

  get hasWaiters(): boolean {
    return this.waiters.length > 0;
  }

  /**
   * Reports whether the oldest unsent message may be sent. A message that was refused before is sent alone, because a relay stops
   * a message from overtaking only once. Messages to a crowded inbox are also sent alone, because some stores and meshes do not
   * stop overtaking at all.
   */
  maySend(message: Message): boolean {
    if (this.setback?.pause !== undefined) return false;
    return this.inFlight === 0 || (this.inFlight < this.window && !message.wasRefused && !this.backlog.isCrowded);
  }

  get mayResend(): boolean {
    return this.held.size > 0 && this.maySend(this.held.first!);
  }

  /**
   * Holds a message, in the order of sending. A queued message goes last. A refused message passes only the messages that were in
   * flight together with it.
   */
  hold(message: Message): void {
    const isLast = message.place > (this.held.last?.place ?? 0);
    this.held.add(message, isLast ? undefined : this.held.find(({ place }) => place > message.place));
  }

  endPause(): void {
    clearTimeout(this.setback?.pause);
    delete this.setback?.pause;
  }

  endSetback(): void {
    this.endPause();
    this.setback = undefined;
  }

  /** Resolves when the lane may have changed. */
  nextChange(): Promise<void> {
    if (!this.hasTimer) {
      this.hasTimer = true;
      setTimeout(() => {
        this.hasTimer = false;
        this.wake();
      }, checkInterval);
    }
    return new Promise((resolve) => this.waiters.push(resolve));
  }

  wake(): void {
    for (const wake of this.waiters.splice(0)) wake();
  }
}
