// The user's groups: which there are, how they begin and end, and where they are stored.

import { type Deletion, openChat } from '../../../sdk/js/src/chat/index.js';
import { openLog } from '../../../sdk/js/src/history/index.js';
import type { Client, Group, Key } from '../../../sdk/js/src/index.js';
import { mostGroups } from './acceptance.js';
import { GroupChat, type GroupHost, type GroupsOptions } from './groupchat.js';
import { noteLog } from './groupnote.js';
import { type GroupRecord, isGroupRecord, newRecord } from './grouprecord.js';
import { because, noConnection } from '../util/problems.js';
import type { RelayAddress } from '../relays.js';
import { cutName, keptFileName } from '../util/text.js';

const restoringTime = 24 * 3600 * 1000;

/** How long a group's former relay has to take the news of a move, in ms. */
const announcingTime = 15_000;

/** Marks a group in the storage while the user is leaving it, because the page may be closed before that is done. */
const leavingMark = 'leaving-v1';

export const restoredPlace = (self: Key): string => `demo/restored-v1/${self}`;

export class Groups implements GroupHost {
  name = '';
  relay: RelayAddress | undefined;
  /** The groups whose stored records are in an unknown format. Those records are left unchanged. */
  readonly unreadable = new Set<string>();
  /** These are told of the user's choices, for the other devices. */
  onRename = async (_name: string): Promise<void> => {};
  onMute = async (_id: string, _muted: boolean): Promise<void> => {};
  onHide = async (_id: string, _hidden: boolean): Promise<void> => {};
  onLeave = async (_id: string, _hasLeft: boolean): Promise<void> => {};
  private readonly chats = new Map<string, GroupChat>();
  /** The groups that an earlier page has begun to leave. */
  private interruptedLeaves: string[] = [];
  private closed = false;
  private creating = 0;
  private restored = 0; // when a recovery key brought the identity here, ms since 1970

  constructor(readonly options: GroupsOptions) {}

  async load(): Promise<void> {
    const name = await this.read('name', '');
    if (typeof name === 'string') this.name = name;
    this.restored = Number((await this.options.storage.get(restoredPlace(this.options.self))) ?? 0);
    const prefix = this.place('group', '');
    for (const [place, record] of await this.options.storage.list(prefix)) {
      if (isGroupRecord(record)) this.add(place.slice(prefix.length), record);
      else this.unreadable.add(place.slice(prefix.length));
    }
    const marks = this.place(leavingMark, '');
    this.interruptedLeaves = (await this.options.storage.list(marks)).map(([place]) => place.slice(marks.length));
  }

  async loadFiles(): Promise<void> {
    await Promise.all([...this.chats.values()].map((chat) => chat.files.load(chat.fileIDs)));
  }

  /** Follows the groups of a new client. */
  listen(client: Client): void {
    this.relay = undefined;
    client.on('serversChanged', () => {
      if (this.relay === undefined || this.relay.url === client.server.url) return;
      // The readers would otherwise continue at the other relay, and their records would not say so.
      this.relay = undefined;
      for (const chat of this.chats.values()) chat.stop();
      this.options.onChange();
    });
    client.on('connected', ({ url, key = '' }) => {
      this.relay = { url, key };
      for (const group of client.groups) {
        const mayBeUnfinished = this.creating > 0 && group.owner === client.key && !this.chats.has(group.name);
        if (!mayBeUnfinished) this.follow(group);
      }
      const current = new Set(client.groups.map((group) => group.name));
      for (const id of this.interruptedLeaves.splice(0)) {
        const isMember = current.has(id) || this.chats.get(id)?.waiting === true;
        this.settleLeave(id, isMember).catch(() => undefined); // the mark stays for the next page
      }
      for (const chat of this.chats.values()) if (!current.has(chat.id) && !chat.waiting) chat.removed(); // the page may have closed before storing that
    });
    client.on('group', (group) => this.follow(group));
    client.on('groupWaiting', (group) => {
      if (this.unreadable.has(group.name)) return;
      const chat = this.chats.get(group.name) ?? this.add(group.name, newRecord(''));
      [chat.group, chat.waiting, chat.record.removed] = [group, true, false];
      chat.changed();
    });
    client.on('groupMembers', (group) => {
      const chat = this.chats.get(group.name);
      if (chat !== undefined) keepRoster(chat, group);
      if (chat?.isReadOnly) { // the user may have gained or lost the right to write
        chat.refuseUnsent();
        chat.updateName();
        chat.changed();
      }
      this.options.onChange();
    });
    client.on('groupRemoved', (group) => this.chats.get(group.name)?.removed());
  }

  /** Stores nothing more, because another tab has taken over. */
  close(): void {
    this.closed = true;
  }

  /** Returns the groups, the most recently active first. */
  list(): GroupChat[] {
    return [...this.chats.values()].sort((a, b) => b.record.last - a.record.last);
  }

