// Opens incoming messages and passes each to the part of the client that handles its content.

import { isKept } from './acks.js';
import { type Bytes, equal, fromUTF8, hex } from '../util/bytes.js';
import type { Capabilities } from '../session/capabilities.js';
import { check, withMethod } from '../util/check.js';
import { ContentType, isControl } from '../crypto/content.js';
import { decodeControl, decodePart } from '../crypto/filepart.js';
import { GroupKey } from '../crypto/group.js';
import type { Identity, Key } from '../crypto/identity.js';
import { decodeNotice } from '../crypto/notice.js';
import { deadlineError } from '../util/deadline.js';
import { asError, malformed, SottoError } from '../errors.js';
import type { FileReceiver } from '../transfer/filereceive.js';
import type { FileSender } from '../transfer/filesend.js';
import type { Groups } from '../groups/groups.js';
import { isAboutGroup, isDispensable } from '../groups/letters.js';
import { reasonOf } from '../groups/machine/errors.js';
import type { Delivery, Opening, Outcome } from './inbox.js';
import type { Keyring } from '../e2ee/keyring.js';
import { type LateReceipts, lateReceiptIn } from './latereceipts.js';
import { type Letter, letterOf, openFrame, type Opened, type Protection } from '../letter.js';
import type { Notices } from '../e2ee/notices.js';
import type { Patience } from '../util/patience.js';
import type { Session } from '../session/session.js';
import { type Frame, Type, wantsReply } from '../wire/frame.js';
import { decodeSealed } from '../wire/payload.js';
import { Burial } from '../wire/work.js';

const maxReply = 4 << 10;

const upgrade = 'upgrade this client to read it';

/** The most letters that wait for the application's work at a time. */
const maxUnfinished = 32;

/** How many attempts a listener that throws gets. The pause between attempts doubles, so they take about two minutes in all. */
const maxAttempts = 10;
const firstPause = 250;

/** How many unreadable messages are counted at most. This is more than an inbox holds by default. */
const maxUnreadable = 16_384;

/** What the listeners of a letter have asked for. */
interface Handling {
  choice: Outcome | { retryAfter: number };
  work: Promise<unknown>[];
}

/** Turns a pool's job into a dead job. */
type Bury = (reason: number) => void;

/** An authentic message that this client cannot read. */
export interface Unreadable {
  from: Key;
  /** The message id in hex. A copy that the sender seals again has the same id. */
  id: string;
  /** The reason and the remedy. */
  error: SottoError;
}

export interface ReceiverOptions {
  identity: Identity;
  keyring: Keyring;
  notices: Notices;
  filesIn: FileReceiver;
  filesOut: FileSender;
  groups: Groups;
  patience: Patience;
  lateReceipts: LateReceipts | undefined;
  relay: Capabilities;
  acceptUnsealed: boolean;
  sealedOnly: boolean;
  discardUnreadable: boolean;
  /** Whether the client is a worker of a pool. */
  pool: boolean;
  /** Reports whether the application has configured a contact's X25519 key. */
  isManualContact(key: Key): boolean;
  /** Reports whether this client has sent the message with this id. */
  hasSent(id: Bytes): boolean;
  /** Calls the listeners, unless the letter is late or the client has closed by the time that they can be called. */
  onLetter(letter: Letter): Promise<'handled' | 'late' | 'closed'>;
  /** Called before the error is passed on. */
  onListenerFailure(letter: Letter, err: SottoError): void;
  onLateReceipt(from: Key, id: string): void;
  onUnreadable(message: Unreadable): void;
  /** A message was not handed over, because it is not sealed. */
  onUnsealed(err: SottoError): void;
  onError(err: SottoError): void;
}

