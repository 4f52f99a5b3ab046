// What is said with contacts: messages and files on their way, and how far they are.

import type { Body, Client, FileOffer, FileProgress, Key, Letter, Receipt, SottoError } from '../../sdk/js/src/index.js';
import { Spool } from '../../sdk/js/src/files/index.js';
import { type Book, mostFileBytes } from './book.js';
import type { Copies } from './copies.js';
import { type Entry, interruptedNote, type Progress } from './entry.js';
import { mostPhotoBytes, seemsPhoto } from './photos.js';
import { duration, messageOf, plainName, shortKey, size } from './text.js';

/** So many files go to one contact at a time. Its client refuses a fifth. */
const mostAtOnce = 3;

/** How long later messages wait for the offer of a file while there is a connection, in ms. */
const offerPatience = 8000;

/** How long an offer that another device has answered stays open here, so that the sender hears that device first, in ms. */
const answerLead = 30_000;

/** A signed file travels in one message, together with its name and signature. */
const mostSignedBytes = (4 << 20) - 1024;

/** The most unanswered files from strangers: half of the client's transfers, so that contacts keep the rest. */
const mostFromStrangers = 8;

const signedNote = 'signed, not encrypted';

const classicalNote = 'encrypted, but not post-quantum';

/** It is stored and copied to the user's other devices, and marks the entries that can be sent anyway. */
const absentNote = 'this contact has probably been away for over 44 days, and their encryption keys have expired; ' +
  'send it again when they have been online';

/** Longer texts are cut. */
const mostText = 20_000;

/** The order in which a message gets further: what was handed over and is not acknowledged is kept. */
const steps: Progress[] = ['sending', 'queued', 'written', 'handed', 'stored', 'read'];

export class Chat {
  /** Returns what the page calls somebody. */
  labelOf = shortKey;
  private readonly offers = new Map<string, (accept: boolean | 'later') => void>();
  private readonly sending = new Map<string, { to: Key; stop: AbortController }>();
  /** Later messages wait for a file until it is `offered` or `overdue`. */
  private readonly turns = new WeakMap<Entry, 'awaited' | 'overdue' | 'offered'>();
  /** The user has agreed that the present attempt may do without the recipient's expired card. */
  private readonly anyway = new WeakSet<Entry>();
  private readonly early = new Map<string, Receipt>(); // that came before the id was known

  constructor(
    private readonly book: Book,
    private readonly copies: Copies,
    private readonly client: () => Client,
    private readonly alert: (text: string) => void,
  ) {}

  /** Takes a message of somebody's. It is acknowledged when it is stored, also for the user's other devices. */
  async receive(m: Letter): Promise<void> {
    if (!this.hasRoom(m.from)) return this.client().skip(m);
    const sealed = m.protection === 'sealed' || m.protection === 'encrypted';
    const entry: Entry = {
      id: idOf(m.from, m.id), mine: false, at: m.time.getTime(), kind: 'text', text: '', progress: 'received',
      ...(!sealed && { note: `not sealed (${m.protection}): relays could read it` }),
      ...(m.suite === 2 && { note: classicalNote }),
    };
    this.copies.arrived(entry);
    if (m.type === 'raw') {
      entry.text = `${m.bytes.length} bytes of binary data`;
    } else if (m.type === 'file') {
      Object.assign(entry, { kind: 'file', text: plainName(m.name!), size: m.bytes.length, progress: 'done' });
      if (!this.book.get(m.from)?.known) return this.holdFile(m, entry);
      await this.book.putFile(m.from, entry, new Blob([m.bytes]));
      return this.copies.secure(m.from, entry.id);
    } else {
      const text = m.type === 'json' ? pretty(m.text) : m.text;
      Object.assign(entry, { kind: m.type, text: text.slice(0, mostText) });
      if (text.length > mostText) entry.note = `truncated from ${size(m.bytes.length)}`;
    }
    const stored = this.book.put(m.from, entry);
    this.client().acknowledgeAfter(m, stored.then(() => this.copies.secure(m.from, entry.id)));
  }

