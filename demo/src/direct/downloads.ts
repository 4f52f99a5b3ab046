// Fetches the attachments of chats between two: a contact's photos at once, and anything else on request.

import type { Client, Key } from '../../../sdk/js/src/index.js';
import { type Book, mostFileBytes } from './book.js';
import { awaitsPhoto, type Entry, isFetchable } from './entry.js';
import { because, plainly, type Problem } from '../util/problems.js';
import { download, hasCode, inSteps, takeContent } from '../util/storedfiles.js';

/** So many photos are fetched at a time. What the user asks for does not count. */
const mostAtOnce = 3;

export class Downloads {
  private readonly running = new Map<string, { done: number; stop: AbortController }>();
  /** The failures that may pass. Such a photo is tried again after the next login, or on request. */
  private readonly problems = new Map<string, Problem>();
  /** The chats that may have photos to fetch. */
  private readonly due = new Set<Key>();
  private automatic = 0;

  constructor(private readonly book: Book, private readonly client: () => Client) {}

  /** Must be called after each login. */
  resume(): void {
    this.problems.clear();
    for (const { key } of this.book.list()) this.look(key);
  }

  /** Must be called when a conversation or a contact has changed. */
  look(chat: Key): void {
    this.due.add(chat);
    queueMicrotask(() => this.fetchPhotos());
  }

  /** Returns how many bytes have come, if the file is being fetched. */
  progressOf(e: Entry): number | undefined {
    return this.running.get(e.id)?.done;
  }

  problemOf(e: Entry): Problem | undefined {
    return this.problems.get(e.id);
  }

  canFetch(e: Entry): boolean {
    return isFetchable(e) && e.size! <= mostFileBytes && !this.book.files.has(e.id) && !this.running.has(e.id);
  }

  /** Ends the downloads of deleted entries. */
  stop(isDeleted: (id: string) => boolean): void {
    for (const [id, { stop }] of this.running) if (isDeleted(id)) stop.abort();
  }

  /** Fetches a file and keeps it. It never rejects: a failure becomes the entry's `loss`, or its problem. */
  async fetch(chat: Key, e: Entry): Promise<void> {
    if (!this.canFetch(e)) return;
    const { book } = this;
    const { id } = e;
    const state = { done: 0, stop: new AbortController() };
    const { signal } = state.stop;
    const redraw = (): void => void book.change(chat, id, () => ({}), false).catch(() => undefined);
    this.running.set(id, state);
    this.problems.delete(id);
    try {
      if (e.progress === 'received') await book.change(chat, id, () => ({ progress: 'done' }));
      redraw();
      const spool = await download(this.client(), e.ref!, signal, inSteps((done) => {
        state.done = done;
        redraw();
      }));
      await this.keep(chat, id, await takeContent(spool), signal);
    } catch (err) {
      if (!signal.aborted) await this.fail(chat, id, err).catch(() => undefined); // the next visit finds the same
    }
    this.running.delete(id);
    redraw();
  }

  private async keep(chat: Key, id: string, blob: Blob, deleted: AbortSignal): Promise<void> {
    const { book } = this;
    const entry = await book.find(chat, id);
    if (entry === undefined) return book.deleteFile(id);
    await book.putFile(chat, entry, blob);
    if (!deleted.aborted) return;
    book.drop(chat, [entry]); // storing the file has brought its entry back
    await book.save(chat);
  }

  private async fail(chat: Key, id: string, err: unknown): Promise<void> {
    this.problems.set(id, hasCode(err, 'not-here') ? because('This file is at another relay.', err) : plainly(err));
    if (hasCode(err, 'not-found')) await this.book.change(chat, id, () => ({ loss: 'gone' }));
    if (hasCode(err, 'unopened', 'malformed')) await this.book.change(chat, id, () => ({ loss: 'damaged' }));
    await this.book.deleteFile(id);
  }

  /** Starts with the latest, which the user sees first. */
  private fetchPhotos(): void {
    if (!this.client().connected) return;
    for (const chat of this.due) {
      if (this.automatic === mostAtOnce) return;
      const photo = this.book.talk(chat).findLast((e) => this.isDue(chat, e));
      this.due.delete(chat);
      if (photo === undefined) continue;
      this.due.add(chat); // behind the other chats
      this.automatic++;
      void this.fetch(chat, photo).then(() => {
        this.automatic--;
        this.fetchPhotos();
      });
    }
  }

  private isDue(chat: Key, e: Entry): boolean {
    const needsConsent = e.progress === 'received' && !this.book.get(chat)?.known;
    return this.canFetch(e) && awaitsPhoto(e, false) && !needsConsent && !this.problems.has(e.id);
  }
}
