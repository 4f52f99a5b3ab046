// Seals messages, puts them into the outbox, and waits for their receipts.

import type { Admission } from './admission.js';
import { BatchOrder } from './batchorder.js';
import { markID } from '../inbound/acks.js';
import { type Bytes, concat, hex, utf8 } from '../util/bytes.js';
import type { Contacts } from '../e2ee/contacts.js';
import { type Card, sealKeyOf } from '../crypto/card.js';
import { type Content, ContentType, isControl } from '../crypto/content.js';
import { encodeDeadline } from '../crypto/deadline.js';
import { encrypt } from '../crypto/encrypted.js';
import { checkedKeyBytes, type Identity, type Key, newID } from '../crypto/identity.js';
import { LetterMAC } from '../crypto/letterid.js';
import type { LetterKeys } from '../crypto/letterkeys.js';
import { derivedSealKey, seal, type Suite } from '../crypto/seal.js';
import { signContent } from '../crypto/signed.js';
import { atDeadline, beforeDeadline, deadlineError } from '../util/deadline.js';
import { malformed, SottoError, withUnknownOutcome } from '../errors.js';
import { isDispensable } from '../groups/letters.js';
import type { Body } from '../letter.js';
import { isLasting, type Kind, type Pending, reaches, recipientOf, type Sealing, sizeOf, type Status } from './message.js';
import type { Outbox } from './outbox.js';
import { untilAborted } from '../util/abort.js';
import type { Patience } from '../util/patience.js';
import { pauseIfBusy } from '../util/pause.js';
import { SendQueues } from './sendqueues.js';
import type { Turn } from './waitbudget.js';
import { clearGroupMarker, Flag, type Frame, isLetter, markQuiet, maxPayload, newFrame, Type } from '../wire/frame.js';
import { encodePublication, frameToSign } from '../wire/payload.js';
import type { Queued, Work } from '../work.js';

/** The options of `Client.send`. */
export interface SendOptions {
  /**
   * `sealed` (the default) is end-to-end encrypted. `signed` can be read by relays. `clear` is
   * not even signed, arrives as raw bytes, and cannot carry a file.
   */
  protection?: 'sealed' | 'signed' | 'clear';
  /**
   * `send` resolves at this status or a higher one. Default: `handed`. With a legacy relay it
   * waits for `written` at most. If you ask for `stored` and the relay has no inbox for the message, `send` resolves with
   * `handed`.
   */
  until?: Status;
  /**
   * Never store the message: if the recipient is offline, the relay refuses it with `not-here`.
   * Its status does not go beyond `handed`.
   */
  ephemeral?: boolean;
  /** The message causes no push notification. The relay sees this mark. */
  quiet?: boolean;
  /**
   * From this time on, the message is not sent, and its recipient discards it. It then fails with the code `expired` and the
   * detail `deadline`. The message must be sealed.
   */
  deadline?: Date;
  /**
   * Gives all messages with this key, recipient and value of `quiet` the same id, so that the recipient handles only the
   * first, for as long as its storage remembers ids. It has 1 to 1,024 bytes, and the message must be sealed.
   */
  idempotencyKey?: string;
  /**
   * Aborting ends the wait and stops retransmission, unless another call shares the idempotency key.
   * The message may still arrive.
   */
  signal?: AbortSignal;
}

/** A message for `Client.sendBatch`. */
export interface Outgoing extends Omit<SendOptions, 'until' | 'signal'> {
  to: Key;
  body: Body;
}

/** The delivery status of an outgoing message. */
export interface Receipt {
  id: string; // hex
  to: Key;
  status: Status;
  /** The suite of a sealed message. Only 3 is post-quantum; 2 means that the relay had no card of the recipient. */
  suite?: Suite;
}

