// Groups: who has a key in common, for what is published to topics and rooms. Who is a
// member is the owner's list; what a relay says about it counts for nothing.

import { type Bytes, equal } from './bytes.js';
import { type Content, ContentType } from './crypto/content.js';
import { GroupKey, type Names } from './crypto/group.js';
import { checkedKeyBytes, type Key } from './crypto/identity.js';
import { asError, SottoError } from './errors.js';
import type { Storage } from './storage.js';
import { exclusively, tabChannel } from './tabs.js';

/** Old keys open what was published before the latest, and retained since: so many, for so long. */
const keptKeys = 8;
const keyTime = 15 * 24 * 3600 * 1000;

/** The most names with retained values that are remembered for a group. */
const keptNames = 1024;

interface Kept {
  retained?: string[];
  members: Key[]; // of a group of ours
  keys: { encoded: Bytes; replaced?: number }[]; // the oldest first; when there was another
}

/** A set of clients that share a key for sealed topics and rooms. Its owner controls the membership. */
export class Group {
  private keys: { key: GroupKey; replaced?: number }[] = [];
  private list: Key[] = [];
  /** @internal The blinded names under which the owner has published retained values, oldest first. */
  retained: string[] = [];

  constructor(
    /** The key of the owner. */
    readonly owner: Key,
    /** 32 hexadecimal digits. Unique only among the groups of one owner. */
    readonly id: string,
  ) {}

  /** The number of the current key. Blinded names change with it, and subscriptions follow automatically. */
  get epoch(): number {
    return this.latest.epoch;
  }

  /** The members, excluding the owner. Empty unless this client is the owner. */
  get members(): Key[] {
    return [...this.list];
  }

  /** @internal */
  get latest(): GroupKey {
    return this.keys.at(-1)!.key;
  }

  /** @internal Returns the name of a topic or filter for relays. */
  blind(name: string, names: Names, isFilter: boolean): Promise<string> {
    return this.latest.blind(name, names, isFilter);
  }

  /** @internal Encrypts for the members. */
  seal(name: string, data: Bytes): Promise<Bytes> {
    return this.latest.seal(name, data);
  }

  /** @internal Decrypts what a member has sealed. */
  async open(name: string, sealed: Bytes): Promise<Bytes> {
    const now = Date.now();
    const of = this.keys.find((k) => k.key.fits(sealed) && now - (k.replaced ?? now) < keyTime);
    if (of === undefined) throw new SottoError('unknown-key', 'the publication is sealed with an unknown group key; ask the owner for an invitation');
    return of.key.open(name, sealed);
  }

  /** @internal */
  add(key: GroupKey): void {
    const now = Date.now();
    const old = this.keys.map((k) => ({ replaced: now, ...k })).filter((k) => now - k.replaced < keyTime);
    this.keys = [...old, { key }].slice(-keptKeys);
  }

  /** @internal */
  setMembers(list: Key[]): void {
    this.list = list;
  }

  /** @internal */
  toKept(): Kept {
    const keys = this.keys.map(({ key, replaced }) => ({ encoded: key.encode(), ...(replaced && { replaced }) }));
    return { members: this.members, keys, retained: [...this.retained] };
  }

  /** @internal */
  restore(kept: Kept): void {
    this.keys = kept.keys.map(({ encoded, replaced }) => ({ key: new GroupKey(encoded), ...(replaced && { replaced }) }));
    this.list = kept.members;
    this.retained = [...(kept.retained ?? [])];
  }
}

export interface GroupsOptions {
  self: Key;
  storage: Storage;
  prefix: string; // of names in the storage
  /** Says whether a group of somebody's is wanted, whose first key has come. */
  accept(owner: Key, id: string): boolean;
  /** Sends a content, sealed. */
  send(to: Key, content: Content): Promise<unknown>;
  /** Clears the retained value of a topic, given by its name on the wire. */
  clear(name: string): Promise<void>;
  /** Called when a group's epoch may have changed, and awaited before anybody is told. */
  onEpoch?(group: Group): Promise<void>;
  onKey(group: Group): void;
  /** A group that was kept is damaged. */
  onError(err: SottoError): void;
}

export class Groups {
  private readonly all = new Map<string, Group>(); // by owner and id
  private channel: BroadcastChannel | undefined; // names the groups that another tab has changed

  constructor(private readonly options: GroupsOptions) {}

  async load(): Promise<void> {
    const { storage, prefix } = this.options;
    const report = (err: unknown) => this.options.onError(asError(err)); // the others serve
    if (this.channel === undefined) {
      this.channel = tabChannel(prefix);
      this.channel?.addEventListener('message', ({ data }) => void this.follow(String(data)).catch(report));
    }
    for (const [name] of await storage.list(prefix)) await this.withLatest(name.slice(prefix.length), async () => undefined).catch(report);
  }

