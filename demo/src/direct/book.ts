// Contacts, and what was said with each, as this browser stores them.

import type { Key, Storage } from '../../../sdk/js/src/index.js';
import { isBehind } from '../devices/copyformat.js';
import { awaitsFile, type Entry, interruptedNote, isPending, isTransfer } from './entry.js';
import { recognizeAttachment } from './letters.js';
import { arrivalOf } from '../devices/readmarks.js';
import { Talk } from './talk.js';
import { type BlockList, isBlockList, isEntryList, noBlocks, TalkStore } from './talkstore.js';
import { previewOf } from '../util/text.js';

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
  /** How many of a stranger's old entries an earlier release has deleted to make room for new entries. */
  dropped?: number;
  /** Another device has had this person as a contact. The news of that can come after the conversation. */
  wasKnown?: boolean;
  /** Of a contact that the user has blocked: the name that it had, which may be empty. It counts only while `known` is false. */
  formerName?: string | undefined;
}

/** Larger files are neither taken nor kept: a private window collects them in memory. */
export const mostFileBytes = 256 << 20;

/** A conversation with a stranger holds up to this many messages and files. Any more wait at the relay. */
const mostOfStranger = 100;

/** Only so many of the latest messages count as unread, because those are loaded and drawn at once. */
const mostUnread = 1000;

/** The limit on chats with contacts, and separately on chats with strangers. No chat is deleted to make room. */
const mostChats = 500;

