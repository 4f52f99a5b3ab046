// Finds out whether the application wants to join a group.

import type { Key } from '../crypto/identity.js';
import { SottoError } from '../errors.js';
import { Turns } from '../util/turns.js';
import { formatGroupName, type GroupName } from './name.js';

/** The most decisions that are open at a time, in all and for one inviter. */
const maxOpen = 256;
const maxOpenForInviter = 64;

export type AcceptGroup = (owner: Key, id: string, inviter: Key) => boolean | Promise<boolean>;

export class Consent {
  private readonly granted: string[] = []; // names
  private readonly open: Key[] = []; // inviters
  private readonly turns = new Turns();

  /**
   * `hasAsked` reports whether a request to join waits for a group, or for any. `isRecorded` reports whether another of
   * the identity's devices has accepted one.
   */
  constructor(
    private readonly accept: AcceptGroup | undefined, private readonly onError: (err: unknown) => void, private readonly hasAsked: (group?: string) => boolean,
    readonly isRecorded: (group: GroupName) => boolean,
  ) {}

  /** Whether the application may accept an invitation. */
  get isPossible(): boolean {
    return this.accept !== undefined || this.hasAsked();
  }

  /** Consents to joining a group while the application uses it in f. */
  async grant<T>(group: GroupName, f: () => Promise<T>): Promise<T> {
    const name = formatGroupName(group);
    this.granted.push(name);
    try {
      return await f();
    } finally {
      this.granted.splice(this.granted.indexOf(name), 1);
    }
  }

  /** Runs a step that may join a group. No other runs meanwhile, so an application that counts its groups sees each before the next question. */
  oneAtATime(step: () => Promise<void>): Promise<void> {
    return this.turns.run('', step);
  }

  /** Reports whether the application has asked to join a group by a link. */
  isRequested(group: GroupName): boolean {
    return this.hasAsked(formatGroupName(group));
  }

  /** Returns the decision, at once if possible, and never fails. It reports a refusal, unless `isFinal` holds by then. */
  decide(group: GroupName, inviter: Key, isFinal: () => boolean): boolean | Promise<boolean> {
    if (this.granted.includes(formatGroupName(group)) || this.isRequested(group) || this.isRecorded(group)) return true;
    const fail = (err: unknown) => {
      this.onError(err);
      return false;
    };
    const refuse = (why: string) => fail(new SottoError('denied', `refused an invitation from ${inviter}; ${why}`));
    const judge = (answer: unknown) => {
      if (answer || isFinal()) return Boolean(answer);
      return refuse('the option acceptGroup must accept it when it comes again');
    };
    if (this.open.length >= maxOpen || this.open.filter((key) => key === inviter).length >= maxOpenForInviter) {
      return refuse('too many calls of acceptGroup have not finished');
    }
    try {
      const answer = this.accept?.(group.owner, group.id, inviter);
      if (typeof answer !== 'object') return judge(answer);
      this.open.push(inviter);
      return Promise.resolve(answer).then(judge, fail).finally(() => this.open.splice(this.open.indexOf(inviter), 1));
    } catch (err) {
      return fail(err);
    }
  }
}
