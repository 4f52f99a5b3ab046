// Letters that came in: each goes to the application once, and is acknowledged when
// the application has taken it (spec native.md, "Delivery").

import { type Acks, isKept, unsigned } from './acks.js';
import { type Bytes, concat, equal, hex, isZero, sha256, utf8 } from '../util/bytes.js';
import { ContentType } from '../crypto/content.js';
import { decodeNotice } from '../crypto/notice.js';
import type { Key } from '../crypto/identity.js';
import { asError, SottoError } from '../errors.js';
import { isAboutGroup, isMergingID } from '../groups/letters.js';
import { InboxLanes, type Job } from './inboxlanes.js';
import type { Opened } from '../letter.js';
import { LookAhead } from './lookahead.js';
import type { Role } from '../session/role.js';
import type { Seen } from '../store/seen.js';
import type { Session } from '../session/session.js';
import { Flag, type Frame, isStoredFirst, newFrame, Type } from '../wire/frame.js';

/** For so many ms a client that closes waits for its storage. */
const finishTime = 1000;

/** Of how many letters the attempts are counted. It is more than can wait at a time. */
const attemptsMost = 20_000;

/** More than this waits only if a relay does not keep to its window of 256 and 8 MiB. */
const unreadMost = 512;
const unreadMostBytes = 32 << 20;

/** Marks the key of a letter that was discarded, so that a repeat gets no signature either. */
const discarded = '-discarded';

/** Acknowledge a letter as read, leave it at the relay, or delete it there unread. */
export type Outcome = 'take' | 'skip' | 'discard';

/** A letter that the relay has delivered. */
export interface Delivery {
  /** A letter and its repeats have the same key. It is empty if repeats cannot be recognized. */
  key: string;
  /** Only the frame's header is kept. */
  frame: Frame;
  /** The letter has waited at the relay. */
  waited?: boolean;
  /** Answers the relay. A skipped letter may be taken or discarded later. */
  settle(outcome: Outcome): Promise<void>;
  /** Lets the next letter of its lane be handed over, while this one still waits. */
  proceed?(): void;
  /** Starts at 1, and grows with each retry. */
  attempt?: number;
  /** Aborted when the relay may give the letter to another session; see `InboxOptions.stopsListeners`. */
  stop?: AbortController;
  /** Set this instead of settling the letter, to have it handed over again after so many ms. */
  retryAfter?: number;
  /** Set together with `retryAfter` if no listener has been called. */
  isUnhandled?: boolean;
  /** Set this before discarding the letter. It is acknowledged when this resolves with true, and otherwise skipped. */
  notice?: Promise<boolean>;
  /** Set together with `notice` if the letter's deadline has passed. */
  isLate?: boolean;
}

/**
 * The result of opening a frame. It is the frame's content, or 'discard' if nobody needs the frame. It is a notice if the frame
 * is to be discarded once the notice has been queued, and undefined if the frame is to stay at the relay.
 */
export type Opening = Opened | 'discard' | { notice: Promise<boolean> } | undefined;

interface Arrival extends Delivery {
  /** This is the session in which the letter last arrived. */
  session: Session;
  attempt: number;
  /** This counts the copies of the letter in the session's window. */
  copies: number;
  /** The letter may be repeated after a crash, so its key is written in a batch with others. */
  mayRepeat: boolean;
  /** The receipt token acknowledges the letter in place of a signature. */
  token?: Bytes;
  outcome?: Outcome;
  /** The relay has taken the letter back, together with the primary role, while the letter was being handled. */
  returned?: boolean;
}

