// The conversation of one group, in the format of the SDK's chat package.

import { chatLog, encodeMessage, findToken, hideToken, messagesOf } from '../../sdk/js/src/chat/index.js';
import { type Entry, type Log, openLog, type Page } from '../../sdk/js/src/history/index.js';
import type { Client, Group, Identity, Key, SottoError, Storage } from '../../sdk/js/src/index.js';
import { attachmentOf, GroupFiles } from './groupfiles.js';
import { type GroupRecord, type Line, textOfFile } from './grouprecord.js';
import type { Note } from './note.js';
import { Outgoing } from './outgoing.js';
import { serial } from './serial.js';
import { cutName, messageOf } from './text.js';

export const noteLog = 'notes';

const most = { lines: 1000, keptText: 300_000, text: 4000 };
const pageSize = 50;

export interface GroupsOptions {
  storage: Storage;
  identity: Identity;
  self: Key;
  client(): Client;
  /** Waits for the outcome of the first attempt to connect. */
  settled(): Promise<void>;
  isContact(key: Key): boolean;
  onChange(): void;
  alert(text: string): void;
}

/** What a group needs from the list of groups. */
export interface GroupHost {
  readonly options: GroupsOptions;
  /** What the user is called in groups. */
  readonly name: string;
  /** The identity has come to this browser a short while ago. */
  readonly isRestoring: boolean;
  place(what: 'groupfile', id: string): string;
  connectedClient(): Promise<Client>;
  recallName(name: string | undefined): void;
  read(what: 'note', id: string): Promise<unknown>;
  write(what: 'group' | 'note', chat: GroupChat, value: unknown): Promise<void>;
}

/** Says why a group's log cannot be used, or its members cannot be changed. */
export function explain(err: unknown): string {
  const { code, detail } = err as Partial<SottoError>;
  if (code === 'not-here') return 'This group is at another relay. Select that one under “Relay”. If it is gone, the group’s owner can move the group here.';
  if (detail === 'loses-history') {
    return 'This browser lacks the group’s key, so the change would lose its history. Try again when another member is online.';
  }
  if (code === 'not-authenticated') return 'The relay does not let you in at present.';
  if (detail === 'applicant') {
    return 'Groups work once the maker of your invitation link has let you in.';
  }
  if (detail === 'no-logs') {
    return `This relay keeps no group history, so groups do not work here. Tell its operator: ${messageOf(err)}.`;
  }
  return messageOf(err);
}

export class GroupChat {
  readonly owner: Key;
  readonly files: GroupFiles;
  readonly outgoing: Outgoing;
  /** Undefined until the client has connected. */
  group: Group | undefined;
  /** Why the log is not being read. */
  problem = '';
  /** Why earlier messages could not be loaded. */
  pageProblem = '';
  /** How long the relay keeps messages, in ms, if it has said so. */
  lifetime: number | undefined;
  /** This browser lacks the group's key. */
  waiting = false;
  /** The user is leaving, and needs no notice of the removal. */
  leaving = false;
  private elsewhere = false; // the problem is that the group is at another relay
  private reading: AbortController | undefined;
  private log: Log | undefined; // set once the reader has caught up
  private entry: Entry | undefined; // the latest that was read
  private page: Page | undefined; // the earliest that was read, while the lines reach back to it
  private paging = false;
  private spare = 0; // so many lines beyond the limits are shown, but not stored
  private readonly deleted = new Set<string>(); // for pages that are on their way
  private told: string | undefined; // the name that was last appended
  private note: Promise<Note> | undefined;

  /** Shows and stores the record. */
  readonly changed = serial(async () => {
    const { record } = this;
    this.shorten();
    record.cursor = this.cursor;
    this.groups.options.onChange();
    const lines = record.lines.slice(excess(record.lines));
    await this.groups.write('group', this, { ...record, lines, shortened: record.shortened || lines.length < record.lines.length });
    await this.files.keepOnly(this.fileIDs);
  });

