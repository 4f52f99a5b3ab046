// Membership: what the application asks for, and the letters and signals that members exchange
// (spec groups.md, "Telling members").

import { type Bytes, concat, equal } from '../bytes.js';
import { type Content, ContentType } from '../crypto/content.js';
import { encodeControl } from '../crypto/filepart.js';
import { GroupKey } from '../crypto/group.js';
import { checkedKeyBytes, type Key } from '../crypto/identity.js';
import { checkEpoch, decodeRoster, groupAddress } from '../crypto/roster.js';
import { asError, malformed, SottoError } from '../errors.js';
import { disconnected, type LogLinks } from '../loglinks.js';
import type { LogLink, RosterView } from '../logport.js';
import { Turns } from '../turns.js';
import type { Group, Untold } from './group.js';
import { type Plan, Rosters, type RostersOptions } from './rosters.js';
import { keyLetterID, type Signal, signalID } from './signal.js';
import { type GroupName, GroupStore, type GroupStoreOptions, placeOf } from './store.js';

/** The most names with retained values that are remembered for a group. */
const keptNames = 1024;

const keySize = 52;

export interface GroupsOptions extends GroupStoreOptions, Pick<RostersOptions, 'identity' | 'seal' | 'open'> {
  links: Pick<LogLinks, 'retry' | 'current'>;
  /** Says whether a group of somebody's is wanted, whose first key has come. */
  accept(owner: Key, id: string): boolean;
  /** Queues a content, sealed. */
  send(to: Key, content: Content, id?: Bytes): Promise<unknown>;
  /** Clears the retained value of a topic, given by its name on the wire. */
  clear(name: string): Promise<void>;
}

export class Groups {
  private readonly self: Key;
  private readonly store: GroupStore;
  private readonly rosters: Rosters;
  private readonly turns = new Turns();
  /** The keys that were prompted in a group's current epoch, because they or this client missed a key. */
  private readonly prompted = new WeakMap<Group, { epoch: number; keys: Set<Key> }>();

  constructor(private readonly options: GroupsOptions) {
    this.self = options.identity.key;
    this.store = new GroupStore(options);
    this.rosters = new Rosters({ ...options, store: this.store, onAdopted: (group) => this.inBackground(this.announce(group)) });
  }

  load(): Promise<void> {
    return this.store.load(async (group) => {
      if (group.owner === this.self) await this.rosters.apply(group, {});
      else this.inBackground(this.signal(group.owner, 'ask', group)); // a released client ignored the owner's offer
    });
  }

  close(): void {
    this.store.close();
  }

  list(): Group[] {
    return this.store.list();
  }

  /** Compares the hosted rosters with the relay's, and tells members what they have not been told yet. */
  loggedIn(link: LogLink): void {
    for (const group of this.list()) {
      if (group.hosted && group.roster!.relay === link.relay) this.inBackground(this.rosters.compare(link, group));
      this.inBackground(this.announce(group));
    }
  }

  /** Makes a group that this client owns. */
  create(): Promise<Group> {
    const key = GroupKey.generate();
    return this.store.update({ owner: this.self, id: key.id }, (group) => {
      group.add(key);
      return this.rosters.apply(group, {});
    }, true);
  }

  /** Adds members, or gives them the key again. */
  async invite(group: Group, members: Key[]): Promise<void> {
    for (const member of members) checkedKeyBytes(member);
    await this.change(group, () => {
      this.checkAdmin(group);
      return { add: members };
    }, members);
  }

  /** Clears retained values, takes a member off the list, begins a new epoch, and sends the others its key. */
  async remove(group: Group, member: Key, isWanted = (): boolean => true): Promise<void> {
    const check = () => {
      this.checkAdmin(group);
      if (this.self !== group.owner && group.isAdmin(member)) throw new SottoError('denied', 'an admin cannot remove the owner or an admin');
    };
    this.checkKnown(group);
    if (group.retained.length > 0) check();
    const cleared = new Set<string>();
    // The others are left for the next epoch: a refusal must not keep a member in the group.
    await Promise.all(group.retained.map((name) =>
      this.options.clear(name).then(() => cleared.add(name), (err: unknown) => this.options.onError(asError(err)))));
    if (cleared.size > 0) await this.store.change(group, () => (group.retained = group.retained.filter((name) => !cleared.has(name))));
    await this.change(group, () => {
      if (!isWanted()) return undefined;
      check();
      return { remove: member };
    });
  }