/** The options for messages that the client sends on its own behalf. */
export interface Handling {
  /** Whether the storage keeps the message while it is pending; see `Outbox.add`. Default: unless it is ephemeral. */
  keep?: boolean | 'later';
  /** It is a letter that is of no use once the client has ended, so the storage does not get it. */
  isMemoryOnly?: boolean;
  /** Sends it as a reply, to the recipient's secondary sessions. */
  reply?: boolean;
  /** Seals it to the key derived from the recipient's identity, which needs no card. */
  toIdentity?: boolean;
  /** Trusts even a relay without a disk with it. Default: only for a notice. */
  expendable?: boolean;
  /** It belongs to a call of `sendBatch`, which waits where `send` would fail. */
  isInBatch?: boolean;
  /** Default: random. */
  id?: Promise<Bytes>;
  /** Called when it is in the outbox. */
  onAdded?(p: Pending): void;
  /** Called when the status or the error changes, also after `send` has resolved. */
  watch?(p: Pick<Pending, 'status' | 'error'>): void;
}

/** A message that has not been sealed yet. */
interface Draft {
  to: Key;
  recipient: Bytes;
  content: Content;
  deadline: number | undefined;
}

export interface SenderOptions {
  identity: Identity;
  letterKeys: LetterKeys;
  contacts: Contacts;
  outbox: Outbox;
  admission: Admission;
  patience: Patience;
  work: Work;
  /** Returns the X25519 key of a contact that was given by hand, as by a user of MERK-BREP. */
  x25519(contact: Key): Bytes | undefined;
}

export class Sender {
  readonly queues: SendQueues;
  private readonly ids: LetterMAC;

  constructor(private readonly options: SenderOptions) {
    this.queues = new SendQueues(options.admission);
    options.outbox.onRestored = (p) => this.track(p, options.work.queue.add());
    options.outbox.onDeadline = (p) => this.expire(p);
    options.outbox.schedule.onHeld = (p) => this.noteHeld(p);
    this.ids = new LetterMAC(options.identity, 'sotto letter id v1\x00');
  }

  /**
   * Sends a content, and waits until it has come far enough. Those to one recipient stay
   * in order.
   */
  async send(to: Key, content: Content, o: SendOptions, how: Handling = {}): Promise<Receipt> {
    this.checkSealed(to, o);
    const p = await this.queue(to, content, o, how);
    if (p.isAnsweredHere && o.until === 'queued') return receiptOf(p); // as for any queued letter, an event has the outcome
    try {
      // If a relay hands a letter over although it was asked to store it, the relay has no inbox for the letter.
      const isHandedEnough = o.until === 'stored' && p.kind === 'letter';
      const until = isHandedEnough || (o.until === 'queued' && p.isUnsaved) ? 'handed' : o.until;
      await this.reach(p, until ?? 'handed', o.signal, o.deadline?.getTime());
    } finally {
      this.endWait(p, o);
    }
    p.isAwaited = false;
    delete p.awaitedBy;
    return receiptOf(p);
  }

