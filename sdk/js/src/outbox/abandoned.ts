// Receipts set the pace of sending: they widen the lanes' windows and the letter share, and keep the backlogs accurate. This file
// also counts the receipts of abandoned messages, whose deadline has passed on the way or whose caller has given up. Otherwise a
// queue of such messages would keep the pace slow, and would never drain.

import type { Load } from './backlog.js';
import type { LetterShare } from './lettershare.js';
import { laneName, type Pending, sizeOf } from './message.js';
import { Recent } from '../util/recent.js';
import type { Schedule } from './schedule.js';

const maxAbandoned = 256;

/** What the pace needs to know of a message that was sent. */
interface Transmission {
  lane: string;
  size: number;
  isLetter: boolean;
  sentAt: number;
}

export class Abandoned {
  private readonly byID = new Recent<string, Transmission>(maxAbandoned);

  constructor(private readonly schedule: Schedule, private readonly share: LetterShare) {}

  add(p: Pending): void {
    if (p.sentAt === undefined) return;
    this.byID.set(p.id, { lane: laneName(p), size: sizeOf(p.frame), isLetter: p.kind === 'letter', sentAt: p.sentAt });
  }

  /** Handles the relay's receipt for a message that is no longer in the outbox. */
  confirm(id: string, wasHanded: boolean, quota: Load): void {
    const sent = this.byID.peek(id);
    if (sent === undefined) return;
    this.byID.delete(id);
    const lane = this.schedule.lane(sent.lane);
    if (sent.isLetter) lane.backlog.add(id, sent.size, wasHanded, quota);
    lane.window++;
    this.share.adjust(sent.size, performance.now() - sent.sentAt);
    this.schedule.review(lane);
  }
}
