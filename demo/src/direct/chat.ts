// What is said with contacts: messages and files on their way, and how far they are.

import type { Body, Client, Key, Letter, Receipt, SendOptions, SottoError, Storage } from '../../../sdk/js/src/index.js';
import { type Book, mostFileBytes } from './book.js';
import type { Copies } from '../devices/copies.js';
import { Downloads } from './downloads.js';
import { EarlyReceipts } from './earlyreceipts.js';
import { type Entry, idOf, isLarge, isPhoto, isTransfer, lettersOf, notes, type Progress, unsignedChat } from './entry.js';
import { FileTokens } from './filetokens.js';
import { attachmentLetter, recognizeAttachment, retractedBy } from './letters.js';
import { Offers } from './offers.js';
import { mostPhotoBytes } from '../util/photos.js';
import { type Alert, because, checkLength } from '../util/problems.js';
import { Retractions } from './retractions.js';
import { hasCode } from '../util/storedfiles.js';
import { duration, messageOf, plainName, shortKey, size } from '../util/text.js';
import { Uploads } from './uploads.js';

/** So many files go to one contact at a time. Its client refuses a fifth. */
const mostAtOnce = 3;

/** How long later messages wait for the offer of a file while there is a connection, in ms. */
const offerPatience = 8000;

/** A signed file travels in one message, together with its name and signature. */
const mostSignedBytes = (4 << 20) - 1024;

/** The longest text that the page sends. Longer texts from other programs are cut to this length. */
const mostText = 20_000;

/** The order in which a message gets further: what was handed over and is not acknowledged is kept. */
const steps: Progress[] = ['sending', 'queued', 'written', 'handed', 'stored', 'read'];

export interface ChatOptions {
  storage: Storage;
  self: Key;
  book: Book;
  copies: Copies;
  client(): Client;
  alert(problem: Alert | string): void;
  /** Work in the background has failed. It is tried again after the next login. */
  onError(err: unknown): void;
}

export class Chat {
  /** Returns what the page calls somebody. */
  labelOf = shortKey;
  /** Is called when letters that were left at the relay can be taken. It delivers them again only after a login. */
  onRoom = (): void => {};
  readonly offers: Offers;
  readonly downloads: Downloads;
  readonly retractions: Retractions;
  readonly tokens: FileTokens;
  private readonly uploads: Uploads;
  private readonly book: Book;
  private readonly copies: Copies;
  private readonly client: () => Client;
  private readonly alert: ChatOptions['alert'];
  private readonly onError: ChatOptions['onError'];
  private readonly sending = new Map<string, { to: Key; stop: AbortController }>();
  /** Later messages wait for a file until it is `offered` or `overdue`. */
  private readonly turns = new WeakMap<Entry, 'awaited' | 'overdue' | 'offered'>();
  /** The user has agreed that the present attempt may do without the recipient's expired card. */
  private readonly anyway = new WeakSet<Entry>();
  private readonly early: EarlyReceipts;
  /** The strangers whose letters were left at the relay because their conversations were full. */
  private readonly postponed = new Set<Key>();

  constructor({ storage, self, book, copies, client, alert, onError }: ChatOptions) {
    this.book = book;
    this.copies = copies;
    this.client = client;
    this.alert = alert;
    this.onError = onError;
    this.early = new EarlyReceipts(storage, self, (key) => book.get(key)?.known === true, onError);
    const tokens = new FileTokens(storage, self, onError);
    this.tokens = tokens;
    this.offers = new Offers(book, copies, (from) => this.hasRoom(from), alert);
    this.uploads = new Uploads({ book, tokens, client, onEnd: () => this.sendAllWaiting() });
    this.downloads = new Downloads(book, client);
    const deleteOwn = (chat: Key, id: string): Promise<void> => copies.withdraw(chat, id);
    const onRefused = (chat: Key, err: unknown): void =>
      alert(because(`A message could not be deleted for ${this.labelOf(chat)}, who may still have it.`, err));
    this.retractions = new Retractions({ storage, self, tokens, client, deleteOwn, onRefused, onError });
  }