  /** Queues letters, and then stores them together. One that fails does not stop the others, except as in `BatchOrder`. */
  async sendBatch(letters: { to: Key; content: Content; options: SendOptions }[], signal?: AbortSignal): Promise<Receipt[]> {
    for (const { to, options } of letters) this.checkSealed(to, options);
    const orders = new Map<Key, BatchOrder>();
    const results = await Promise.allSettled(letters.map(async ({ to, content, options }) => {
      const order = orders.get(to) ?? new BatchOrder(signal);
      orders.set(to, order);
      const keep = options.ephemeral ? false : 'later';
      const how = { keep, isInBatch: true } as const;
      try {
        const p = await this.queue(to, content, { ...options, until: 'queued', signal: order.signal }, how);
        order.watch(p);
        return p;
      } catch (err) {
        order.fail(err);
        throw err;
      }
    }));
    const queued = results.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []));
    try {
      await this.options.outbox.save(queued);
      for (const result of results) {
        if (result.status === 'rejected') throw result.reason;
        if (result.value.isUnsaved) await this.reach(result.value, 'handed', signal);
        if (result.value.error !== undefined && !result.value.isAnsweredHere) throw result.value.error;
      }
    } catch (err) {
      const isPartial = !signal?.aborted && queued.some((p) => p.error === undefined || p.error.outcome !== undefined);
      throw isPartial ? withUnknownOutcome(err, 'other messages of the batch are sent') : err;
    }
    return queued.map(receiptOf);
  }

  /** Throws if a message will not be sealed, although its options need that. */
  private checkSealed(to: Key, o: SendOptions): void {
    if (!o.deadline && !o.idempotencyKey) return;
    const rule = `a message with the option ${o.deadline ? 'deadline' : 'idempotencyKey'} must be sealed`;
    if (o.protection === 'signed' || o.protection === 'clear') throw malformed(`${rule}; leave out the option protection`);
    if (this.options.x25519(to) !== undefined) throw malformed(`${rule}, so it cannot go to a contact in the option x25519`);
  }

  /** Puts a message into the outbox, in its turn. */
  queue(to: Key, content: Content, o: SendOptions, how: Handling): Promise<Pending> {
    const deadline = o.deadline?.getTime();
    return beforeDeadline(deadline, o.signal, (signal) => {
      const draft = { to, recipient: checkedKeyBytes(to), content, deadline };
      const options = { ...o, signal };
      // Controls must not wait behind the letters that they may unblock.
      const queued = this.enqueue(isControl(content) ? `controls ${to}` : to, (turn) => this.add(draft, options, how, turn), how);
      return untilAborted(queued, signal).catch((err: unknown) => {
        // It may have just been queued.
        queued.then((added) => {
          this.giveUp(added);
          this.endWait(added, o);
        }, () => undefined);
        throw err;
      });
    });
  }

  private async add({ to, recipient, content, deadline }: Draft, o: SendOptions, how: Handling, turn: Turn): Promise<Pending> {
    const { outbox, admission } = this.options;
    await pauseIfBusy();
    o.signal?.throwIfAborted();
    const derived = o.idempotencyKey ? this.ids.derive(recipient, utf8(o.idempotencyKey)).then(clearGroupMarker) : undefined;
    const chosen = await (derived ?? how.id);
    const id = markID(markQuiet(chosen ?? clearGroupMarker(newID()), o.quiet ?? isControl(content)), true);
    const wrapped = deadline === undefined ? content : encodeDeadline(deadline, content);
    const { frame, sealing } = await this.prepare(to, recipient, wrapped, id, o, how);
    const reported = content.type <= ContentType.file;
    const isAwaited = reported && o.until !== 'queued';
    const keep = how.keep ?? isLasting(frame);
    const kind = kindOf(frame, content, keep !== false);
    const known = outbox.find(hex(id));
    const isRepeat = (known !== undefined && outbox.has(known)) || outbox.outcomes.find(to, id) !== undefined;
    if (kind === 'letter' && !reported) admission.admitAboutGroup(to);
    if (kind === 'letter' && reported && !isRepeat) await admission.admit(to, sizeOf(frame), turn, o.signal);
    const added = await outbox.add(frame, !how.isMemoryOnly && keep, o.signal, {
      kind, sealing, reported, deadline, expendable: how.expendable ?? content.type === ContentType.notice,
      isAwaited, awaitedBy: isAwaited ? turn.caller : undefined,
      isKeyed: Boolean(o.idempotencyKey), awaitsRead: o.until === 'read', awaitsStored: isAwaited && o.until !== 'read',
    }, (room) => admission.waitForRoom(room, turn, o.signal));
    how.onAdded?.(added);
    if (how.watch !== undefined) added.watchers.add(how.watch.bind(undefined, added));
    if (o.until === 'queued' && added.isOnTrial) await this.awaitTrial(added, turn, o.signal);
    if (o.signal?.aborted) this.giveUp(added);
    return added;
  }

  /** When the lanes can hold no more, a message counts as queued only once the relay has accepted it. */
  private async awaitTrial(p: Pending, turn: Turn, signal?: AbortSignal): Promise<void> {
    p.awaitedBy = turn.holdsUp();
    await this.reach(p, 'handed', signal);
    delete p.awaitedBy;
  }

  private endWait(p: Pending, o: SendOptions): void {
    if (o.until === 'read') this.options.outbox.endReadWait(p);
  }

  /** Stops sending a message, unless another call shares it. */
  giveUp(p: Pending): void {
    if (!p.isShared) this.options.outbox.fail(p, new SottoError('aborted', 'sending was aborted'));
  }

  /** Stops sending a letter at its deadline. It does not fail if it has succeeded, and only lacks a better receipt. */
  private expire(p: Pending): void {
    const { outbox } = this.options;
    const isUndelivered = p.status === 'queued' || p.requeued || p.awaitingReceipt || p.stage === 'held';
    const hasFailed = !p.isParked && (isUndelivered || p.isAwaited);
    if (hasFailed) outbox.fail(p, unconfirmed());
    else outbox.settle(p);
  }

  /**
   * Calls add in this message's turn. It waits for the storage only after the turn, so that the next sends can share the write.
   * The message counts as queued from the start of this call.
   */
  private async enqueue(queue: string, add: (turn: Turn) => Promise<Pending>, how: Handling = {}): Promise<Pending> {
    const item = this.options.work.queue.add();
    try {
      const p = await this.queues.run(queue, add, how.isInBatch);
      await p.saved;
      this.track(p, item);
      return p;
    } catch (err) {
      this.options.work.queue.end(item);
      throw err;
    }
  }

  /** Ends an item of the work's queue when its message has got beyond a status, or has failed. */
  private track(p: Pending, item: Queued, status: Status = 'queued'): void {
    item.isStored = () => this.options.outbox.outlasts(p);
    item.unattended = Boolean(p.reported) && !p.isAwaited;
    item.isOwn = !p.reported && isLetter(p.frame.type);
    item.isFleeting = p.kind !== 'letter' || (item.isOwn && isDispensable(p.frame.id));
    item.lane = p.lane;
    const watch = () => {
      if (p.error === undefined && p.status === status) return;
      p.watchers.delete(watch);
      this.options.work.queue.end(item, p.error);
    };
    p.watchers.add(watch);
    watch();
  }

  /**
   * Notes that a message is held. If the relay had accepted a letter and now refuses its repeat, the letter counts as queued
   * again.
   */
  private noteHeld(p: Pending): void {
    if (p.wasRefused || p.awaitedBy !== undefined) void this.options.admission.limitHeld(p.lane!);
    if (!p.wasRefused || p.status === 'queued' || p.requeued !== undefined || p.isParked) return;
    p.requeued = this.options.work.queue.add();
    this.track(p, p.requeued, p.status);
  }

  /** Sends the publication that prepare returns, in the order of the calls, and waits for the relay's receipt. */
  async publish(type: number, flags: number, prepare: () => Promise<[name: string, content: Bytes]>): Promise<void> {
    this.options.work.sends.closed.throwIfAborted();
    const p = await this.enqueue('publications', async (turn) => {
      await pauseIfBusy();
      const id = newID();
      const payload = encodePublication(...(await prepare()));
      const signature = await this.options.identity.sign(frameToSign(type, id, payload));
      const frame = newFrame(type, { flags: flags | Flag.receipt, id, payload, signature });
      const { outbox, admission } = this.options;
      return outbox.add(checkSize(frame), false, undefined, { kind: 'transient' }, (room) => admission.waitForRoom(room, turn));
    });
    await this.reach(p, 'handed');
  }

  /** Returns a content as a frame with a given id, without sending it. */
  async sealed(to: Key, content: Content, id: Bytes): Promise<Frame> {
    const { frame } = await this.prepare(to, checkedKeyBytes(to), content, markID(id, true), {}, {});
    return { ...frame, flags: 0, sender: this.options.identity.public };
  }

  /** Makes the frame, once for all times that it is sent. */
  private async prepare(
    to: Key, recipient: Bytes, content: Content, id: Bytes, o: SendOptions, how: Handling,
  ): Promise<{ frame: Frame; sealing?: Sealing }> {
    const frame = (type: number, fields: Partial<Frame>) => ({
      frame: checkSize(newFrame(type, { flags: flagsOf(o, how), id: markID(id, type === Type.sealed), ...fields })),
    });
    const { identity, contacts, letterKeys } = this.options;
    if (content.data.length > maxPayload) throw new SottoError('too-large', 'the message exceeds 4 MiB; use sendFile');
    if (isControl(content) || how.toIdentity) return frame(Type.sealed, await seal(identity, derivedSealKey(recipient), id, content));
    switch (o.protection) {
      case 'clear':
        if (content.type > ContentType.json) throw malformed('a file cannot be sent in the clear; send it signed or sealed');
        return frame(Type.data, { payload: concat(recipient, content.data) });
      case 'signed':
        return frame(Type.signedData, await signContent(identity, recipient, content));
    }
    const x25519 = this.options.x25519(to);
    if (x25519 !== undefined) {
      if (await contacts.hasCard(to)) throw new SottoError('card', `${to} has a card and can receive sealed messages; remove it from the option x25519`);
      return frame(Type.encryptedData, await encrypt(identity, recipient, x25519, content));
    }
    const lookUp = () => contacts.cardOf(to, o.signal, isDispensable(id));
    const card = await (how.isInBatch ? this.options.patience.repeatQueued(lookUp, o.signal) : lookUp());
    const hasLetterKey = card !== undefined && content.type <= ContentType.filePart;
    const sealed = hasLetterKey
      ? await letterKeys.seal(card, id, content)
      : await seal(identity, card === undefined ? derivedSealKey(recipient) : sealKeyOf(card, 3), id, content);
    const sealing = o.ephemeral ? undefined : { content, serial: card?.serial ?? 0n, resealed: false };
    return { ...frame(Type.sealed, sealed), sealing };
  }

  /**
   * Seals a message again under the same id, and returns whether it did. The message's content must still be in memory,
   * and the card must be newer than the one to which it is sealed.
   */
  async reseal(p: Pending, card: Card): Promise<boolean> {
    if (p.sealing?.content === undefined) return false;
    const { content, serial } = p.sealing;
    if (card.serial <= serial) return false;
    const sealed = await seal(this.options.identity, sealKeyOf(card, 3), p.frame.id, content);
    const frame = checkSize({ ...p.frame, ...sealed, flags: p.frame.flags | Flag.storeFirst });
    await this.options.outbox.replace(p, frame, { content, serial: card.serial, resealed: true });
    return true;
  }

  private async reach(p: Pending, until: Status, signal?: AbortSignal, deadline?: number): Promise<void> {
    let cancelDeadline: (() => void) | undefined;
    let watch!: () => void;
    const reached = new Promise<void>((resolve, reject) => {
      watch = () => {
        if (p.error !== undefined) reject(p.error);
        else if (reaches(p.status, until)) resolve();
      };
      p.watchers.add(watch);
      watch(); // it may have happened already
      // A letter that the relay has stored does not fail at its deadline, so the outbox would not end the wait.
      if (deadline !== undefined) cancelDeadline = atDeadline(deadline, () => reject(unconfirmed()));
    });
    try {
      await untilAborted(this.afterWrite(p, reached), signal);
    } catch (err) {
      if (signal?.aborted) this.giveUp(p);
      throw err;
    } finally {
      cancelDeadline?.();
      p.watchers.delete(watch);
    }
  }

  /**
   * Waits for `reached`. A success, or the error of a closed client, is reported only once a crash can no longer lose the
   * message.
   */
  private async afterWrite(p: Pending, reached: Promise<void>): Promise<void> {
    const { outbox } = this.options;
    try {
      await reached;
    } catch (err) {
      if (outbox.isLeftBehind(p)) await outbox.awaitWrite(p);
      throw err;
    }
    await outbox.awaitWrite(p);
  }
}

/**
 * Notices count as transient even if the storage keeps them. Otherwise strangers with full inboxes could fill the outbox for
 * days.
 */
function kindOf(frame: Frame, content: Content, isKept: boolean): Kind {
  if (!isLasting(frame)) return 'ephemeral';
  return isKept && !isControl(content) ? 'letter' : 'transient';
}

function flagsOf(o: SendOptions, how: Handling): number {
  if (how.reply) return Flag.ephemeral | Flag.secondary;
  if (o.ephemeral) return Flag.receipt | Flag.ephemeral;
  return Flag.receipt | (o.until === 'stored' ? Flag.storeFirst : 0);
}

function unconfirmed(): SottoError {
  const err = deadlineError('the message was not confirmed before its deadline');
  return withUnknownOutcome(err, 'it may have been handled in time');
}

export function receiptOf(p: Pending): Receipt {
  const { type, payload } = p.frame;
  return { id: p.id, to: recipientOf(p.frame), status: p.status, ...(type === Type.sealed && { suite: payload[32] as Suite }) };
}

function checkSize(f: Frame): Frame {
  if (f.payload.length > maxPayload) throw new SottoError('too-large', 'the message exceeds 4 MiB once encoded; use sendFile');
  return f;
}