export class Book {
  private readonly contacts = new Map<Key, Contact>();
  private readonly talks = new Map<Key, Talk>();
  /** The stored files of the entries that have been loaded, by their ids. The browser keeps their content on disk. */
  readonly files = new Map<string, Blob>();
  /** The contacts whose stored records are in an unknown format. Those records are left unchanged. */
  readonly unreadable = new Set<Key>();
  /**
   * These are told of the user's choices before the book changes, which it does not if they fail. A removed contact has no
   * name.
   */
  onContact = async (_key: Key, _name: string | undefined): Promise<void> => {};
  onFormer = async (_key: Key, _name: string | undefined): Promise<void> => {};
  onMute = async (_key: Key, _muted: boolean): Promise<void> => {};
  onDelete = async (_key: Key, _entries: Entry[], _isAll: boolean): Promise<void> => {};
  /** Is told when earlier entries have been loaded for the user. */
  onEarlier = (): void => {};
  /** Entries are copied to the user's other devices, and stay loaded until then. */
  isCopied = false;
  /** The conversation that is shown. Its entries stay loaded while the user reads earlier ones. */
  private view: { key: Key; isScrolledUp(): boolean } | undefined;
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
    const [talks, lists] = await Promise.all([this.readAll('talk'), this.readAll('blocklist')]);
    for (const key of new Set([...this.contacts.keys(), ...lists.keys()])) {
      const recent = talks.has(key) ? talks.get(key) : [];
      const list = lists.has(key) ? lists.get(key) : noBlocks;
      if (isEntryList(recent) && isBlockList(list) && !this.unreadable.has(key)) {
        this.talks.set(key, this.newTalk(key, recent, list));
      } else {
        this.contacts.delete(key);
        this.unreadable.add(key);
      }
    }
    // Blocks without a contact are left from a removal that was interrupted.
    await Promise.all([...this.talks].map(([key, talk]) => (this.contacts.has(key) ? talk.open() : this.forget(key))));
    for (const c of this.contacts.values()) { // a stored contact may lack its preview
      if (c.preview !== this.previewOf(c.key)) this.saveContact(c).catch(() => undefined); // the next visit tries again
    }
  }

  private newTalk(key: Key, recent: Entry[], list: BlockList): Talk {
    return new Talk(new TalkStore(this.storage, (kind) => this.place(kind, key), list), recent, {
      unread: () => this.contacts.get(key)?.unread ?? 0,
      isPending: (e) => isPending(e, this.files.has(e.id)),
      isUncopied: isBehind,
      isInUse: (entries) => (this.view?.key === key && this.view.isScrolledUp()) || (this.isCopied && entries.some(isBehind)),
      prepare: async (entries) => {
        entries.forEach(recognizeAttachment); // an attachment may be stored as the text of its letter
        await Promise.all(entries.filter((e) => e.kind === 'file' && !this.files.has(e.id)).map((e) => this.loadFile(e)));
        for (const e of entries) if (this.wasInterrupted(e)) Object.assign(e, { progress: 'failed', note: interruptedNote });
      },
      onUnload: () => this.onChange(key),
    });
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

  /** Takes the stored file of an entry, or deletes it if the entry was not completed before the page ended. */
  private async loadFile({ id, mine, progress }: Entry): Promise<void> {
    const value = await this.storage.get(this.place('file', id));
    if (!isStoredFile(value)) return; // it may be from a newer version
    if (mine || progress === 'done' || progress === 'offered') this.files.set(id, value.blob);
    else await this.storage.delete(this.place('file', id));
  }

  /** Returns the stored blob, which takes no memory. */
  private async storeFile(id: string, blob: Blob): Promise<Blob> {
    const name = this.place('file', id);
    await this.storage.set(name, { version: 1, blob });
    const stored = await this.storage.get(name);
    return isStoredFile(stored) ? stored.blob : blob;
  }

  /** Keeps nothing more, and takes nothing: another page does from now on, and has read what was kept. */
  close(): void {
    this.closed = true;
    for (const talk of this.talks.values()) talk.close();
  }

  /** Those we have added or heard of, the latest first. */
  list(): Contact[] {
    return [...this.contacts.values()].sort((a, b) => b.last - a.last);
  }

  get(key: Key): Contact | undefined {
    return this.contacts.get(key);
  }

  /** Returns the loaded entries, which include the latest, the unread and the pending ones. */
  talk(key: Key): Entry[] {
    return this.talks.get(key)?.loaded ?? [];
  }

  /** Returns the parts of a conversation that reading it by pages needs. */
  pages(key: Key): Pick<Talk, 'latest' | 'hasEarlier' | 'isDamaged' | 'loadAround' | 'loadUncopied'> | undefined {
    return this.talks.get(key);
  }

  get hasUncopied(): boolean {
    return [...this.talks.values()].some((talk) => talk.hasUncopied);
  }

  /** Returns the entry that has an id, or was sent under it. */
  async find(key: Key, id: string): Promise<Entry | undefined> {
    const isWanted = (e: Entry): boolean => e.id === id || e.sentAs === id;
    if (!this.talk(key).some(isWanted)) await this.talks.get(key)?.loadAround([id]);
    return this.talk(key).findLast(isWanted);
  }

  /** Returns a whole conversation. */
  async all(key: Key): Promise<Entry[]> {
    await this.talks.get(key)?.loadAll();
    return this.talk(key);
  }

  async loadEarlier(key: Key): Promise<void> {
    await this.talks.get(key)?.loadEarlier();
    this.onEarlier();
    this.onChange(key);
  }

  setView(view: Book['view']): void {
    if (this.view !== undefined) this.talks.get(this.view.key)?.tidy();
    this.view = view;
  }

  /** Returns the latest of what the other person has sent, in the order of its arrival. The unread entries are the last. */
  incoming(key: Key): Entry[] {
    return this.talk(key).filter((e) => !e.mine).sort((a, b) => arrivalOf(a) - arrivalOf(b)).slice(-mostUnread);
  }

  /** Says whether there is a place for a chat with a stranger, or with a contact. */
  hasPlaceFor(key: Key, isContact = false): boolean {
    return this.contacts.has(key) || [...this.contacts.values()].filter((c) => isStranger(c) !== isContact).length < mostChats;
  }

  /** Says whether the letters of somebody who is not a contact have to wait at the relay. */
  isFull(key: Key): boolean {
    const c = this.contacts.get(key);
    if (c === undefined || c.known) return false;
    return (isStranger(c) ? this.talks.get(key)!.length : c.unread) >= mostOfStranger;
  }

  awaitsFile(e: Entry): boolean {
    return awaitsFile(e, this.files.has(e.id));
  }

  async add(key: Key, name: string): Promise<void> {
    if (!this.hasPlaceFor(key, true)) throw new Error('there are too many contacts; remove one first');
    const c = this.ensure(key);
    await Promise.all([this.onContact(key, name || c.name), this.onFormer(key, undefined)]);
    c.known = true;
    c.formerName = undefined;
    if (name !== '') c.name = name;
    await this.saveContact(c);
  }

  /** Takes a contact as another device has added or renamed it, or the news that it has removed one. */
  async adopt(key: Key, added: { name: string; at: number } | undefined): Promise<void> {
    const old = this.contacts.get(key);
    if (added === undefined) {
      if (!old?.known) return;
      Object.assign(old, { known: false, wasKnown: true, name: '' });
      return this.isEmpty(key) ? this.forget(key) : this.saveContact(old);
    }
    if ((old?.known && old.name === added.name) || !this.hasPlaceFor(key, true)) return;
    await this.saveContact(Object.assign(this.ensure(key), { known: true, name: added.name, last: old?.last ?? added.at }));
  }

  /** Reports whether a conversation has entries, and is with somebody who is or was a contact. */
  hasHistory(key: Key): boolean {
    const c = this.contacts.get(key);
    return c !== undefined && !isStranger(c) && !this.isEmpty(key);
  }

  /** Takes a contact's rights away, on all of the user's devices. The whole conversation stays. */
  async retire(key: Key): Promise<void> {
    const c = this.ensure(key);
    const name = c.known ? c.name : c.formerName ?? '';
    await Promise.all([this.onFormer(key, name), this.onContact(key, undefined)]);
    await Promise.all([this.adoptFormer(key, name), this.adopt(key, undefined)]);
  }

  async adoptFormer(key: Key, formerName: string | undefined): Promise<void> {
    const c = this.contacts.get(key);
    if (c !== undefined && c.formerName !== formerName) await this.saveContact(Object.assign(c, { formerName }));
  }

  /** Removes a contact and the conversation, on all of the user's devices. */
  async remove(key: Key): Promise<void> {
    await this.onDelete(key, await this.all(key), true);
    await Promise.all([this.onContact(key, undefined), this.onFormer(key, undefined), this.onMute(key, false), this.forget(key)]);
  }

  private async forget(key: Key): Promise<void> {
    const talk = this.talks.get(key);
    this.contacts.delete(key);
    talk?.clear();
    if (this.closed) return;
    await Promise.all([this.storage.delete(this.place('contact', key)), this.deleteFilesOf(key), talk?.save()]);
    if (!this.contacts.has(key)) this.talks.delete(key); // otherwise a message has begun it again
    this.onChange(key);
  }

  private async deleteFilesOf(key: Key): Promise<void> {
    const deletions = [...this.files.keys()].filter((id) => id.startsWith(`${key}/`)).map((id) => this.deleteFile(id));
    const [others] = await Promise.all([this.storage.list(this.place('file', `${key}/`)), ...deletions]);
    await Promise.all(others.map(([name]) => this.storage.delete(name)));
  }

  private isEmpty(key: Key): boolean {
    return !this.talks.get(key)?.length;
  }

  /** Deletes a message on all of the user's devices. */
  async delete(key: Key, e: Entry): Promise<void> {
    await this.onDelete(key, [e], false);
    const loaded = await this.find(key, e.id);
    this.drop(key, [loaded ?? e]);
    await this.save(key);
  }

  /** Takes entries out of a talk. It is stored by the next call of `save`. */
  drop(key: Key, entries: Entry[]): void {
    const c = this.contacts.get(key);
    if (c === undefined) return;
    const gone = new Set(entries);
    const theirs = this.incoming(key);
    c.unread -= theirs.slice(Math.max(0, theirs.length - c.unread)).filter((e) => gone.has(e)).length;
    this.talks.get(key)!.remove(entries);
    for (const { id } of entries) this.deleteFile(id).catch(() => undefined); // it goes with the conversation at the latest
  }

  /** Stores a conversation. That of a stranger is removed when it has become empty. */
  async save(key: Key): Promise<void> {
    if (this.closed) throw new Error('another tab has taken over');
    const c = this.contacts.get(key);
    if (c === undefined) return;
    if (!c.known && this.isEmpty(key)) return this.forget(key);
    const talk = this.talks.get(key)!;
    if (talk.hasEarlier && talk.latest.length === 0) await talk.loadEarlier(); // for the preview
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
    this.talks.get(key)?.tidy();
    await this.saveContact(c);
  }

  /** Sets an entry of a talk, or changes the one that has its id. */
  async put(key: Key, e: Entry): Promise<void> {
    if (this.closed) throw new Error('another tab has taken over');
    if (!e.mine && this.talks.get(key)?.hasEarlier) await this.find(key, e.id);
    const c = this.ensure(key);
    const old = this.talk(key).findLast((t) => t.id === e.id);
    if (old !== undefined) {
      Object.assign(old, { ...e, note: e.note });
      await this.saveTalk(key);
    } else {
      const previous = e.mine ? undefined : this.incoming(key).at(-1);
      if (previous !== undefined && e.at <= arrivalOf(previous)) e.arrival = arrivalOf(previous) + 1;
      this.talks.get(key)!.insertRecent(e, (t) => e.mine || t.mine || precedes(t, e));
      this.count(c, e);
      await this.save(key);
    }
  }

  /**
   * Adds an entry from another device, at its time but not before the entry that it followed there, since clocks differ. It is
   * stored by the next call of `save`. Its place must have been loaded.
   */
  insertCopy(key: Key, e: Entry, after: string | undefined, isOfContact: boolean): void {
    const c = this.ensure(key);
    if (isOfContact) c.wasKnown = true;
    this.talks.get(key)!.insert(e, (t) => t.at <= e.at || t.id === after);
    this.count(c, e);
  }

  /** Accounts for an entry that has been inserted. */
  private count(c: Contact, e: Entry): void {
    c.last = this.talks.get(c.key)!.length === 1 ? e.at : Math.max(c.last, e.at);
    if (!e.mine) c.unread = Math.min(c.unread + 1, mostUnread);
  }

  /** Stores a file, and then its entry. Both survive a reload once it has resolved. */
  async putFile(key: Key, e: Entry, blob: Blob): Promise<void> {
    if (this.closed) throw new Error('another tab has taken over');
    this.ensure(key);
    this.files.set(e.id, await this.storeFile(e.id, blob));
    await this.find(key, e.id); // it may have been unloaded meanwhile
    await this.put(key, e);
  }

  async deleteFile(id: string): Promise<void> {
    if (this.files.delete(id) && !this.closed) await this.storage.delete(this.place('file', id));
  }

  /** Changes an entry, if it is there. */
  async change(key: Key, id: string, f: (e: Entry) => Partial<Entry>, keep = true): Promise<void> {
    const e = this.talk(key).findLast((t) => t.id === id) ?? (await this.find(key, id));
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
    this.talks.get(key)!.remove([e]);
    this.talks.get(key)!.insert(e, (other) => other === talk[to]);
    await Promise.all([this.saveContact(this.ensure(key)), this.saveTalk(key)]);
  }

  private ensure(key: Key): Contact {
    if (this.unreadable.has(key)) throw new Error('this conversation is damaged or from a newer version of the page; upgrade the relay');
    let c = this.contacts.get(key);
    if (c === undefined) {
      c = { key, name: '', known: false, unread: 0, last: Date.now() };
      this.contacts.set(key, c);
      if (!this.talks.has(key)) this.talks.set(key, this.newTalk(key, [], noBlocks));
    }
    return c;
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
    if (!this.closed) await this.talks.get(key)?.save();
  }

  private place(what: string, key: string): string {
    return `demo/${what}/${this.self}/${key}`;
  }
}

/** Reports whether somebody was a contact until the user blocked them. */
export function isFormer(c: Contact | undefined): c is Contact & { formerName: string } {
  return c !== undefined && !c.known && c.formerName !== undefined;
}

function isStranger(c: Contact): boolean {
  return !c.known && !c.wasKnown && c.formerName === undefined;
}

/** The client hands messages over in order, and files beside them. So only a file's place depends on times, which may be a second off. */
function precedes(known: Entry, next: Entry): boolean {
  return isTransfer(next) ? known.at <= next.at : !isTransfer(known) || known.at < next.at;
}

function isContact(value: unknown): value is Contact {
  const c = value as Partial<Contact> | null;
  return typeof c?.key === 'string' && typeof c.name === 'string' && typeof c.last === 'number' && !('version' in c);
}

/** Versions 1 and 2 have the same fields. */
export function isStoredFile(value: unknown): value is { version: number; blob: Blob } {
  const file = value as { version?: unknown; blob?: unknown } | null | undefined;
  return (file?.version === 1 || file?.version === 2) && file.blob instanceof Blob;
}
