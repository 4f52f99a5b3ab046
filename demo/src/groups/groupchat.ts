// The conversation of one group, as this browser shows and stores it. The SDK's chat package has the rules.

import { type Chat, type ChatPage, openChat, type Update } from '../../../sdk/js/src/chat/index.js';
import {
  type Client, type Group, type Identity, type Key, MovedError, type SottoError, type Storage,
} from '../../../sdk/js/src/index.js';
import { attachmentOf, GroupFiles } from './groupfiles.js';
import { GroupNote } from './groupnote.js';
import { type GroupRecord, knownTitleOf, type Line, textOfFile } from './grouprecord.js';
import { Outgoing } from './outgoing.js';
import type { RelayAddress } from '../relays.js';
import { serial } from '../util/serial.js';
import { aboutGroup, type Alert, checkLength, notAMember, onlyAdminsWrite, type Problem } from '../util/problems.js';
import { cutName } from '../util/text.js';

const most = { lines: 1000, keptText: 300_000, text: 4000 };
const pageSize = 50;

export interface GroupsOptions {
  storage: Storage;
  identity: Identity;
  self: Key;
  client(): Client;
  /** Returns a further client of the user, for a short task at another relay. It throws if the page may not connect there. */
  visit(relay: RelayAddress): Client;
  /** Waits for the outcome of the first attempt to connect. */
  settled(): Promise<void>;
  isContact(key: Key): boolean;
  onChange(): void;
  alert(problem: Alert | string): void;
}

/** What a group needs from the list of groups. */
export interface GroupHost {
  readonly options: GroupsOptions;
  /** What the user is called in groups. */
  readonly name: string;
  /** The selected relay, once the client has connected to it. */
  readonly relay: RelayAddress | undefined;
  /** The identity has come to this browser a short while ago. */
  readonly isRestoring: boolean;
  place(what: 'groupfile', id: string): string;
  connectedClient(): Promise<Client>;
  recallName(name: string | undefined): void;
  read(what: 'note', id: string): Promise<unknown>;
  write(what: 'group' | 'note', chat: GroupChat, value: unknown): Promise<void>;
}

export class GroupChat {
  readonly owner: Key;
  readonly files: GroupFiles;
  readonly outgoing: Outgoing;
  readonly note: GroupNote;
  /** Undefined until the client has connected. */
  group: Group | undefined;
  /** Why the log is not being read. */
  problem: Problem | undefined;
  /** Why earlier messages could not be loaded. */
  pageProblem: Problem | undefined;
  /** How long the relay keeps messages, in ms, if it has said so. */
  lifetime: number | undefined;
  /** This browser lacks the group's key. */
  waiting = false;
  /** The user is leaving, and needs no notice of the removal. */
  leaving = false;
  /** The problem is that the group is at another relay. */
  isElsewhere = false;
  /** The user is moving the group here. Nothing is posted until its members are settled. */
  moving = false;
  private reading: AbortController | undefined;
  private chat: Chat | undefined; // set once the reader has caught up
  private update: Update | undefined; // the latest that was read
  private page: ChatPage | undefined; // the earliest that was read, while the lines reach back to it
  private paging = false;
  private spare = 0; // so many lines beyond the limits are shown, but not stored
  private readonly deleted = new Set<string>(); // for pages that are on their way
  private told: string | undefined; // the name that was last introduced

  /** Shows and stores the record. */
  readonly changed = serial(async () => {
    const { record } = this;
    this.shorten();
    record.cursor = this.cursor;
    if (this.isReadOnly) record.reader = this.isReader;
    this.groups.options.onChange();
    const lines = record.lines.slice(excess(record.lines));
    await this.groups.write('group', this, { ...record, lines, shortened: record.shortened || lines.length < record.lines.length });
    await this.files.keepOnly(this.fileIDs);
  });

