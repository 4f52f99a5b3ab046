// Sending notices and acting on them (spec native.md, "Unreadable messages").

import { type Bytes, hex } from '../util/bytes.js';
import type { Contacts } from './contacts.js';
import type { Content } from '../crypto/content.js';
import { type Key, keyBytes } from '../crypto/identity.js';
import { encodeNotice, type Notice, noticeID } from '../crypto/notice.js';
import { deadlineError } from '../util/deadline.js';
import { asError, SottoError } from '../errors.js';
import { isDispensable } from '../groups/letters.js';
import type { Keyring } from './keyring.js';
import type { Admission } from '../outbox/admission.js';
import type { Pending } from '../outbox/message.js';
import type { Outbox } from '../outbox/outbox.js';
import type { Patience } from '../util/patience.js';
import { type Receipt, receiptOf, type Sender } from '../outbox/sender.js';
import { Turns } from '../util/turns.js';
import { within } from '../util/timers.js';

/** As many as an inbox holds. Messages beyond that get their notice after the next login. */
const maxWaiting = 10_000;

/** For so many ms a full outbox may delay the acknowledgement of a discarded letter. */
const roomTime = 1000;

export interface NoticesOptions {
  keyring: Keyring;
  contacts: Contacts;
  outbox: Outbox;
  admission: Admission;
  sender: Sender;
  patience: Patience;
  /** Whether the client is a worker of a pool. */
  pool: boolean;
  /** Reports the failure of a message or transfer that is not in the outbox. */
  onFailure(failure: Receipt & { error: SottoError }): void;
}

export class Notices {
  private waiting = 0;
  private overdue = 0; // those of them that have waited too long for room
  private readonly turns = new Turns(); // by peer, so that messages are resealed in order

  constructor(private readonly options: NoticesOptions) {}

  /**
   * Tells a sender, in the background, about its message. With `reply`, its secondary sessions are told too. With `again`, the
   * notice gets a random id, so that it does not pass for a duplicate of the first, which the sender may have read.
   */
  send(to: Key, id: Bytes, reason: Notice['reason'], reply: boolean, again = false): void {
    void this.trySend(to, id, reason, reply, again);
  }

  /**
   * Is like `send`, and resolves with whether the letter may be deleted at the relay, which is when the notice is stored.
   * If the outbox stays full, it does not wait for that, since unacknowledged letters would soon hold up all others.
   * A pool's worker may have no storage, so it waits for the relay's receipt instead.
   */
  async sendBeforeAck(to: Key, id: Bytes, reason: 'discarded' | 'late', reply: boolean, again = false): Promise<boolean> {
    let isStored: boolean | undefined;
    const ended = this.trySend(to, id, reason, reply, again).then((result) => {
      isStored = result;
    });
    while (this.overdue === 0) {
      await within(roomTime, ended);
      if (isStored !== undefined) return isStored;
      if (!this.options.outbox.isCrowded) continue; // the storage is slow
      this.overdue++;
      void ended.then(() => this.overdue--);
    }
    return true;
  }

  /** Is like `send`, and resolves with whether the notice has been queued. */
  async trySend(to: Key, id: Bytes, reason: Notice['reason'], reply: boolean, again = false): Promise<boolean> {
    if (this.waiting >= maxWaiting) return false;
    this.waiting++;
    try {
      await this.queue(to, id.slice(), reason, reply, again);
      return true;
    } catch {
      return false; // the client has stopped, or its storage has failed
    } finally {
      this.waiting--;
    }
  }

  private async queue(to: Key, id: Bytes, reason: Notice['reason'], reply: boolean, again: boolean): Promise<void> {
    const { keyring, outbox, sender } = this.options;
    const notice = reason === 'unreadable' ? { reason, id, card: (await keyring.announced()).encoded } : { reason, id };
    const content = encodeNotice(notice);
    const ownID = again ? undefined : noticeID(keyBytes(to), content.data);
    const sendReply = (): unknown => reply && sender.send(to, content, { until: 'queued' }, { reply, keep: false });
    if (this.options.pool && reason !== 'unreadable') {
      await Promise.all([sendReply(), this.sendToRelay(to, content, ownID)]);
      return;
    }
    // Nothing else is awaited first: the sender reseals in the order of the notices.
    const [, queued] = await Promise.all([
      sendReply(),
      sender.queue(to, content, { until: 'queued' }, { id: ownID, keep: reason === 'unreadable' ? false : 'later' }),
    ]);
    await outbox.save([queued]); // after its turn, so that the writes of many notices overlap
  }

  /** Resolves when the relay has accepted a notice, or has refused it for good, as it does if the sender's inbox is full. */
  private async sendToRelay(to: Key, content: Content, id: Promise<Bytes> | undefined): Promise<void> {
    const { patience, sender } = this.options;
    await patience.repeatQueued(() => sender.send(to, content, {}, { id, keep: false })).catch((err: unknown) => {
      if (!asError(err).byRelay) throw err;
    });
  }

  /** Acts on a notice, and resolves when it may be acknowledged: after resealing, at the new frame's receipt. */
  async receive(from: Key, notice: Notice): Promise<void> {
    this.options.admission.consumed(from, hex(notice.id));
    if (notice.reason !== 'unreadable') this.options.outbox.outcomes.note(from, notice.id, errorOf(notice));
    await this.turns.run(from, () => this.resealOrFail(from, notice));
    const waiting = this.options.outbox.find(hex(notice.id))?.awaitingReceipt;
    if (waiting !== undefined) await new Promise<void>((resolve) => waiting.push(resolve));
  }

  /** Reseals the message that an authenticated notice is about, or reports its failure. */
  private async resealOrFail(from: Key, notice: Notice): Promise<void> {
    const { contacts, outbox, sender, onFailure } = this.options;
    const p = outbox.find(hex(notice.id));
    if (p !== undefined && receiptOf(p).to !== from) return;
    let error = errorOf(notice);
    try {
      if (notice.reason === 'unreadable') {
        const { offered, newest } = await contacts.update(from, notice.card, p !== undefined);
        if (p !== undefined && isOutdated(p, offered)) return;
        if (p !== undefined && newest !== undefined && (await sender.reseal(p, newest))) return;
      }
    } catch (err) {
      error = new SottoError('unknown-key', `the recipient cannot read the message, and sealing it again failed (${asError(err).message})`);
    }
    if (p !== undefined) outbox.fail(p, error);
    else if (!isDispensable(notice.id)) onFailure({ id: hex(notice.id), to: from, status: 'stored', error });
  }
}

function errorOf({ reason }: Notice): SottoError {
  if (reason === 'discarded') return new SottoError('cancelled', 'the recipient discarded the message');
  if (reason === 'late') return deadlineError('the recipient discarded the message, because its deadline had passed');
  return new SottoError('unknown-key', 'the recipient no longer has the key that the message was sealed to; send it again');
}

/** Reports whether a notice is about a copy of the message that has been replaced already. */
function isOutdated({ sealing }: Pending, offered: bigint): boolean {
  return sealing !== undefined && sealing.resealed && offered <= sealing.serial;
}