export interface InboxOptions {
  seen: Seen;
  acks: Acks;
  role: Role;
  /** Whether listeners are told of `surrender`. */
  stopsListeners?: boolean;
  /** Reports whether a group key or a file may be behind the unread letters. */
  looksAhead(): boolean;
  /** Returns the senders whose letters are being handled, if at most one place is left for others. */
  crowding(): Set<Key> | undefined;
  /** Returns what the relay stores from one sender. */
  senderQuota(): { messages: number; bytes: number };
  open(f: Frame, session: Session): Promise<Opening>;
  /** Hands a letter over. Unless it settles the letter, that is taken, or skipped if it throws. */
  deliver(delivery: Delivery, opened: Opened): Promise<void>;
  /** Called for the repeat of a sealed message that was discarded. */
  discardAgain(f: Frame): Promise<Pick<Delivery, 'notice'>>;
  /** A message did not become a letter, or was left with the relay. */
  onError(err: SottoError): void;
}

export class Inbox {
  private readonly unread = new Map<string, Arrival>();
  /** This counts the waiting letters, including those that have no key. */
  private waiting = 0;
  private waitingBytes = 0;
  private places = 0;
  private readonly lanes = new InboxLanes((jobs) => this.nextOf(jobs));
  /** Attempts are counted by the letter's key, since a standby client drops its letters with each connection. */
  private readonly attempts = new Map<string, number>();
  readonly ahead = new LookAhead<Arrival>({
    isWanted: () => this.options.looksAhead(),
    isCrowded: () => this.options.crowding() !== undefined,
    isStored: (a) => isStoredFirst(a.frame),
    skip: (a) => this.skip(a),
    onFull: () => {
      const message = "unread messages are holding up files and group keys; consume them with a listener for 'message'";
      this.options.onError(new SottoError('overloaded', message));
    },
  });
  private readonly settling = new Set<Promise<void>>();

  constructor(private readonly options: InboxOptions) {}

  /** Reads what an earlier client has taken. */
  load(): Promise<void> {
    return this.options.seen.load();
  }

  /** Takes a frame that carries a letter, in the order in which they came. */
  async receive(frame: Frame, session: Session): Promise<void> {
    const key = await keyOf(frame);
    const { acks } = this.options;
    const repeat = this.ackOfRepeat(key, frame);
    if (frame.type === Type.sealed && this.options.seen.has(key + discarded)) {
      if (session.secondary) return acks.skip(frame, session); // the session with the role decides, and may have other storage
      const { notice } = await this.options.discardAgain(frame);
      if (notice !== undefined) return this.discardAfter(notice, this.arrival(key, frame, session));
    }
    if (repeat !== undefined) return acks.add(repeat, session);
    const before = this.unread.get(key);
    if (before !== undefined) return this.receiveAgain(before, frame, session);
    // The relay keeps it, or has no window and drops it.
    if (this.isFull) return;
    let opened: Opening;
    try {
      opened = await this.options.open(frame, session);
    } catch (err) {
      this.options.onError(asError(err));
      // What is no letter would come again for ever. What could not be looked at, as a
      // storage failed or a part of the program was not loaded, is left to another login.
      if (err instanceof SottoError) return acks.add(unsigned(frame), session);
    }
    if (opened === undefined) return acks.skip(frame, session);
    if (opened === 'discard') {
      await acks.add(unsigned(frame), session);
      // The answer is sent at once, since a copy that is sealed again has the same id.
      return acks.flush();
    }
    if ('notice' in opened) return this.discardAfter(opened.notice, this.arrival('', frame, session));
    this.queue(this.arrival(isRepeatable(opened) ? '' : key, frame, session), opened);
  }

  /** Takes a repeat of a letter that has not been handled yet. */
  private async receiveAgain(a: Arrival, frame: Frame, session: Session): Promise<void> {
    if (!isKept(frame)) return;
    if (!equal(frame.id, a.frame.id)) return this.options.acks.add(unsigned(frame), session);
    if (frame.waited) a.waited = true;
    if (a.session !== session || a.returned) {
      a.returned = false;
      a.session = session; // the letter will be acknowledged in the new session
      a.copies = 0;
    } else if (a.copies > 0 && (frame.type !== Type.sealed || equal(frame.signature, a.frame.signature))) {
      // The relay holds it twice, and one hold is left to each.
      return this.options.acks.add(unsigned(frame), session);
    }
    // If the window has no other copy, this may be the relay's only one, since storing a skipped letter can fail. Nor is a
    // repeat with an idempotency key acknowledged yet: an ACK names only the sender and the id, so it could delete the
    // first letter instead.
    a.copies = Math.min(a.copies + 1, unreadMost);
    a.frame.flags &= ~Flag.ephemeral;
    this.ahead.again(a);
  }