export class Receiver {
  /** The letters whose listeners or work are running, and what is to become of them. */
  private readonly handlings = new Map<Letter, Handling>();
  /** The letter whose work holds up the later ones, because it has taken the last place. */
  private last: { letter: Letter; proceed: Delivery['proceed'] } | undefined;
  /** The unreadable messages that this session has left at the relay, by sender and id. */
  readonly leftUnread = new Set<string>();

  constructor(private readonly options: ReceiverOptions) {}

  /** Opens a frame, and throws for an invalid one. For a job of a pool, it calls `bury` if the job is to stay at the relay. */
  async open(f: Frame, session: Session, bury?: Bury): Promise<Opening> {
    if (this.options.pool ? !isKept(f) : session.secondary) return this.openReply(f).catch(() => undefined);
    if (this.options.sealedOnly && f.type !== Type.sealed) {
      const message = `a message that claims to be from ${hex(f.sender)} was discarded, because it is not sealed`;
      throw new SottoError('denied', message, false, 'not-sealed');
    }
    let opened: Opened;
    try {
      opened = await this.decrypt(f).catch((err: unknown) => this.decryptWithFormerCard(f, session, err));
    } catch (err) {
      return this.unopened(f, session, err, bury);
    }
    // There is a legacy session only with the option allowLegacy.
    if (!session.legacy && !this.admits(f, opened.protection)) return this.leaveUnsealed(f, bury);
    if (opened.content.type > ContentType.link) {
      return this.unreadable(f, 'has an unknown content type', upgrade, bury);
    }
    // A copy that the sender has sealed again has replaced the unreadable letter.
    if (this.leftUnread.size > 0 && f.type === Type.sealed) this.leftUnread.delete(hex(f.sender) + hex(f.id));
    // Malformed content would be left at the relay if it were found only on delivery.
    validators[opened.content.type]?.(opened.content.data);
    return opened;
  }

  /** Deals with a frame that `decrypt` has failed to open, and throws the error again if the frame is invalid. */
  private unopened(f: Frame, session: Session, err: unknown, bury?: Bury): Opening {
    if (!equal(f.payload.subarray(0, 32), this.options.identity.public)) throw err;
    if (f.type === Type.encryptedData && asError(err).code === 'unopened') {
      const remedy = 'read it with the identity file that has that key';
      return this.unreadable(f, 'was encrypted to another X25519 key', remedy, bury);
    }
    if (asError(err).code !== 'unknown-key') throw err;
    // The session may have ended before the record of former cards was read. The next session gets the letter again.
    if (this.options.keyring.former !== undefined && !session.open) return undefined;
    const { suite, keyID } = decodeSealed(f.payload);
    if (suite !== 2 && suite !== 3) return this.unreadable(f, 'uses an unknown cipher suite', upgrade, bury);
    if (isDispensable(f.id)) { // the group's key is in its roster too
      this.options.notices.send(hex(f.sender), f.id, 'unreadable', wantsReply(f));
      return 'discard';
    }
    this.countUnreadable(f);
    if (isKept(f) && !this.options.pool && !this.options.discardUnreadable) this.options.keyring.former?.watch(keyID, session);
    const notice = this.lacksKey(f, bury);
    return this.options.discardUnreadable ? { notice } : undefined;
  }

  /** Opens a frame without any effect, and returns undefined unless it would be passed to the listeners. */
  async inspect(f: Frame): Promise<Opened | undefined> {
    if (this.options.sealedOnly && f.type !== Type.sealed) return undefined;
    const opened = await this.decrypt(f);
    validators[opened.content.type]?.(opened.content.data);
    return opened.content.type <= ContentType.file && this.admits(f, opened.protection) ? opened : undefined;
  }

  private admits(f: Frame, protection: Protection): boolean {
    if (protection === 'sealed' || this.options.acceptUnsealed) return true;
    return (protection === 'signed' || protection === 'encrypted') && this.options.isManualContact(hex(f.sender));
  }

