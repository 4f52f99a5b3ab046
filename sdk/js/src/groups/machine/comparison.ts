// What is known of the relay's roster.

import type { Key } from '../../crypto/identity.js';
import type { SignedRoster } from '../../crypto/roster.js';
import type { SottoError } from '../../errors.js';
import type { Forward } from './events.js';

/**
 * The relay has the client's roster (`same`), an older one (`behind`) or none that lists the client (`missing`). With
 * `elsewhere`, the client's roster names another relay.
 */
export type Verdict = 'unknown' | 'same' | 'behind' | 'missing' | 'elsewhere' | 'failed';

/** The comparisons on one connection. Fetches are numbered, and whoever needs a fresh verdict waits for the next number. */
export class Comparison {
  finished: number;
  needed: number;
  /** A request has failed with `disconnected`. */
  lost = false;
  /** Publications need not wait. */
  checked = false;
  /** The first fetch that can set that. */
  checkAt = 0;
  verdict: Verdict = 'unknown';
  /** Set if the verdict is `behind`, and perhaps if it is `elsewhere`. */
  theirs: SignedRoster | undefined;
  /** Set if it is `failed`. */
  err: SottoError | undefined;
  /** The next fetch needs the whole key block. */
  whole = false;
  /** The relay has refused the client's roster. */
  presented = false;
  /** How many have failed. */
  repairs = 0;
  /** When a fetch last failed. */
  failedAt = 0;
  /** The relay has listed the group as one that the client's key uses. */
  isUsed = false;
  /** See Fetched. */
  left: Key[] = [];
  /** See Fetched. */
  framed: Key[] = [];
  withheld = false;
  forward: Forward | undefined;

  // The relay's notices also apply to one connection.
  /** The first fetch that has begun after the latest notice of another epoch, or zero. */
  freshAt = 0;
  /** The latest fetch whose roster has been taken in. */
  answered = 0;
  /** The latest notice was of the client's removal. */
  isDropped = false;
  /** A fetch has confirmed that. */
  isUnlisted = false;

  constructor(readonly login: number, public started: number) {
    this.finished = this.needed = started;
  }

  /** Asks for a fetch that starts from now on, and returns its number. */
  request(): number {
    return (this.needed = this.started + 1);
  }

  /** Like request, and also allows repairs that have failed to be tried again. */
  retry(): number {
    this.presented = false;
    this.repairs = 0;
    return this.request();
  }

  /** Discards the verdict. */
  doubt(): void {
    this.verdict = 'unknown';
    this.request();
  }

  /** Like doubt, and also has publications wait for the new verdict. */
  hold(): void {
    this.doubt();
    this.checked = false;
    this.checkAt = this.needed;
  }

  conclude(verdict: Verdict, err?: SottoError): void {
    this.finished = this.started;
    this.checked ||= this.finished >= this.checkAt;
    this.verdict = verdict;
    this.err = err;
    this.whole = false;
  }

  /** Reports whether the relay has given notice of an epoch that the client has not looked at. */
  isStale(): boolean {
    return this.answered < this.freshAt;
  }

  /** Reports whether the relay has a roster that the admins should know to be outdated. */
  isDisputed(): boolean {
    return this.verdict === 'behind' || (this.verdict === 'missing' && this.presented) || (this.verdict === 'elsewhere' && this.theirs !== undefined);
  }

  /** Reports whether there is a verdict from the fetch with a given number or a later one. */
  has(round: number): boolean {
    return this.verdict !== 'unknown' && this.finished >= round;
  }
}