  /** Returns whether a conversation can take more without losing something unread, and otherwise tells the user. */
  private hasRoom(from: Key): boolean {
    if (!this.book.isFull(from)) return true;
    this.alert(`More messages from ${this.labelOf(from)} are waiting at the relay. Read the conversation, then reload the page.`);
    return false;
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
      for (const e of this.book.talk(key)) if (e.progress === 'offered' && this.book.files.has(e.id)) this.askAbout(key, e.id);
    }
  }

  private askAbout(from: Key, id: string): void {
    this.offers.set(id, (accept) => {
      if (accept === 'later') return;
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
    this.alert(`${this.labelOf(from)} offers you a file. ` + (hasRoom
      ? 'Accept or refuse it under “Chats”.'
      : 'It was postponed, because there are too many offers or contacts. Answer or remove some, then reconnect.'));
    return hasRoom;
  }

  /** Sends a text or a JSON value. */
  async say(to: Key, kind: 'text' | 'json', text: string, signed: boolean): Promise<void> {
    const entry = newEntry(to, kind, (kind === 'json' ? pretty(text) : text).slice(0, mostText), signed);
    bodyOf(kind, text); // it throws for invalid JSON
    entry.held = text;
    await this.book.put(to, entry).catch((err: unknown) => {
      entry.held = undefined; // the user gets the text back
      throw err;
    });
    this.sendWaiting(to);
  }

  /** Sends a file, and keeps it until it has arrived. A signed one travels in one message, which MERK-BREP clients can read. */
  async sendFile(to: Key, file: File, signed: boolean): Promise<void> {
    if (signed && file.size > mostSignedBytes) throw new Error('A signed file must be smaller than 4 MiB. Untick “signed only” to send it encrypted.');
    const entry = { ...newEntry(to, 'file', plainName(file.name), signed), size: file.size };
    await this.book.put(to, entry);
    if (file.size <= mostFileBytes) await this.book.putFile(to, entry, file).catch(() => undefined);
    if (!this.book.files.has(entry.id)) this.book.files.set(entry.id, file); // it lasts for this visit
    this.sendWaiting(to);
  }

  /** Sends what waits, in order, also since an earlier visit. A recipient takes only a few files at a time. */
  sendWaiting(to: Key): void {
    const { connected } = this.client();
    const talk = this.book.talk(to);
    const waiting = talk.filter((t) => t.mine && (t.progress === 'sending' || t.progress === 'running'));
    for (const e of waiting) if (connected && e.kind === 'file' && !this.turns.has(e)) this.awaitOffer(to, e);
    for (const e of waiting) {
      const { held } = e;
      if (e.kind === 'file') {
        const file = this.book.files.get(e.id);
        const running = talk.filter((t) => this.sending.has(t.id) && t.progress !== 'stored').length;
        if (connected && file !== undefined && running < mostAtOnce && !this.sending.has(e.id)) void this.transfer(to, e, file);
        if ((this.turns.get(e) ?? 'awaited') === 'awaited') return;
      } else if (held !== undefined) {
        this.book.change(to, e.id, () => ({ held: undefined })).catch(() => undefined); // deliver stores the entry again
        void this.deliver(to, e, bodyOf(e.kind, held), held);
      }
    }
  }

  private awaitOffer(to: Key, e: Entry): void {
    this.turns.set(e, 'awaited');
    setTimeout(() => {
      if (this.turns.get(e) !== 'awaited') return;
      if (this.client().connected) this.turns.set(e, 'overdue');
      else this.turns.delete(e); // the wait starts again with the next connection
      this.sendWaiting(to);
    }, offerPatience);
  }

  /** Says whether an entry has failed, and all of its content is still here. */
  canRetry(e: Entry): boolean {
    if (!e.mine || e.progress !== 'failed') return false;
    return e.kind === 'file' ? this.book.files.has(e.id) : e.held !== undefined || e.text.length < mostText;
  }

  canSendAnyway(e: Entry): boolean {
    return this.canRetry(e) && e.note === absentNote;
  }

  /** With `anyway`, the entry is sent even if the recipient's card has expired. */
  async retry(to: Key, e: Entry, anyway = false): Promise<void> {
    if (anyway) this.anyway.add(e);
    else this.anyway.delete(e);
    this.turns.delete(e);
    const attempt = (e.attempt ?? 0) + 1;
    const { held } = e;
    const note = e.signed ? signedNote : undefined;
    await this.book.change(to, e.id, () => ({ progress: 'sending', attempt, done: 0, note, held: undefined }));
    if (e.kind === 'file') this.sendWaiting(to);
    else await this.deliver(to, e, bodyOf(e.kind, held ?? e.text), held);
  }

  /** Calls send. A card is forgotten only after that has failed, because the contact may have returned since the last attempt. */
  private async withConsent<T>(to: Key, e: Entry, send: () => Promise<T>): Promise<T> {
    try {
      return await send();
    } catch (err) {
      if (!isAbsence(err) || !this.anyway.has(e)) throw err;
      await this.client().forgetCard(to);
      return send();
    }
  }

  /** `held` is the whole text, which the entry keeps if the client refuses it. */
  private async deliver(to: Key, entry: Entry, body: Body, held?: string): Promise<void> {
    try {
      const options = { until: 'queued', protection: entry.signed ? 'signed' : 'sealed' } as const;
      const { id, status, suite } = await this.withConsent(to, entry, () => this.client().send(to, body, options));
      await this.book.change(to, entry.id, () => ({ sentAs: id, progress: status, ...(suite === 2 && { note: classicalNote }) }));
      const early = this.early.get(id);
      if (early !== undefined) await this.receipt(early);
    } catch (err) {
      await this.book.change(to, entry.id, () => ({ progress: 'failed', note: noteOf(err), held }));
    }
  }

  async receipt(r: Receipt): Promise<void> {
    await this.book.find(r.to, r.id);
    const entry = this.book.talk(r.to).findLast((e) => (e.sentAs ?? e.id) === r.id); // it may have got its id meanwhile
    if (entry === undefined) {
      this.early.set(r.id, r);
      if (this.early.size > 256) this.early.delete(this.early.keys().next().value!);
      return;
    }
    this.early.delete(r.id);
    if (steps.indexOf(r.status) > steps.indexOf(entry.progress)) await this.advance(r.to, entry, r.status);
    if (r.status === 'stored') await this.warnIfLegacy(r.to, entry.id);
  }

  /** Of the files that have arrived, only small ones are kept, such as photos. */
  private async advance(to: Key, e: Entry, progress: Progress): Promise<void> {
    await this.book.change(to, e.id, () => ({
      progress, ...(progress === 'stored' && { storedAt: Date.now() }), ...(e.progress === 'failed' && { note: undefined }),
    }));
    if (progress === 'read' && e.kind === 'file' && e.size! > mostPhotoBytes) await this.book.deleteFile(e.id);
  }

  /** Explains why a sealed message stays at the relay, if the reason is the recipient's client. */
  private async warnIfLegacy(to: Key, id: string): Promise<void> {
    if (!(await this.client().isLegacy(to))) return;
    const note = 'the relay says that this contact uses MERK-BREP and cannot open it; if that is true, send it as “signed only”, under “Developer options”';
    await this.book.change(to, id, (e) => ({ note: e.note === signedNote ? e.note : note }));
  }

  /** Marks a message as failed, and returns whether a conversation has it. */
  async refused(r: Receipt & { error: Error }): Promise<boolean> {
    const entry = await this.book.find(r.to, r.id);
    if (entry !== undefined) await this.book.change(r.to, entry.id, () => ({ progress: 'failed', note: r.error.message }));
    return entry !== undefined;
  }

  /** Offers a file, and sends it once it is accepted. Without an answer it is left at the relay. */
  private async transfer(to: Key, e: Entry, file: Blob): Promise<void> {
    const { id, text: name } = e;
    const stop = new AbortController();
    this.sending.set(id, { to, stop });
    try {
      if (e.signed) return await this.deliver(to, e, { name, bytes: new Uint8Array(await file.arrayBuffer()) });
      await this.book.change(to, id, () => ({ progress: 'running', done: 0 }));
      await this.withConsent(to, e, () => this.client().sendFile(to, file, {
        name, signal: stop.signal,
        onOffered: () => setTimeout(() => this.offerTaken(to, e), 2), // the recipient orders by the relay's time, which is in whole ms
        onStored: (sentAs) => void this.book.change(to, id, () => ({ sentAs, progress: 'stored', storedAt: Date.now() }))
          .then(() => this.sendWaiting(to)),
        onProgress: (done) => void this.book.change(to, id, () => ({ done }), false),
      }));
      await this.advance(to, e, 'read');
    } catch (err) {
      const note = stop.signal.aborted ? 'cancelled' : noteOf(err);
      if (!stop.signal.aborted || e.progress !== 'failed') await this.book.change(to, id, () => ({ progress: 'failed', note }));
    } finally {
      this.sending.delete(id);
      this.sendWaiting(to);
    }
  }

  /** Lets later messages go. If some have gone already, the file takes the place that it has for the recipient. */
  private offerTaken(to: Key, e: Entry): void {
    void this.book.moveBehind(to, e, (t) => t.mine && t.progress !== 'failed' && (t.kind === 'file' ? this.turns.get(t) === 'offered' : t.held === undefined));
    this.turns.set(e, 'offered');
    this.sendWaiting(to);
  }

  canCancel(e: Entry): boolean {
    return e.kind === 'file' && !e.signed && (e.progress === 'sending' || (this.sending.has(e.id) && (e.progress === 'running' || e.progress === 'stored')));
  }

  async cancel(to: Key, e: Entry): Promise<void> {
    this.sending.get(e.id)?.stop.abort();
    await this.book.change(to, e.id, () => ({ progress: 'failed', note: 'cancelled' }));
    this.sendWaiting(to);
  }

  /** Gives up a message that the relay has dropped, so that the user can send it again. */
  async expire(to: Key, e: Entry, lifetime: number): Promise<void> {
    const note = `it has expired after ${duration(lifetime)} at the relay, without a receipt`;
    const changed = this.book.change(to, e.id, () => ({ progress: 'failed', note }));
    this.sending.get(e.id)?.stop.abort();
    await changed;
  }

  /** Deletes a message on all of the user's devices. The other person keeps it. */
  async delete(who: Key, e: Entry): Promise<void> {
    this.end([e]);
    await this.book.delete(who, e);
  }

  /** Refuses the offers among some entries, and gives up their transfers. */
  end(entries: Entry[]): void {
    for (const { id } of entries) {
      this.answer(id, false);
      this.sending.get(id)?.stop.abort();
    }
  }

  /** Asks the user about a file, unless it is a contact's photo. */
  async offered(o: FileOffer): Promise<false | 'later' | WritableStream<Uint8Array>> {
    const entry: Entry = {
      id: idOf(o.from, o.transfer), mine: false, at: o.time!.getTime(), kind: 'file', text: plainName(o.name), size: o.size, done: 0, progress: 'offered',
    };
    // The relay delivers a stored file again if the page ended before acknowledging it.
    if (this.book.files.has(entry.id)) return new WritableStream({ close: () => this.copies.secure(o.from, entry.id) });
    if (!this.hasRoom(o.from)) return 'later';
    if (o.size > mostFileBytes) {
      await this.book.put(o.from, { ...entry, progress: 'failed', note: `this page takes files of up to ${size(mostFileBytes)}; ask for a smaller one` });
      return false;
    }
    this.copies.arrived(entry);
    const known = this.book.get(o.from)?.known;
    if (known && seemsPhoto(o)) {
      entry.progress = 'running';
      await this.book.put(o.from, entry);
      return this.sink(o.from, entry);
    }
    if (!known && !this.announceStranger(o.from)) return 'later';
    const answer = new Promise<boolean | 'later'>((resolve) => this.offers.set(entry.id, resolve));
    await this.book.put(o.from, entry);
    const accept = await answer;
    if (accept === false) await this.book.change(o.from, entry.id, () => ({ progress: 'failed', note: 'the file was refused' }));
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
        if (!this.book.talk(from).some((e) => e.id === entry.id)) {
          await spool.discard();
          throw new Error('the conversation no longer has this file');
        }
        this.book.spools.set(entry.id, spool);
        await this.book.putFile(from, { ...entry, done: entry.size!, progress: 'done' }, spool.blob()).catch((err: unknown) => {
          this.book.deleteFile(entry.id).catch(() => undefined); // the next visit tries again
          throw new Error(`the browser could not store it (${messageOf(err)}); free some space, for example by removing conversations`);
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
    if (entry === undefined || entry.progress === 'done') return;
    const isRepeat = (e: Entry): boolean =>
      e.progress === 'done' && e.text === entry.text && e.size === entry.size && e.at > entry.at;
    // The sender's page has been reloaded, and has sent the file again.
    if (p.error?.code === 'cancelled' && entry.progress === 'running' && talk.some(isRepeat)) {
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

  /** Ends the offers that another device has answered, because the client takes only a few at a time. */
  endAnswered(from: Key): void {
    for (const { id, progress } of this.book.talk(from)) {
      const decide = this.offers.get(id);
      if (decide === undefined || (progress !== 'done' && progress !== 'failed')) continue;
      this.offers.delete(id);
      setTimeout(() => decide('later'), answerLead);
    }
  }

  /** Accepts an offer, or refuses it. */
  answer(id: string, accept: boolean): void {
    this.offers.get(id)?.(accept);
    this.offers.delete(id);
  }

  /** Refuses what a contact offers, and gives up what is on its way there: nobody could do so later. */
  endAll(who: Key): void {
    for (const id of this.offers.keys()) if (id.startsWith(`${who}/`)) this.answer(id, false);
    for (const { to, stop } of this.sending.values()) if (to === who) stop.abort();
  }
}

function isAbsence(err: unknown): boolean {
  return (err as Partial<SottoError>).detail === 'card-expired';
}

function noteOf(err: unknown): string {
  return isAbsence(err) ? absentNote : messageOf(err);
}

function newEntry(to: Key, kind: Entry['kind'], text: string, signed: boolean): Entry {
  return { id: idOf(to, crypto.randomUUID()), mine: true, at: Date.now(), kind, text, progress: 'sending', ...(signed && { signed, note: signedNote }) };
}

function bodyOf(kind: 'text' | 'json', text: string): Body {
  return kind === 'json' ? { json: JSON.parse(text) as unknown } : text;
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