  private leaveUnsealed(f: Frame, bury?: Bury): undefined {
    bury?.(Burial.notSealed);
    const fate = isKept(f) ? this.stays : 'was dropped';
    const message = `a message that claims to be from ${hex(f.sender)} ${fate}, because it is not sealed; ` +
      'set the option acceptUnsealed to receive such messages, or sealedOnly to delete them';
    this.options.onUnsealed(new SottoError('denied', message, false, 'not-sealed'));
  }

  private get stays(): string {
    return this.options.pool ? 'stays at the relay as a dead job' : 'stays at the relay';
  }

  /** Asks the sender to seal a letter again, and reports whether the notice to the sender has been queued. */
  private lacksKey(f: Frame, bury?: Bury): Promise<boolean> {
    const { notices } = this.options;
    // Bury the job before sending the notice, or the relay would take the resealed letter for a duplicate of this job.
    if (!this.options.discardUnreadable) bury?.(Burial.unreadable);
    const isQueued = notices.trySend(hex(f.sender), f.id, 'unreadable', wantsReply(f));
    const remedy = 'read it on the device that used this identity before, or wait for the sender, who is asked to send it again';
    const advice = '; if several devices use this identity, set the option sharedIdentity on each';
    this.reportUnreadable(f, 'was sealed to a key that this client does not have', remedy, advice);
    return isQueued;
  }

  /** A secondary session takes only the controls and notices about what it has sent itself. */
  private async openReply(f: Frame): Promise<Opened | undefined> {
    if (f.type !== Type.sealed || f.payload.length > maxReply) return undefined;
    const opened = await this.decrypt(f);
    const { type, data } = opened.content;
    if (!isControl(opened.content)) return undefined;
    const id = type === ContentType.notice ? decodeNotice(data).id : decodeControl(data).transfer;
    return this.options.hasSent(id) || this.options.filesOut.hasSent(hex(f.sender), id) ? opened : undefined;
  }

  decrypt(f: Frame): Promise<Opened> {
    const { identity, keyring } = this.options;
    if (f.type !== Type.sealed) return openFrame(identity, [], f);
    return keyring.openKeys(decodeSealed(f.payload).keyID, f.time).then((keys) => openFrame(identity, keys, f));
  }

  /** Tries a letter again if another device has shared its key. The session's later letters wait meanwhile. */
  private async decryptWithFormerCard(f: Frame, session: Session, failure: unknown): Promise<Opened> {
    const { former } = this.options.keyring;
    const lacksKey = f.type === Type.sealed && asError(failure).code === 'unknown-key';
    if (former === undefined || session.legacy || !lacksKey) throw failure;
    await former.fetch(session);
    if (former.secretOf(decodeSealed(f.payload).keyID) === undefined) throw failure;
    return this.decrypt(f);
  }

  /** Deals with an unreadable message for which its sender gets no notice. */
  private unreadable(f: Frame, why: string, remedy: string, bury?: Bury): 'discard' | undefined {
    if (!this.options.discardUnreadable) bury?.(Burial.unreadable);
    this.countUnreadable(f);
    this.reportUnreadable(f, why, remedy);
    return this.options.discardUnreadable ? 'discard' : undefined;
  }

  private countUnreadable(f: Frame): void {
    const stays = isKept(f) && !this.options.discardUnreadable;
    if (stays && this.leftUnread.size < maxUnreadable) this.leftUnread.add(hex(f.sender) + hex(f.id));
  }

  private reportUnreadable(f: Frame, why: string, remedy: string, advice = ''): void {
    const from = hex(f.sender);
    const fate = this.options.discardUnreadable
      ? 'is deleted because of the option discardUnreadable'
      : `${this.stays}; ${remedy}; the option discardUnreadable deletes such messages (${this.leftUnread.size} waiting)`;
    const error = new SottoError('unknown-key', `a message from ${from} ${why}, and ${fate}${advice}`);
    this.options.onUnreadable({ from, id: hex(f.id), error });
  }

