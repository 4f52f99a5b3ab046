// Writes the messages of the outbox to the connection, and takes the relay's receipts for them.

import { Abandoned } from './abandoned.js';
import type { Admission } from './admission.js';
import { type Bytes, equal, hex, isZero } from '../util/bytes.js';
import { limitOf } from '../session/capabilities.js';
import type { ChannelPort } from '../channelport.js';
import type { Contacts } from '../e2ee/contacts.js';
import type { Identity } from '../crypto/identity.js';
import type { LetterKeys } from '../crypto/letterkeys.js';
import { isSigned } from '../crypto/verify.js';
import { deadlineError } from '../util/deadline.js';
import { SottoError } from '../errors.js';
import { Flag, type Frame, isLetter, maxPayload, newFrame, Type } from '../wire/frame.js';
import { isLasting, type Pending, recipientOf, sizeOf } from './message.js';
import type { Outbox } from './outbox.js';
import type { Pacer } from '../session/pacer.js';
import { sleep } from '../util/timers.js';
import { pauseIfBusy } from '../util/pause.js';
import { ackToSign, decodeError, decodeReceipt, ReceiptStatus } from '../wire/payload.js';
import { noteProgress, type Refusals } from './refusal.js';
import { refusal } from '../session/refusal.js';
import type { Answer, Requests } from '../session/requests.js';
import type { Session } from '../session/session.js';

/** Sending pauses while the socket's buffer holds more bytes than this. */
export const maxBuffered = 1 << 20;

/**
 * A relay stores a message that is unacknowledged for 10 s. So if a message has only the receipt `handed` after this many ms, its
 * recipient is a legacy client.
 */
const quietTime = 15_000;

export interface TransmitterOptions {
  identity: Identity;
  letterKeys: LetterKeys;
  contacts: Contacts;
  outbox: Outbox;
  admission: Admission;
  refusals: Refusals;
  requests: Requests;
  pacer: Pacer;
  channels: Pick<ChannelPort, 'user' | 'letters'>;
}

export class Transmitter {
  /** Once a relay has closed a connection with `too-large`, the client asks for the limit before it sends. */
  private askLimit = false;
  /** The unsealed letters whose only receipt is `handed`, with the time of that receipt; oldest first. */
  private readonly handed = new Map<Pending, number>();
  private quietTimer: ReturnType<typeof setTimeout> | undefined;
  private readonly abandoned: Abandoned;

  constructor(private readonly options: TransmitterOptions) {
    this.abandoned = new Abandoned(options.outbox.schedule, options.channels.letters);
    options.outbox.onAbandoned = (p) => this.abandoned.add(p);
  }

  /** Takes the session's answer to `capabilities`. */
  adopt(answer: Answer): void {
    const limit = (name: string, otherwise: number): number =>
      Number.isFinite(limitOf(answer, name)) ? limitOf(answer, name) : otherwise;
    this.options.admission.quota = {
      messages: limit('inbox_sender_messages', 1000),
      bytes: limit('inbox_sender_bytes', 32 << 20),
    };
  }

  /** Sends all that is pending, at the pace that relays allow, until the signal is aborted. */
  async write(session: Session, signal: AbortSignal): Promise<void> {
    const { outbox, channels, pacer } = this.options;
    channels.letters.reset();
    this.options.admission.reconnected(signal);
    outbox.rewind(session.relay.durable);
    signal.addEventListener('abort', () => {
      outbox.disconnect();
      this.stopWatchingQuiet();
    });
    void session.ended.then(({ reason }) => (this.askLimit ||= reason.code === 'too-large'));
    const legacyRecipients = new Map<string, boolean>();
    const limit = await this.payloadLimit(signal);
    for (;;) {
      await pauseIfBusy();
      const p = await outbox.schedule.take(signal);
      const unsendable = whyUnsendable(p.frame, session, limit);
      if (unsendable !== undefined) {
        outbox.fail(p, unsendable);
        continue;
      }
      if (mayBeDuplicate(p) && (await this.isLegacy(recipientOf(p.frame), legacyRecipients, signal))) {
        outbox.settle(p);
        continue;
      }
      const hasLifetime = p.deadline !== undefined && isLasting(p.frame) && !session.legacy;
      if (hasLifetime) await pacer.wait(1, signal);
      await pacer.wait(p.frame.payload.length, signal, !isLetter(p.frame.type));
      while (session.buffered > maxBuffered) await sleep(20, signal);
      if (channels.user !== undefined) await channels.letters.room(p.frame.payload.length, signal);
      signal.throwIfAborted();
      outbox.expireIfLate(p);
      if (outbox.schedule.confirmTurn(p)) this.transmit(p, session, hasLifetime);
    }
  }