  close(): void {
    this.channel?.close();
    this.channel = undefined;
  }

  /** Reads a group that another tab has changed. */
  private follow(place: string): Promise<void> {
    const epoch = this.all.get(place)?.epoch;
    return this.withLatest(place, async () => {
      const group = this.all.get(place);
      if (group === undefined) return;
      await this.options.onEpoch?.(group);
      if (group.epoch !== epoch) this.options.onKey(group);
    });
  }

  /** Reads a group from the storage, and runs f while no other tab can change it. */
  private withLatest(place: string, f: () => Promise<void>): Promise<void> {
    const name = this.options.prefix + place;
    return exclusively(name, async () => {
      const kept = (await this.options.storage.get(name)) as Kept | undefined;
      if (kept !== undefined) {
        const group = this.all.get(place) ?? new Group(...(place.split('/') as [Key, string]));
        group.restore(kept);
        this.all.set(place, group);
      }
      await f();
    });
  }

  private change(group: Group, edit: () => void): Promise<void> {
    return this.withLatest(`${group.owner}/${group.id}`, () => {
      edit();
      return this.save(group);
    });
  }

  list(): Group[] {
    return [...this.all.values()];
  }

  /** Makes a group that is ours, without members but us. */
  async create(): Promise<Group> {
    const key = GroupKey.generate();
    const group = new Group(this.options.self, key.id);
    group.add(key);
    await this.save(group);
    return group;
  }

  /** Puts somebody on the list, and sends the key: again to who is on it. */
  async invite(group: Group, member: Key): Promise<void> {
    checkedKeyBytes(member);
    this.checkOwn(group);
    await this.change(group, () => group.setMembers([...group.members.filter((m) => m !== member), member]));
    await this.give(group, member);
  }

  /** Records a blinded name under which a value is about to be retained, so that `remove` can clear it. */
  async retains(group: Group, name: string): Promise<void> {
    if (group.owner !== this.options.self || group.retained.includes(name)) return;
    await this.change(group, () => (group.retained = [...group.retained, name].slice(-keptNames)));
  }

  /** Clears retained values, takes a member off the list, begins a new epoch, and sends the others its key. */
  async remove(group: Group, member: Key): Promise<void> {
    this.checkOwn(group);
    const cleared = new Set<string>();
    // The others are left for the next epoch: a refusal must not keep a member in the group.
    await Promise.all(group.retained.map((name) =>
      this.options.clear(name).then(() => cleared.add(name), (err: unknown) => this.options.onError(asError(err)))));
    await this.change(group, () => {
      group.retained = group.retained.filter((name) => !cleared.has(name));
      group.setMembers(group.members.filter((m) => m !== member));
      group.add(group.latest.next());
    });
    await this.options.onEpoch?.(group);
    await Promise.all(group.members.map((m) => this.give(group, m)));
  }

  /** Takes a GROUP_KEY: of a group that its sender owns, since there are no others. */
  async take(from: Key, data: Bytes): Promise<void> {
    const key = new GroupKey(data.slice());
    if (from === this.options.self) return; // ours are made here
    await this.withLatest(`${from}/${key.id}`, () => this.addKey(from, key));
  }

  private async addKey(from: Key, key: GroupKey): Promise<void> {
    let group = this.all.get(`${from}/${key.id}`);
    if (group === undefined) {
      // A promise must not count as consent.
      if (!(await this.options.accept(from, key.id))) throw new SottoError('denied', `refused an invitation from ${from}; set the option acceptGroup to accept it`);
      group = new Group(from, key.id);
    } else if (key.epoch <= group.epoch) {
      if (equal(key.encode(), group.latest.encode())) return this.save(group); // it could not be kept the first time, maybe
      throw new SottoError('denied', 'ignored a group key that is not newer than the current one');
    }
    group.add(key);
    await this.options.onEpoch?.(group);
    await this.save(group);
    this.options.onKey(group);
  }

  private checkOwn(group: Group): void {
    if (this.all.get(`${this.options.self}/${group.id}`) !== group) {
      throw new SottoError('denied', 'only the owner of a group can change its members');
    }
  }

  private async give(group: Group, member: Key): Promise<void> {
    await this.options.send(member, { type: ContentType.groupKey, data: group.latest.encode() });
  }

  private async save(group: Group): Promise<void> {
    const place = `${group.owner}/${group.id}`;
    this.all.set(place, group);
    await this.options.storage.set(this.options.prefix + place, group.toKept());
    this.channel?.postMessage(place);
  }
}
