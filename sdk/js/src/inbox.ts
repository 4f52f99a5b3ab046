// Letters that came in: each goes to the application once, and is acknowledged when
// the application has taken it (spec native.md, "Delivery").

import { type Acks, isKept } from './acks.js';
import { concat, hex, isZero, sha256, utf8 } from './bytes.js';
import { ContentType } from './crypto/content.js';
import { decodeNotice } from './crypto/notice.js';
import { asError, SottoError } from './errors.js';
import { isAboutGroup } from './groups/letters.js';
import type { Opened } from './letter.js';
import { LookAhead } from './lookahead.js';
import { pauseIfBusy } from './pause.js';
import type { Role } from './role.js';
import type { Session } from './session.js';
import type { Storage } from './storage.js';
import { Flag, type Frame, newFrame, Type } from './wire/frame.js';

/** For so many ms a client that closes waits for its storage. */
const finishTime = 1000;

/** 7 days in which a sender tries and 7 in an inbox. */
const rememberTime = 14 * 24 * 3600 * 1000;

/** How many letters are remembered, to drop repeats. */
const rememberMost = 50_000;

/** More than this waits only if a relay does not keep to its window of 256 and 8 MiB. */
const unreadMost = 512;
const unreadMostBytes = 32 << 20;

/** Marks the key of a letter that was discarded, so that a repeat gets no signature either. */
const discarded = '-discarded';

/** Acknowledge a letter as read, leave it at the relay, or delete it there unread. */
export type Outcome = 'take' | 'skip' | 'discard';

/** A letter that the relay has delivered. */
export interface Delivery {
  key: string; // what repeats have in common; '' for none
  frame: Frame; // the header only
  /** The letter has waited at the relay. */
  waited?: boolean;
  /** Answers the relay. A skipped letter may be taken or discarded later. */
  settle(outcome: Outcome): Promise<void>;
  /** Lets the next letter of its lane be handed over, while this one still waits. */
  proceed?(): void;
}

interface Arrival extends Delivery {
  session: Session; // where it came, the last time
  outcome?: Outcome;
  returned?: boolean; // the relay took it back with the primary role while it was being handled
}

/** A letter that waits in a lane. */
interface Job {
  run(): Promise<void>;
  /** Forgets the letter, if the relay keeps it. */
  drop?: (() => void) | undefined;
}

export interface InboxOptions {
  storage: Storage;
  prefix: string; // of names in the storage
  acks: Acks;
  role: Role;
  /** Reports whether a group key or a file may be behind the unread letters. */
  looksAhead(): boolean;
  /** Returns undefined for a letter that is to stay with the relay, and 'discard' for one that nobody needs. */
  open(f: Frame, secondary: boolean): Promise<Opened | 'discard' | undefined>;
  /** Hands a letter over. Unless it settles the letter, that is taken, or skipped if it throws. */
  deliver(delivery: Delivery, opened: Opened): Promise<void>;
  /** A message did not become a letter, or was left with the relay. */
  onError(err: SottoError): void;
}

export class Inbox {
  private readonly seen = new Map<string, number>(); // when it was taken, oldest first
  private readonly unread = new Map<string, Arrival>();
  private waiting = 0; // letters, with those that have no key
  private waitingBytes = 0;
  private readonly lanes = new Map<string, Job[]>();
  readonly ahead = new LookAhead<Arrival>(
    () => this.options.looksAhead(),
    (a) => this.options.acks.skip(a.frame, a.session),
    () => this.options.onError(new SottoError('overloaded', "unread messages are holding up files and group keys; consume them with a listener for 'message'")),
  );
  private readonly settling = new Set<Promise<void>>();
  private closed = false;

  constructor(private readonly options: InboxOptions) {}

  /** Reads what an earlier client has taken. */
  async load(): Promise<void> {
    const { storage, prefix } = this.options;
    const kept = (await storage.list(prefix)) as [string, number][];
    for (const [name, at] of kept.sort((a, b) => a[1] - b[1])) this.seen.set(name.slice(prefix.length), at);
    this.forget();
  }