  setAdmins(group: Group, keys: Key[]): Promise<void> {
    const admins = [...new Set(keys)].filter((key) => key !== group.owner);
    return this.change(group, () => {
      if (this.self !== group.owner) throw new SottoError('denied', 'only the owner of a group can choose its admins');
      const stranger = admins.find((key) => !group.has(key));
      if (stranger !== undefined) throw new SottoError('not-found', `${stranger} is not a member of the group; invite it first`);
      return admins.length === group.admins.length && admins.every((key) => group.isAdmin(key)) ? undefined : { admins };
    });
  }

  /** Hosts the roster at the current relay. A new list of admins makes it newer than all at the former one. */
  async move(group: Group): Promise<void> {
    this.checkKnown(group);
    if (this.self !== group.owner) throw new SottoError('denied', 'only the owner of a group can move it');
    await this.options.links.retry((link) => this.rosters.changeAt(link, group, (_, differs) => (differs ? { admins: [...group.admins] } : undefined), true));
    await this.announce(group);
  }

  async leave(group: Group): Promise<void> {
    this.checkKnown(group);
    if (this.self === group.owner) await this.announce(group); // nobody else would tell those that it has removed
    else await Promise.all([group.owner, ...group.admins].filter((to) => to !== this.self).map((to) => this.signal(to, 'leave', group)));
    await this.store.change(group, () => {
      if (this.self === group.owner && group.members.length > 0) throw new SottoError('denied', 'the owner cannot leave a group that has members; remove them first');
      return group.end();
    });
  }

  /** Records a blinded name under which a value is about to be retained, so that `remove` can clear it. */
  async retains(group: Group, name: string): Promise<void> {
    if (!group.isAdmin(this.self) || group.retained.includes(name)) return;
    await this.store.change(group, () => (group.retained = [...group.retained, name].slice(-keptNames)));
  }

  /** Tries to get the key of a later epoch, under which somebody has published. */
  askForKey(group: Group): void {
    if (!this.isFirstPrompt(group, this.self)) return;
    if (group.hosted) this.inBackground(this.refresh(group));
    else if (this.self !== group.owner) this.inBackground(this.signal(group.owner, 'ask', group));
  }

  /** Shares the key again with a member that has published under an older one. */
  tellAgain(group: Group, member: Key): void {
    if (member === this.self || !group.isAdmin(this.self) || !this.isFirstPrompt(group, member)) return;
    this.inBackground(this.store.change(group, () => group.mustTell([member], true)).then(() => this.announce(group)));
  }

  private isFirstPrompt(group: Group, key: Key): boolean {
    if (this.prompted.get(group)?.epoch !== group.epoch) this.prompted.set(group, { epoch: group.epoch, keys: new Set() });
    const { keys } = this.prompted.get(group)!;
    return keys.size < keys.add(key).size;
  }

  /** See LogPort. */
  async host(link: LogLink, name: GroupName, signal?: AbortSignal): Promise<void> {
    const group = this.store.get(name);
    if (!group.hosted && this.self === group.owner) {
      await this.rosters.changeAt(link, group, () => (group.hosted ? undefined : {}));
      this.inBackground(this.announce(group));
    }
    await this.rosters.compare(link, group); // the relay may have a roster that this client has not heard of
    if (group.hosted) return;
    if (!group.rosterless) await this.signal(group.owner, 'host', group);
    await this.store.until(() => group.hosted || group.rosterless || group.ended !== undefined, AbortSignal.any([link.signal, signal ?? link.signal]))
      .catch(() => Promise.reject(signal?.aborted ? signal.reason : disconnected()));
    if (group.rosterless && !group.hosted) {
      throw new SottoError('unsupported-version', 'the group has no roster, so it cannot have logs; its owner needs a newer release, and at most 256 members');
    }
    await this.rosters.compare(link, group, undefined, true);
  }

  /** See LogPort. */
  async view(link: LogLink, name: GroupName, seen?: Bytes): Promise<RosterView> {
    const group = this.store.get(name);
    if (!this.rosters.isCompared(link, group, seen)) await this.rosters.compare(link, group, seen);
    // A letter brings no earlier log keys, and its key may be ahead of the roster. Another may overtake the relay's reply.
    while (!group.roster?.keyBlock.length || group.epoch > group.roster.epoch) {
      const { epoch, roster } = group;
      await this.rosters.compare(link, group, seen, true);
      if (group.epoch === epoch && group.roster === roster) break;
    }
    return group.view();
  }

