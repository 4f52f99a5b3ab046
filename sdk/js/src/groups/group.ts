// What a client knows about one group. A relay's word about the membership counts for nothing.

import { type Bytes, concat, equal } from '../bytes.js';
import { GroupKey, type Names } from '../crypto/group.js';
import type { Key } from '../crypto/identity.js';
import { decodeLogKeys, decodeRoster, encodeLogKeys, importLogKey, type LogKeys, type SignedRoster } from '../crypto/roster.js';
import { SottoError } from '../errors.js';
import type { RosterView } from '../logport.js';

/** Old keys open what was published before the latest, and retained since: so many, for so long. */
const keptKeys = 8;
const keyTime = 15 * 24 * 3600 * 1000;

/** Somebody who has yet to be told about a change. */
export interface Untold {
  to: Key;
  /** Whether it lacks the key. */
  key: boolean;
  /** Random. It distinguishes this change from a later one. */
  mark: number;
}

/** The stored record. Released clients wrote `members`, `keys` and `retained`, without a version. */
export interface Kept {
  version?: 2;
  members: Key[];
  keys: { encoded: Bytes; replaced?: number }[]; // the oldest first; when there was another
  retained?: string[];
  roster?: Bytes; // with its key block
  logKeys?: Bytes;
  informed?: Key[];
  removed?: Key[];
  untold?: Untold[];
  rosterless?: boolean;
  /** The last epoch of a group that this client no longer belongs to. */
  ended?: number;
}

export function notAMember(consequence = 'ask its owner or an admin for an invitation'): SottoError {
  return new SottoError('not-in-room', `this client is no longer a member of the group; ${consequence}`);
}

const missingKey = (): SottoError =>
  new SottoError('unknown-key', "this client lacks the group's current key; ask the owner or an admin to invite it again");

/** A set of clients that share a key for sealed topics and rooms. Its owner and admins control the membership. */
export class Group {
  private keys: { key: GroupKey; replaced?: number }[] = [];
  private list: Key[] = [];
  private current: RosterView | undefined;
  #logKeys: LogKeys = new Map(); // shown by no inspection
  /** @internal The blinded names under which this client has published retained values, oldest first. */
  retained: string[] = [];
  /** @internal */
  roster: SignedRoster | undefined;
  /** @internal The members that have asked the owner for ROSTER letters. */
  informed: Key[] = [];
  /** @internal The keys that were removed most recently. */
  removed: Key[] = [];
  /** @internal */
  untold: Untold[] = [];
  /** @internal Whether the owner's last key letter showed that it keeps no roster. */
  rosterless = false;
  /** @internal See Kept. */
  ended: number | undefined;

  constructor(
    /** The key of the owner. */
    readonly owner: Key,
    /** 32 hexadecimal digits. Unique only among the groups of one owner. */
    readonly id: string,
  ) {}

  /** The number of the current key. Blinded names change with it, and subscriptions follow automatically. */
  get epoch(): number {
    return this.keys.at(-1)?.key.epoch ?? this.ended ?? 0;
  }

  /**
   * The members, excluding the owner. A member learns them shortly after it has joined, unless there
   * are over 256 or the owner uses an older release.
   */
  get members(): Key[] {
    return [...this.list];
  }

  /** The members that may invite and remove others, as the owner may. */
  get admins(): Key[] {
    return [...(this.roster?.admins.keys ?? [])];
  }

  /** @internal */
  get latest(): GroupKey {
    if (this.ended !== undefined) throw notAMember();
    return this.keys.at(-1)!.key;
  }

  /** @internal The newest epoch that this client knows of, with or without its key. */
  get newestEpoch(): number {
    return Math.max(this.epoch, this.roster?.epoch ?? 0);
  }

  /** @internal */
  get hosted(): boolean {
    return this.roster?.relay !== undefined;
  }

  /** @internal */
  has(key: Key): boolean {
    return key === this.owner || this.list.includes(key);
  }

  /** @internal Reports whether key is the owner or an admin. */
  isAdmin(key: Key): boolean {
    return key === this.owner || this.admins.includes(key);
  }

  /** @internal Returns the name of a topic or filter for relays. */
  blind(name: string, names: Names, isFilter: boolean): Promise<string> {
    return this.latest.blind(name, names, isFilter);
  }

  /** @internal Encrypts for the members. */
  async seal(name: string, data: Bytes): Promise<Bytes> {
    if (this.epoch < this.newestEpoch) throw missingKey();
    return this.latest.seal(name, data);
  }

