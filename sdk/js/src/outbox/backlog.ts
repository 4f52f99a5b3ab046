// Estimates which letters a recipient has not read, so that their senders wait before the relay would refuse them
// (spec native.md, "Flow control"). Receipts can be lost, so the estimate only sets the pace.

/** How long senders wait for a recipient that acknowledges nothing, in ms. After this time, the relay's quota decides. */
const readingTime = 10_000;

/** A recipient with no more unread letters than this has caught up. */
const caughtUp = 16;

/** A number of messages and their size, or a limit on both. */
export interface Load {
  messages: number;
  bytes: number;
}

/** What a relay delivers without an acknowledgement. */
const relayWindow: Load = { messages: 256, bytes: 8 << 20 };

/** Reports whether one more message stays within a limit. A single message may have any size. */
export function fits(load: Load, size: number, limit: Load): boolean {
  return load.messages === 0 || (load.messages < limit.messages && load.bytes + size <= limit.bytes);
}

export class Backlog {
  /**
   * Whether the inbox holds more than the estimate, because of letters from an earlier run or from other senders. It stays set
   * until the recipient has caught up.
   */
  hasUncounted = false;
  /** Whether the recipient is known to acknowledge letters, and so is not a legacy client. */
  acknowledges = false;
  /** Until when the recipient can be expected to make room, or 0 if it has not been seen on this connection. */
  readingUntil = 0;
  /** The relay has accepted these letters, and the recipient has not read them. The oldest is first. */
  private readonly unread: { id: string; size: number }[] = [];
  /** This is the size of the unread letters. */
  private bytes = 0;
  private addedAt = 0;
  /** Whether the newest letter is in a relay's queue, which holds less than an inbox. */
  private wasHanded = false;
  private hasRead = false;

  /** Whether other letters share the inbox, so that it may become full unexpectedly, and may have room again at any moment. */
  get isCrowded(): boolean {
    return this.hasUncounted && Date.now() < this.readingUntil;
  }

  /** Whether the estimate is too old to be worth keeping. */
  get isIdle(): boolean {
    return Date.now() - this.addedAt > readingTime && !this.isCrowded;
  }

  /** Counts a letter that the relay has accepted. */
  add(id: string, size: number, wasHanded: boolean, quota: Load): void {
    const wasTooHigh = !fits({ messages: this.unread.length, bytes: this.bytes }, size, quota);
    if (wasTooHigh) this.drop(this.unread.length);
    this.unread.push({ id, size });
    this.bytes += size;
    this.addedAt = Date.now();
    this.wasHanded = wasHanded;
  }

  /**
   * Notes that a letter was read or discarded, which means that the recipient is past the earlier letters too. It returns the
   * load of the letters that no longer count as unread.
   */
  consume(id: string, isKnown: boolean, quota: Load): Load {
    const passed = this.drop(this.unread.findIndex((letter) => letter.id === id) + 1);
    if (passed.messages === 0 && !isKnown) this.hasUncounted = true;
    else if (this.unread.length <= Math.min(caughtUp, quota.messages / 4)) this.hasUncounted = false;
    this.notePresence(true);
    if (this.unread.length === 0 && !this.hasUncounted) {
      this.readingUntil = 0;
      this.hasRead = false;
    }
    return passed;
  }

  /**
   * Notes that the recipient is connected. A recipient that is only connected gets `readingTime` once, to read its first letter.
   * Reading renews that time.
   */
  notePresence(isReading: boolean): void {
    this.acknowledges = true;
    this.hasRead ||= isReading;
    if (isReading || this.readingUntil === 0) this.readingUntil = Date.now() + readingTime;
  }

  /**
   * Reports whether a new letter may follow the `open` letters, which have no receipt yet. Near the quota, letters go one at a
   * time, so that no letter is on its way behind a refused letter. The last part of the quota is reserved for answers. Otherwise
   * two listeners that answer each other during a flood would both wait for room.
   */
  admits(size: number, open: Load, quota: Load, isAnswer: boolean, isRefused: boolean): boolean {
    const load = { messages: this.unread.length + open.messages, bytes: this.bytes + open.bytes };
    const singly = { messages: quota.messages - 1 - Math.floor(quota.messages / 64), bytes: quota.bytes - quota.bytes / 8 };
    if (isAnswer || Date.now() >= this.readingUntil) {
      const mayBeConnected = !isAnswer && !isRefused && this.unread.length === 0; // the first receipt will tell
      return open.messages === 0 || fits(load, size, mayBeConnected ? singly : quota);
    }
    if (this.wasHanded && this.hasRead && !fits(load, size, relayWindow)) return false;
    // This limit is below the quota, because a relay reports a letter as read before it deletes it.
    const together = {
      messages: quota.messages - Math.min(quota.messages / 4, relayWindow.messages),
      bytes: quota.bytes - Math.min(quota.bytes / 4, relayWindow.bytes),
    };
    return fits(load, size, singly) && (open.messages === 0 || fits(load, size, together));
  }

  private drop(count: number): Load {
    const before = this.bytes;
    for (const { size } of this.unread.splice(0, count)) this.bytes -= size;
    return { messages: count, bytes: before - this.bytes };
  }
}