  constructor(readonly groups: GroupHost, readonly id: string, readonly record: GroupRecord) {
    const { storage, client, onChange } = groups.options;
    this.owner = id.split('/')[0]!;
    this.files = new GroupFiles(storage, groups.place('groupfile', `${id}/`), client, onChange);
    this.outgoing = new Outgoing(record, this.files, { chat: () => this.chat, changed: this.changed });
    this.note = new GroupNote(record, {
      read: () => groups.read('note', id),
      write: (value) => groups.write('note', this, value),
      group: () => (this.isCurrent ? this.group : undefined),
      changed: this.changed, client, onChange,
    });
    this.refuseUnsent();
  }

  get title(): string {
    return this.record.title || 'Unnamed group';
  }

  /** The owner and the other members. */
  get members(): Key[] {
    return this.group === undefined || this.record.removed ? [] : [this.owner, ...this.group.members];
  }

  /** The user is the owner or an admin. */
  get isAdmin(): boolean {
    return !this.record.removed && (this.owner === this.self || this.group?.admins.includes(this.self) === true);
  }

  /** Only the owner and the admins can write. */
  get isReadOnly(): boolean {
    return this.group?.readOnly ?? this.record.reader !== undefined;
  }

  get isReader(): boolean {
    return this.group === undefined ? this.record.reader === true : this.group.readOnly && !this.group.canWrite;
  }

  /** What `files` calls the files of all lines. An unsent line keeps its original, which a move may make it upload again. */
  get fileIDs(): Set<string> {
    const { lines, unsent } = this.record;
    const refs = [...lines, ...unsent].flatMap((line) => line.file?.ref || []);
    return new Set([...refs, ...unsent.filter((line) => line.file).map((line) => line.id)]);
  }

  /** The relay that has the group instead of the selected one, if that is known. */
  get otherRelay(): RelayAddress | undefined {
    const here = this.groups.relay;
    const known = [this.record.movedTo, this.record.relay];
    // If a relay's address now has another key, that relay is gone.
    return known.find((there) => there !== undefined && there.key !== here?.key && there.url !== here?.url);
  }

  /** The first lines are from a relay that the group has left, so this one does not have those before them. */
  get beginsElsewhere(): boolean {
    const move = this.record.lines.find((line) => line.formerRelay !== undefined);
    return move !== undefined && move.formerRelay !== this.record.relay?.key;
  }

  /** The log has been read to its end, and is being followed. */
  get isCurrent(): boolean {
    return this.chat !== undefined;
  }

  private get cursor(): string {
    return this.update?.cursor ?? this.record.cursor;
  }

  private get self(): Key {
    return this.groups.options.self;
  }

  /** Reads the group's chat, unless it already does or the client has yet to connect. */
  follow(group: Group): void {
    if (this.moving || (group === this.group && this.reading !== undefined)) return;
    this.stop();
    this.group = group;
    this.waiting = false;
    this.refuseUnsent();
    this.changed();
    const { relay } = this.groups;
    if (relay === undefined) return;
    this.reading = new AbortController();
    const { signal } = this.reading;
    this.read(group, relay, signal).catch((err: unknown) => {
      if (!signal.aborted) this.fail(err);
    });
  }

  private fail(err: unknown): void {
    const { code } = err as Partial<SottoError>;
    if (code === 'not-in-room') return this.removed();
    this.stop();
    this.problem = aboutGroup(err);
    this.isElsewhere = code === 'not-here';
    if (err instanceof MovedError) this.record.movedTo = { url: err.url, key: err.relayKey };
    this.changed();
  }

  stop(): void {
    this.reading?.abort();
    this.reading = this.chat = this.page = this.told = undefined;
    this.problem = undefined;
    this.pageProblem = undefined;
    this.isElsewhere = false;
    this.note.disconnect();
  }

  removed(): void {
    this.stop();
    if (!this.record.removed && !this.leaving) {
      const text = `You are no longer a member of the group “${this.title}”.`;
      this.groups.options.alert({ text, details: '', isOver: () => !this.record.removed || this.leaving });
    }
    [this.record.removed, this.waiting] = [true, false];
    this.refuseUnsent();
    this.changed();
  }

