// What the user has chosen, on all devices: the name, contacts, blocked keys, muted chats, read positions and groups that were
// left. The shared map decides. The page's own records follow it, and fill in only what it has never had.

import { SharedMap } from '../../../sdk/js/src/devices/index.js';
import type { Client, Key } from '../../../sdk/js/src/index.js';
import type { Blocks } from '../people/blocks.js';
import type { Book } from '../direct/book.js';
import type { GroupChat } from '../groups/groupchat.js';
import type { Groups } from '../groups/groups.js';
import { lacksName } from '../people/names.js';
import type { People } from '../people/people.js';
import { countAfter, type Incoming, isReadMark, markOf } from './readmarks.js';
import type { GroupRequests } from '../groups/requests.js';
import { cutName } from '../util/text.js';

export interface ChoicesOptions {
  book: Book;
  blocks: Blocks;
  groups: Groups;
  people: People;
  requests: GroupRequests;
  isShared(): boolean;
  /** The map shows that the identity has another device. */
  onOtherDevice(): void;
  onError(err: unknown): void;
}

/** How long the page waits for the relay to accept the changes for the other devices, in ms. */
const flushPatience = 2000;

/** How long letters, files and invitations of unknown senders wait for the contacts, in ms. */
const contactsPatience = 15_000;

/** Shortens a contact's key or a group's name, since the map has little room. */
function shortID(chat: string): string {
  return chat.split('/').map((part) => part.slice(0, 16)).join('/');
}

export class Choices {
  private map: SharedMap | undefined;
  /** Brings the map of the present client up to date. */
  private fetchMap: (() => Promise<void>) | undefined;
  /** The result of `contactsArrived` for this connection. */
  private arrival: Promise<void> | undefined;
  /** For each chat, the last message that this device had read when it last looked. */
  private readonly positions = new Map<string, string>();
  /** For each group, the state in which it was last compared with the map. */
  private compared = new WeakMap<GroupChat, string>();

  constructor(private readonly options: ChoicesOptions) {
    const { book, blocks, groups, people, requests } = options;
    book.onContact = async (key, name) => {
      const value = name === undefined ? undefined : [name, Date.now()];
      await Promise.all([this.set(`contact/${key}`, value), this.set(`called/${shortID(key)}`, undefined)]);
    };
    // It has its own key, so that it cannot replace a name that the user has typed on a device that is offline.
    people.onLearn = (key, name) => this.set(`called/${shortID(key)}`, name);
    book.onFormer = (key, name) => this.set(`former/${shortID(key)}`, name);
    book.onMute = (key, muted) => this.set(`muted/${shortID(key)}`, muted || undefined);
    groups.onMute = book.onMute;
    groups.onHide = (id, hidden) => this.set(`hidden/${shortID(id)}`, hidden || undefined);
    groups.onRename = (name) => this.set('name', name);
    groups.onLeave = (id, hasLeft) => this.setLeft(id, hasLeft);
    blocks.onBlock = (name, isBlocked) => this.set(`blocked/${name}`, isBlocked || undefined);
    requests.onAnswer = (id, accept) => void this.set(`answer/${shortID(id)}`, [accept, Date.now()]).catch(options.onError);
  }

  /** Opens the map of a new client. It does not wait for the relay. */
  listen(client: Client): Promise<void> {
    const opened = this.open(client);
    this.arrival = undefined;
    this.fetchMap = async () => {
      await opened;
      // Reading one record brings all of them up to date.
      await client.records.read('map/messenger/0', { signal: AbortSignal.timeout(contactsPatience) });
      await this.compareBlocks(this.map!);
    };
    client.on('disconnected', () => (this.arrival = undefined));
    return opened;
  }

  /**
   * Resolves when this device has the contacts and blocks that the others had shared before it connected. It also resolves if
   * the relay keeps no records or takes too long.
   */
  async contactsArrived(): Promise<void> {
    if (!this.options.isShared()) return;
    this.arrival ??= this.fetchMap?.().catch(() => undefined); // the map reports its own failures
    await this.arrival;
  }

  /** Reports whether the relay has this device's choices, after waiting a moment for that. */
  async flush(): Promise<boolean> {
    if (this.map === undefined) return false;
    return this.map.flush(AbortSignal.timeout(flushPatience)).then(() => true, () => false);
  }

  private async open(client: Client): Promise<void> {
    const map = await SharedMap.open(client, 'messenger');
    this.map = map;
    map.on('error', this.options.onError);
    map.on('change', ({ keys }) => {
      if (map !== this.map) return;
      this.compareAll();
      this.takeAnswers(keys);
    });
    this.compareAll();
  }

  /** Brings everything in step. An identity that has just become shared thereby gives the map all that it has. */
  compareAll(): void {
    const { map, options: { book, isShared, onOtherDevice, onError } } = this;
    if (map === undefined) return;
    if (!isShared()) {
      if (map.get('shared') !== undefined) onOtherDevice();
      return;
    }
    this.compare('shared', true, () => undefined);
    const added = map.keys().filter((key) => /^contact\/[0-9a-f]{64}$/.test(key)).map((key) => key.slice('contact/'.length));
    for (const key of new Set([...added, ...book.list().map((contact) => contact.key)])) this.compareContact(key);
    this.compared = new WeakMap();
    this.compareGroups();
    this.compareBlocks(map).catch(onError);
  }

