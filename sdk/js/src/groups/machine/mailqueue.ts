import type { Key } from '../../crypto/identity.js';
import { isSameRoster } from '../../crypto/roster.js';
import type { Done, Failure, Letter } from './events.js';
import { minute } from './state.js';

// A member is given what it asks for so many times in an epoch, and again after the pause.
const helpBurst = 3;
const helpPause = 10 * minute;

/** Reports whether a letter can be the first that tells a key of being added. */
export function mayInvite({ kind }: Letter): boolean {
  return kind === 'keyLetter' || kind === 'rosterLetter' || kind === 'changedSignal';
}

/**
 * Outgoing letters. Those about changes are derived from the State's `untold`, so that they survive a crash. All others are
 * repeated by some other rule if they are lost.
 */
export class MailQueue {
  /** A send is in progress. */
  busy = false;
  /** A secondary client has made a change, and so has members to tell. */
  active = false;
  /** For the next send. */
  letters: Letter[] = [];
  /** Also for the next send: the epoch in which the client has left, or zero. */
  left = 0;
  /**
   * The job that was in progress when `left` was set. If its request reached the relay after the send, it would count as a
   * use of the group, and the relay would forget that the client has left. Looking at an invitation does not count.
   */
  leftDuring: object | undefined;
  /** Whose notices the send in progress settles. */
  sending: Key[] = [];
  /** Whose notices wait for the next retry. */
  failing: Key[] = [];
  /** The calls that end with the next send, and with the one in progress. */
  next: Done[] = [];
  current: Done[] = [];
  /** The newcomers whom the send in progress tells. */
  pushing: Key[] = [];
  /** Whom the client adds, until they are told. */
  private readonly newcomers = new Set<Key>();
  private helped: { peer: Key; epoch: number; at: number }[] = [];

  /** Queues a letter, in place of an earlier one like it. */
  add(l: Letter): void {
    this.letters = [...this.letters.filter((o) => o.kind !== l.kind || o.peer !== l.peer || !isSameRoster(o.roster, l.roster)), l];
  }

  await(token: number, failures: Failure[] = []): void {
    this.next.push({ type: 'done', token, failures });
  }

  expectNewcomers(keys: Key[]): void {
    for (const key of keys) this.newcomers.add(key);
  }

  /** Returns the letters, with a mark on the first that tells each newcomer of being added. */
  withPushes(letters: Letter[]): Letter[] {
    return letters.map((l) => {
      if (!mayInvite(l) || !this.newcomers.has(l.peer)) return l;
      this.newcomers.delete(l.peer);
      this.pushing.push(l.peer);
      return { ...l, push: true };
    });
  }

  mayHelp(peer: Key, current: number, now: number): boolean {
    return this.helped.filter((h) => h.peer === peer && h.epoch === current && now - h.at < helpPause).length < helpBurst;
  }

  help(peer: Key, current: number, now: number): void {
    this.helped = [...this.helped.filter((h) => h.epoch === current && now - h.at < helpPause), { peer, epoch: current, at: now }];
  }
}