  /** Takes a frame that carries a letter, in the order in which they came. */
  async receive(frame: Frame, session: Session): Promise<void> {
    const key = await keyOf(frame);
    const { acks } = this.options;
    const repeat = this.ackOfRepeat(key, frame);
    if (repeat !== undefined) return acks.add(repeat, session);
    const before = this.unread.get(key);
    if (before !== undefined) {
      // The relay holds it twice, and one hold is left to each.
      if (before.session === session && !before.returned) return acks.add(unsigned(frame), session);
      before.returned = false;
      before.session = session; // acknowledged there, when it is taken
      return this.ahead.again(before);
    }
    // The relay keeps it, or has no window and drops it.
    if (this.isFull) return;
    let opened: Opened | 'discard' | undefined;
    try {
      opened = await this.options.open(frame, session.secondary);
    } catch (err) {
      this.options.onError(asError(err));
      // What is no letter would come again for ever. What could not be looked at, as a
      // storage failed or a part of the program was not loaded, is left to another login.
      if (err instanceof SottoError) return acks.add(unsigned(frame), session);
    }
    if (opened === undefined) return acks.skip(frame, session);
    if (opened === 'discard') {
      await acks.add(unsigned(frame), session);
      return acks.flush(); // at once, since a copy that is sealed again has the same id
    }
    const a = this.arrival(isRepeatable(opened) ? '' : key, frame, session);
    if (a.key !== '') this.unread.set(key, a);
    const { length } = opened.content.data;
    this.waiting++;
    this.waitingBytes += length;
    const { role } = this.options;
    const lane = laneOf(frame, opened);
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
    const drop = isKept(frame) ? forget : undefined;
    const handle = async (): Promise<void> => {
      if (!contested) await this.hand(a, opened);
      else if (!(await role.alone(key, () => this.handUnlessTaken(a, opened)))) {
        // A frozen tab is in the middle of it. Later letters go ahead.
        return void role.untilFree(key).then(() => this.queue(lane, { run: untilProceeding, drop }));
      }
      release();
    };
    const untilProceeding = () => new Promise<void>((resolve) => {
      a.proceed = resolve;
      void handle().finally(resolve);
    });
    this.queue(lane, { run: untilProceeding, drop });
  }

  /** Drops the letters that have not been handed over, because the relay may now give them to another session. */
  surrender(): void {
    for (const jobs of this.lanes.values()) {
      for (const job of jobs.splice(0)) {
        if (job.drop === undefined) jobs.push(job);
        else job.drop();
      }
    }
    for (const a of this.unread.values()) a.returned = true;
  }

  private get isFull(): boolean {
    const { count, bytes } = this.ahead.skipped;
    return this.waiting - count >= unreadMost || this.waitingBytes - bytes >= unreadMostBytes;
  }

  /** Returns the frame to acknowledge if a letter has been taken or discarded before. */
  private ackOfRepeat(key: string, frame: Frame): Frame | undefined {
    if (this.seen.has(key + discarded)) return unsigned(frame);
    // ENCRYPTED_DATA comes again under any id: the signature is not to be had for another.
    if (frame.type === Type.encryptedData) return this.seen.has(key) ? unsigned(frame) : undefined;
    // Older storage has only the ids of unsealed letters.
    return this.seen.has(key) || this.seen.has(hex(frame.sender) + hex(frame.id)) ? frame : undefined;
  }

  /** Hands a letter over, unless another tab has become primary or has handled it already. */
  private async handUnlessTaken(a: Arrival, opened: Opened): Promise<void> {
    const { storage, prefix, role, acks } = this.options;
    const keys = role.hadRival ? [a.key, a.key + discarded] : [];
    const [primary] = await Promise.all([role.isStillPrimary(), ...keys.map(async (key) => {
      const at = await storage.get(prefix + key).catch(() => undefined); // a failing storage must not stop the mail
      if (typeof at === 'number') this.seen.set(key, at);
    })]);
    const repeat = this.ackOfRepeat(a.key, a.frame);
    if (repeat === undefined) return primary && !role.secondary ? this.hand(a, opened) : a.settle('skip');
    this.unread.delete(a.key);
    await acks.add(repeat, a.session);
  }