  /** Must be called when a conversation has changed. */
  compareContact(key: Key): void {
    const { book, isShared, onError } = this.options;
    if (this.map === undefined || !isShared() || book.unreadable.has(key)) return;
    const known = book.get(key)?.known ? book.get(key) : undefined;
    this.compare(`contact/${key}`, known && [known.name, known.last], (value) => {
      const [name, at] = Array.isArray(value) ? (value as unknown[]) : [];
      book.adopt(key, typeof name === 'string' ? { name: this.nameOf(key, name), at: Number(at) || 0 } : undefined)
        .catch(onError);
    });
    const contact = book.get(key);
    if (contact === undefined) return;
    this.compare(`former/${shortID(key)}`, contact.formerName, (value) => {
      book.adoptFormer(key, typeof value === 'string' ? cutName(value) : undefined).catch(onError);
    });
    this.compare(`muted/${shortID(key)}`, contact.muted || undefined, (value) => {
      book.adoptMute(key, value === true).catch(onError);
    });
    this.compareRead(key, book.incoming(key), contact.unread, (left) => book.seen(key, left).catch(onError));
  }

  /** A contact that the user has not named goes by the name that it has chosen. */
  private nameOf(key: Key, name: string): string {
    const chosen = lacksName({ key, name }) ? this.map!.get(`called/${shortID(key)}`) : undefined;
    return cutName(typeof chosen === 'string' ? chosen : name);
  }

  /** Must be called when the user's name or any group has changed. */
  compareGroups(): void {
    const { groups, isShared, onError } = this.options;
    if (this.map === undefined || !isShared()) return;
    this.compare('name', groups.name || undefined, (value) => {
      if (typeof value === 'string') groups.adoptName(value).catch(onError);
    });
    for (const chat of groups.list()) {
      const { lines, unread, removed } = chat.record;
      const state = `${lines.at(-1)?.id} ${unread} ${removed}`;
      if (this.compared.get(chat) === state) continue;
      this.compared.set(chat, state);
      this.compareGroup(this.map, chat);
    }
  }

  private compareGroup(map: SharedMap, chat: GroupChat): void {
    const { groups, onError } = this.options;
    const { record } = chat;
    groups.adoptLeaving(chat, map.get(`left/${shortID(chat.id)}`) === true).catch(onError);
    this.compare(`muted/${shortID(chat.id)}`, record.muted || undefined, (value) => groups.adoptMute(chat, value === true));
    this.compare(`hidden/${shortID(chat.id)}`, record.hidden || undefined, (value) => groups.adoptHiding(chat, value === true));
    const theirs = record.lines.filter(({ from }) => from !== '' && from !== groups.options.self);
    const incoming = theirs.map(({ id, entry, at }) => ({ id: entry ?? id, at }));
    this.compareRead(chat.id, incoming, record.unread, (left) => chat.seen(left));
  }

  private async compareBlocks(map: SharedMap): Promise<void> {
    const { blocks, onError } = this.options;
    const own = new Set(await blocks.names());
    const shared = map.keys().filter((key) => key.startsWith('blocked/')).map((key) => key.slice('blocked/'.length));
    for (const name of new Set([...own, ...shared])) {
      this.compare(`blocked/${name}`, own.has(name) || undefined, (value) => {
        if (own.has(name) !== (value === true)) blocks.store(name, value === true).catch(onError);
      });
    }
  }

  /** Lowers the number of unread messages if another device has read further, or tells the others that this one has. */
  private compareRead(chat: string, incoming: Incoming[], unread: number, seen: (left: number) => unknown): void {
    const key = `read/${shortID(chat)}`;
    const mark = this.map!.get(key);
    const elsewhere = isReadMark(mark) ? countAfter(incoming, mark) : incoming.length;
    if (elsewhere < unread) return void seen(elsewhere);
    const lastRead = incoming[incoming.length - 1 - unread];
    // Devices can have messages in different orders. Each tells a position only once, or they would correct each other for ever.
    if (lastRead === undefined || this.positions.get(chat) === lastRead.id) return;
    this.positions.set(chat, lastRead.id);
    if (elsewhere > unread) this.set(key, markOf(lastRead)).catch(this.options.onError);
  }

  /** The other devices should know before they see the membership end, or they would report a removal. */
  private async setLeft(id: string, hasLeft: boolean): Promise<void> {
    await this.set(`left/${shortID(id)}`, hasLeft || undefined);
    if (hasLeft) await this.flush(); // if the relay does not confirm in time, the change is sent later
  }

  private takeAnswers(changed: string[]): void {
    const { requests } = this.options;
    for (const { id } of requests.list()) {
      const key = `answer/${shortID(id)}`;
      const answer = this.map!.get(key);
      if (changed.includes(key) && Array.isArray(answer)) requests.settle(id, answer[0] === true);
    }
  }

  /** Passes the map's value to `adopt`, or else gives the map this device's value, if it has one. */
  private compare(key: string, own: unknown, adopt: (value: unknown) => unknown): void {
    const map = this.map!;
    const value = map.get(key);
    if (value !== undefined || map.isDeleted(key)) adopt(value);
    else if (own !== undefined) map.setDefault(key, own).catch(this.options.onError);
  }

  private async set(key: string, value: unknown): Promise<void> {
    const { map } = this;
    if (map === undefined || !this.options.isShared() || (value === undefined && map.get(key) === undefined)) return;
    await map.set(key, value);
  }
}
