// The messages that link a device, and the question to its user.

import { type Bytes, concat, utf8 } from '../util/bytes.js';
import type { Key } from '../crypto/identity.js';
import { malformed, SottoError } from '../errors.js';
import { untilAborted } from '../util/abort.js';
import { Deadline } from './deadline.js';
import type { Met } from './meeting.js';

/** What a user must see before an identity moves. */
export interface Question {
  /** Six words, separated by spaces. The two devices must show the same. */
  words: string;
  /** What agreeing means for this side, in English. Show it or a translation. */
  warning: string;
  /** The identity that is to move. */
  identity: Key;
  /** Aborted when no answer is needed any more: if the other side declines or goes away, and after ten minutes. */
  signal: AbortSignal;
}

/**
 * Shows a question, and resolves to true if the user has compared the words and agrees. Any other value declines. Never agree
 * in the user's place: anybody who has seen or guessed the code could then take the identity, or plant their own.
 */
export type Confirm = (question: Question) => boolean | Promise<boolean>;

/** @internal The first byte of each message. */
export const Kind = { accept: 1, identity: 2, stored: 3, decline: 4 } as const;

const timeout = 600_000; // in ms; it includes the time that the users take to answer

const declined = (where: string) =>
  new SottoError('cancelled', `linking was declined on ${where}, and the identity was not sent`);
const unexpected = () => malformed('the other device has sent an unexpected message');

/** @internal It reads ahead, so that a user is not left with a question that the other side has made pointless. */
export class Handover {
  private readonly ended = new AbortController(); // its reason says why no further message can be expected
  private unread: Bytes | undefined; // the sides take turns, so there is at most one
  private wake = (): void => undefined;
  private isDeclined = false;
  private readonly reading: Promise<void>;

  private constructor(private readonly met: Met, signal: AbortSignal) {
    this.reading = this.read(signal).catch((err: unknown) => {
      this.ended.abort(err);
      this.wake();
    });
  }

  /** Calls `steps`, and then ends the channel. */
  static async run<T>(met: Met, signal: AbortSignal | undefined, steps: (handover: Handover) => Promise<T>): Promise<T> {
    const deadline = new Deadline(timeout, signal);
    const handover = new Handover(met, deadline.signal);
    const close = () => met.channel.close().catch(() => undefined); // it waits for our last message to arrive
    try {
      const result = await steps(handover);
      await close();
      return result;
    } catch (err) {
      if (handover.isDeclined) await close();
      throw err;
    } finally {
      met.channel.abort();
      deadline.release();
    }
  }

  private async read(signal: AbortSignal): Promise<never> {
    for (;;) {
      const message = await this.met.channel.receive(signal);
      if (message === undefined) throw new SottoError('closed', 'the other device has left; start again with a new code');
      if (message.length === 1 && message[0] === Kind.decline) {
        this.isDeclined = true;
        throw declined('the other device');
      }
      if (this.unread !== undefined) throw unexpected();
      this.unread = message;
      this.wake();
    }
  }

  /** Resolves if the user agrees while the peer is still there. */
  async ask(confirm: Confirm, warning: string, identity: Key): Promise<void> {
    const { signal } = this.ended;
    const asking = Promise.resolve(confirm({ words: this.met.words, warning, identity, signal }));
    const answer: unknown = await untilAborted(asking, signal);
    if (answer === true) return;
    this.isDeclined = true;
    await this.send(Kind.decline).catch(() => undefined); // the peer then sees the channel end
    throw declined('this device');
  }

  async send(kind: number, body = ''): Promise<void> {
    if (kind !== Kind.stored) this.ended.signal.throwIfAborted(); // what is stored stays so, whatever has happened since
    try {
      await this.met.channel.send(concat(Uint8Array.of(kind), utf8(body)));
    } catch (err) {
      await this.reading; // the channel has ended, but the peer may have declined before that
      throw this.ended.signal.reason ?? err;
    }
  }

  /** Resolves to the body of the next message, which must be of this kind. */
  async receive(kind: number): Promise<Bytes> {
    while (this.unread === undefined) {
      this.ended.signal.throwIfAborted();
      await new Promise<void>((resolve) => (this.wake = resolve));
    }
    const message = this.unread;
    this.unread = undefined;
    if (message[0] !== kind || (kind !== Kind.identity && message.length > 1)) throw unexpected();
    return message.subarray(1);
  }
}