  private queue(a: Arrival, opened: Opened): void {
    const { key, frame, session } = a;
    if (key !== '') this.unread.set(key, a);
    const { length } = opened.content.data;
    this.waiting++;
    this.waitingBytes += length;
    const { role, seen } = this.options;
    const lane = laneOf(frame, opened);
    a.token = opened.token;
    a.mayRepeat = lane === 'application' && seen.writesBatches;
    if (lane === 'application' && isKept(frame)) this.ahead.add(a, length);
    const contested = role.contested && !session.secondary && a.key !== '' && isKept(frame);
    const release = () => {
      this.ahead.remove(a);
      this.waiting--;
      this.waitingBytes -= length;
    };
    const forget = () => {
      this.unread.delete(a.key);
      release();
    };
    const handle = async (): Promise<void> => {
      if (this.options.stopsListeners && isKept(frame)) a.stop = new AbortController();
      if (!contested) await this.hand(a, opened);
      else if (!(await role.alone(key, a.mayRepeat, () => this.handUnlessTaken(a, opened)))) {
        // A frozen tab is in the middle of it. Later letters go ahead.
        return void role.untilFree(key).then(() => this.lanes.add(job));
      }
      if (a.retryAfter === undefined) release();
      else this.retry(a, job);
    };
    const handleWithinLimit = async (): Promise<void> => {
      await seen.begin();
      try {
        if (a.returned && job.drop !== undefined) job.drop();
        else if (this.lanes.isPaused(job)) this.lanes.add(job);
        else if (!this.lanes.closed) await handle();
      } finally {
        seen.end();
      }
    };
    const job: Job = {
      lane, sender: hex(frame.sender), size: length, place: this.places++,
      run: () => new Promise<void>((resolve) => {
        a.proceed = resolve;
        void (a.mayRepeat ? handleWithinLimit() : handle()).finally(resolve);
      }),
      setAside: () => {
        const stays = this.ahead.takeOut(a, length) || isKept(frame);
        if (!stays) forget(); // no window limits ephemeral letters, so they would crowd out the others
        return stays;
      },
      drop: isKept(frame) ? forget : undefined,
    };
    if (!this.lanes.exceeds(job, this.options.senderQuota())) return this.lanes.add(job);
    // The relay cannot store it either, and tells the sender. So one stalled sender does not take the room of all.
    forget();
    this.skip(a);
  }

  /**
   * Returns the index of the job in a lane that runs next. The application's last slot for unfinished work goes to a sender who
   * has no slot yet, so that one sender's slow letters do not hold up other senders.
   */
  private nextOf(jobs: Job[]): number {
    const busy = jobs[0]!.lane === 'application' ? this.options.crowding() : undefined;
    if (busy === undefined) return 0;
    this.ahead.schedule(); // the letters of other senders may be beyond the relay's window
    return Math.max(0, jobs.findIndex((job) => !busy.has(job.sender)));
  }

  /** Makes a letter, and its sender's later ones, wait for the next attempt. */
  private retry(a: Arrival, job: Job): void {
    a.attempt++;
    if (a.key !== '') this.attempts.set(a.key, a.attempt);
    if (this.attempts.size > attemptsMost) this.attempts.delete(this.attempts.keys().next().value!);
    if (a.returned && job.drop !== undefined) job.drop();
    else this.lanes.pause(job, a.retryAfter!);
    delete a.retryAfter;
  }