  async deliver(delivery: Delivery, opened: Opened): Promise<void> {
    const { filesIn, filesOut, groups, notices, patience } = this.options;
    const { type, data } = opened.content;
    const from = hex(delivery.frame.sender);
    if (isAboutGroup(delivery.frame.id, opened.content)) {
      const receive = () => groups.receive(from, delivery.frame.id, opened.content, delivery.proceed);
      return this.deliverToGroups(delivery, patience.repeatLetter(receive));
    }
    switch (type) {
      case ContentType.filePart:
        if (this.options.pool) return filesIn.refuse(from, decodePart(data), delivery.frame);
        return filesIn.part(from, decodePart(data), delivery);
      case ContentType.fileControl: {
        const control = decodeControl(data);
        const taken = lateReceiptIn(control);
        if (taken !== undefined) return this.options.onLateReceipt(from, taken);
        filesOut.hear(from, control);
        if (control.op === 'cancel') filesIn.cancelled(from, control.transfer);
        if (control.op === 'have') filesIn.hearReason(from, control.transfer, control.have);
        return;
      }
      case ContentType.link:
        return isKept(delivery.frame) ? groups.receiveForLinks(delivery, data) : undefined;
      case ContentType.notice: {
        const notice = decodeNotice(data);
        if (notice.reason === 'discarded' && filesOut.discarded(from, notice.id)) return;
        return notices.receive(from, notice);
      }
      default:
        return this.deliverLetter(delivery, letterOf(delivery.frame, opened, delivery.attempt, delivery.stop?.signal));
    }
  }

  /** A letter is acknowledged, unless it has failed for a reason that may pass. The relay then delivers it after the next login. */
  private deliverToGroups(delivery: Delivery, work: Promise<void>): Promise<void> {
    return work.catch((err: unknown) => {
      const error = asError(err);
      if (error.code === 'closed' || error.code === 'disconnected') return delivery.settle('skip');
      if (error.code === 'not-here' || reasonOf(error) === 'unsupported') return undefined; // the next call reports that
      if (!['denied', 'malformed', 'bad-signature', 'quota', 'unknown-key', 'not-in-room'].includes(error.code)) throw err;
      return this.options.onError(error);
    });
  }

  private async deliverLetter(delivery: Delivery, letter: Letter): Promise<void> {
    const handling: Handling = { choice: 'take', work: [] };
    this.handlings.set(letter, handling);
    try {
      const result = await this.callListeners(letter, handling);
      if (result === 'late') return await this.discardLate(delivery, letter);
      if (result === 'closed') {
        // The letter is left unanswered, so that the next client gets it.
        delivery.retryAfter = 0;
        delivery.isUnhandled = true;
        return;
      }
      if (handling.work.length > 0) {
        if (this.handlings.size < maxUnfinished) delivery.proceed?.();
        else this.last = { letter, proceed: delivery.proceed };
        await Promise.all(handling.work);
      }
      const { choice } = handling;
      if (typeof choice === 'object') {
        // A timer can fire up to 1 ms early, which would cause another attempt just before the deadline.
        const untilLate = Math.max(0, Math.ceil(this.options.relay.timeUntil(letter.deadline)) + 1);
        delivery.retryAfter = Math.min(choice.retryAfter, untilLate);
        return;
      }
      if (choice === 'discard' && letter.protection === 'sealed') {
        const { id } = delivery.frame;
        delivery.notice = this.options.notices.sendBeforeAck(letter.from, id, 'discarded', wantsReply(delivery.frame));
      }
      if (choice === 'take' && letter.protection === 'sealed' && delivery.waited) this.options.lateReceipts?.send(letter.from, delivery.frame.id);
      await delivery.settle(choice);
    } catch (err) {
      if (letter.signal.aborted) {
        delivery.retryAfter = 0; // the Inbox drops it, unless the relay has delivered it again
        return;
      }
      this.options.onListenerFailure(letter, asError(err));
      throw err;
    } finally {
      this.handlings.delete(letter);
      // If this is the last letter itself, the Inbox goes on by itself, once it has noted a retry.
      if (this.last?.letter !== letter) this.last?.proceed?.();
      this.last = undefined;
    }
  }

