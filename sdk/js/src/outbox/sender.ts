// What we send, from content to receipt.

import { BatchOrder } from './batchorder.js';
import { markID } from '../inbound/acks.js';
import { type Bytes, concat, equal, hex, utf8 } from '../util/bytes.js';
import type { ChannelPort } from '../channelport.js';
import type { Contacts } from '../e2ee/contacts.js';
import { type Card, sealKeyOf } from '../crypto/card.js';
import { type Content, ContentType, isControl } from '../crypto/content.js';
import { encodeDeadline } from '../crypto/deadline.js';
import { Encapsulations } from '../crypto/encapsulations.js';
import { encrypt } from '../crypto/encrypted.js';
import { checkedKeyBytes, type Identity, type Key, newID } from '../crypto/identity.js';
import { LetterIDs } from '../crypto/letterid.js';
import { derivedSealKey, seal, type Suite } from '../crypto/seal.js';
import { signContent } from '../crypto/signed.js';
import { isSigned } from '../crypto/verify.js';
import { atDeadline, beforeDeadline, deadlineError } from '../util/deadline.js';
import { malformed, SottoError } from '../errors.js';
import { isDispensable } from '../groups/letters.js';
import { Lanes } from './lanes.js';
import type { Body } from '../letter.js';
import { Outbox, type Pending, reaches, type Sealing, type Status } from './outbox.js';
import { untilAborted } from '../util/abort.js';
import { type Pacer, sleep } from '../session/pacer.js';
import type { Patience } from '../util/patience.js';
import { pauseIfBusy } from '../util/pause.js';
import { refusal } from '../session/refusal.js';
import type { Requests } from '../session/requests.js';
import { Resender } from './resender.js';
import { SendQueues } from './sendqueues.js';
import type { Session } from '../session/session.js';
import { isRunning, type Turn } from './waitbudget.js';
import { Flag, type Frame, isLetter, markQuiet, maxPayload, newFrame, Type } from '../wire/frame.js';
import {
  ackToSign, decodeError, decodeReceipt, encodePublication, frameToSign, ReceiptStatus,
} from '../wire/payload.js';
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
   * waits for `written` at most. With `stored`, the relay stores the message at once, even if the
   * recipient is online.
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
  /** Sends it as a reply, to the recipient's secondary sessions. */
  reply?: boolean;
  /** Seals it to the key derived from the recipient's identity, which needs no card. */
  toIdentity?: boolean;
  /** Trusts even a relay without a disk with it. Default: only for a notice. */
  expendable?: boolean;
  /** Lets it share an encapsulation with other letters, if its id is random. */
  shares?: boolean;
  /** The encapsulations that it may share although it has an idempotency key. See `sendBatch`. */
  keyed?: Encapsulations;
  /** Default: random. */
  id?: Promise<Bytes>;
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
  contacts: Contacts;
  outbox: Outbox;
  requests: Requests;
  pacer: Pacer;
  patience: Patience;
  work: Work;
  /** The option `durable`. `onWaiting` is called when the letters to a recipient begin to wait because of a refusal. */
  durable?: boolean;
  onWaiting?(to: Key, refusal: SottoError): void;
  /** Reports whether a room has yet to be joined again after a login. */
  isRestoring(room: string): boolean;
  channels: Pick<ChannelPort, 'user' | 'letters'>;
  /** Returns the X25519 key of a contact that was given by hand, as by a user of MERK-BREP. */
  x25519(contact: Key): Bytes | undefined;
}

export const maxBuffered = 1 << 20; // in the socket

export class Sender {
  readonly lanes: Lanes;
  readonly queues: SendQueues;
  /** For the application's letters with random ids. */
  readonly encapsulations = new Encapsulations();
  private readonly resender: Resender;
  private readonly ids: LetterIDs;
  private askLimit = false; // a relay has closed a connection with too-large

  constructor(private readonly options: SenderOptions) {
    this.lanes = new Lanes(options.outbox, options.durable, options.onWaiting);
    this.queues = new SendQueues(this.lanes);
    this.resender = new Resender(options.outbox, options.patience, options.isRestoring);
    options.outbox.onRestored = (p) => this.restore(p);
    options.outbox.onDeadline = (p) => this.expire(p);
    this.ids = new LetterIDs(options.identity);
  }