  constructor(readonly groups: GroupHost, readonly id: string, readonly record: GroupRecord) {
    const { storage, client, onChange } = groups.options;
    this.owner = id.split('/')[0]!;
    this.files = new GroupFiles(storage, groups.place('groupfile', `${id}/`), client, onChange);
    this.outgoing = new Outgoing(record, this.files, {
      log: () => this.log, encode: (line) => this.encode(line), explain, changed: this.changed,
      hideToken: (upload) => hideToken(client(), this.group!, upload),
    });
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

  /** What `files` calls the files of all lines. */
  get fileIDs(): Set<string> {
    return new Set([...this.record.lines, ...this.record.unsent].flatMap((line) => (line.file ? [line.file.ref || line.id] : [])));
  }

  get canMove(): boolean {
    return this.problem !== '' && this.elsewhere && this.owner === this.self;
  }

  /** The log has been read to its end, and is being followed. */
  get isCurrent(): boolean {
    return this.log !== undefined;
  }

  private get cursor(): string {
    return this.entry?.cursor ?? this.record.cursor;
  }

  private get self(): Key {
    return this.groups.options.self;
  }

  /** Reads the group's log, unless it already does. */
  follow(group: Group): void {
    if (group === this.group && this.reading !== undefined) return;
    this.stop();
    [this.group, this.problem, this.pageProblem, this.reading, this.waiting] = [group, '', '', new AbortController(), false];
    const { signal } = this.reading;
    this.read(group, signal).catch((err: unknown) => {
      if (signal.aborted) return;
      if ((err as { code?: string }).code === 'not-in-room') return this.removed();
      this.stop();
      [this.problem, this.elsewhere] = [explain(err), (err as { code?: string }).code === 'not-here'];
      this.changed();
    });
    this.changed();
  }

  stop(): void {
    this.reading?.abort();
    this.reading = this.log = this.page = this.told = undefined;
    this.note?.then((note) => note.disconnect(), () => undefined);
  }

  removed(): void {
    this.stop();
    if (!this.record.removed && !this.leaving) this.groups.options.alert(`You are no longer a member of the group “${this.title}”.`);
    [this.record.removed, this.waiting] = [true, false];
    this.changed();
  }

  /** Notes that the user has asked to join, under a title that the owner's replaces. */
  joinedByLink(title: string): void {
    Object.assign(this.record, { opened: true, byLink: true }, this.record.title === '' && { title, secondhand: true });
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
    const { record, log } = this;
    if (log === undefined || this.paging || !record.shortened) return;
    const { signal } = this.reading!;
    [this.paging, this.pageProblem, this.spare] = [true, '', record.lines.length];
    this.groups.options.onChange();
    try {
      for (let added = 0; added === 0 && record.shortened;) {
        const [first] = record.lines;
        // Without a page to continue from, this passes over the entries of the lines.
        const page = await (this.page?.earlier(pageSize, signal) ?? log.upTo(this.cursor, pageSize, signal));
        if (record.lines[0] === first) added = this.prepend(page); // otherwise it may not adjoin them
      }
    } catch (err) {
      if (!signal.aborted) this.pageProblem = explain(err);
    }
    [this.paging, this.spare] = [false, record.lines.length];
    this.changed();
  }

  say(text: string): void {
    if (text.length > most.text) throw new Error(`A message can have ${most.text} characters, and this one has ${text.length}. Split it, or put it in the note.`);
    this.outgoing.add(this.self, text);
  }

  canDelete(line: Line): boolean {
    return line.entry !== undefined && !this.record.removed && (line.from === this.self || this.isAdmin);
  }

  /** Deletes the entry of a line for everybody, and erases its files. The line goes when the log says so. */
  async delete(line: Line): Promise<void> {
    const client = await this.groups.connectedClient();
    const { alert } = this.groups.options;
    const isOwnUpload = Object.hasOwn(this.record.uploads ?? {}, line.entry!); // which is erased whoever deletes it
    const withFiles = this.record.lines.filter((other) => other.entry === line.entry && other.file !== undefined && !isOwnUpload);
    const tokens = await Promise.all(withFiles.map(({ from, file, erase }) => findToken(client, from, { ref: file!.ref, erase })));
    await (this.log ?? (await openLog(client, this.group!, chatLog))).delete(line.entry!);
    for (const token of tokens) this.outgoing.giveUp(token);
    if (tokens.includes(undefined)) {
      alert('The message is deleted, but you cannot erase its file. That may stay at the relay until it expires.');
    }
  }

  /** Tells the group the user's name, if it has another. Reading an entry never causes this, so devices cannot take turns. */
  updateName(): void {
    const known = this.record.names[this.self];
    // The device that has created the group must write first. If it found the name there, it would never tell the title.
    if (this.owner === this.self && this.record.title === '' && known === undefined) return;
    if (this.groups.name === '' && known) return; // a new device has yet to learn the name
    const mayKnow = this.record.opened || this.owner === this.self || this.groups.options.isContact(this.owner);
    if (mayKnow && (this.told ?? known) !== this.groups.name) this.introduce();
  }

  /** Appends an entry without a message. After a failure, the next entry makes up for it. */
  introduce(): void {
    this.log?.append(this.encode(), { quiet: true }).catch(() => undefined);
  }

  /** Returns the group's note, which stays in step from then on. Yjs is loaded with the first one. */
  async openNote(): Promise<Note> {
    this.note ??= import('./note.js').then(({ Note }) => Note.load({
      read: () => this.groups.read('note', this.id),
      write: (value) => this.groups.write('note', this, value),
      onUnsent: (unsent) => {
        if (unsent === this.record.noteUnsent) return;
        this.record.noteUnsent = unsent;
        this.changed();
      },
      onChange: this.groups.options.onChange,
    }));
    const note = await this.note;
    if (this.log !== undefined) note.connect(this.groups.options.client(), this.group!, noteLog);
    return note;
  }

  private encode(line?: Line): string {
    this.told = this.groups.name;
    const file = line?.file && { ...line.file, erase: line.erase };
    return encodeMessage({ name: this.told, title: this.record.title, text: line?.text ?? '', file });
  }

  private async read(group: Group, signal: AbortSignal): Promise<void> {
    const { record } = this;
    const log = await openLog(this.groups.options.client(), group, chatLog, { signal });
    record.removed = false;
    if (record.version === 1) await this.upgrade(log, signal);
    if (this.cursor === '') {
      const page = await log.latest(pageSize, signal);
      [this.page, this.entry, record.cursor, record.shortened] = [page, undefined, page.cursor, page.more];
      record.expired = page.expired;
      for (const entry of page.entries) this.take(entry);
      // On a new device, a group keeps its place in the list.
      if (this.groups.isRestoring && page.entries.length > 0) record.last = this.latestActivity(page);
      this.changed();
    }
    for await (const entry of log.read(this.cursor, signal)) {
      this.entry = entry;
      this.take(entry);
      if (entry.caughtUp && this.log === undefined) this.caughtUp(log);
      this.changed();
    }
  }

  private latestActivity({ entries }: Page): number {
    const latest = this.record.unsent.at(-1) ?? this.record.lines.at(-1);
    return latest?.at ?? Math.min(entries.at(-1)!.time.getTime(), Date.now());
  }

  /** Finds the entries of a version 1 record's lines, so that pages and deletions recognize them. */
  private async upgrade(log: Log, signal: AbortSignal): Promise<void> {
    const { lines, cursor } = this.record;
    const n = lines.length + pageSize;
    for (let page = await log.upTo(cursor, n, signal); ; page = await page.earlier(n, signal)) {
      const found = page.entries.toReversed().flatMap((entry) => this.linesOf(entry, false).reverse());
      for (const line of found) {
        const stored = lines.findLast((l) => mayBe(l, line));
        if (stored !== undefined) stored.entry = line.entry;
      }
      if (!page.more || !lines.some((l) => l.from !== '' && l.entry === undefined) || (found.at(-1)?.at ?? Infinity) < lines[0]!.at) break;
    }
    this.record.version = 2;
  }

  /** Sends what has waited. Whatever an earlier visit did get stored has been read by now. */
  private caughtUp(log: Log): void {
    this.log = log;
    this.askLifetime().catch(() => undefined); // it is then not shown
    this.groups.recallName(this.record.names[this.self]);
    this.outgoing.flush();
    this.updateName();
    if (this.note !== undefined || this.record.noteUnsent) this.openNote().catch(() => undefined); // its view shows the error
  }

  private async askLifetime(): Promise<void> {
    const { options } = this.groups;
    const { logs } = await options.client().lifetimes();
    this.lifetime = logs;
    options.onChange();
  }

  /** Applies the entry that follows the lines. */
  private take(entry: Entry): void {
    const { record } = this;
    if (entry.expired && record.lines.length === 0) record.expired = true;
    if (entry.gap) this.page = undefined; // the log may have been replaced
    if (entry.gap && record.lines.at(-1)?.from !== '') record.lines.push(newGap());
    if (entry.deleted !== '') this.remove(entry.deleted);
    if (record.lines.some((line) => line.entry === entry.id)) return;
    for (const line of this.linesOf(entry, true)) {
      // The page may have closed before it stored the id from `post`.
      const sent = record.unsent.find((l) => l.entry === line.entry) ?? record.unsent.find((l) => mayBe(l, line));
      record.lines.push({ ...line, id: sent?.id ?? line.id });
      record.last = Math.max(record.last, line.at);
      if (line.from !== this.self) record.unread++;
      if (sent !== undefined) this.outgoing.arrived(sent, entry.id);
    }
    if (record.lines.length > 2 * most.lines + this.spare) this.shorten();
  }

  /** Adds what a page has before the first line, and returns the number of new lines. */
  private prepend(page: Page): number {
    const { record } = this;
    const known = new Set(record.lines.map((line) => line.entry));
    const overlap = page.entries.findIndex((entry) => known.has(entry.id));
    const before = record.lines.length;
    const markGap = () => record.lines[0]?.from === '' || record.lines.unshift(newGap());
    if (page.entries[overlap]?.gap && (!page.more || page.entries[overlap].id === record.lines[0]!.entry)) markGap();
    for (const entry of page.entries.slice(0, overlap < 0 ? undefined : overlap).reverse()) {
      if (!this.deleted.has(entry.id)) record.lines.unshift(...this.linesOf(entry, false));
      if (entry.gap) markGap();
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

  /** Returns the messages of an entry, and notes its names. Only the latest entry replaces names that are known. */
  private linesOf(entry: Entry, isLatest: boolean): Line[] {
    const { record } = this;
    return messagesOf(entry).flatMap(({ id, from, time, name, title, text, file }) => {
      if (name !== undefined && (isLatest || record.names[from] === undefined)) record.names[from] = cutName(name);
      if (title !== '' && (record.title === '' || (from === this.owner && (isLatest || record.secondhand)))) {
        [record.title, record.secondhand] = [cutName(title), from !== this.owner];
      }
      if (text === '' && file === undefined) return [];
      const attachment = file && attachmentOf(file);
      return {
        id: crypto.randomUUID(), entry: id, from, file: attachment, erase: file?.erase,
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
