// Remembers which messages are deleted, since a deletion can overtake its message or a copy.

import type { Key, Storage } from '../../../sdk/js/src/index.js';
import type { Book } from './book.js';
import type { Entry } from './entry.js';
import { isInTime, refusedRetraction } from './letters.js';

/** So many of the latest deletions for both sides outlast a visit. */
const mostStored = 1000;

/**
 * A deletion has the time at which the other person asked for it, and does not apply to a message that was too old by then.
 * The user's own deletions have the time 0, so they apply to any message.
 */
export class DeletedMessages {
  private readonly times = new Map<string, number>();
  private stored: [id: string, asked: number][] = [];

  constructor(private readonly storage: Storage, private readonly self: Key, private readonly book: Book) {}

  async load(): Promise<void> {
    const [current, withoutTimes] = await Promise.all([this.storage.get(this.place(2)), this.storage.get(this.place(1))]);
    if (Array.isArray(current)) this.stored = current as typeof this.stored;
    else if (Array.isArray(withoutTimes)) this.stored = (withoutTimes as string[]).map((id) => [id, 0]);
    for (const [id, asked] of this.stored) this.add(id, asked);
  }

  /** Notes a deletion for this visit. */
  add(id: string, asked = 0): void {
    this.times.set(id, Math.min(asked, this.askedAt(id) ?? asked));
  }

  askedAt(id: string): number | undefined {
    return this.times.get(id);
  }

  has({ id, at }: Pick<Entry, 'id' | 'at'>): boolean {
    const asked = this.askedAt(id);
    return asked !== undefined && isInTime(asked, at);
  }

  isStored(id: string, asked: number): boolean {
    return this.stored.some(([other, time]) => other === id && time <= asked);
  }

  /** Keeps a deletion for later visits. If there are too many, those of strangers are forgotten first. */
  async store(id: string, asked: number): Promise<void> {
    this.stored.push([id, asked]);
    if (this.stored.length > mostStored) {
      const ofStranger = this.stored.findIndex(([other]) => !this.book.get(other.split('/')[0]!)?.known);
      const [forgotten] = this.stored.splice(Math.max(0, ofStranger), 1);
      this.times.delete(forgotten![0]);
    }
    await this.storage.set(this.place(2), this.stored);
  }

  /** If the chat has kept a message because its deletion came too late, this adds an entry that says so. */
  async showRefusal(chat: Key, id: string): Promise<void> {
    const asked = this.askedAt(id);
    if (asked === undefined) return;
    const message = await this.book.find(chat, id);
    if (message === undefined || this.has(message)) return;
    const refusal = refusedRetraction(message, asked);
    if (!this.has(refusal)) await this.book.put(chat, refusal);
  }

  private place(version: number): string {
    return `demo/withdrawn-v${version}/${this.self}`;
  }
}