  /** Resumes the work that an earlier visit has left unfinished. The book must be loaded. */
  async restore(): Promise<void> {
    await Promise.all([this.copies.load(), this.retractions.load(), this.early.load()]);
    this.offers.restore();
    for (const { key } of this.book.list()) {
      for (const e of [...this.book.talk(key)]) {
        await this.copies.actOnText(key, e);
        // Each new offer of a file that cannot wait at the relay would add a message to the recipient's chat.
        if (e.mine && e.progress === 'running' && e.size! > mostPhotoBytes) {
          await this.book.change(key, e.id, () => ({ progress: 'failed', note: notes.needsBoth }));
        }
      }
    }
  }

  /** Begins with a new client. */
  listen(client: Client, isShared: boolean): void {
    this.tokens.listen(client, isShared);
    client.on('receipt', (r) => this.retractions.receipt(r));
    client.on('connected', () => {
      this.sendAllWaiting();
      this.downloads.resume();
      this.retractions.resume();
    });
  }

  /** Must be called when a conversation or a contact has changed. */
  look(chat: Key): void {
    this.offers.look(chat);
    this.downloads.look(chat);
    const contact = this.book.get(chat);
    if (contact === undefined) this.postponed.delete(chat);
    else if (contact.known && this.postponed.delete(chat)) this.onRoom();
    for (const e of this.book.talk(chat)) {
      const receipt = e.mine && e.progress !== 'read' ? this.early.take(chat, e.sentAs ?? e.id) : undefined;
      if (receipt !== undefined) this.receipt(receipt).catch(this.onError);
    }
  }

  /** Takes a message of somebody's. It is acknowledged when it is stored, also for the user's other devices. */
  async receive(m: Letter): Promise<void> {
    const chat = chatOf(m);
    const entry = entryFor(m);
    if (chat === unsignedChat) entry.note = `${notes.unsealed} (${m.protection}): it claims to be from ${this.labelOf(m.from)}`;
    if (this.copies.isDeleted(entry)) return;
    const retracted = retractedBy(m.from, entry);
    if (retracted !== undefined) {
      await this.copies.withdraw(m.from, retracted, entry.at);
      return this.client().acknowledgeAfter(m, this.copies.finishDeletions());
    }
    // The sender chooses the id. A repeat must neither replace an old message, nor undo the user's answer to a file.
    const isRepeat = (await this.book.find(chat, entry.id)) !== undefined;
    if (!isRepeat && !this.hasRoom(chat)) return this.client().skip(m);
    this.copies.arrived(entry);
    if (m.type === 'file' && !isRepeat) return this.receiveFile(chat, m, entry);
    if (entry.ref !== undefined && this.book.get(chat)?.known) entry.progress = 'done';
    const stored = isRepeat ? this.book.save(chat) : this.book.put(chat, entry);
    this.client().acknowledgeAfter(m, stored.then(() => this.copies.secure(chat, entry.id)));
  }

  private async receiveFile(chat: Key, m: Letter, entry: Entry): Promise<void> {
    const content = new Blob([m.bytes]);
    if (!this.book.get(chat)?.known) {
      return this.offers.admitsStranger(chat) ? this.offers.hold(chat, entry, content) : this.client().skip(m);
    }
    await this.book.putFile(chat, entry, content);
    await this.copies.secure(chat, entry.id);
  }

  /** Returns whether a conversation can take more, and otherwise tells the user. */
  private hasRoom(from: Key): boolean {
    if (!this.book.isFull(from)) return true;
    this.postponed.add(from);
    const text = from === unsignedChat
      ? 'More unsigned messages are waiting at the relay. Delete that chat, then reload the page.'
      : `More messages from ${this.labelOf(from)} are waiting at the relay. Add them as a contact to get those.`;
    this.alert({ text, details: '', isOver: () => !this.postponed.has(from) });
    return false;
  }

  /** Sends a text or a JSON value. */
  async say(to: Key, kind: 'text' | 'json', text: string, signed: boolean): Promise<void> {
    const entry = newEntry(to, kind, kind === 'json' ? pretty(text) : text, signed);
    checkLength(entry.text, mostText, 'Split it, or send it as a file.');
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
    if (file.size > mostFileBytes) await this.uploads.refuseForPage(to, file);
    const entry = { ...newEntry(to, 'file', plainName(file.name), signed), size: file.size };
    await this.book.put(to, entry);
    if (file.size <= mostFileBytes) await this.book.putFile(to, entry, file).catch(() => undefined);
    if (!this.book.files.has(entry.id)) this.book.files.set(entry.id, file); // it lasts for this visit
    this.sendWaiting(to);
  }