  /**
   * If the user may not write, marks the waiting messages and edits as refused, so that they are not sent when the user may write
   * again.
   */
  refuseUnsent(): void {
    const { record } = this;
    if (!record.removed && !this.isReader) return;
    this.outgoing.refuse(record.removed ? notAMember : onlyAdminsWrite);
    this.note.refuse();
  }

  /** Notes that the user has asked to join, and shows the link's title until the chat has one. */
  joinedByLink(title: string): void {
    Object.assign(this.record, { opened: true }, this.record.title === '' && { title, secondhand: true });
    this.updateName();
    this.changed();
  }

  /** Notes that the user is looking at the messages, and has seen all but the last few. */
  seen(left: number): void {
    if (this.record.opened && this.record.unread <= left) return;
    Object.assign(this.record, { opened: true, unread: left });
    this.updateName();
    this.changed();
  }

  /** Adds some messages before the first line, once the reader has caught up. */
  async loadEarlier(): Promise<void> {
    const { record, chat } = this;
    if (chat === undefined || this.paging || !record.shortened || this.beginsElsewhere) return;
    const { signal } = this.reading!;
    [this.paging, this.pageProblem, this.spare] = [true, undefined, record.lines.length];
    this.groups.options.onChange();
    try {
      for (let added = 0; added === 0 && record.shortened;) {
        const [first] = record.lines;
        // Without a page to continue from, this passes over the entries of the lines.
        const page = await (this.page?.earlier(pageSize, signal) ?? chat.upTo(this.cursor, pageSize, signal));
        this.keepTitle(chat);
        if (record.lines[0] === first) added = this.prepend(page); // otherwise it may not adjoin them
      }
    } catch (err) {
      if (!signal.aborted) this.pageProblem = aboutGroup(err);
    }
    [this.paging, this.spare] = [false, record.lines.length];
    this.changed();
  }

  say(text: string): void {
    checkLength(text, most.text, 'Split it, or put it in the note.');
    this.outgoing.add(this.self, text);
  }

  canDelete(line: Line): boolean {
    return line.entry !== undefined && !this.record.removed && !this.isReader && (line.from === this.self || this.isAdmin);
  }

  /** Deletes the entry of a line for everybody, and erases its files. */
  async delete(line: Line): Promise<void> {
    const { lines, relay, uploads = {} } = this.record;
    const move = lines.slice(lines.indexOf(line)).find((later) => later.formerRelay !== undefined);
    if (move !== undefined && move.formerRelay !== relay?.key) {
      throw new Error('This message is at a relay that the group has left, and cannot be deleted from here.');
    }
    const id = line.entry!;
    const isOwnUpload = Object.hasOwn(uploads, id); // which this browser can erase even if the message has no token
    const chat = await this.connectedChat();
    const isErased = await chat.delete({ id, from: line.from, file: line.file && { ...line.file, erase: line.erase } });
    this.remove(id);
    this.changed();
    if (isErased || isOwnUpload) return;
    this.groups.options.alert('The message is deleted, but you cannot erase its file. The file may stay at the relay.');
  }

  async rename(title: string): Promise<void> {
    const chat = await this.connectedChat();
    await chat.rename(title);
  }

  /** Tells the group the user's name, if it has another. Reading an entry never causes this, so devices cannot take turns. */
  updateName(): void {
    if (this.chat !== undefined) this.chat.name = this.groups.name;
    const known = this.record.names[this.self];
    // The device that has created the group must write first. If it found the name there, it would never tell the title.
    if (this.owner === this.self && this.record.title === '' && known === undefined) return;
    if (this.groups.name === '' && known) return; // a new device has yet to learn the name
    const mayKnow = this.record.opened || this.owner === this.self || this.groups.options.isContact(this.owner);
    if (mayKnow && (this.told ?? known) !== this.groups.name) this.introduce();
  }

  /** Appends an entry without a message. After a failure, the next entry makes up for it. */
  introduce(): void {
    if (this.isReader) return;
    this.told = this.chat?.name;
    this.chat?.introduce().catch(() => undefined);
  }