  /** Takes a GROUP_KEY letter, which is about a group of its sender. It is marked if the sender keeps a roster. */
  async take(from: Key, data: Bytes, marked = false): Promise<void> {
    const key = new GroupKey(data.slice());
    if (from === this.self) return; // ours are made here
    const taken = await this.store.update({ owner: from, id: key.id }, async (group, kept) => {
      if (key.epoch <= (kept?.ended ?? -1)) throw new SottoError('denied', `ignored a key of a group that this client has left; ${from} must remove it before inviting it again`);
      if (group.epoch === 0) await this.checkInvitation(group);
      if (key.epoch > group.epoch) group.add(key);
      else if (group.hosted) return false; // the relay's roster was faster
      else if (!equal(key.encode(), group.latest.encode())) throw new SottoError('denied', 'ignored a group key that is not newer than the current one');
      group.rosterless = !marked;
      if (group.rosterless && !group.hosted) group.setMembers([]);
      return this.rosters.learnLogKeys(group, group.roster);
    });
    if (marked) await this.signal(from, 'ask', taken);
  }

  /** Takes a ROSTER letter. */
  async takeRoster(from: Key, data: Bytes): Promise<void> {
    const { key, roster } = await decodeRosterLetter(data).catch((err: unknown) => {
      throw new SottoError('denied', `ignored a roster from ${from}: ${asError(err).message}`);
    });
    if (from !== roster.owner || !roster.members.has(this.self)) throw new SottoError('denied', `ignored a roster from ${from}, who is not its owner or has not listed this client`);
    const taken = await this.store.update({ owner: from, id: key.id }, async (group, kept) => {
      if (key.epoch <= (kept?.ended ?? -1)) return false;
      if (group.epoch === 0) await this.checkInvitation(group);
      if (key.epoch > group.epoch) group.add(key);
      group.rosterless = false;
      return void (await this.rosters.adopt(group, roster, key.epoch === roster.epoch ? key : undefined));
    });
    // An owner that was restored from a backup may not know that the roster is hosted.
    if (taken.hosted && !roster.relay && roster.epoch > taken.roster!.epoch) await this.signal(from, 'changed', taken);
    if (taken.roster?.relay && taken.roster.keyBlock.length === 0) this.inBackground(this.refresh(taken));
  }

  /** Takes a signal about the group with this address. It rejects if the signal is to be tried again after the next login. */
  async hear(from: Key, signal: Signal, address: Bytes, epoch: number): Promise<void> {
    const group = this.store.at(address);
    try {
      if (group !== undefined) await this.obey(group, from, signal, epoch);
      else if (signal === 'changed') await this.join(from, address);
    } catch (err) {
      if (signal === 'leave' || ['closed', 'internal', 'overloaded', 'rate-limited'].includes(asError(err).code)) throw err;
      this.report(err);
    }
  }

  /** Acts on a signal, unless its sender may not send it. */
  private async obey(group: Group, from: Key, signal: Signal, epoch: number): Promise<void> {
    const isOwner = this.self === group.owner;
    // The sender may have joined with a roster that this client has not seen.
    if (signal === 'changed') return group.hosted || group.has(from) ? this.refresh(group) : undefined;
    if (signal === 'leave' && group.hosted && !group.has(from)) await this.refresh(group).catch((err: unknown) => this.report(err));
    if (!group.has(from) || from === this.self) return;
    switch (signal) {
      case 'ask':
        if (!isOwner || group.roster === undefined) return;
        await this.store.change(group, () => {
          group.informed = [...new Set([...group.informed, from])].filter((m) => group.has(m));
          group.mustTell([from], false);
        });
        return this.inBackground(this.announce(group));
      case 'removed':
        return void (await this.store.change(group, () => epoch > group.newestEpoch && this.mayRemove(group, from, this.self) && group.end()));
      case 'leave': {
        const isWanted = () => group.has(from) && this.mayRemove(group, this.self, from) && (group.roster?.members.get(from) ?? 0) <= epoch;
        return isWanted() ? this.remove(group, from, isWanted) : undefined;
      }
      case 'host':
        if (isOwner) await this.options.links.retry((link) => this.host(link, group));
    }
  }

