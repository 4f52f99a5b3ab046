// Contacts, and what was said with each, as this browser stores them.

import type { Spool } from '../../sdk/js/src/files/index.js';
import type { Key, Storage } from '../../sdk/js/src/index.js';
import { awaitsFile, type Entry } from './entry.js';
import { arrivalOf } from './readmarks.js';
import { previewOf } from './text.js';

export interface Contact {
  key: Key;
  name: string; // empty: none was given
  /** We have added them. Who has only written to us is a stranger. */
  known: boolean;
  unread: number;
  last: number; // when something was said, ms since 1970
  muted?: boolean;
  /** What the list shows of the latest entry, so that it need not wait for the talks. */
  preview?: string;
  /** How many old entries have made room for new ones. */
  dropped?: number;
}

/** Larger files are neither taken nor kept: a private window collects them in memory. */
export const mostFileBytes = 256 << 20;

/** The note of a transfer that has ended with the page. It may go on later, or on another device. */
export const interruptedNote = 'interrupted';

/** A conversation keeps so many messages, and as many files. */
const mostEntries = { contact: 1000, stranger: 100 };
const mostContacts = 500;

export class Book {
  private readonly contacts = new Map<Key, Contact>();
  private readonly talks = new Map<Key, Entry[]>();
  /** The stored files, by the id of their entry. The browser keeps their content on disk. */
  readonly files = new Map<string, Blob>();
  /** The temporary copies of files that came during this visit. WebKit goes on reading from them after they are stored. */
  readonly spools = new Map<string, Spool>();
  /** The contacts whose stored records are in an unknown format. Those records are left unchanged. */
  readonly unreadable = new Set<Key>();
  /**
   * These are told of the user's choices before the book changes, which it does not if they fail. A removed contact has no
   * name.
   */
  onContact = async (_key: Key, _name: string | undefined): Promise<void> => {};
  onMute = async (_key: Key, _muted: boolean): Promise<void> => {};
  onDelete = async (_key: Key, _entries: Entry[], _isAll: boolean): Promise<void> => {};
  /** For each talk, the write that is running, and the one that waits for it. */
  private readonly writes = new Map<Key, { running: Promise<void>; next?: Promise<void> }>();
  private closed = false;

  /** onChange is told whose talk or entry in the list of contacts is another. */
  constructor(private readonly storage: Storage, private readonly self: Key, private readonly onChange: (who: Key) => void) {}

  /** Reads what the list of chats needs. Only `list` and `get` may be called until `loadTalks` has finished too. */
  async loadContacts(): Promise<void> {
    for (const [key, contact] of await this.readAll('contact')) {
      if (isContact(contact)) this.contacts.set(key, contact);
      else this.unreadable.add(key);
    }
  }

  async loadTalks(): Promise<void> {
    const [talks, files] = await Promise.all([this.readAll('talk'), this.readAll('file')]);
    for (const key of this.contacts.keys()) {
      const talk = talks.has(key) ? talks.get(key) : [];
      if (isTalk(talk)) {
        this.talks.set(key, talk);
      } else {
        this.contacts.delete(key);
        this.unreadable.add(key);
      }
    }
    await this.loadFiles(files);
    for (const [key, talk] of this.talks) this.talks.set(key, talk.map((e) => (this.wasInterrupted(e) ? interrupted(e) : e)));
    for (const c of this.contacts.values()) { // earlier releases have stored no preview
      if (c.preview !== this.previewOf(c.key)) this.saveContact(c).catch(() => undefined); // the next visit tries again
    }
  }

  /** Reports whether a stored entry was in progress when the page ended, and cannot go on. */
  private wasInterrupted({ id, progress, held, copiedRank }: Entry): boolean {
    const isLocalOffer = progress === 'offered' && copiedRank === undefined; // another device may have any other
    return (progress === 'sending' || progress === 'running' || isLocalOffer) && held === undefined && !this.files.has(id);
  }

  private async readAll(what: string): Promise<Map<string, unknown>> {
    const prefix = this.place(what, '');
    return new Map((await this.storage.list(prefix)).map(([name, value]) => [name.slice(prefix.length), value]));
  }