  private sendAllWaiting(): void {
    for (const { key } of this.book.list()) this.sendWaiting(key);
  }

  /** Sends what waits, also since an earlier visit. Uploads start at once, and letters go in order. */
  private sendWaiting(to: Key): void {
    if (!this.client().connected) return; // do not queue letters while offline, because a queued letter cannot be taken back
    const waiting = this.book.talk(to).filter((t) => t.mine && (t.progress === 'sending' || t.progress === 'running'));
    for (const e of waiting) {
      if (e.kind !== 'file') continue;
      if (!this.turns.has(e)) this.awaitOffer(to, e);
      this.uploads.start(to, e);
    }
    let isBehindUpload = false; // on a slow link, texts overtake photos, but those keep their order
    for (const e of waiting) {
      const { held } = e;
      if (e.kind === 'file') {
        if (!isBehindUpload) this.dispatch(to, e);
        if (isLarge(e)) continue;
        if ((this.turns.get(e) ?? 'awaited') === 'awaited') return;
        isBehindUpload ||= this.uploads.routeOf(e) === undefined;
      } else if (held !== undefined) {
        this.book.change(to, e.id, () => ({ held: undefined })).catch(() => undefined); // deliver stores the entry again
        void this.deliverStoppably(to, e, bodyOf(e.kind, held), held);
      }
    }
  }

  /** Sends a file on its route, if it has one. A recipient takes only a few live transfers at a time. */
  private dispatch(to: Key, e: Entry): void {
    const route = this.uploads.routeOf(e);
    if (route === undefined || this.sending.has(e.id)) return;
    if (route === 'stored') return void this.announce(to, e);
    const file = this.book.files.get(e.id);
    const running = this.book.talk(to).filter((t) => this.sending.has(t.id) && isTransfer(t) && t.progress !== 'stored');
    const places = isPhoto(e) ? mostAtOnce : mostAtOnce - 1; // other files wait for consent, and leave a place for photos
    if (file !== undefined && running.length < places) void this.transfer(to, e, file);
  }

  /** Sends the letter for a stored file. If a reload makes the page repeat it, it has the same id. */
  private async announce(to: Key, e: Entry): Promise<void> {
    const options = { idempotencyKey: `${e.ref!} ${e.attempt ?? 0}` };
    const delivered = this.deliverStoppably(to, e, attachmentLetter(e.text, e.ref!), undefined, options);
    this.takePlace(to, e);
    await delivered;
  }

  /** Like `deliver`, but `end` can stop the letter until the client has queued it. */
  private async deliverStoppably(to: Key, e: Entry, body: Body, held?: string, more: SendOptions = {}): Promise<void> {
    const stop = new AbortController();
    this.sending.set(e.id, { to, stop });
    await this.deliver(to, e, body, held, { ...more, signal: stop.signal }).finally(() => this.sending.delete(e.id));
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
    if (e.kind === 'file') return this.book.files.has(e.id) || (e.ref !== undefined && e.note !== notes.fileMissing);
    return e.held !== undefined || e.text.length < mostText;
  }

  canSendAnyway(e: Entry): boolean {
    return this.canRetry(e) && e.note === notes.absent;
  }