  /** Turns the failure of a listener into a retry, while there are attempts left. In a pool, the relay retries. */
  private async callListeners(letter: Letter, handling: Handling): ReturnType<ReceiverOptions['onLetter']> {
    try {
      return await this.options.onLetter(letter);
    } catch (err) {
      if (this.options.pool || letter.signal.aborted || letter.attempt >= maxAttempts) throw err;
      this.options.onListenerFailure(letter, asError(err));
      this.options.onError(asError(err));
      handling.choice = { retryAfter: firstPause * 2 ** (letter.attempt - 1) };
      handling.work = [];
      return 'handled';
    }
  }

  /** Returns the senders whose letters are being handled, if at most one place is left for others. */
  crowding(): Set<Key> | undefined {
    if (this.handlings.size < maxUnfinished - 1) return undefined;
    return new Set(Array.from(this.handlings.keys(), (letter) => letter.from));
  }

  private discardLate(delivery: Delivery, { id, from }: Letter): Promise<void> {
    delivery.notice = this.options.notices.sendBeforeAck(from, delivery.frame.id, 'late', wantsReply(delivery.frame));
    delivery.isLate = true;
    this.options.onError(deadlineError(`the message ${id} from ${from} was discarded, because its deadline has passed`));
    return delivery.settle('discard');
  }

  /** Tells the sender of a repeat that its letter was discarded. With an idempotency key, a new call is waiting for that. */
  async discardAgain(f: Frame): Promise<Pick<Delivery, 'notice'>> {
    const opened = await this.decrypt(f).catch(() => undefined);
    if (opened === undefined || opened.content.type > ContentType.file) return {};
    const isLate = opened.deadline !== undefined && this.options.relay.timeUntil(new Date(opened.deadline)) <= 0;
    const reason = isLate ? 'late' : 'discarded';
    return { notice: this.options.notices.sendBeforeAck(hex(f.sender), f.id, reason, wantsReply(f), true) };
  }

  /** Decides what becomes of a letter when its listeners have returned. */
  choose(letter: Letter, choice: 'skip' | 'discard'): void {
    this.handlingOf(letter, choice).choice = choice;
  }

  /** Reports whether a listener has called `skip`, `discard` or `retryAfter` for a letter. */
  hasChoice(letter: Letter): boolean {
    return this.handlings.get(letter)?.choice !== 'take';
  }

  retryAfter(letter: Letter, delay: number): void {
    this.handlingOf(letter, 'retryAfter').choice = { retryAfter: delay };
  }

  acknowledgeAfter(letter: Letter, work: Promise<unknown>): void {
    check('the work', work, withMethod('catch', 'a promise'));
    this.handlingOf(letter, 'acknowledgeAfter').work.push(work);
    work.catch(() => undefined); // it is awaited only when the listeners have returned
  }

  private handlingOf(letter: Letter, method: string): Handling {
    const handling = this.handlings.get(letter);
    if (handling === undefined) throw malformed(`${method} must be called before the message listener returns`);
    return handling;
  }
}

const validators: Record<number, ((data: Bytes) => unknown) | undefined> = {
  [ContentType.json]: checkJSON,
  [ContentType.filePart]: decodePart,
  [ContentType.fileControl]: decodeControl,
  [ContentType.groupKey]: (data) => new GroupKey(data),
  [ContentType.notice]: decodeNotice,
};

/** Rejects invalid JSON, which would make every listener throw after every login. */
function checkJSON(data: Bytes): void {
  try {
    JSON.parse(fromUTF8(data) ?? '');
  } catch {
    throw malformed('invalid JSON');
  }
}
