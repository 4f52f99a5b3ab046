// The conversation of one group. Its log has JSON objects with the writer's `name`, the group's
// `title` if the writer is the owner, and a message's `id` and `text`. Every entry repeats the
// names, because old entries expire. Any other item is shown as plain text.

import { type Entry, type Log, openLog } from '../../sdk/js/src/history/index.js';
import type { Client, Group, Key, Storage } from '../../sdk/js/src/index.js';
import type { Note } from './note.js';
import { serial } from './serial.js';
import { cutName, messageOf } from './text.js';

export const chatLog = 'chat';
export const noteLog = 'notes';

const most = { lines: 1000, keptText: 300_000, text: 4000, unsent: 100, items: 100, itemBytes: 32 << 10 };

export interface Line {
  /** It begins with the author's key, because the author chooses the rest. */
  id: string;
  /** Empty for a line that marks a gap. */
  from: Key;
  at: number; // ms since 1970
  text: string;
  /** Why the relay did not store it. */
  error?: string;
}

/** What the browser stores of a group. */
export interface GroupRecord {
  version: 1;
  title: string;
  names: Record<Key, string>;
  lines: Line[];
  /** The user's messages that have not come back from the log. */
  unsent: Line[];
  cursor: string;
  unread: number;
  last: number; // the latest activity, ms since 1970
  /** Older lines were dropped. */
  shortened?: boolean;
  removed?: boolean;
  /** The user has looked at the group. Until then, a stranger's group is not told the user's name. */
  opened?: boolean;
  /** The note has edits that the relay may lack. */
  noteUnsent?: boolean;
}

export interface GroupsOptions {
  storage: Storage;
  self: Key;
  client(): Client;
  isContact(key: Key): boolean;
  onChange(): void;
  alert(text: string): void;
}

/** What a group needs from the list of groups. */
export interface GroupHost {
  readonly options: GroupsOptions;
  /** What the user is called in groups. */
  readonly name: string;
  read(what: 'note', id: string): Promise<unknown>;
  write(what: 'group' | 'note', chat: GroupChat, value: unknown): Promise<void>;
}

export function newRecord(title: string): GroupRecord {
  return { version: 1, title, names: {}, lines: [], unsent: [], cursor: '', unread: 0, last: Date.now() };
}

export function isGroupRecord(value: unknown): value is GroupRecord {
  const r = value as Partial<GroupRecord> | null;
  return r?.version === 1 && Array.isArray(r.lines) && Array.isArray(r.unsent);
}

/** Says why a group's log cannot be used. */
export function explain(err: unknown): string {
  const { code } = err as { code?: string };
  if (code === 'not-here') return 'This group is at another relay. Select that one under “Relay”. If it is gone, the group’s owner can move the group here.';
  if (code === 'unsupported-version' && /relay/.test(messageOf(err))) {
    return 'This relay keeps no group history, so groups do not work here. Its operator can upgrade it, or start it without --no-logs.';
  }
  return messageOf(err);
}

export class GroupChat {
  readonly owner: Key;
  /** Undefined until the client has connected. */
  group: Group | undefined;
  /** Why the log is not being read. */
  problem = '';
  /** The user is leaving, and needs no notice of the removal. */
  leaving = false;
  private elsewhere = false; // the problem is that the group is at another relay
  private reading: AbortController | undefined;
  private log: Log | undefined; // set once the reader has caught up
  private entry: Entry | undefined; // the latest that was read
  private told: string | undefined; // the name that was last appended
  private readonly sending = new Set<Line>();
  private note: Promise<Note> | undefined;

  /** Shows and stores the record. */
  readonly changed = serial(() => {
    const { record } = this;
    this.shorten();
    record.cursor = this.entry?.cursor ?? record.cursor;
    this.groups.options.onChange();
    return this.groups.write('group', this, { ...record, lines: [...record.lines] });
  });

  constructor(readonly groups: GroupHost, readonly id: string, readonly record: GroupRecord) {
    this.owner = id.split('/')[0]!;
  }

  get title(): string {
    return this.record.title || 'Unnamed group';
  }

  /** The owner and the other members. */
  get members(): Key[] {
    return this.group === undefined || this.record.removed ? [] : [this.owner, ...this.group.members];
  }

  get canMove(): boolean {
    return this.problem !== '' && this.elsewhere && this.owner === this.self;
  }

  private get self(): Key {
    return this.groups.options.self;
  }

  /** Reads the group's log, unless it already does. */
  follow(group: Group): void {
    if (group === this.group && this.reading !== undefined) return;
    this.stop();
    [this.group, this.problem, this.reading] = [group, '', new AbortController()];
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
    this.reading = this.log = this.told = undefined;
    this.note?.then((note) => note.disconnect(), () => undefined);
  }

  removed(): void {
    this.stop();
    if (!this.record.removed && !this.leaving) this.groups.options.alert(`You are no longer a member of the group “${this.title}”.`);
    this.record.removed = true;
    this.changed();
  }