  /** Copies the header, so that a skipped letter does not keep its payload in memory. */
  private arrival(key: string, { type, flags, id, sender, time }: Frame, session: Session): Arrival {
    const frame = newFrame(type, { flags, id: id.slice(), sender: sender.slice(), time: time ?? Date.now() });
    const settle = (outcome: Outcome) => {
      const done = this.settle(a, outcome).finally(() => this.settling.delete(done));
      this.settling.add(done);
      return done;
    };
    const a: Arrival = { key, frame, session, settle, waited: time !== undefined };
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
    if (this.closed && opened.content.type === ContentType.notice) return;
    if (a.outcome === undefined) await a.settle(outcome);
  }

  private async settle(a: Arrival, outcome: Outcome): Promise<void> {
    a.outcome = outcome;
    if (outcome !== 'skip' && a.key !== '') await this.note(outcome === 'take' ? a.key : a.key + discarded);
    if (this.unread.get(a.key) === a) this.unread.delete(a.key);
    if (outcome === 'skip') this.options.acks.skip(a.frame, a.session);
    else await this.options.acks.add(outcome === 'take' ? a.frame : unsigned(a.frame), a.session);
  }

  private async note(key: string): Promise<void> {
    const now = Date.now();
    this.seen.set(key, now);
    this.forget();
    await this.options.storage.set(this.options.prefix + key, now).catch((err: unknown) => {
      this.options.onError(asError(err)); // remembered as long as we live
    });
  }

  private forget(): void {
    const oldest = Date.now() - rememberTime;
    for (const [key, at] of this.seen) {
      if (at > oldest && this.seen.size <= rememberMost) return;
      this.seen.delete(key);
      this.options.storage.delete(this.options.prefix + key).catch(() => undefined); // it is too old next time, too
    }
  }

  private queue(lane: string, job: Job): void {
    const waiting = this.lanes.get(lane);
    if (waiting !== undefined) {
      waiting.push(job);
      return;
    }
    const todo = [job];
    this.lanes.set(lane, todo);
    void (async () => {
      for (let next; !this.closed && (next = todo.shift()) !== undefined; ) {
        await next.run();
        await pauseIfBusy();
      }
      this.lanes.delete(lane);
    })();
  }

  /** Whether a letter is being handled. */
  get busy(): boolean {
    return this.waiting > 0;
  }

  /** Hands over no more letters, and waits briefly until those whose listeners have returned are acknowledged. */
  async finish(): Promise<void> {
    this.close();
    await new Promise((resolve) => setTimeout(resolve)); // a listener may have returned just now
    await new Promise<void>((resolve) => {
      const timer = setTimeout(resolve, finishTime);
      void Promise.allSettled(this.settling).then(() => resolve(clearTimeout(timer)));
    });
  }

  /** Hands nothing more over. What was not taken stays with the relay. */
  close(): void {
    this.closed = true;
    this.ahead.close();
  }
}

/** Returns the frame to acknowledge if nothing was read under its id. */
function unsigned(f: Frame): Frame {
  return { ...f, flags: f.flags & ~Flag.receipt };
}

/**
 * Returns what repeats of a letter have in common, or '' if nothing does. The signature
 * of ENCRYPTED_DATA does not cover the id, which may be missing too; but its ciphertext
 * has a random nonce, so that it never is the same again. Any relay can forge another unsealed
 * letter under the id of a real one, so their content counts too.
 */
async function keyOf(f: Frame): Promise<string> {
  if (f.type === Type.encryptedData) return hex(f.sender) + hex((await sha256(f.payload)).subarray(0, 16));
  if (isZero(f.id)) return '';
  if (f.type === Type.sealed) return hex(f.sender) + hex(f.id);
  const digest = await sha256(concat(utf8('sotto entry id v1\0'), f.id, Uint8Array.of(f.type), f.signature, f.payload));
  return hex(f.sender) + hex(digest.subarray(0, 16));
}

/** A notice of discarding is never a duplicate, because a transfer id can be reused. Nor is a letter about links, whose repeats share an id. */
function isRepeatable({ content }: Opened): boolean {
  return content.type === ContentType.link || (content.type === ContentType.notice && decodeNotice(content.data).reason === 'discarded');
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
      return `notice ${hex(f.sender)}${hex(f.id)}`; // each may wait for a receipt
  }
  return 'application';
}