  /** Takes the stored files, and deletes those whose entry was not completed before the page ended. */
  private async loadFiles(files: Map<string, unknown>): Promise<void> {
    for (const [id, value] of files) {
      const talk = this.talks.get(id.split('/')[0]!);
      if (talk === undefined || !isStoredFile(value)) continue; // it may be from a newer version
      if (talk.some((e) => e.id === id && (e.mine || e.progress === 'done' || e.progress === 'offered'))) this.files.set(id, value.blob);
      else await this.storage.delete(this.place('file', id));
    }
  }

  /** Keeps nothing more, and takes nothing: another page does from now on, and has read what was kept. */
  close(): void {
    this.closed = true;
  }

  /** Those we have added or heard of, the latest first. */
  list(): Contact[] {
    return [...this.contacts.values()].sort((a, b) => b.last - a.last);
  }

  get(key: Key): Contact | undefined {
    return this.contacts.get(key);
  }

  talk(key: Key): Entry[] {
    return this.talks.get(key) ?? [];
  }

  /** Returns the entry that has an id, or was sent under it. */
  async find(key: Key, id: string): Promise<Entry | undefined> {
    return this.talk(key).findLast((e) => e.id === id || e.sentAs === id);
  }

  /** Returns a whole conversation. */
  async all(key: Key): Promise<Entry[]> {
    return this.talk(key);
  }

  /** Returns what the other person has sent, in the order in which it has arrived. The unread entries are the last. */
  incoming(key: Key): Entry[] {
    return this.talk(key).filter((e) => !e.mine).sort((a, b) => arrivalOf(a) - arrivalOf(b));
  }

  /** Says whether there is a place for somebody: strangers make room, contacts don't. */
  hasPlaceFor(key: Key): boolean {
    return this.contacts.has(key) || this.contacts.size < mostContacts || this.stranger !== undefined;
  }

  /** Says whether another entry could displace one that is unread. */
  isFull(key: Key): boolean {
    const c = this.contacts.get(key);
    return c !== undefined && c.unread >= limitOf(c);
  }

  awaitsFile(e: Entry): boolean {
    return awaitsFile(e, this.files.has(e.id));
  }

  async add(key: Key, name: string): Promise<void> {
    const c = this.ensure(key);
    await this.onContact(key, name || c.name);
    c.known = true;
    if (name !== '') c.name = name;
    await this.saveContact(c);
  }

  /** Takes a contact as another device has added or renamed it, or the news that it has removed one. */
  async adopt(key: Key, added: { name: string; at: number } | undefined): Promise<void> {
    const old = this.contacts.get(key);
    if (added === undefined) {
      if (!old?.known) return;
      Object.assign(old, { known: false, name: '' });
      return this.talk(key).length === 0 ? this.forget(key) : this.saveContact(old);
    }
    if ((old?.known && old.name === added.name) || !this.hasPlaceFor(key)) return;
    await this.saveContact(Object.assign(this.ensure(key), { known: true, name: added.name, last: old?.last ?? added.at }));
  }

  /** Removes a contact and the conversation, on all of the user's devices. */
  async remove(key: Key): Promise<void> {
    await this.onDelete(key, this.talk(key), true);
    await Promise.all([this.onContact(key, undefined), this.onMute(key, false), this.forget(key)]);
  }

  private async forget(key: Key): Promise<void> {
    this.contacts.delete(key);
    this.talks.delete(key);
    const files = [...this.files.keys()].filter((id) => id.startsWith(`${key}/`));
    if (this.closed) return;
    await Promise.all([
      ...files.map((id) => this.deleteFile(id)),
      this.storage.delete(this.place('contact', key)),
      this.storage.delete(this.place('talk', key)),
    ]);
    this.onChange(key);
  }

  /** Deletes a message on all of the user's devices. */
  async delete(key: Key, e: Entry): Promise<void> {
    await this.onDelete(key, [e], false);
    this.drop(key, [e]);
    await this.save(key);
  }

  /** Takes entries out of a talk. It is stored by the next call of `save`. */
  drop(key: Key, entries: Entry[]): void {
    const c = this.contacts.get(key);
    if (c === undefined) return;
    const gone = new Set(entries);
    const theirs = this.incoming(key);
    c.unread -= theirs.slice(Math.max(0, theirs.length - c.unread)).filter((e) => gone.has(e)).length;
    this.talks.set(key, this.talk(key).filter((e) => !gone.has(e)));
    for (const { id } of entries) this.deleteFile(id).catch(() => undefined); // the next visit tries again
  }