  get(id: string): GroupChat | undefined {
    return this.chats.get(id);
  }

  /** A recovery key or a link has brought the identity here a short while ago. */
  get isRestoring(): boolean {
    return Date.now() - this.restored < restoringTime;
  }

  checkRoom(): void {
    if (this.chats.size >= mostGroups.all) throw new Error(`You can be in ${mostGroups.all} groups. Leave one first.`);
  }

  async create(title: string, readOnly = false): Promise<GroupChat> {
    if (title === '') throw new Error('Enter a name for the group.');
    this.checkRoom();
    const client = await this.connectedClient();
    this.creating++;
    const group = await createHosted(client, readOnly).finally(() => this.creating--);
    const chat = this.add(group.name, newRecord(title));
    chat.follow(group);
    return chat;
  }

  async invite(chat: GroupChat, key: Key): Promise<void> {
    await (await this.connectedClient()).invite(chat.group!, key);
    chat.introduce(); // so that the newcomer has the title from the owner
  }

  /** Moves a group to the selected relay, and tells the former one if that is known. */
  async move(chat: GroupChat): Promise<void> {
    const client = await this.connectedClient();
    const former = chat.otherRelay;
    chat.moving = true;
    this.options.onChange();
    try {
      await client.moveGroup(chat.group!);
      if (former !== undefined) await this.announceMove(client, chat, former);
    } finally {
      chat.moving = false;
      chat.follow(chat.group!);
    }
  }

  /** A failure is an alert, since the group has moved all the same. */
  private async announceMove(client: Client, chat: GroupChat, former: RelayAddress): Promise<void> {
    let visitor: Client | undefined;
    const timer = setTimeout(() => void visitor?.close(), announcingTime);
    try {
      visitor = this.options.visit(former);
      await visitor.connect();
      await client.announceMove(chat.group!, visitor, client.server.url.split('?')[0]!);
    } catch {
      this.options.alert({
        text: `“${chat.title}” is here now, but its former relay could not be told. Ask the members to select this relay.`,
        details: `Anybody who was removed at ${former.url} may be a member again, so check the members.`,
      });
    } finally {
      clearTimeout(timer);
      await visitor?.close();
    }
  }

  async expel(chat: GroupChat, key: Key): Promise<void> {
    await (await this.connectedClient()).expel(chat.group!, key);
  }

  /** Leaves a group, and deletes it from the user's devices. When the owner leaves, the group ends for everybody. */
  async leave(chat: GroupChat): Promise<void> {
    const client = chat.record.removed ? this.options.client() : await this.connectedClient();
    const group = chat.waiting ? chat.group : client.groups.find((g) => g.name === chat.id);
    chat.leaving = true;
    try {
      // Leaving must also work when the storage is full.
      await this.options.storage.set(this.place(leavingMark, chat.id), true).catch(() => undefined);
      await this.onLeave(chat.id, true);
      if (group?.owner === client.key) await this.dissolve(client, group, chat);
      if (group !== undefined) await client.leaveGroup(group);
    } catch (err) {
      await this.settleLeave(chat.id, true);
      throw err;
    }
    await this.settleLeave(chat.id, false);
  }

  /** Removes all members of a group, and erases its files and its logs, which cannot be opened without the group's key. */
  private async dissolve(client: Client, group: Group, chat: GroupChat): Promise<void> {
    const hasKey = !chat.waiting;
    for (const key of group.members) await client.expel(group, key, { acceptLoss: true }); // the history ends anyway
    const hasErasedOwn = await chat.outgoing.eraseUploads();
    const kept = hasKey ? await eraseLogs(client, group) : [];
    if (hasErasedOwn && kept.length === 0) return;
    this.options.alert({
      text: `Some files of “${chat.title}” could not be erased. Former members can download them until they expire.`,
      details: kept.map(({ file, reason }) => `${keptFileName(file.name)}: ${reason}`).join('\n'),
    });
  }

  /** Ends an attempt to leave a group, which is deleted unless the user is still a member. */
  private async settleLeave(id: string, isMember: boolean): Promise<void> {
    const chat = this.chats.get(id);
    if (isMember) {
      if (chat !== undefined) chat.leaving = false;
      await this.onLeave(id, false);
    } else {
      await Promise.all([chat && this.forget(chat), this.onMute(id, false), this.onHide(id, false)]);
    }
    if (!this.closed) await this.options.storage.delete(this.place(leavingMark, id));
  }

  /**
   * Takes the news of whether the user is leaving a group on another device. It is deleted here once the membership has ended.
   */
  async adoptLeaving(chat: GroupChat, hasLeft: boolean): Promise<void> {
    chat.leaving = hasLeft;
    if (hasLeft && chat.record.removed) await this.forget(chat);
  }

  private async forget(chat: GroupChat): Promise<void> {
    if (this.closed || !this.chats.delete(chat.id)) return;
    chat.stop();
    this.options.onChange();
    await chat.files.keepOnly(new Set());
    for (const what of ['note', 'group']) await this.options.storage.delete(this.place(what, chat.id));
  }