  private transmit(p: Pending, session: Session, hasLifetime: boolean): void {
    const { outbox, channels } = this.options;
    const { frame } = p;
    if (hasLifetime) session.send(lifetimeFrame(frame, p.deadline! - Date.now()));
    const flags = frame.flags | sessionFlags(p, session);
    session.send(flags === frame.flags ? frame : { ...frame, flags });
    p.transmissions++;
    p.sentAt = performance.now();
    if (session.legacy || (frame.flags & Flag.receipt) === 0) {
      outbox.advance(p, 'written');
      outbox.settle(p);
    } else if (channels.user !== undefined) {
      channels.letters.sent(p, p.sentAt);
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

  /** Asks the relay whether a recipient is a legacy client, unless it has answered that before. */
  private async isLegacy(key: string, known: Map<string, boolean>, signal: AbortSignal): Promise<boolean> {
    if (!known.has(key)) {
      const answer = await this.options.requests.ask('get_card', { key, legacy: true }, signal).catch(() => undefined);
      known.set(key, answer?.legacy === true);
    }
    return known.get(key)!;
  }

  /** Takes a RECEIPT. */
  async receipt(f: Frame, session: Session): Promise<void> {
    const { outbox, admission, refusals } = this.options;
    const r = decodeReceipt(f.payload);
    const id = hex(r.id);
    if (f.flags & Flag.uncharged) this.options.pacer.refund();
    // This receipt is not verified here, since it only sets the pace and may cause a lookup.
    if (r.status === ReceiptStatus.acknowledged) {
      const recipient = hex(r.recipient!);
      // If the message was abandoned, this may be its first receipt, and the backlog has to count the message first.
      this.abandoned.confirm(id, false, admission.quota);
      admission.consumed(recipient, id);
      this.options.contacts.heardFrom(recipient);
    }
    const p = outbox.find(id);
    const isAccepted = r.status === ReceiptStatus.handed || r.status === ReceiptStatus.stored;
    if (p === undefined && isAccepted) this.abandoned.confirm(id, r.status === ReceiptStatus.handed, admission.quota);
    if (p === undefined && r.status === ReceiptStatus.acknowledged) return this.lateRead(r.recipient!, r.id, r.signature!);
    if (p === undefined) return;
    this.options.channels.letters.confirmed(p, performance.now());
    if (f.flags & Flag.recipientConnected) p.lane!.backlog.notePresence((f.flags & Flag.recipientReading) !== 0);
    if (f.flags & Flag.recipientReading) noteProgress(p.lane!);
    if (r.status === ReceiptStatus.expired && Date.now() >= (p.deadline ?? Infinity)) {
      return outbox.fail(p, deadlineError('the message was not read before its deadline'));
    }
    if (r.code !== undefined) return this.refuse(p, refusal(r.code, r.reason ?? ''), (f.flags & Flag.outOfTurn) !== 0);
    refusals.accepted(p);
    if (r.status !== ReceiptStatus.acknowledged) {
      return this.confirm(p, r.status === ReceiptStatus.handed ? 'handed' : 'stored', session);
    }
    if (!equal(p.frame.payload.subarray(0, 32), r.recipient!) || !(await this.isProven(r.recipient!, r.id, r.signature!))) {
      throw new SottoError('bad-signature', "the acknowledgement has neither the letter's token nor the recipient's signature");
    }
    outbox.advance(p, 'read');
    outbox.settle(p);
  }

  /**
   * Takes the read receipt of a letter that was not in the outbox, such as an earlier client's, so that it can answer a repeat.
   */
  private async lateRead(recipient: Bytes, id: Bytes, proof: Bytes): Promise<void> {
    const { outbox } = this.options;
    if (!(await this.isProven(recipient, id, proof))) return;
    outbox.outcomes.note(hex(recipient), id, 'read');
    const repeat = outbox.find(hex(id)); // It may have been added meanwhile.
    if (repeat === undefined || recipientOf(repeat.frame) !== hex(recipient)) return;
    outbox.advance(repeat, 'read');
    outbox.settle(repeat);
  }

  private async isProven(recipient: Bytes, id: Bytes, proof: Bytes): Promise<boolean> {
    const { identity, letterKeys } = this.options;
    const token = await letterKeys.tokens.derive(recipient, id);
    const isToken = isZero(proof.map((byte, i) => byte ^ (token[i] ?? 0))); // the comparison takes constant time
    return isToken || isSigned(recipient, ackToSign(identity.public, id), proof);
  }

  /** Takes an ERROR. */
  error(f: Frame): void {
    const e = decodeError(f.flags, f.payload);
    const p = e.id && this.options.outbox.find(hex(e.id));
    if (p !== undefined) this.refuse(p, refusal(e.code, e.reason), false);
  }

  private refuse(p: Pending, error: SottoError, isOutOfTurn: boolean): void {
    this.handed.delete(p);
    this.options.refusals.take(p, error, isOutOfTurn);
  }

  /** Handles the relay's receipt for a message that it has accepted. */
  private confirm(p: Pending, status: 'handed' | 'stored', session: Session): void {
    const { outbox, admission } = this.options;
    const { backlog } = p.lane!;
    const isSealed = p.frame.type === Type.sealed;
    if (p.kind === 'letter' && p.status === 'queued') backlog.add(p.id, sizeOf(p.frame), status === 'handed', admission.quota);
    // A relay hands a sealed letter only to a recipient that acknowledges letters.
    if (status === 'handed' && isSealed) backlog.notePresence(false);
    outbox.advance(p, status);
    const isSafe = session.relay.durable && !p.followsOwnCopy; // a relay without a disk may lose it
    if (!isLasting(p.frame) || (status === 'stored' && p.expendable)) outbox.settle(p);
    else if (status === 'stored' && isSafe) outbox.park(p);
    else if (status === 'handed' && !isSealed && !backlog.acknowledges) this.watchQuiet(p);
  }

  private watchQuiet(p: Pending): void {
    this.handed.set(p, Date.now());
    this.quietTimer ??= setTimeout(() => this.settleQuiet(), quietTime);
  }

  /**
   * Stops keeping the letters that a legacy client has got. Such a client never acknowledges them, and would see each repeat as a
   * new letter.
   */
  private settleQuiet(): void {
    this.quietTimer = undefined;
    for (const [p, at] of this.handed) {
      const left = at + quietTime - Date.now();
      if (left > 0) {
        this.quietTimer = setTimeout(() => this.settleQuiet(), left);
        return;
      }
      this.handed.delete(p);
      if (p.status === 'handed' && !p.lane!.backlog.acknowledges) this.options.outbox.settle(p);
    }
  }

  /** Without a connection, the lack of a receipt means nothing. */
  private stopWatchingQuiet(): void {
    clearTimeout(this.quietTimer);
    this.quietTimer = undefined;
    this.handed.clear();
  }
}

function whyUnsendable({ type, flags, payload }: Frame, session: Session, limit: number): SottoError | undefined {
  if (payload.length > limit) {
    return new SottoError('too-large', `the relay accepts payloads of up to ${limit} bytes; send a smaller message`, true);
  }
  if (!session.legacy || (type <= Type.encryptedData && (flags & Flag.ephemeral) === 0)) return undefined;
  const rule = 'a relay with handshake v1 carries only signed, clear or x25519 direct messages, none ephemeral';
  return new SottoError('legacy-session', `${rule}; use a sotto relay`);
}

/** Reports whether a relay has accepted a letter before, and its recipient may be a legacy client, which keeps repeats. */
function mayBeDuplicate({ frame, kind, status, wasRefused, lane }: Pending): boolean {
  return status !== 'queued' && kind === 'letter' && frame.type !== Type.sealed && !wasRefused && !lane!.backlog.acknowledges;
}

/**
 * Returns the flags that depend on the session. A letter that a relay stores only in memory is sent again until it is read. So an
 * unsealed letter asks to be stored only at a durable relay: its recipient may be a legacy client, which never reports reading.
 */
function sessionFlags({ frame, kind }: Pending, session: Session): number {
  const isMarked = (session.confirmedSecondary || session.worker) && isLasting(frame);
  const asksToStore = kind === 'letter' && (frame.type === Type.sealed || session.relay.durable);
  return (isMarked ? Flag.secondary : 0) | (asksToStore ? Flag.storeFirst : 0);
}

/** Returns the frame that tells the relay for how long to keep a letter (spec native.md, "Lifetimes"). */
function lifetimeFrame({ id }: Frame, msLeft: number): Frame {
  const exponent = Math.ceil(Math.log2(Math.max(msLeft / 60_000, 1)));
  return newFrame(Type.lifetime, { id, payload: Uint8Array.of(exponent) });
}
