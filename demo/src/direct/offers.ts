// The files that come in without being stored files: live transfers, and those that travel in one letter.

import { Spool } from '../../../sdk/js/src/files/index.js';
import type { FileOffer, FileProgress, Key } from '../../../sdk/js/src/index.js';
import { type Book, mostFileBytes } from './book.js';
import type { Copies } from '../devices/copies.js';
import { type Entry, idOf, interruptedNote, isPhoto, isTransfer, notes } from './entry.js';
import { seemsPhoto } from '../util/photos.js';
import { takeContent } from '../util/storedfiles.js';
import { messageOf, plainName, size } from '../util/text.js';

/** How long an offer that another device has answered stays open here, so that the sender hears that device first, in ms. */
const answerLead = 30_000;

/** The most unanswered files from strangers: half of the client's transfers, so that contacts keep the rest. */
const mostFromStrangers = 8;

export class Offers {
  private readonly offers = new Map<string, (accept: boolean | 'later') => void>();

  constructor(
    private readonly book: Book,
    private readonly copies: Copies,
    private readonly hasRoom: (from: Key) => boolean,
    private readonly alert: (text: string) => void,
  ) {}

  /** Stores a stranger's file that came in one message, until the user accepts or refuses it. */
  async hold(from: Key, entry: Entry, content: Blob): Promise<void> {
    this.askAbout(from, entry.id);
    await this.book.putFile(from, { ...entry, progress: 'offered' }, content);
  }

  /** Offers the files again that were held when the page ended. The book must be loaded. */
  restore(): void {
    for (const { key } of this.book.list()) {
      for (const e of this.book.talk(key)) if (e.progress === 'offered' && this.book.files.has(e.id)) this.askAbout(key, e.id);
    }
  }

  private askAbout(from: Key, id: string): void {
    this.offers.set(id, (accept) => {
      if (accept === 'later') return;
      if (!accept) void this.book.deleteFile(id);
      void this.book.change(from, id, () => (accept ? { progress: 'done' } : { progress: 'failed', note: notes.refused }));
    });
  }

  /** Returns whether there is room to offer a stranger's file, and otherwise tells the user. */
  admitsStranger(from: Key): boolean {
    let waiting = 0;
    for (const id of this.offers.keys()) {
      const sender = id.split('/')[0]!;
      if (!this.book.talk(sender).some((e) => e.id === id)) this.answer(id, false); // its conversation has been deleted
      else if (!this.book.get(sender)?.known) waiting++;
    }
    const hasRoom = waiting < mostFromStrangers && this.book.hasPlaceFor(from);
    if (!hasRoom) this.alert('More files from strangers are waiting. Accept or refuse some, then reload the page.');
    return hasRoom;
  }

  /** Asks the user about a file, unless it is a contact's photo. */
  async offered(o: FileOffer): Promise<false | 'later' | WritableStream<Uint8Array>> {
    const entry: Entry = {
      id: idOf(o.from, o.transfer), mine: false, at: o.time!.getTime(), kind: 'file', text: plainName(o.name), size: o.size,
      done: 0, progress: 'offered',
    };
    if (this.copies.isDeleted(entry)) return false;
    const earlier = await this.book.find(o.from, entry.id);
    if (earlier !== undefined && !isTransfer(earlier)) return false; // an offer must not replace a message with the same id
    // The relay delivers a stored file again if the page ended before acknowledging it.
    if (earlier !== undefined && this.book.files.has(entry.id)) {
      return new WritableStream({ close: () => this.copies.secure(o.from, entry.id) });
    }
    if (!this.hasRoom(o.from)) return 'later';
    if (o.size > mostFileBytes) {
      const note = `${notes.tooLarge} ${size(mostFileBytes)}; ask for a smaller one`;
      await this.book.put(o.from, { ...entry, progress: 'failed', note });
      return false;
    }
    this.copies.arrived(entry);
    const known = this.book.get(o.from)?.known;
    if (known && seemsPhoto(o)) {
      entry.progress = 'running';
      await this.book.put(o.from, entry);
      return this.sink(o.from, entry);
    }
    if (!known && !this.admitsStranger(o.from)) return 'later';
    const answer = new Promise<boolean | 'later'>((resolve) => this.offers.set(entry.id, resolve));
    await this.book.put(o.from, entry);
    const accept = await answer;
    if (accept === false) await this.book.change(o.from, entry.id, () => ({ progress: 'failed', note: notes.refused }));
    return accept === true ? this.sink(o.from, entry) : accept;
  }

  /** Returns a stream that stores a file when it is closed. Only after that is the sender told that it has arrived. */
  private async sink(from: Key, entry: Entry): Promise<WritableStream<Uint8Array>> {
    const spool = await Spool.open(entry.size!);
    const writer = spool.stream.getWriter();
    return new WritableStream({
      write: (chunk) => writer.write(chunk),
      abort: (reason) => writer.abort(reason),
      close: async () => {
        await writer.close();
        const content = await takeContent(spool);
        if (!this.book.talk(from).some((e) => e.id === entry.id)) throw new Error('the conversation no longer has this file');
        await this.book.putFile(from, { ...entry, done: entry.size!, progress: 'done' }, content).catch((err: unknown) => {
          this.book.deleteFile(entry.id).catch(() => undefined); // the next visit tries again
          throw new Error(`the browser could not store it (${messageOf(err)}); free some space`);
        });
        await this.copies.secure(from, entry.id);
      },
    });
  }

  async file(p: FileProgress): Promise<void> {
    const id = idOf(p.from, p.transfer);
    const ended = p.whole || p.error !== undefined;
    if (ended) this.offers.delete(id);
    const talk = this.book.talk(p.from);
    const entry = talk.findLast((e) => e.id === id);
    if (entry === undefined || !isTransfer(entry) || entry.progress === 'done') return;
    const isRepeat = (e: Entry): boolean =>
      !e.mine && e.progress !== 'failed' && e.text === entry.text && e.size === entry.size && e.at > entry.at;
    // The sender's page has been reloaded, and has sent the file again.
    if (p.error?.code === 'cancelled' && entry.progress !== 'failed' && talk.some(isRepeat)) {
      return this.book.delete(p.from, entry);
    }
    const note = p.error?.code === 'closed' ? interruptedNote : p.error?.message;
    await this.book.change(p.from, id, (e) => ({
      done: p.done, progress: p.whole ? 'done' : p.error ? 'failed' : 'running', ...(p.error && { note: e.note ?? note }),
    }), ended);
  }

  /** Reports whether this device has the offer of a file. */
  canAnswer(e: Entry): boolean {
    return e.progress === 'offered' && this.offers.has(e.id);
  }

  /**
   * Takes the photos of somebody who has become a contact. It also ends the offers that another device has answered, because the
   * client takes only a few at a time.
   */
  look(from: Key): void {
    for (const entry of this.book.talk(from)) {
      const { id, progress } = entry;
      if (progress === 'offered' && isPhoto(entry) && this.book.get(from)?.known) this.answer(id, true);
      const decide = this.offers.get(id);
      if (decide === undefined || (progress !== 'done' && progress !== 'failed')) continue;
      this.offers.delete(id);
      setTimeout(() => decide('later'), answerLead);
    }
  }

  /** Accepts an offer, or refuses it. */
  answer(id: string, accept: boolean): void {
    const decide = this.offers.get(id);
    this.offers.delete(id);
    decide?.(accept);
  }

  refuseAll(from: Key): void {
    for (const id of this.offers.keys()) if (id.startsWith(`${from}/`)) this.answer(id, false);
  }
}