  /** With `anyway`, the entry is sent even if the recipient's card has expired. */
  async retry(to: Key, e: Entry, anyway = false): Promise<void> {
    if (anyway) this.anyway.add(e);
    else this.anyway.delete(e);
    this.turns.delete(e);
    this.uploads.reset(e);
    const attempt = (e.attempt ?? 0) + 1;
    const sentBefore = lettersOf(e).join(' ');
    const held = e.kind === 'file' ? undefined : e.held ?? e.text;
    const note = e.signed ? notes.signed : undefined;
    await this.book.change(to, e.id, () => ({ progress: 'sending', attempt, sentBefore, done: 0, note, held }));
    this.sendWaiting(to);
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
  private async deliver(to: Key, entry: Entry, body: Body, held?: string, more: SendOptions = {}): Promise<void> {
    try {
      const options = { ...more, until: 'queued', protection: entry.signed ? 'signed' : 'sealed' } as const;
      const { id, status, suite } = await this.withConsent(to, entry, () => this.client().send(to, body, options));
      // The status may be any, since receipts arrive while the client stores the letter.
      await this.advance(to, entry, status, { sentAs: id, ...(suite === 2 && { note: notes.classical }) });
    } catch (err) {
      if (more.signal?.aborted) return;
      if (entry.ref !== undefined && hasCode(err, 'closed')) return; // the next client sends it
      await this.book.change(to, entry.id, () => ({ progress: 'failed', note: noteOf(err), held }));
    }
  }

  async receipt(r: Receipt): Promise<void> {
    await this.book.find(r.to, r.id);
    const entry = this.book.talk(r.to).findLast((e) => (e.sentAs ?? e.id) === r.id); // it may have got its id meanwhile
    if (entry === undefined) return this.early.add(r);
    if (steps.indexOf(r.status) > steps.indexOf(entry.progress)) await this.advance(r.to, entry, r.status);
  }

  /** Of the files that have arrived, only small ones are kept, such as photos. */
  private async advance(to: Key, e: Entry, progress: Progress, more: Partial<Entry> = {}): Promise<void> {
    await this.book.change(to, e.id, () => ({
      progress, ...(progress === 'stored' && { storedAt: Date.now() }), ...(e.progress === 'failed' && { note: undefined }), ...more,
    }));
    if (progress === 'read' && e.kind === 'file' && e.size! > mostPhotoBytes) await this.book.deleteFile(e.id);
  }

  /** Marks a message as failed, and returns whether the user is told of it. */
  async refused(r: Receipt & { error: Error }): Promise<boolean> {
    const entry = await this.book.find(r.to, r.id);
    if (entry !== undefined) await this.book.change(r.to, entry.id, () => ({ progress: 'failed', note: r.error.message }));
    return entry !== undefined || this.retractions.refused(r);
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
        onStart: (sentAs) => void this.book.change(to, id, () => ({ sentAs })),
        onOffered: () => setTimeout(() => this.offerTaken(to, e), 2), // the recipient orders by the relay's time, which is in whole ms
        onStored: () => void this.book.change(to, id, () => ({ progress: 'stored', storedAt: Date.now() }))
          .then(() => this.sendWaiting(to)),
        onProgress: (done) => void this.book.change(to, id, () => ({ done }), false),
      }));
      await this.advance(to, e, 'read');
    } catch (err) {
      const note = stop.signal.aborted ? notes.cancelled : noteOf(err);
      if (!stop.signal.aborted || e.progress !== 'failed') await this.book.change(to, id, () => ({ progress: 'failed', note }));
    } finally {
      this.sending.delete(id);
      this.sendWaiting(to);
    }
  }

  private offerTaken(to: Key, e: Entry): void {
    this.takePlace(to, e);
    this.sendWaiting(to);
  }

  /** Lets later messages go. If some have gone already, the file takes the place that it has for the recipient. */
  private takePlace(to: Key, e: Entry): void {
    const hasGone = (t: Entry): boolean => {
      if (t.kind !== 'file') return t.held === undefined;
      return this.turns.get(t) === 'offered' || (t.ref !== undefined && t.progress !== 'sending');
    };
    void this.book.moveBehind(to, e, (t) => t.mine && t.progress !== 'failed' && hasGone(t));
    this.turns.set(e, 'offered');
  }

  canCancel(e: Entry): boolean {
    if (!e.mine || e.kind !== 'file' || e.signed) return false;
    const isLeftAtRelay = e.progress === 'stored' && e.ref === undefined && this.sending.has(e.id);
    return e.progress === 'sending' || e.progress === 'running' || isLeftAtRelay;
  }

  async cancel(to: Key, e: Entry): Promise<void> {
    this.end([e]);
    const ref = isUnannounced(e) ? undefined : e.ref;
    await this.book.change(to, e.id, () => ({ progress: 'failed', note: notes.cancelled, ref }));
    this.sendWaiting(to);
  }

  /** Gives up a message that the relay has dropped, so that the user can send it again. */
  async expire(to: Key, e: Entry, lifetime: number): Promise<void> {
    const note = `${notes.expired} ${duration(lifetime)} at the relay, without a receipt`;
    const changed = this.book.change(to, e.id, () => ({ progress: 'failed', note }));
    this.sending.get(e.id)?.stop.abort();
    await changed;
  }

  /** Deletes a message on all of the user's devices. The other person keeps it, unless it was still waiting here. */
  async delete(who: Key, e: Entry): Promise<void> {
    this.end([e]);
    await this.book.delete(who, e);
    this.sendWaiting(who);
  }

  /** Ends the transfers of these entries: it refuses incoming offers, and gives up whatever has not been sent. */
  end(entries: Entry[]): void {
    const ids = new Set(entries.map(({ id }) => id));
    this.downloads.stop((id) => ids.has(id));
    for (const e of entries) {
      this.sending.get(e.id)?.stop.abort();
      // Deleting the entry takes a moment, and a new connection must not send it meanwhile.
      if (e.progress === 'sending') e.held = undefined;
      if (e.kind !== 'file') continue;
      this.offers.answer(e.id, false);
      this.uploads.stop(e);
      if (isUnannounced(e)) this.tokens.discard(e.id).catch(() => undefined); // the file expires
    }
  }

  /** Refuses what somebody offers, and cancels the files on their way there. The conversation stays. */
  async cancelTransfers(who: Key): Promise<void> {
    this.offers.refuseAll(who);
    const unfinished = this.book.talk(who).filter((e) => this.canCancel(e));
    await Promise.all(unfinished.map((e) => this.cancel(who, e)));
  }

  /** Refuses what a contact offers, and gives up what is on its way there: nobody could do so later. */
  endAll(who: Key): void {
    this.end(this.book.talk(who));
    this.offers.refuseAll(who);
    this.downloads.stop((id) => id.startsWith(`${who}/`));
    for (const { to, stop } of this.sending.values()) if (to === who) stop.abort();
  }
}