  /** Drops the letters that have not been handed over, because the relay may now give them to another session. */
  surrender(): void {
    this.lanes.dropKept();
    const reason = new SottoError('disconnected', 'the primary role or the connection was lost, so another client may have this message');
    for (const a of this.unread.values()) {
      a.returned = true;
      a.stop?.abort(reason);
    }
  }

  private get isFull(): boolean {
    const { count, bytes } = this.ahead.skipped;
    return this.waiting - count >= unreadMost || this.waitingBytes - bytes >= unreadMostBytes;
  }

  /** Returns the frame to acknowledge if a letter has been taken or discarded before. */
  private ackOfRepeat(key: string, frame: Frame): Frame | undefined {
    const { seen } = this.options;
    if (seen.has(key + discarded)) return unsigned(frame);
    // ENCRYPTED_DATA comes again under any id: the signature is not to be had for another.
    if (frame.type === Type.encryptedData) return seen.has(key) ? unsigned(frame) : undefined;
    // The storage may remember an unsealed letter under its sender and id alone.
    return seen.has(key) || seen.has(hex(frame.sender) + hex(frame.id)) ? frame : undefined;
  }

  /** Hands a letter over, unless another tab has become primary or has handled it already. */
  private async handUnlessTaken(a: Arrival, opened: Opened): Promise<void> {
    const { seen, role } = this.options;
    const keys = role.hadRival ? [a.key, a.key + discarded] : [];
    const [primary] = await Promise.all([role.isStillPrimary(), ...keys.map((key) => seen.reload(key))]);
    const repeat = this.ackOfRepeat(a.key, a.frame);
    if (repeat === undefined) return primary && !role.secondary ? this.hand(a, opened) : a.settle('skip');
    this.unread.delete(a.key);
    await this.acknowledge(a, repeat);
  }

  /** Copies the header, so that a skipped letter does not keep its payload in memory. */
  private arrival(key: string, { type, flags, id, sender, signature, time, waited }: Frame, session: Session): Arrival {
    const frame = newFrame(type, {
      flags, id: id.slice(), sender: sender.slice(), signature: signature.slice(), time: time ?? Date.now(), waited,
    });
    const settle = (outcome: Outcome) => this.track(this.settle(a, outcome));
    const attempt = this.attempts.get(key) ?? 1;
    const copies = isKept(frame) ? 1 : 0;
    const a: Arrival = { key, frame, session, settle, attempt, waited: Boolean(waited), copies, mayRepeat: false };
    return a;
  }

  private async hand(a: Arrival, opened: Opened): Promise<void> {
    let outcome: Outcome = 'take';
    try {
      await this.options.deliver(a, opened);
    } catch (err) {
      outcome = 'skip';
      this.options.onError(asError(err));
    }
    // Closing ends a notice's wait for a receipt, so the next client needs the notice again.
    if (this.lanes.closed && opened.content.type === ContentType.notice) return;
    if (a.outcome === undefined && a.retryAfter === undefined) await a.settle(outcome);
  }

  private async settle(a: Arrival, outcome: Outcome): Promise<void> {
    a.outcome = outcome;
    if (outcome !== 'skip' && a.key !== '') {
      const key = outcome === 'take' ? a.key : a.key + discarded;
      this.attempts.delete(a.key);
      if (a.mayRepeat && !this.lanes.closed) this.options.seen.addToBatch(key);
      else await this.options.seen.add(key);
    }
    if (this.unread.get(a.key) === a) this.unread.delete(a.key);
    if (outcome === 'skip') this.skip(a);
    else if (a.notice !== undefined) this.discardAfter(a.notice, a);
    else await this.acknowledge(a, outcome === 'take' ? a.frame : unsigned(a.frame));
  }

  /**
   * Answers the relay in the background, once the notice about a discarded letter is stored. If the client stops before that,
   * the letter comes again after the next login, and gets its notice as a repeat.
   */
  private discardAfter(notice: Promise<boolean>, a: Arrival): void {
    const answered = notice.then(async (mayDelete) => {
      if (!mayDelete) return this.skip(a);
      await this.acknowledge(a, unsigned(a.frame));
      // The answer is sent at once, since the notice may make the sender send another copy with the same id.
      this.options.acks.flush();
    });
    this.track(answered).catch((err: unknown) => this.options.onError(asError(err)));
  }

