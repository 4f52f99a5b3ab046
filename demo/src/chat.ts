// What is said with contacts: messages and files on their way, and how far they are.

import type { Body, Client, FileOffer, FileProgress, Key, Letter, Receipt } from '../../sdk/js/src/index.js';
import type { Book, Entry, Progress } from './book.js';
import { messageOf, plainName, shortKey, size } from './text.js';

/** Larger files are not offered to the user: they are collected in memory. */
const mostBytes = 256 << 20;

/** A signed file travels in one message, together with its name and signature. */
const mostSignedBytes = (4 << 20) - 1024;

/** The most unanswered files from strangers: half of the client's transfers, so that contacts keep the rest. */
const mostFromStrangers = 8;

const signedNote = 'signed, not encrypted';

const classicalNote = 'encrypted, but not post-quantum';

/** Longer texts are cut. */
const mostText = 20_000;

/** The order in which a message gets further: what was handed over and is not acknowledged is kept. */
const steps: Progress[] = ['sending', 'queued', 'written', 'handed', 'stored', 'read'];

export class Chat {
  private readonly offers = new Map<string, (accept: boolean) => void>();
  private readonly sending = new Map<string, { to: Key; stop: AbortController }>();
  private readonly early = new Map<string, Receipt>(); // that came before the id was known

  constructor(private readonly book: Book, private readonly client: () => Client, private readonly alert: (text: string) => void) {}

  /** Takes a message of somebody's. It is kept when this returns. */
  async receive(m: Letter): Promise<void> {
    const sealed = m.protection === 'sealed' || m.protection === 'encrypted';
    const entry: Entry = {
      id: idOf(m.from, m.id), mine: false, at: Date.now(), kind: 'text', text: '', progress: 'received',
      ...(!sealed && { note: `not sealed (${m.protection}): relays could read it` }),
      ...(m.suite === 2 && { note: classicalNote }),
    };
    if (m.type === 'raw') {
      entry.text = `${m.bytes.length} bytes of binary data`;
    } else if (m.type === 'file') {
      Object.assign(entry, { kind: 'file', text: plainName(m.name!), size: m.bytes.length, progress: 'done' });
      if (!this.book.get(m.from)?.known) return this.holdFile(m, entry);
      return this.book.putFile(m.from, entry, new Blob([m.bytes]));
    } else {
      const text = m.type === 'json' ? pretty(m.text) : m.text;
      Object.assign(entry, { kind: m.type, text: text.slice(0, mostText) });
      if (text.length > mostText) entry.note = `truncated from ${size(m.bytes.length)}`;
    }
    await this.book.put(m.from, entry);
  }

  /** Stores a stranger's file that came in one message, until the user accepts or refuses it. */
  private async holdFile(m: Letter, entry: Entry): Promise<void> {
    if (!this.announceStranger(m.from)) return this.client().skip(m);
    this.askAbout(m.from, entry.id);
    await this.book.putFile(m.from, { ...entry, progress: 'offered' }, new Blob([m.bytes]));
  }

  /** Offers the files again that were held when the page ended. The book must be loaded. */
  restoreOffers(): void {
    for (const { key } of this.book.list()) {
      for (const e of this.book.talk(key)) if (e.progress === 'offered') this.askAbout(key, e.id);
    }
  }

  private askAbout(from: Key, id: string): void {
    this.offers.set(id, (accept) => {
      if (!accept) void this.book.deleteFile(id);
      void this.book.change(from, id, () => (accept ? { progress: 'done' } : { progress: 'failed', note: 'refused' }));
    });
  }

  /** Tells the user about a stranger's file, and returns whether there is room to offer it. */
  private announceStranger(from: Key): boolean {
    let waiting = 0;
    for (const id of this.offers.keys()) {
      const sender = id.split('/')[0]!;
      if (!this.book.talk(sender).some((e) => e.id === id)) this.answer(id, false); // newer entries have displaced it
      else if (!this.book.get(sender)?.known) waiting++;
    }
    const hasRoom = waiting < mostFromStrangers && this.book.hasPlaceFor(from);
    this.alert(`${shortKey(from)}, who is not a contact, offers you a file. ` + (hasRoom
      ? 'Accept or refuse it under “Chats”.'
      : 'It was postponed, because there are too many offers or contacts. Answer or remove some, then reconnect.'));
    return hasRoom;
  }

  /** Sends a text or a JSON value. */
  async say(to: Key, kind: 'text' | 'json', text: string, signed: boolean): Promise<void> {
    const body: Body = kind === 'json' ? { json: JSON.parse(text) as unknown } : text;
    const entry: Entry = {
      id: crypto.randomUUID(), mine: true, at: Date.now(), kind, text: (kind === 'json' ? pretty(text) : text).slice(0, mostText), progress: 'sending',
      ...(signed && { note: signedNote }),
    };
    await this.book.put(to, entry);
    void this.deliver(to, entry, body, signed);
  }

  /** Sends a file as one signed message, which MERK-BREP clients can read. */
  async sendSignedFile(to: Key, file: File): Promise<void> {
    if (file.size > mostSignedBytes) throw new Error('A signed file must be smaller than 4 MiB. Untick “signed only” to send it encrypted.');
    const body = { name: file.name, bytes: new Uint8Array(await file.arrayBuffer()) };
    const entry: Entry = {
      id: crypto.randomUUID(), mine: true, at: Date.now(), kind: 'file', text: plainName(file.name), size: file.size, progress: 'sending', note: signedNote,
    };
    await this.book.put(to, entry);
    await this.deliver(to, entry, body, true);
  }

