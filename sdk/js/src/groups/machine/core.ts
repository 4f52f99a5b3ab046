// The data of a Machine, on which its rules work. Only the State is stored; the rest is volatile.

import type { Bytes } from '../../util/bytes.js';
import type { Key } from '../../crypto/identity.js';
import type { SignedRoster } from '../../crypto/roster.js';
import type { SottoError } from '../../errors.js';
import { Comparison } from './comparison.js';
import type { Change } from './draft.js';
import type { Effect, Env, Fetch, Fetched, Letter, Op, Received, Sign, Signed } from './events.js';
import { MailQueue } from './mailqueue.js';
import type { State } from './state.js';

/** A change that the application or a letter has asked for. A `repair` does only what is due anyway. */
export interface QueuedCall {
  token: number;
  op: Op | 'repair' | 'removeLeaver' | 'hostOnRequest';
  keys: Key[];
  /** In which a member has left, or to which an `add` is tied. */
  epoch?: number;
  /** It had not acknowledged a second invitation by then. */
  again?: boolean;
  /** A leaving member has been queued before it. */
  yielded?: boolean;
  /** Of the comparison that it waits for, or zero. */
  round: number;
  /** That the relay has refused. */
  attempts: number;
  acceptsLoss?: boolean;
  signsAgain?: boolean;
  /** Of a `reseal`. */
  roster?: Bytes;
  /** When it began to wait for the current key. */
  waitsSince?: number;
}

export const isLetter = (c: QueuedCall): boolean => c.op === 'removeLeaver' || c.op === 'hostOnRequest';

/** A request to the driver. It has a fetch, or a call with its change, or neither if the client presents its own roster. */
export interface Job {
  login: number;
  fetch?: Fetch;
  /** The client's roster when the fetch began. */
  had?: SignedRoster;
  call?: QueuedCall;
  change?: Change;
  sign?: Sign;
  signed?: Signed;
}

/** A letter, or else a call, that needs a fresh verdict. */
export interface Waiter {
  token: number;
  op?: 'compare' | 'leave';
  letter?: Letter;
  round: number;
}

/** What has arrived for a group that the client has not joined. */
export interface Invitation {
  deciding?: boolean;
  /** Set only while the offers are replayed. */
  accepted?: boolean;
  inviter?: Key;
  offers: (Received | Fetched)[];
}

/** A driver uses only the fields up to `state`. */
export class Core {
  /** The client gets no letters, and does nothing unasked. */
  secondary = false;
  /** The group's name. If only its address is known, the machine sets them when it finds the roster. */
  owner: Key = '';
  id = '';
  /**
   * Undefined if the group is unknown. The driver may replace it between steps. If it cannot store the State that a step
   * has made, it must discard the Machine.
   */
  state: State | undefined;

  env: Env = { now: 0, relayNow: 0, login: 0, status: 'offline' };
  /** A secondary client has needed a comparison for its publications. */
  isRead = false;
  /** The fetch, sign or submit that is in progress. */
  job: Job | undefined;
  sync = new Comparison(0, 0);
  /** Changes, in order. */
  calls: QueuedCall[] = [];
  /** For a comparison. */
  waiting: Waiter[] = [];
  invite: Invitation = { offers: [] };
  readonly mail = new MailQueue();
  protected effects: Effect[] = [];
  protected edited = false; // the State is a copy that belongs to this step

  constructor(readonly self: Key) {}

  owns(): boolean {
    return this.owner === this.self;
  }

  /** Returns the State for modification. Its lists must be replaced, not changed. */
  edit(): State {
    if (!this.edited) this.replace({ ...this.state! });
    return this.state!;
  }

  replace(s: State): void {
    this.state = s;
    this.edited = true;
  }

  /** Removes and returns the first waiter of a sort whose verdict has come. */
  takeWaiter(isWanted: (w: Waiter) => boolean): Waiter | undefined {
    const i = this.waiting.findIndex((w) => isWanted(w) && this.sync.has(w.round));
    return i < 0 ? undefined : this.waiting.splice(i, 1)[0];
  }

  emit(effect: Effect): void {
    this.effects.push(effect);
  }

  done(token: number, err?: SottoError): void {
    this.emit({ type: 'done', token, err, failures: [] });
  }
}