  /** @internal Decrypts what a member has sealed. */
  async open(name: string, sealed: Bytes): Promise<Bytes> {
    const key = this.usableKeys().find((k) => k.fits(sealed));
    if (key === undefined) throw new SottoError('unknown-key', 'the publication is sealed with an unknown group key; ask the owner for an invitation');
    return key.open(name, sealed);
  }

  /** @internal Returns the keys that have not expired, the oldest first. */
  usableKeys(): GroupKey[] {
    const now = Date.now();
    return this.keys.filter((k) => now - (k.replaced ?? now) < keyTime).map((k) => k.key);
  }

  /** @internal Makes a key the latest, in place of another one of its epoch. */
  add(key: GroupKey): void {
    const now = Date.now();
    const old = this.keys.map((k) => ({ replaced: now, ...k })).filter((k) => k.key.epoch !== key.epoch && now - k.replaced < keyTime);
    this.keys = [...old, { key }].slice(-keptKeys);
    this.current = undefined;
  }

  /** @internal Sets the members, who keep the order in which they became known, and their roster if there is one. */
  setMembers(members: Key[], roster?: SignedRoster): void {
    const listed = new Set(members);
    this.list = [...new Set([...this.list.filter((m) => listed.has(m)), ...members])];
    this.informed = this.informed.filter((m) => roster?.members.has(m));
    this.roster = roster;
    this.current = undefined;
  }

  /** @internal */
  get logKeys(): LogKeys {
    return this.#logKeys;
  }

  /** @internal */
  set logKeys(keys: LogKeys) {
    this.#logKeys = keys;
    this.current = undefined;
  }

  /** @internal Returns the hosted roster with its keys. */
  view(): RosterView {
    if (this.current !== undefined) return this.current;
    const [roster, keys, imported] = [this.roster, this.#logKeys, new Map<number, Promise<CryptoKey>>()];
    if (roster === undefined) throw notAMember();
    if (!keys.has(roster.epoch)) throw missingKey();
    if (this.epoch > roster.epoch) throw new SottoError('expired', "the relay's roster is older than the group's key; try again when the owner or an admin has logged in");
    return (this.current = {
      epoch: roster.epoch,
      has: (key) => key === roster.owner || roster.members.has(key),
      logKey: (epoch) => {
        if (keys.has(epoch) && !imported.has(epoch)) imported.set(epoch, importLogKey(keys.get(epoch)!));
        return imported.get(epoch);
      },
    });
  }

  /** @internal Notes that these keys must be told about a change, and whether they need the group key. */
  mustTell(keys: Key[], key: boolean): void {
    const untold = new Map(this.untold.map((u) => [u.to, u]));
    for (const to of keys) untold.set(to, { to, key: key || untold.get(to)?.key === true, mark: Math.random() });
    this.untold = [...untold.values()];
  }

  /** @internal Forgets the keys and the members. */
  end(): Promise<void> {
    return this.restore({ members: [], keys: [], ended: this.epoch });
  }

  /** @internal */
  toKept(): Kept {
    const { roster, informed, removed, untold, rosterless, ended } = this;
    return {
      version: 2, members: this.members, retained: [...this.retained], informed, removed, untold, rosterless,
      keys: this.keys.map(({ key, replaced }) => ({ encoded: key.encode(), ...(replaced && { replaced }) })),
      ...(roster && { roster: concat(roster.encoded, roster.keyBlock), logKeys: encodeLogKeys(this.#logKeys) }),
      ...(ended !== undefined && { ended }),
    };
  }

  /** @internal */
  async restore(kept: Kept): Promise<void> {
    const isSame = kept.roster && this.roster && equal(kept.roster, concat(this.roster.encoded, this.roster.keyBlock));
    this.roster = isSame ? this.roster : kept.roster && (await decodeRoster(kept.roster));
    this.keys = kept.keys.map(({ encoded, replaced }) => ({ key: new GroupKey(encoded), ...(replaced && { replaced }) }));
    this.list = kept.members;
    this.retained = [...(kept.retained ?? [])];
    this.logKeys = decodeLogKeys(kept.logKeys ?? new Uint8Array(0));
    this.informed = kept.informed ?? [];
    this.removed = kept.removed ?? [];
    this.untold = kept.untold ?? [];
    this.rosterless = kept.rosterless ?? false;
    this.ended = kept.ended;
  }
}
