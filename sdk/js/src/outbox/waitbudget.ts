// Limits how long a message listener waits for recipients to read, since the letters of all other
// senders wait meanwhile (spec native.md, "Flow control").

import { SottoError } from '../errors.js';
import type { ListenerCall } from './message.js';
import { within } from '../util/timers.js';

// All times are in ms.
const maxWaitForOne = 2000;
/** The wait for all recipients together is limited too, because one person can use any number of keys. */
const maxWaitForAll = 4000;
/** Each recipient gets this much in any case, so that slow recipients cannot use up the time of a fast one. */
const minWaitForOne = 100;
/** The total wait for all recipients shrinks by one second in every so many seconds. */
const recoveryFactor = 20;
const debtLifetime = 600_000;
const maxDebtors = 1024;

// Reading makes up for waiting, so a recipient that reads at least this fast never runs out of time.
const readLettersPerSecond = 200;
const readBytesPerSecond = 4 << 20;

/** What a send knows about the listeners when its turn has come. */
export interface Turn {
  /**
   * The listener call that has made this send. If the platform cannot tell, it is a running call whose letter is from this send's
   * recipient. No such guess is made for a batch.
   */
  caller: ListenerCall | undefined;
  /** Returns the call that may be waiting for this send, or for one behind it. */
  holdsUp(): ListenerCall | undefined;
  /** Lets an answer behind this send go first. */
  giveWay(): void;
}

export function isRunning(call: ListenerCall | undefined): call is ListenerCall {
  return call !== undefined && call.endedAt === undefined;
}

/** Explains why a listener's letter fails instead of being sent again. */
export function tooSlow(refusal: SottoError): SottoError {
  return new SottoError(refusal.code, 'the recipient reads too slowly for a message listener to wait any longer; ' +
    `call retryAfter, drop the message, or send it after the listener has returned (${refusal.message})`, true);
}

export class WaitBudget {
  /** A debt is the waiting time that a recipient has not made up for by reading. The oldest debt is first. */
  private readonly debts = new Map<string, { ms: number; at: number }>();
  /** This is the debt of all recipients together. */
  private total = 0;
  private totalAt = 0;

  /** Waits for a change, at the recipient's expense while the call runs. Returns false at once if no time is left. */
  async wait(to: string, call: ListenerCall, change: () => Promise<void>, signal?: AbortSignal): Promise<boolean> {
    const [start, debt] = [Date.now(), this.debtOf(to)];
    // Without rounding, the total's recovery would always leave a fraction.
    const left = Math.floor(Math.max(minWaitForOne - debt, Math.min(maxWaitForOne - debt, maxWaitForAll - this.totalNow)));
    if (left <= 0) return false;
    // The system clock may jump in either direction.
    await within(left, change(), signal)
      .finally(() => this.charge(to, Math.max(0, Math.min((call.endedAt ?? Date.now()) - start, left))));
    return true;
  }

  /** Records that a recipient has read letters. It repays a debt, but saves up nothing. */
  credit(to: string, letters: number, bytes: number): void {
    const debt = this.debtOf(to);
    if (debt > 0) this.charge(to, -Math.min(debt, 1000 * (letters / readLettersPerSecond + bytes / readBytesPerSecond)));
  }

  private debtOf(to: string): number {
    const debt = this.debts.get(to);
    return debt !== undefined && Date.now() - debt.at < debtLifetime ? debt.ms : 0;
  }

  private get totalNow(): number {
    return Math.max(0, this.total - Math.max(0, Date.now() - this.totalAt) / recoveryFactor);
  }

  private charge(to: string, ms: number): void {
    const debt = { ms: this.debtOf(to) + ms, at: Date.now() };
    this.debts.delete(to);
    this.debts.set(to, debt);
    if (this.debts.size > maxDebtors) this.debts.delete(this.debts.keys().next().value!);
    this.total = Math.min(this.totalNow + ms, maxWaitForAll);
    this.totalAt = debt.at;
  }
}
