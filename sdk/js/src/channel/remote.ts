// Watches the process at the other end of some channels.

import { startTimer, type Timer } from './waiting.js';

const quietTime = 5000; // without a record, after which it gets a PING
const overdueTime = 3000; // after that PING, and between the queries that follow
const replacedTime = 1000; // between queries, once one has shown that it is gone

/** A channel that can send PING and, if `query` is set, also QUERY. */
export interface Watched {
  checkPeer(query: boolean): void;
}

/** While all its channels are quiet it sends PING on one of them, so the cost does not grow with their number. */
export class Remote {
  private readonly channels = new Set<Watched>();
  private heardAt = 0;
  private replaced = false;
  private timer: Timer = startTimer(() => this.check(), quietTime);

  constructor(readonly endpoint: string, private readonly onEmpty: () => void) {}

  /** The ms since the latest record, on any channel. */
  get silence(): number {
    return performance.now() - this.heardAt;
  }

  join(channel: Watched): void {
    this.channels.add(channel);
    this.hear();
  }

  leave(channel: Watched): void {
    if (!this.channels.delete(channel) || this.channels.size > 0) return;
    clearTimeout(this.timer);
    this.onEmpty();
  }

  hear(): void {
    this.heardAt = performance.now();
    this.replaced = false;
  }

  /** Makes all channels ask whether they are gone too. */
  markReplaced(): void {
    if (this.replaced) return;
    this.replaced = true;
    this.checkIn(0);
  }

  private checkIn(ms: number): void {
    clearTimeout(this.timer);
    this.timer = startTimer(() => this.check(), ms);
  }

  private check(): void {
    const { silence, replaced } = this;
    if (!replaced && silence < quietTime) return this.checkIn(quietTime - silence);
    this.checkIn(replaced ? replacedTime : overdueTime);
    for (const channel of this.channels) {
      channel.checkPeer(replaced || silence >= quietTime + overdueTime);
      if (!replaced) return;
    }
  }
}