  mute(chat: GroupChat, muted: boolean): Promise<void> {
    return this.setSilence(chat, muted, false);
  }

  /** Reports whether the user owns a group that can go on without them. */
  canHide({ owner, record }: GroupChat): boolean {
    return owner === this.options.self && record.hasAdmin === true && !record.removed;
  }

  /** Reports whether a group is left out of the list. A hidden group reappears while it has no admin, or if it is not muted. */
  isHidden(chat: GroupChat): boolean {
    return chat.record.hidden === true && chat.record.muted === true && this.canHide(chat);
  }

  /** Leaves a group to its admins, or undoes that. Its members are told nothing. */
  hide(chat: GroupChat, hidden: boolean): Promise<void> {
    return this.setSilence(chat, hidden, hidden);
  }

  private async setSilence(chat: GroupChat, muted: boolean, hidden: boolean): Promise<void> {
    const told = Promise.all([this.onMute(chat.id, muted), this.onHide(chat.id, hidden)]);
    this.adoptMute(chat, muted);
    this.adoptHiding(chat, hidden);
    await told;
  }

  adoptHiding(chat: GroupChat, hidden: boolean): void {
    if ((chat.record.hidden ?? false) === hidden) return;
    chat.record.hidden = hidden;
    chat.changed();
    this.options.onChange(); // `changed` may still be waiting for the storage
  }

  adoptMute(chat: GroupChat, muted: boolean): void {
    if ((chat.record.muted ?? false) === muted) return;
    chat.record.muted = muted;
    chat.changed();
  }

  async rename(name: string): Promise<void> {
    await Promise.all([this.onRename(cutName(name)), this.storeName(cutName(name))]);
  }

  /** Adopts a name that the user has entered for one occasion, but only if the user has no name yet. */
  async nameIfUnnamed(name: string): Promise<void> {
    if (this.name === '') await this.rename(name);
  }

  /** Takes the name that the user has chosen on another device. */
  async adoptName(name: string): Promise<void> {
    if (cutName(name) !== this.name && !this.closed) await this.storeName(cutName(name));
  }

  private async storeName(name: string): Promise<void> {
    this.name = name;
    for (const chat of this.chats.values()) chat.updateName();
    this.options.onChange();
    await this.options.storage.set(this.place('name', ''), name);
  }

  /** Takes the name that a restored identity had in a group, unless the user has one. */
  recallName(name: string | undefined): void {
    if (name && this.name === '' && this.restored > 0) this.adoptName(name).catch(() => undefined); // it is recalled again
  }

  read(what: 'name' | 'note', id: string): Promise<unknown> {
    return this.options.storage.get(this.place(what, id));
  }

  /** Stores a part of a group, unless the user has left it. A failure is an alert. */
  async write(what: 'group' | 'note', chat: GroupChat, value: unknown): Promise<void> {
    if (this.closed || this.chats.get(chat.id) !== chat) return;
    await this.options.storage.set(this.place(what, chat.id), value).catch((err: unknown) =>
      this.options.alert(because('This device could not save a group. Free some space before you close the page.', err)));
  }

  private follow(group: Group): void {
    const id = group.name;
    if (this.unreadable.has(id)) return;
    if (!this.chats.has(id)) {
      this.onLeave(id, false).catch(() => undefined); // at worst, a later removal deletes the group without a notice
      this.add(id, newRecord(''));
    }
    const chat = this.chats.get(id)!;
    chat.follow(group);
    keepRoster(chat, group);
  }

  private add(id: string, record: GroupRecord): GroupChat {
    const chat = new GroupChat(this, id, record);
    this.chats.set(id, chat);
    return chat;
  }

  async connectedClient(): Promise<Client> {
    await this.options.settled();
    const client = this.options.client();
    if (!client.connected) throw new Error(noConnection);
    return client;
  }

  place(what: string, id: string): string {
    return `demo/${what}/${this.options.self}/${id}`;
  }
}

function keepRoster(chat: GroupChat, group: Group): void {
  const { record } = chat;
  const members = [group.owner, ...group.members];
  const hasAdmin = group.admins.length > 0;
  if (record.hasAdmin === hasAdmin && record.members?.join() === members.join()) return;
  record.members = members;
  record.hasAdmin = hasAdmin;
  chat.changed();
}

async function createHosted(client: Client, readOnly: boolean): Promise<Group> {
  const group = await client.createGroup({ readOnly });
  await openChat(client, group, { lazy: true }).catch(async (err: unknown) => {
    await client.leaveGroup(group);
    throw err;
  });
  return group;
}

/** Erases a group's chat and note, and returns the files that could not be erased. */
async function eraseLogs(client: Client, group: Group): Promise<Deletion['kept']> {
  await (await openLog(client, group, noteLog, { document: true })).erase();
  return (await openChat(client, group, { lazy: true })).erase();
}
