// Decides when the messages of the outbox are written to the storage, and keeps each recipient's order there.
//
// The write of a letter whose caller waits for a durable relay is postponed, and usually never happens. The letter has its
// number from the start, so it keeps its place if it is written after all.

import { withUnknownOutcome } from '../errors.js';
import type { OutboxStore } from '../store/outboxstore.js';
import { type Pending, recipientOf } from './message.js';

/** For so many ms a letter waits for `stored` before it is written. */
const writeDelay = 100;

type Timer = ReturnType<typeof setTimeout>;

export class Writes {
  /** The postponed writes are listed by recipient, oldest first. */
  private readonly postponed = new Map<string, Map<Pending, Timer>>();
  /** Each recipient's promise resolves when all writes of its letters have ended. */
  private readonly running = new Map<string, Promise<void>>();

  /** `onFailure` gets each message that the storage has failed to write. */
  constructor(private readonly store: OutboxStore<Pending>, private readonly onFailure: (p: Pending, err: unknown) => void) {}

  /** Writes a letter after `writeDelay`, unless `cancel` is called first. */
  postpone(p: Pending): void {
    const to = recipientOf(p.frame);
    const letters = this.postponed.get(to) ?? new Map<Pending, Timer>();
    letters.set(p, setTimeout(() => this.hasten(p), writeDelay));
    this.postponed.set(to, letters);
    p.isPostponed = true;
  }

  cancel(p: Pending): void {
    if (!p.isPostponed) return;
    p.isPostponed = false;
    const to = recipientOf(p.frame);
    const letters = this.postponed.get(to)!;
    clearTimeout(letters.get(p));
    letters.delete(p);
    if (letters.size === 0) this.postponed.delete(to);
  }

  /** Begins the write of a letter, if that is postponed. */
  hasten(p: Pending): void {
    if (p.isPostponed) this.write([p]);
  }

  /** Begins all postponed writes, and resolves when no write is running. */
  async hastenAll(): Promise<void> {
    for (const letters of this.postponed.values()) {
      for (const p of letters.keys()) this.hasten(p);
    }
    await Promise.all(this.running.values());
  }

  /** Begins the postponed writes of the earlier letters to a message's recipient. Each gets a record of its own. */
  hastenEarlier(p: Pending): void {
    if (this.postponed.size === 0) return;
    for (const earlier of this.postponed.get(recipientOf(p.frame))?.keys() ?? []) {
      if (earlier.number! >= p.number!) return;
      this.begin([earlier]);
    }
  }

  /**
   * Writes messages together. Their `saved` need not be awaited. It settles only after the earlier messages to the same
   * recipients have been written too, because writes run concurrently and a storage may complete them in any order.
   */
  write(messages: Pending[]): void {
    for (const p of messages) this.hastenEarlier(p);
    this.begin(messages);
  }

  private begin(messages: Pending[]): void {
    for (const p of messages) this.cancel(p);
    const fresh = messages.filter((p) => !this.store.has(p)); // the others were written by the calls that they repeat
    const own = this.store.save(messages);
    const ownEnded = own.catch((err: unknown) => {
      for (const p of fresh) this.onFailure(p, err);
    });
    const recipients = new Set(messages.map((p) => recipientOf(p.frame)));
    const earlier = [...recipients].map((to) => this.running.get(to));
    const ended: Promise<void> = Promise.all([ownEnded, ...earlier]).then(() => {
      for (const to of recipients) if (this.running.get(to) === ended) this.running.delete(to);
    });
    for (const to of recipients) this.running.set(to, ended);

    for (const p of messages) {
      p.saved = ended.then(() => own).catch((err: unknown) => {
        if (!p.isUnsaved) throw p.transmissions > 0 ? withUnknownOutcome(err, 'the message was on its way') : err;
      });
      p.saved.catch(() => undefined); // onFailure has reported it
    }
  }
}