  /** Stores a conversation. That of a stranger is removed when it has become empty. */
  async save(key: Key): Promise<void> {
    if (this.closed) throw new Error('another tab has taken over');
    const c = this.contacts.get(key);
    if (c === undefined) return;
    if (!c.known && this.talk(key).length === 0) return this.forget(key);
    await Promise.all([this.saveContact(c), this.saveTalk(key)]);
  }

  async mute(key: Key, muted: boolean): Promise<void> {
    this.ensure(key);
    await Promise.all([this.onMute(key, muted), this.adoptMute(key, muted)]);
  }

  async adoptMute(key: Key, muted: boolean): Promise<void> {
    const c = this.contacts.get(key);
    if (c !== undefined && (c.muted ?? false) !== muted) await this.saveContact(Object.assign(c, { muted }));
  }

  /** Notes that the user has seen all but the last few entries. */
  async seen(key: Key, left = 0): Promise<void> {
    const c = this.contacts.get(key);
    if (c === undefined || c.unread <= left) return;
    c.unread = left;
    await this.saveContact(c);
  }

  /** Sets an entry of a talk, or changes the one that has its id. */
  async put(key: Key, e: Entry): Promise<void> {
    if (this.closed) throw new Error('another tab has taken over');
    const c = this.ensure(key);
    const talk = this.talks.get(key)!;
    const i = talk.findIndex((t) => t.id === e.id);
    if (i >= 0) {
      Object.assign(talk[i]!, { ...e, note: e.note });
      await this.saveTalk(key);
    } else {
      const previous = e.mine ? undefined : this.incoming(key).at(-1);
      if (previous !== undefined && e.at <= arrivalOf(previous)) e.arrival = arrivalOf(previous) + 1;
      this.insert(c, e, e.mine ? talk.length : 1 + talk.findLastIndex((t) => t.mine || precedes(t, e)), limitOf(c));
      await this.save(key);
    }
  }

  /**
   * Adds an entry from another device, at its time but not before the entry that it followed there, since clocks differ. It is
   * stored by the next call of `save`. The news that its sender is a contact may come later.
   */
  insertCopy(key: Key, e: Entry, after: string | undefined, isOfContact: boolean): void {
    const c = this.ensure(key);
    const index = 1 + this.talk(key).findLastIndex((t) => t.at <= e.at || t.id === after);
    this.insert(c, e, index, isOfContact ? mostEntries.contact : limitOf(c));
  }

  private insert(c: Contact, e: Entry, index: number, limit: number): void {
    const talk = this.talk(c.key);
    talk.splice(index, 0, e);
    c.last = talk.length === 1 ? e.at : Math.max(c.last, e.at);
    if (!e.mine) c.unread++;
    if (talk.length <= limit) return;
    const alike = talk.filter((t) => t !== e && (t.kind === 'file') === (e.kind === 'file'));
    for (const old of alike.slice(0, Math.max(0, alike.length + 1 - limit))) {
      talk.splice(talk.indexOf(old), 1);
      c.dropped = (c.dropped ?? 0) + 1;
      this.deleteFile(old.id).catch(() => undefined); // the next visit tries again
    }
    if (c.unread > limit) c.unread = Math.min(c.unread, talk.filter((t) => !t.mine).length);
  }

  /** Stores a file, and then its entry. Both survive a reload once it has resolved. */
  async putFile(key: Key, e: Entry, blob: Blob): Promise<void> {
    if (this.closed) throw new Error('another tab has taken over');
    this.ensure(key);
    const name = this.place('file', e.id);
    await this.storage.set(name, { version: 1, blob });
    const stored = await this.storage.get(name); // unlike blob, it takes no memory
    this.files.set(e.id, isStoredFile(stored) ? stored.blob : blob);
    await this.put(key, e);
  }

  async deleteFile(id: string): Promise<void> {
    void this.spools.get(id)?.discard();
    this.spools.delete(id);
    if (this.files.delete(id) && !this.closed) await this.storage.delete(this.place('file', id));
  }