  private restore(p: Pending): void {
    if (this.options.durable) {
      p.durable = true;
      p.transmissions = 1;
      this.lanes.restored(p);
    }
    this.track(p, this.options.work.queue.add());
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
      const until = o.until ?? 'handed';
      await this.reach(p, p.durable && until !== 'queued' && until !== 'read' ? 'stored' : until, o.signal, o.deadline?.getTime());
    } finally {
      this.endWait(p, o);
    }
    p.isAwaited = false;
    return receiptOf(p);
  }

  /** Queues letters, and then stores them together. One that fails does not stop the others, except as in `BatchOrder`. */
  async sendBatch(letters: { to: Key; content: Content; options: SendOptions }[], signal?: AbortSignal): Promise<Receipt[]> {
    for (const { to, options } of letters) this.checkSealed(to, options);
    const orders = new Map<Key, BatchOrder>();
    // A letter with a key shares only within its batch, and only if no other has that key. Every copy of this process then seals
    // the same content under its id.
    const keyed = new Encapsulations();
    const nameOf = (to: Key, key = ''): string => to + hex(utf8(key));
    const uses = new Map<string, number>();
    for (const { to, options } of letters) {
      const name = nameOf(to, options.idempotencyKey);
      uses.set(name, (uses.get(name) ?? 0) + 1);
    }
    const results = await Promise.allSettled(letters.map(async ({ to, content, options }) => {
      const order = orders.get(to) ?? new BatchOrder(this.options.outbox, signal);
      orders.set(to, order);
      const keep = options.ephemeral ? false : 'later';
      const how = { keep, shares: true, keyed: uses.get(nameOf(to, options.idempotencyKey)) === 1 ? keyed : undefined } as const;
      const p = await this.queue(to, content, { ...options, until: 'queued', signal: order.signal }, how);
      if (!p.durable) order.add(p);
      return p;
    }));
    keyed.close();
    const queued = results.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []));
    await this.options.outbox.save(queued);
    for (const result of results) {
      if (result.status === 'rejected') throw result.reason;
      if (result.value.error !== undefined && !result.value.isAnsweredHere) throw result.value.error;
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
      const queued = this.enqueue(isControl(content) ? `controls ${to}` : to, (turn) => this.add(draft, options, how, turn));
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
    const { outbox } = this.options;
    await pauseIfBusy();
    o.signal?.throwIfAborted();
    const chosen = await (o.idempotencyKey ? this.ids.derive(recipient, o.idempotencyKey) : how.id);
    const id = markID(markQuiet(chosen ?? newID(), o.quiet ?? isControl(content)), true);
    const wrapped = deadline === undefined ? content : encodeDeadline(deadline, content);
    const { frame, sealing } = await this.prepare(to, recipient, wrapped, id, o, how);
    const reported = content.type <= ContentType.file;
    const isAwaited = reported && o.until !== 'queued';
    const isRepeat = outbox.isPending(id) || outbox.outcomes.find(to, id) !== undefined;
    if (reported && isLasting(frame) && !isRepeat) {
      const tooSlow = await this.lanes.admit(to, frame.payload.length, turn, o.signal);
      if (tooSlow !== undefined && isRunning(turn.caller)) throw tooSlow;
    }
    const keep = how.keep ?? isLasting(frame);
    // Notices are left out, or strangers with full inboxes could fill the outbox for days.
    const durable = this.options.durable && keep !== false && !isControl(content);
    const noRoom = durable && !reported ? this.lanes.refusalOfOwn(to) : undefined;
    if (noRoom !== undefined) throw noRoom;
    const added = await outbox.add(frame, keep, o.signal, {
      durable, sealing, reported, deadline, expendable: how.expendable ?? content.type === ContentType.notice,
      isAwaited, awaitedBy: isAwaited ? turn.caller : undefined,
      isKeyed: Boolean(o.idempotencyKey), awaitsRead: o.until === 'read',
    }, () => this.lanes.waitForRoom(turn, o.signal));
    this.lanes.track(added);
    if (how.watch !== undefined) added.watchers.add(how.watch.bind(undefined, added));
    if (o.signal?.aborted) this.giveUp(added);
    return added;
  }

  private endWait(p: Pending, o: SendOptions): void {
    if (o.until !== 'read') return;
    this.options.outbox.endReadWait(p);
    if (!this.options.outbox.has(p)) this.lanes.abandoned(p);
  }

  private giveUp(p: Pending): void {
    if (!p.isShared) this.options.outbox.fail(p, new SottoError('aborted', 'sending was aborted'));
  }

  /** Stops sending a letter at its deadline. It does not fail if it has succeeded, and only lacks a better receipt. */
  private expire(p: Pending): void {
    const { outbox } = this.options;
    const isUndelivered = p.status === 'queued' || p.requeued || p.awaitingReceipt || this.lanes.isHeld(p);
    const hasFailed = !outbox.isParked(p) && (isUndelivered || p.isAwaited);
    if (hasFailed) return outbox.fail(p, unconfirmed());
    outbox.settle(p);
    this.resender.abandoned(p);
    this.lanes.abandoned(p);
  }

  /** Calls add in its turn. The message that it puts into the outbox counts as queued from now on. */
  private async enqueue(queue: string, add: (turn: Turn) => Promise<Pending>): Promise<Pending> {
    const item = this.options.work.queue.add();
    try {
      const p = await this.queues.run(queue, add);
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
    item.unattended = p.reported && !p.isAwaited;
    item.isOwn = !p.reported && isLetter(p.frame.type);
    const watch = () => {
      if (p.error === undefined && (p.status === status || (p.durable && p.status === 'handed'))) return;
      p.watchers.delete(watch);
      this.options.work.queue.end(item, p.error);
    };
    p.watchers.add(watch);
    watch();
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
      return this.options.outbox.add(checkSize(frame), false, undefined, {}, () => this.lanes.waitForRoom(turn));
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
    const { identity, contacts } = this.options;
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
    const card = await contacts.cardOf(to, o.signal, isDispensable(id));
    const key = card === undefined ? derivedSealKey(recipient) : sealKeyOf(card, 3);
    const sealing = o.ephemeral ? undefined : { content, serial: card?.serial ?? 0n, resealed: false };
    // A copy of this process could send another content with the same idempotency key.
    const own = how.shares ? this.encapsulations : undefined;
    return { ...frame(Type.sealed, await seal(identity, key, id, content, o.idempotencyKey ? how.keyed : own)), sealing };
  }

  /** Seals a message again under the same id, if its content is still here and the card is newer. Returns whether it did. */
  async reseal(p: Pending, card: Card): Promise<boolean> {
    const content = p.sealing?.content;
    if (content === undefined || card.serial <= p.sealing!.serial) return false;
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
      await untilAborted(reached, signal);
    } catch (err) {
      if (signal?.aborted) this.giveUp(p);
      throw err;
    } finally {
      cancelDeadline?.();
      p.watchers.delete(watch);
    }
  }

  /** Sends what is pending, at the pace that relays allow, until the signal is aborted. */
  async write(session: Session, signal: AbortSignal): Promise<void> {
    const { outbox, channels } = this.options;
    channels.letters.reset();
    this.lanes.reconnected(signal);
    this.resender.reconnected();
    void session.ended.then(({ reason }) => (this.askLimit ||= reason.code === 'too-large'));
    const limit = await this.payloadLimit(signal);
    for (;;) {
      await pauseIfBusy();
      const p = await outbox.take(signal);
      if (p.frame.payload.length > limit) {
        outbox.fail(p, new SottoError('too-large', `the relay accepts payloads of up to ${limit} bytes; send a smaller message`, true));
        continue;
      }
      if (session.legacy && (p.frame.type > Type.encryptedData || p.frame.flags & Flag.ephemeral)) {
        outbox.fail(p, new SottoError('legacy-session', 'a relay with handshake v1 carries only signed, clear or x25519 direct messages, none ephemeral; use a sotto relay'));
        continue;
      }
      await this.options.pacer.wait(p.frame.payload.length, signal, !isLetter(p.frame.type));
      while (session.buffered > maxBuffered) await sleep(20, signal);
      if (channels.user !== undefined) await channels.letters.room(p.frame.payload.length, signal);
      signal.throwIfAborted();
      if (outbox.isPreceded(p)) {
        outbox.resend(p);
        continue;
      }
      if (p.deadline !== undefined) outbox.expireIfLate(p.frame.id);
      if (!outbox.has(p) || !this.lanes.maySend(p) || (!p.durable && !this.resender.maySend(p))) continue;
      const marked = session.confirmedSecondary && isLasting(p.frame);
      const flags = p.frame.flags | (marked ? Flag.secondary : 0) | (p.durable && !session.legacy ? Flag.storeFirst : 0);
      session.send(flags === p.frame.flags ? p.frame : { ...p.frame, flags });
      if (session.legacy || (p.frame.flags & Flag.receipt) === 0) {
        outbox.advance(p, 'written');
        outbox.settle(p);
      } else {
        if (!p.durable) this.resender.sent(p);
        if (channels.user !== undefined) channels.letters.sent(p, performance.now());
      }
    }
  }

  /**
   * Returns the size of the largest payload that may be sent. A relay answers a larger one by
   * closing the connection, so resending it would block all later messages. Few relays lower the
   * limit, so they are asked only after that has happened.
   */
  private async payloadLimit(signal: AbortSignal): Promise<number> {
    if (!this.askLimit) return maxPayload;
    const said = await this.options.requests.ask('capabilities', {}, signal).catch(() => undefined);
    const limit = (said?.limits as { message_bytes?: unknown } | undefined)?.message_bytes;
    return typeof limit === 'number' && limit > 0 ? limit : maxPayload;
  }

  /** Takes a RECEIPT. */
  async receipt(f: Frame, session: Session): Promise<void> {
    const { outbox } = this.options;
    const r = decodeReceipt(f.payload);
    if (f.flags & Flag.uncharged) this.options.pacer.refund();
    if (r.status === ReceiptStatus.acknowledged) { // unverified, since it only sets the pace and may cause a lookup
      const recipient = hex(r.recipient!);
      this.lanes.consumed(recipient, r.id);
      this.options.contacts.heardFrom(recipient);
    }
    const p = outbox.find(r.id);
    if (p === undefined) return;
    this.options.channels.letters.confirmed(p, performance.now());
    const error = r.code && refusal(r.code, r.reason ?? '');
    if (p.durable && outbox.has(p)) {
      this.lanes.durableReceipt(p, f.flags, error);
      if (error !== undefined) return;
    } else if (this.isSentAgain(p, f.flags, r.status, error)) {
      return;
    }
    const once = !isLasting(p.frame); // such a message is handed over or not at all
    switch (r.status) {
      case ReceiptStatus.handed:
        outbox.advance(p, 'handed');
        if (once) outbox.settle(p);
        return;
      case ReceiptStatus.stored:
        outbox.advance(p, 'stored');
        // Without a durable inbox it is kept until it was read: the relay may lose it.
        if (once || p.expendable) outbox.settle(p);
        else if (session.relay.durable) outbox.park(p);
        return;
      case ReceiptStatus.acknowledged: {
        const signed = ackToSign(this.options.identity.public, r.id);
        if (!equal(p.frame.payload.subarray(0, 32), r.recipient!) || !(await isSigned(r.recipient!, signed, r.signature!))) {
          throw new SottoError('bad-signature', 'the acknowledgement is not signed by the recipient');
        }
        outbox.advance(p, 'read');
        return outbox.settle(p);
      }
    }
    outbox.fail(p, error!);
  }

  /** Takes a receipt for a message that is not durable, and reports whether it is a refusal after which that is sent again. */
  private isSentAgain(p: Pending, flags: number, status: number, error: SottoError | undefined): boolean {
    const full = error?.code === 'quota' || error?.code === 'inbox-full' ? error : undefined;
    const isDeferred = error !== undefined && (flags & Flag.outOfTurn) !== 0 && this.resender.defer(p, error);
    if (isDeferred || this.resender.receipt(p, error)) {
      this.requeue(p);
      return true;
    }
    this.options.work.queue.end(p.requeued, error);
    delete p.requeued;
    return this.lanes.receipt(p, flags, status, full);
  }

  /** A letter that was handed over counts as queued again if the relay has then failed to store it. */
  private requeue(p: Pending): void {
    if (p.status === 'queued' || p.requeued !== undefined || this.options.outbox.isParked(p)) return;
    p.requeued = this.options.work.queue.add();
    this.track(p, p.requeued, p.status);
  }

  /** Takes an ERROR. */
  refusal(f: Frame): void {
    const e = decodeError(f.flags, f.payload);
    const p = e.id && this.options.outbox.find(e.id);
    if (p !== undefined) this.options.outbox.fail(p, refusal(e.code, e.reason));
  }
}

function flagsOf(o: SendOptions, how: Handling): number {
  if (how.reply) return Flag.ephemeral | Flag.secondary;
  if (o.ephemeral) return Flag.receipt | Flag.ephemeral;
  return Flag.receipt | (o.until === 'stored' ? Flag.storeFirst : 0);
}

const unconfirmed = () => deadlineError('the message was not confirmed before its deadline; it may have been handled in time');

export function receiptOf(p: Pending): Receipt {
  const { type, id, payload } = p.frame;
  return { id: hex(id), to: hex(payload.subarray(0, 32)), status: p.status, ...(type === Type.sealed && { suite: payload[32] as Suite }) };
}

/** Says whether a relay keeps such a message until somebody has acknowledged it. */
function isLasting(f: Frame): boolean {
  return f.type !== Type.publish && f.type !== Type.roomSend && (f.flags & Flag.ephemeral) === 0;
}

function checkSize(f: Frame): Frame {
  if (f.payload.length > maxPayload) throw new SottoError('too-large', 'the message exceeds 4 MiB once encoded; use sendFile');
  return f;
}