  private open(group: Group, signal?: AbortSignal): Promise<Chat> {
    const { options, name } = this.groups;
    return openChat(options.client(), group, { name, knownTitle: knownTitleOf(this.record), lazy: true, signal });
  }

  private async connectedChat(): Promise<Chat> {
    await this.groups.connectedClient();
    return this.chat ?? this.open(this.group!);
  }

  private async read(group: Group, relay: RelayAddress, signal: AbortSignal): Promise<void> {
    const { record } = this;
    const chat = await this.open(group, signal);
    signal.throwIfAborted();
    record.removed = false;
    this.arriveAt(relay);
    if (record.version === 1) await this.upgrade(chat, signal);
    if (this.cursor === '') this.begin(await chat.latest(pageSize, signal), chat);
    for await (const update of chat.updates(this.cursor, signal)) {
      this.update = update;
      this.take(update);
      this.keepTitle(chat);
      if (update.caughtUp && this.chat === undefined) this.caughtUp(chat);
      this.changed();
    }
  }

  /** Notes where the chat is read, and marks a move among the lines. */
  private arriveAt(relay: RelayAddress): void {
    const { record } = this;
    const former = record.relay;
    record.relay = relay;
    record.movedTo = undefined;
    if (former !== undefined && former.key !== relay.key) record.lines.push({ ...newGap(), formerRelay: former.key });
  }

  /** Takes the latest page of a chat that this browser has never read. */
  private begin(page: ChatPage, chat: Chat): void {
    const { record } = this;
    this.page = page;
    this.update = undefined;
    Object.assign(record, { cursor: page.cursor, shortened: page.more, expired: page.expired });
    for (const update of page.updates) this.take(update);
    this.keepTitle(chat);
    // On a new device, a group keeps its place in the list.
    if (this.groups.isRestoring && page.updates.length > 0) {
      const latest = record.unsent.at(-1) ?? record.lines.at(-1);
      record.last = latest?.at ?? Math.min(page.updates.at(-1)!.time.getTime(), Date.now());
    }
    this.changed();
  }

  private keepTitle({ title }: Chat): void {
    if (title.text === '' || title === this.record.knownTitle) return;
    Object.assign(this.record, { knownTitle: title, title: cutName(title.text), secondhand: !title.byOwner });
  }

  /** Finds the entries of a version 1 record's lines, so that pages and deletions recognize them. */
  private async upgrade(chat: Chat, signal: AbortSignal): Promise<void> {
    const { lines, cursor } = this.record;
    const n = lines.length + pageSize;
    for (let page = await chat.upTo(cursor, n, signal); ; page = await page.earlier(n, signal)) {
      const found = page.updates.toReversed().flatMap((update) => this.linesOf(update, false).reverse());
      for (const line of found) {
        const stored = lines.findLast((l) => mayBe(l, line));
        if (stored !== undefined) stored.entry = line.entry;
      }
      if (!page.more || !lines.some((l) => l.from !== '' && l.entry === undefined) || (found.at(-1)?.at ?? Infinity) < lines[0]!.at) break;
    }
    this.record.version = 2;
  }

  /** Sends what has waited. Whatever an earlier visit did get stored has been read by now. */
  private caughtUp(chat: Chat): void {
    this.chat = chat;
    this.askLifetime().catch(() => undefined); // it is then not shown
    this.groups.recallName(this.record.names[this.self]);
    this.updateName();
    this.outgoing.flush();
    this.note.resume();
  }

  private async askLifetime(): Promise<void> {
    const { options } = this.groups;
    const { logs } = await options.client().lifetimes();
    this.lifetime = logs;
    options.onChange();
  }