  private async deliver(to: Key, entry: Entry, body: Body, signed: boolean): Promise<void> {
    const local = entry.id;
    try {
      const { id, status, suite } = await this.client().send(to, body, { until: 'queued', protection: signed ? 'signed' : 'sealed' });
      await this.book.change(to, local, () => ({ id, progress: status, ...(suite === 2 && { note: classicalNote }) }));
      const early = this.early.get(id);
      if (early !== undefined) await this.receipt(early);
    } catch (err) {
      await this.book.change(to, local, () => ({ progress: 'failed', note: messageOf(err) }));
    }
  }

  async receipt(r: Receipt): Promise<void> {
    if (!this.book.talk(r.to).some((e) => e.id === r.id)) {
      this.early.set(r.id, r);
      if (this.early.size > 256) this.early.delete(this.early.keys().next().value!);
      return;
    }
    this.early.delete(r.id);
    await this.book.change(r.to, r.id, (e) => (steps.indexOf(r.status) > steps.indexOf(e.progress) ? { progress: r.status } : {}));
    if (r.status === 'stored') await this.warnIfLegacy(r.to, r.id);
  }

  /** Explains why a sealed message stays at the relay, if the reason is the recipient's client. */
  private async warnIfLegacy(to: Key, id: string): Promise<void> {
    if (!(await this.client().isLegacy(to))) return;
    const note = 'the relay says that this contact uses MERK-BREP and cannot open it; if that is true, send it as “signed only”, under “Developer options”';
    await this.book.change(to, id, (e) => ({ note: e.note === signedNote ? e.note : note }));
  }

  /** Marks a message as failed, and returns whether a conversation has it. */
  async refused(r: Receipt & { error: Error }): Promise<boolean> {
    await this.book.change(r.to, r.id, () => ({ progress: 'failed', note: r.error.message }));
    return this.book.talk(r.to).some((e) => e.id === r.id);
  }

  /** Offers a file, and sends it once it is accepted. Without an answer it is left at the relay. */
  async sendFile(to: Key, file: File): Promise<void> {
    const id = crypto.randomUUID();
    const stop = new AbortController();
    this.sending.set(id, { to, stop });
    await this.book.put(to, {
      id, mine: true, at: Date.now(), kind: 'file', text: plainName(file.name), size: file.size, done: 0, progress: 'running',
    });
    try {
      await this.client().sendFile(to, file, {
        signal: stop.signal,
        onStored: () => void this.book.change(to, id, () => ({ progress: 'stored' })),
        onProgress: (done) => void this.book.change(to, id, () => ({ done }), false),
      });
      await this.book.change(to, id, () => ({ done: file.size, progress: 'read' }));
    } catch (err) {
      await this.book.change(to, id, () => ({ progress: 'failed', note: stop.signal.aborted ? 'cancelled' : messageOf(err) }));
    } finally {
      this.sending.delete(id);
    }
  }

  isSending(id: string): boolean {
    return this.sending.has(id);
  }

  /** Asks the user about a file. */
  async offered(o: FileOffer): Promise<false | 'later' | WritableStream<Uint8Array>> {
    const entry: Entry = {
      id: idOf(o.from, o.transfer), mine: false, at: Date.now(), kind: 'file', text: plainName(o.name), size: o.size, done: 0, progress: 'offered',
    };
    if (o.size > mostBytes) {
      await this.book.put(o.from, { ...entry, progress: 'failed', note: `this page takes files of up to ${size(mostBytes)}; ask for a smaller one` });
      return false;
    }
    if (!this.book.get(o.from)?.known && !this.announceStranger(o.from)) return 'later';
    const answer = new Promise<boolean>((resolve) => this.offers.set(entry.id, resolve));
    await this.book.put(o.from, entry);
    return (await answer) && this.sink(o.from, entry);
  }

  /** Returns a stream that stores a file when it is closed. Only after that is the sender told that it has arrived. */
  private sink(from: Key, entry: Entry): WritableStream<Uint8Array> {
    const pieces: Blob[] = [];
    return new WritableStream({
      write: (chunk) => void pieces.push(new Blob([chunk.slice()])),
      close: async () => {
        if (!this.book.talk(from).some((e) => e.id === entry.id)) throw new Error('the conversation no longer has this file');
        await this.book.putFile(from, { ...entry, done: entry.size!, progress: 'done' }, new Blob(pieces)).catch((err: unknown) => {
          throw new Error(`the browser could not store it (${messageOf(err)}); free some space, for example by removing conversations`);
        });
      },
    });
  }

  async file(p: FileProgress): Promise<void> {
    const id = idOf(p.from, p.transfer);
    const ended = p.whole || p.error !== undefined;
    if (ended) this.offers.delete(id);
    await this.book.change(p.from, id, (e) => ({
      done: p.done, progress: p.whole ? 'done' : p.error ? 'failed' : 'running', ...(p.error && { note: e.note ?? p.error.message }),
    }), ended);
  }

  /** Accepts an offer, or refuses it; or gives up a file that we send. */
  answer(id: string, accept: boolean): void {
    this.offers.get(id)?.(accept);
    this.offers.delete(id);
    if (!accept) this.sending.get(id)?.stop.abort();
  }

  /** Refuses what a contact offers, and gives up what is on its way there: nobody could do so later. */
  endAll(who: Key): void {
    for (const id of this.offers.keys()) if (id.startsWith(`${who}/`)) this.answer(id, false);
    for (const { to, stop } of this.sending.values()) if (to === who) stop.abort();
  }
}

function idOf(from: Key, id: string): string {
  return `${from}/${id}`;
}

function pretty(json: string): string {
  try {
    return JSON.stringify(JSON.parse(json), null, 2);
  } catch {
    return json;
  }
}