  /** Changes an entry, if it is there. */
  async change(key: Key, id: string, f: (e: Entry) => Partial<Entry>, keep = true): Promise<void> {
    const e = this.talks.get(key)?.find((t) => t.id === id);
    if (e === undefined) return;
    Object.assign(e, f(e));
    if (keep) await this.saveTalk(key);
    else this.onChange(key);
  }

  /** Moves an entry behind the last later one that has overtaken it. */
  async moveBehind(key: Key, e: Entry, hasOvertaken: (other: Entry) => boolean): Promise<void> {
    const talk = this.talk(key);
    const [from, to] = [talk.indexOf(e), talk.findLastIndex(hasOvertaken)];
    if (from < 0 || to <= from) return;
    talk.splice(to, 0, ...talk.splice(from, 1));
    await Promise.all([this.saveContact(this.ensure(key)), this.saveTalk(key)]);
  }

  private ensure(key: Key): Contact {
    if (this.unreadable.has(key)) throw new Error('this conversation is damaged or from a newer version of the page; upgrade the relay');
    let c = this.contacts.get(key);
    if (c === undefined) {
      if (this.contacts.size >= mostContacts) this.makeRoom();
      c = { key, name: '', known: false, unread: 0, last: Date.now() };
      this.contacts.set(key, c);
      this.talks.set(key, []);
    }
    return c;
  }

  /** The one of whom nothing was heard for longest. */
  private get stranger(): Contact | undefined {
    return this.list().findLast((c) => !c.known);
  }

  private makeRoom(): void {
    const { stranger } = this;
    if (stranger === undefined) throw new Error('there are too many contacts; remove one first');
    void this.forget(stranger.key);
  }

  private previewOf(key: Key): string {
    const latest = this.talk(key).at(-1);
    return previewOf(latest?.text, latest?.mine === true);
  }

  private async saveContact(c: Contact): Promise<void> {
    c.preview = this.previewOf(c.key);
    this.onChange(c.key);
    if (!this.closed && this.contacts.get(c.key) === c) await this.storage.set(this.place('contact', c.key), c);
  }

  private async saveTalk(key: Key): Promise<void> {
    this.onChange(key);
    if (this.closed) return;
    const writes = this.writes.get(key);
    if (writes === undefined) return this.writeTalk(key);
    // A talk is stored whole, so all changes during one write share the next.
    writes.next ??= writes.running.catch(() => undefined).then(() => this.writeTalk(key));
    return writes.next;
  }

  private writeTalk(key: Key): Promise<void> {
    const running = this.storeTalk(key);
    const writes: { running: Promise<void>; next?: Promise<void> } = { running };
    this.writes.set(key, writes);
    return running.finally(() => writes.next === undefined && this.writes.delete(key));
  }

  private async storeTalk(key: Key): Promise<void> {
    if (this.closed) throw new Error('another tab has taken over');
    if (this.talks.has(key)) await this.storage.set(this.place('talk', key), this.talks.get(key));
  }

  private place(what: string, key: string): string {
    return `demo/${what}/${this.self}/${key}`;
  }
}

function limitOf(c: Contact): number {
  return mostEntries[c.known ? 'contact' : 'stranger'];
}

/** The client hands messages over in order, and files beside them. So only a file's place depends on times, which may be a second off. */
function precedes(known: Entry, next: Entry): boolean {
  return next.kind === 'file' ? known.at <= next.at : known.kind !== 'file' || known.at < next.at;
}

function isContact(value: unknown): value is Contact {
  const c = value as Partial<Contact> | null;
  return typeof c?.key === 'string' && typeof c.name === 'string' && typeof c.last === 'number' && !('version' in c);
}

export function isStoredFile(value: unknown): value is { blob: Blob } {
  const file = value as { version?: unknown; blob?: unknown } | null | undefined;
  return file?.version === 1 && file.blob instanceof Blob;
}

function isTalk(value: unknown): value is Entry[] {
  return Array.isArray(value) && value.every((e: Partial<Entry> | null) => typeof e?.text === 'string' && typeof e.at === 'number');
}

function interrupted(e: Entry): Entry {
  return { ...e, progress: 'failed', note: interruptedNote };
}