  /** Notes that the user is looking at the messages. */
  seen(): void {
    if (this.record.opened && this.record.unread === 0) return;
    Object.assign(this.record, { opened: true, unread: 0 });
    this.updateName();
    this.changed();
  }

  say(text: string): void {
    const { record } = this;
    if (text.length > most.text) throw new Error(`A message can have ${most.text} characters, and this one has ${text.length}. Split it, or put it in the note.`);
    if (record.unsent.length >= most.unsent) throw new Error('Too many messages are not sent yet. Wait for the relay, or discard those that failed.');
    record.last = Date.now();
    const line = { id: `${this.self}/${crypto.randomUUID()}`, from: this.self, at: record.last, text };
    record.unsent.push(line);
    this.send(line);
  }

  /** Appends an unsent message, or leaves that to the reader when it has caught up. */
  send(line: Line): void {
    delete line.error;
    this.changed();
    if (this.log === undefined || this.sending.has(line)) return;
    this.sending.add(line);
    this.append({ id: line.id.split('/')[1]!, text: line.text }).catch((err: unknown) => {
      this.sending.delete(line);
      line.error = explain(err);
      this.changed();
    });
  }

  /** Takes a message off the unsent ones. */
  discard(id: string): void {
    const { unsent } = this.record;
    const i = unsent.findIndex((line) => line.id === id);
    if (i < 0) return;
    this.sending.delete(unsent.splice(i, 1)[0]!);
    this.changed();
  }

  /** Tells the group the user's name, if it has another. */
  updateName(): void {
    const mayKnow = this.record.opened || this.owner === this.self || this.groups.options.isContact(this.owner);
    if (mayKnow && (this.told ?? this.record.names[this.self]) !== this.groups.name) this.introduce();
  }

  /** Appends an entry without a message. After a failure, the next entry makes up for it. */
  introduce(): void {
    if (this.log !== undefined) this.append({}).catch(() => undefined);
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

  private append(message: { id?: string; text?: string }): Promise<void> {
    this.told = this.groups.name;
    return this.log!.append(JSON.stringify({ name: this.told, ...(this.owner === this.self && { title: this.record.title }), ...message }));
  }

  private async read(group: Group, signal: AbortSignal): Promise<void> {
    const { record } = this;
    const log = await openLog(this.groups.options.client(), group, chatLog, { signal });
    record.removed = false;
    for await (const entry of log.read(this.entry?.cursor ?? record.cursor, signal)) {
      this.entry = entry;
      if (entry.gap && record.lines.at(-1)?.from !== '') record.lines.push({ id: crypto.randomUUID(), from: '', at: Date.now(), text: '' });
      for (const item of entry.items.slice(0, most.items)) this.take(entry, new TextDecoder().decode(item.subarray(0, most.itemBytes)));
      if (entry.caughtUp && this.log === undefined) this.caughtUp(log);
      this.changed();
    }
  }

  /** Sends what has waited. Whatever an earlier visit did get stored has been read by now. */
  private caughtUp(log: Log): void {
    this.log = log;
    for (const line of this.record.unsent) if (line.error === undefined) this.send(line);
    this.updateName();
    if (this.note !== undefined || this.record.noteUnsent) this.openNote().catch(() => undefined); // its view shows the error
  }

  private take({ from, time }: Entry, item: string): void {
    const { record } = this;
    const { name, title, id, text } = parse(item);
    if (typeof name === 'string') record.names[from] = cutName(name);
    if (typeof title === 'string' && from === this.owner) record.title = cutName(title);
    if (typeof text !== 'string' || text === '') return;
    const line = {
      id: `${from}/${typeof id === 'string' && id.length <= 36 ? id : crypto.randomUUID()}`, from,
      at: time.getTime() < Date.now() ? time.getTime() : Date.now(),
      text: text.length > most.text ? `${[...text.slice(0, most.text)].slice(0, -1).join('')}…` : text,
    };
    this.discard(line.id);
    if (record.lines.some((l) => l.id === line.id)) return;
    record.last = Math.max(record.last, line.at);
    if (from !== this.self) record.unread++;
    if (record.lines.push(line) > 2 * most.lines) this.shorten();
  }

  /** Drops the oldest lines beyond the limits, and the names that nothing shows. */
  private shorten(): void {
    const { record } = this;
    const { lines } = record;
    let size = 0;
    const excess = 1 + lines.findLastIndex((line, i) => (size += line.text.length) > most.keptText || lines.length - i > most.lines);
    if (lines.splice(0, excess).length > 0) record.shortened = true;
    record.unread = Math.min(record.unread, lines.length);
    if (this.group === undefined) return;
    const shown = new Set([this.owner, ...this.group.members, ...lines.map((line) => line.from)]);
    for (const key of Object.keys(record.names)) if (!shown.has(key)) delete record.names[key];
  }
}

function parse(item: string): Record<string, unknown> {
  try {
    const value = JSON.parse(item) as Record<string, unknown>;
    return typeof value.name === 'string' ? value : { text: item };
  } catch {
    return { text: item };
  }
}