  /** Fetches the roster of an unknown group, and joins it if this is an acceptable invitation. */
  private async join(from: Key, address: Bytes): Promise<void> {
    const roster = await this.options.links.retry((link) => this.rosters.fetch(link, address));
    if (!roster?.members.has(this.self) || (from !== roster.owner && !roster.admins.keys.includes(from))) return;
    const key = await this.rosters.keyIn(roster);
    if (key === undefined) throw new SottoError('unknown-key', `an invitation from ${from} has no group key that this client can open; ask for another one`);
    await this.store.update({ owner: roster.owner, id: roster.group }, async (group, kept) => {
      if (roster.members.get(this.self)! <= (kept?.ended ?? -1)) return false;
      if (group.epoch === 0) await this.checkInvitation(group);
      return this.rosters.adopt(group, roster, key);
    });
  }

  private refresh(group: Group): Promise<void> {
    return this.options.links.retry((link) => this.rosters.compare(link, group, undefined, true));
  }

  private async change(group: Group, plan: Plan, invited?: Key[]): Promise<void> {
    const { links } = this.options;
    this.checkKnown(group);
    if (!(await this.rosters.changeLocally(group, plan, links.current))) await links.retry((link) => this.rosters.changeAt(link, group, plan));
    await this.announce(group, invited);
  }

  /** Tells those who have yet to be told. A failure is tried again later, and reported unless it concerns `invited`. */
  private announce(group: Group, invited: Key[] = []): Promise<void> {
    return this.turns.run(placeOf(group), async () => {
      const { untold } = group;
      const results = await Promise.allSettled(untold.map((u) => this.tell(group, u)));
      const told = new Set(untold.filter((_, i) => results[i]!.status === 'fulfilled').map((u) => u.mark));
      if (told.size > 0) await this.store.change(group, () => (group.untold = group.untold.filter((u) => !told.has(u.mark))));
      const failures = results.flatMap((r, i) => (r.status === 'rejected' ? [{ to: untold[i]!.to, error: asError(r.reason) }] : []));
      const fatal = failures.find(({ to, error }) => invited.includes(to) || error.code === 'closed');
      for (const failure of failures) if (failure !== fatal) this.report(failure.error);
      if (fatal !== undefined) throw fatal.error;
    });
  }

  private async tell(group: Group, { to, key }: Untold): Promise<unknown> {
    const { send } = this.options;
    const { roster, latest } = group;
    if (to === this.self) return undefined;
    if (!group.has(to)) return this.signal(to, 'removed', group);
    const hasKey = this.self === group.owner && latest.epoch === group.newestEpoch;
    if (hasKey && group.informed.includes(to)) return send(to, { type: ContentType.roster, data: concat(latest.encode(), roster!.encoded) });
    // The signal goes first, because it needs no card.
    if (group.hosted) await this.signal(to, 'changed', group);
    return hasKey && key ? send(to, { type: ContentType.groupKey, data: latest.encode() }, roster && keyLetterID()) : undefined;
  }

  private async signal(to: Key, signal: Signal, group: Group): Promise<void> {
    const have = group.newestEpoch;
    await this.options.send(to, encodeControl({ op: 'have', transfer: await groupAddress(group.owner, group.id), have }), signalID(signal));
  }

  private mayRemove(group: Group, actor: Key, member: Key): boolean {
    return member !== group.owner && (actor === group.owner || (group.isAdmin(actor) && !group.isAdmin(member)));
  }

  private async checkInvitation({ owner, id }: Group): Promise<void> {
    // A promise must not count as consent.
    if (!(await this.options.accept(owner, id))) throw new SottoError('denied', `refused an invitation from ${owner}; set the option acceptGroup, and ask to be invited again`);
  }

  private checkKnown(group: Group): void {
    if (!this.list().includes(group)) throw new SottoError('denied', "the group is not among this client's groups");
  }

  private checkAdmin(group: Group): void {
    if (!group.isAdmin(this.self)) throw new SottoError('denied', 'only the owner of a group and its admins can change its members');
  }

  private inBackground(work: Promise<void>): void {
    work.catch((err: unknown) => this.report(err));
  }

  /** Reports an error of work that nobody waits for, unless the next call that needs the roster will report it. */
  private report(err: unknown): void {
    const error = asError(err);
    if (!['closed', 'disconnected', 'not-here', 'not-in-room', 'unsupported-version'].includes(error.code)) this.options.onError(error);
  }
}

async function decodeRosterLetter(data: Bytes) {
  const [key, roster] = [new GroupKey(data.slice(0, keySize)), await decodeRoster(data.slice(keySize))];
  if (key.id !== roster.group) throw malformed('its key is for another group');
  checkEpoch(roster);
  return { key, roster };
}