function isAbsence(err: unknown): boolean {
  return (err as Partial<SottoError>).detail === 'card-expired';
}

function noteOf(err: unknown): string {
  if ((err as Partial<SottoError>).detail === 'legacy-recipient') {
    return `${notes.legacy} and cannot open it; if that is true, send it as “signed only”, under “Developer options”`;
  }
  return isAbsence(err) ? notes.absent : messageOf(err);
}

function newEntry(to: Key, kind: Entry['kind'], text: string, signed: boolean): Entry {
  const id = idOf(to, crypto.randomUUID());
  return { id, mine: true, at: Date.now(), kind, text, progress: 'sending', ...(signed && { signed, note: notes.signed }) };
}

function bodyOf(kind: 'text' | 'json', text: string): Body {
  return kind === 'json' ? { json: JSON.parse(text) as unknown } : text;
}

/** Reports whether a file has been uploaded, but its recipient has not been told. */
function isUnannounced(e: Entry): boolean {
  return e.mine && e.ref !== undefined && e.sentAs === undefined;
}

/** Returns the conversation that gets a letter. */
export function chatOf({ from, protection }: Letter): Key {
  return protection === 'unsigned' || protection === 'clear' ? unsignedChat : from;
}

function entryFor(m: Letter): Entry {
  const sealed = m.protection === 'sealed' || m.protection === 'encrypted';
  const entry: Entry = {
    id: idOf(chatOf(m), m.id), mine: false, at: m.time.getTime(), kind: 'text', text: '', progress: 'received',
    ...(!sealed && { note: `${notes.unsealed} (${m.protection}): relays could read it` }),
    ...(m.suite === 2 && { note: notes.classical }),
  };
  if (m.type === 'raw') return { ...entry, text: `${m.bytes.length} bytes of binary data` };
  if (m.type === 'file') return { ...entry, kind: 'file', text: plainName(m.name!), size: m.bytes.length, progress: 'done' };
  const text = m.type === 'json' ? pretty(m.text) : m.text;
  Object.assign(entry, { kind: m.type, text: text.slice(0, mostText) });
  if (text.length > mostText) entry.note = `${notes.truncated} ${size(m.bytes.length)}`;
  else recognizeAttachment(entry);
  return entry;
}

function pretty(json: string): string {
  try {
    return JSON.stringify(JSON.parse(json), null, 2);
  } catch {
    return json;
  }
}
