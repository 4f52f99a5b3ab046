// A lane has the messages that stay in order when one of them is sent again, and holds back those that cannot be sent yet.

import { Backlog, type Load } from './backlog.js';
import type { SottoError } from '../errors.js';
import { Line } from '../util/line.js';

/** Those who wait for a lane look again after so many ms, since a recipient's silence is no event. */
const checkInterval = 1000;

/** The state of a lane from a refusal until the relay accepts one of its messages. */
export interface Setback {
  refusal: SottoError; // the latest
  lacksRoom: boolean;
  since: number; // the time of the first refusal, or of the latest progress or reconnect
  attempts: number; // since then
  pause?: ReturnType<typeof setTimeout>; // until the next attempt
  isStalled: boolean; // it has lacked room for so long that nobody waits for it
}

export class Lane<Message extends { place: number; wasRefused?: boolean }> {
  /** How many messages in the outbox belong to it. */
  members = 0;
  /** Those that have no receipt on this connection. */
  readonly open: Load = { messages: 0, bytes: 0 };
  /** How many of those were passed to the connection. */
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
   * Reports whether the oldest unsent message may be sent. One that was refused before goes alone, since a relay keeps a message
   * from overtaking only once. So do those to a crowded inbox, since not every store and mesh does that at all.
   */
  maySend(message: Message): boolean {
    if (this.setback?.pause !== undefined) return false;
    return this.inFlight === 0 || (this.inFlight < this.window && !message.wasRefused && !this.backlog.isCrowded);
  }

  get mayResend(): boolean {
    return this.held.size > 0 && this.maySend(this.held.first!);
  }

  /** A queued message goes last, and a refused one passes only those that were in flight with it. */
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