  /** Makes `finish` wait for an answer to the relay. */
  track(answered: Promise<void>): Promise<void> {
    const done = answered.finally(() => this.settling.delete(done));
    this.settling.add(done);
    return done;
  }

  private skip(a: Arrival): void {
    for (; a.copies > 0; a.copies--) this.options.acks.skip(a.frame, a.session);
  }

  /** Acknowledges each copy in the window, or else the one that was skipped. */
  private async acknowledge(a: Arrival, frame: Frame): Promise<void> {
    const count = Math.max(1, a.copies);
    for (let i = 0; i < count; i++) await this.options.acks.add(frame, a.session, a.token);
  }

  /** Whether a letter is being handled, or its key has yet to be written. */
  get busy(): boolean {
    return this.waiting > 0 || this.settling.size > 0 || this.options.seen.hasUnwritten;
  }

  /** After `close`, waits up to so many ms until the letters whose listeners have returned are acknowledged. */
  async finish(patience = finishTime): Promise<void> {
    await new Promise((resolve) => setTimeout(resolve, 0)); // a listener may have returned just now
    await new Promise<void>((resolve) => {
      const timer = setTimeout(resolve, patience);
      void Promise.allSettled([this.untilSettled(), this.options.seen.flush()]).then(() => resolve(clearTimeout(timer)));
    });
  }

  private async untilSettled(): Promise<void> {
    while (this.settling.size > 0) await Promise.allSettled(this.settling); // a discarded letter goes on to wait for its notice
  }

  get isClosed(): boolean {
    return this.lanes.closed;
  }

  /** Hands nothing more over. What was not taken stays with the relay. */
  close(): void {
    this.lanes.close();
    this.ahead.close();
  }
}

/**
 * Returns what repeats of a letter have in common, or '' if nothing does. The signature
 * of ENCRYPTED_DATA does not cover the id, which may be missing too; but its ciphertext
 * has a random nonce, so that it never is the same again. Any relay can forge another unsealed
 * letter under the id of a real one, so their content counts too.
 */
async function keyOf(f: Frame): Promise<string> {
  if (f.type === Type.encryptedData) return hex(f.sender) + hex((await sha256(f.payload)).subarray(0, 16));
  if (isZero(f.id) || (f.type === Type.sealed && isMergingID(f.id))) return '';
  if (f.type === Type.sealed) return hex(f.sender) + hex(f.id);
  const digest = await sha256(concat(utf8('sotto entry id v1\0'), f.id, Uint8Array.of(f.type), f.signature, f.payload));
  return hex(f.sender) + hex(digest.subarray(0, 16));
}

/** A notice of discarding is never a duplicate, because a transfer id can be reused. Nor is a letter about links, whose repeats share an id. */
function isRepeatable({ content }: Opened): boolean {
  if (content.type === ContentType.notice) return decodeNotice(content.data).reason !== 'unreadable';
  return content.type === ContentType.link;
}

/**
 * Returns the delivery queue of a message. Queues are separate because a file offer may wait for
 * the user, and a listener for a file.
 */
function laneOf(f: Frame, { content }: Opened): string {
  if (isAboutGroup(f.id, content) || content.type === ContentType.link) return 'groups';
  switch (content.type) {
    case ContentType.filePart:
      // Nor does an offer hold up the parts of its own file, which wait only briefly for the decision.
      return hex(f.sender) + hex(content.data.subarray(0, 16)) + (isZero(content.data.subarray(16, 20)) ? hex(f.id) : '');
    case ContentType.fileControl:
      return 'files';
    case ContentType.notice:
      // Each notice has its own lane, since handling it may wait for a receipt.
      return `notice ${hex(f.sender)}${hex(f.id)}`;
  }
  return 'application';
}