  /** Applies the update that follows the lines. */
  private take(update: Update): void {
    const { record } = this;
    if (update.expired && record.lines.length === 0) record.expired = true;
    if (update.gap) this.page = undefined; // the log may have been replaced
    if (update.gap && record.lines.at(-1)?.from !== '') record.lines.push(newGap());
    if (update.deleted !== '') this.remove(update.deleted);
    if (record.lines.some((line) => line.entry === update.id)) return;
    for (const line of this.linesOf(update, true)) {
      // The page may have closed before it stored the id from `queue`.
      const sent = record.unsent.find((l) => l.entry === line.entry) ?? record.unsent.find((l) => mayBe(l, line));
      record.lines.push({ ...line, id: sent?.id ?? line.id });
      record.last = Math.max(record.last, line.at);
      if (line.from !== this.self) record.unread++;
      if (sent !== undefined) this.outgoing.arrived(sent, update.id);
    }
    // The view can draw the lines while `changed` still waits for the storage.
    if (record.lines.length > most.lines + this.spare) this.shorten();
  }

  /** Adds what a page has before the first line, and returns the number of new lines. */
  private prepend(page: ChatPage): number {
    const { record } = this;
    const known = new Set(record.lines.map((line) => line.entry));
    const overlap = page.updates.findIndex((update) => known.has(update.id));
    const before = record.lines.length;
    const markGap = () => record.lines[0]?.from === '' || record.lines.unshift(newGap());
    if (page.updates[overlap]?.gap && (!page.more || page.updates[overlap].id === record.lines[0]!.entry)) markGap();
    for (const update of page.updates.slice(0, overlap < 0 ? undefined : overlap).reverse()) {
      if (!this.deleted.has(update.id)) record.lines.unshift(...this.linesOf(update, false));
      if (update.gap) markGap();
    }
    [this.page, record.shortened] = [page, page.more];
    record.expired = page.expired;
    return record.lines.length - before;
  }

  /** Removes the messages of a deleted entry. */
  private remove(id: string): void {
    const { record } = this;
    this.deleted.add(id);
    const theirs = record.lines.filter((line) => line.from !== '' && line.from !== this.self);
    record.unread -= theirs.filter((line, i) => line.entry === id && theirs.length - i <= record.unread).length;
    record.lines = record.lines.filter((line) => line.entry !== id);
    this.outgoing.deleted(id);
  }

  /** Returns the lines of an update, and notes its author's name. Only the latest update replaces a name that is known. */
  private linesOf({ id, from, time, former, name, messages }: Update, isLatest: boolean): Line[] {
    const { names } = this.record;
    if (name !== undefined && (isLatest || names[from] === undefined)) names[from] = cutName(name);
    return messages.map(({ text, file }) => {
      const attachment = file && attachmentOf(file);
      return {
        id: crypto.randomUUID(), entry: id, from, former, file: attachment, erase: file?.erase,
        at: time.getTime() < Date.now() ? time.getTime() : Date.now(),
        text: text || textOfFile(attachment!.name),
      };
    });
  }

  /** Drops the oldest lines beyond the limits, and the names that nothing shows. */
  private shorten(): void {
    const { record } = this;
    const { lines } = record;
    if (lines.splice(0, excess(lines) - this.spare).length > 0) [record.shortened, this.page] = [true, undefined];
    record.unread = Math.min(record.unread, lines.length);
    if (this.group === undefined) return;
    const shown = new Set([this.owner, ...this.group.members, ...lines.map((line) => line.from)]);
    for (const key of Object.keys(record.names)) if (!shown.has(key)) delete record.names[key];
  }
}

function newGap(): Line {
  return { id: crypto.randomUUID(), from: '', at: Date.now(), text: '' };
}

/** Reports whether a line whose entry is unknown can be the one that was read. */
function mayBe(line: Line, read: Line): boolean {
  return line.entry === undefined && line.from === read.from && line.at <= read.at &&
    (line.file === undefined ? line.text === read.text : line.file.ref === read.file?.ref);
}

/** Returns how many of the oldest lines are beyond the limits. */
function excess(lines: Line[]): number {
  let size = 0;
  return 1 + lines.findLastIndex((line, i) => (size += line.text.length) > most.keptText || lines.length - i > most.lines);
}
