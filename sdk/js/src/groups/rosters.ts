// Makes rosters, adopts those of others, and keeps a relay's copy up to date (spec groups.md,
// "Changing a hosted roster").

import { type Bytes, concat, equal, hex, isZero, u32 } from '../bytes.js';
import { type Content, ContentType } from '../crypto/content.js';
import { GroupKey } from '../crypto/group.js';
import { type Identity, type Key, newID } from '../crypto/identity.js';
import {
  checkEpoch, compareRosters, decodeKeyBlock, decodeRoster, encodeKeyBlock, groupAddress, maxMembers, openLogKeys, sealLogKeys,
  signAdmins, type SignedRoster, signRoster,
} from '../crypto/roster.js';
import { asError, malformed, SottoError } from '../errors.js';
import type { LogLink } from '../logport.js';
import { exclusively } from '../tabs.js';
import { Turns } from '../turns.js';
import { decodeFrame, type Frame, headerSize, newFrame, Type } from '../wire/frame.js';
import { type Group, notAMember } from './group.js';
import { type GroupStore, placeOf } from './store.js';

const lastSerial = 0xffffffff;

/** How often a change is tried while others keep coming first. */
const maxAttempts = 32;

/** How long a change waits for one in another tab, which may be frozen. */
const tabPatience = 10_000;

/** The difference between a roster and its successor. */
export interface Change {
  /** Members to add, or to give the key again. */
  add?: Key[];
  /** Removal starts a new epoch. */
  remove?: Key;
  admins?: Key[];
}

/** Decides on a change to the newest roster. It may be called several times, and returns undefined for none. */
export type Plan = (group: Group) => Change | undefined;

export interface RostersOptions {
  identity: Identity;
  store: GroupStore;
  /** Returns an encoded SEALED frame. */
  seal(to: Key, content: Content): Promise<Bytes>;
  open(f: Frame): Promise<Content>;
  /** Called when the group may have members who have yet to be told. */
  onAdopted(group: Group): void;
  onError(err: SottoError): void;
}

export class Rosters {
  /** For each link and group, the ids of the relay's latest rosters that have been compared. */
  private readonly compared = new WeakMap<LogLink, Map<Group, string[]>>();
  private readonly turns = new Turns();

  constructor(private readonly options: RostersOptions) {}

  /** Makes a change that needs no relay. It returns false if this one does. */
  async changeLocally(group: Group, plan: Plan, link?: LogLink): Promise<boolean> {
    // A restored owner, or an admin that has just been appointed, may not know that the roster is hosted.
    if (link !== undefined && !group.hosted) await this.compare(link, group, undefined, group.owner !== this.options.identity.key).catch(() => undefined);
    let done = true;
    await this.alone(group, () => this.options.store.change(group, async () => {
      const change = group.hosted ? undefined : plan(group);
      done = !group.hosted && !change?.admins?.length;
      if (!done || change === undefined) return false;
      return this.apply(group, change);
    }, true));
    return done;
  }

  /** Applies a change to a group that is not hosted. The caller stores it. */
  async apply(group: Group, change: Change): Promise<void> {
    const key = change.remove === undefined ? group.latest : group.latest.next();
    const members = membersAfter(group, change, key.epoch);
    const isRepeat = change.add?.every((m) => group.has(m)) ?? false;
    if (!isRepeat) await this.install(group, [...members.keys()], members.size > maxMembers ? undefined : await this.sign(group, change, key), key);
    this.share(group, change);
  }

  /** Makes a change at the relay, which hosts the roster from then on. Unless it is a move, no other relay may host it. */
  changeAt(link: LogLink, group: Group, plan: (group: Group, differs: boolean) => Change | undefined, isMove = false): Promise<void> {
    return this.alone(group, async () => {
      for (let attempt = 1, repairs = 0; ; attempt++) {
        const reason = await this.sync(link, group);
        if (reason?.code === 'not-here' && !isMove) throw reason;
        const differs = reason !== undefined;
        const change = plan(group, differs);
        if (change === undefined) return;
        const keepsKey = change.remove === undefined && group.epoch === group.roster?.epoch;
        const key = keepsKey ? group.latest : group.latest.next(Date.now(), group.newestEpoch);
        const roster = await this.sign(group, change, key, link.relay);
        const error = await submit(link, roster, differs);
        if (error === undefined) {
          return void (await this.options.store.change(group, async () => {
            await this.adopt(group, roster, key);
            this.share(group, change);
          }, true));
        }
        if (error.code !== 'expired' || attempt === maxAttempts) throw error;
        if (differs && ++repairs === 2) throw reason;
      }
    });
  }

  /** Reports whether rosters have been compared on this link, also since the relay named the one with the id `seen`. */
  isCompared(link: LogLink, group: Group, seen?: Bytes): boolean {
    const ids = this.compared.get(link)?.get(group);
    return ids !== undefined && (seen === undefined || (group.roster !== undefined && equal(seen, group.roster.id)) || ids.includes(hex(seen)));
  }

  /** Adopts the relay's roster or repairs it. If it is hosted but the relay does not admit this client, it rejects with `not-in-room`. */
  compare(link: LogLink, group: Group, seen?: Bytes, force = false): Promise<void> {
    return this.turns.run(placeOf(group), async () => {
      if (!force && this.isCompared(link, group, seen)) return;
      const groups = this.compared.get(link) ?? new Map<Group, string[]>();
      this.compared.set(link, groups);
      try {
        const error = await this.sync(link, group);
        if (error?.code === 'not-here') throw error;
        const mend = (_: Group, differs: boolean) =>
          group.hosted && group.isAdmin(this.options.identity.key) && (differs || group.epoch > group.roster!.epoch) ? {} : undefined;
        if (mend(group, error !== undefined)) {
          await this.changeAt(link, group, mend);
          this.options.onAdopted(group);
        } else if (group.hosted && error?.code === 'not-in-room') throw error;
      } catch (err) {
        groups.delete(group);
        throw err;
      }
      const ids = groups.get(group) ?? [];
      groups.set(group, seen === undefined || isZero(seen) ? ids : [hex(seen), ...ids].slice(0, 16));
    });
  }

  /** Returns the relay's roster of a group, or `own` if that is the same. It is undefined if the relay does not admit this client. */
  async fetch(link: LogLink, address: Bytes, own?: SignedRoster): Promise<SignedRoster | undefined> {
    const anchor = concat(new Uint8Array(8), own?.id ?? new Uint8Array(16));
    const { error, entries } = await link.call(newFrame(Type.read, { id: newID(), payload: concat(address, new Uint8Array(17), anchor, u32(1 << 20)) }));
    if (error?.code === 'not-in-room') return undefined;
    if (error !== undefined) throw error;
    if (entries.length === 0 && own !== undefined) return own;
    const roster = await decodeRoster(entries[0]?.frame.slice(headerSize + 1) ?? new Uint8Array(0));
    if (roster.relay !== link.relay && own === undefined) return undefined; // it has changed its identity
    if (roster.relay !== link.relay || roster.keyBlock.length === 0 || !equal(await groupAddress(roster.owner, roster.group), address)) {
      throw malformed('the relay sent a roster that is incomplete, or for another group or relay; tell its operator');
    }
    checkEpoch(roster);
    return roster;
  }

  /** Returns undefined if the relay now has this client's roster, and otherwise the reason. */
  private async sync(link: LogLink, group: Group): Promise<SottoError | undefined> {
    const whole = () => (group.roster?.keyBlock.length && group.roster.relay === link.relay ? group.roster : undefined);
    const theirs = await this.fetch(link, await groupAddress(group.owner, group.id), whole());
    if (theirs !== undefined && theirs !== group.roster) {
      await this.options.store.change(group, () => this.adopt(group, theirs));
      this.options.onAdopted(group);
    }
    if (group.ended !== undefined) throw notAMember();
    if (group.hosted && group.roster!.relay !== link.relay) {
      return new SottoError('not-here', `the group's roster and logs are at the relay with the key ${group.roster!.relay}; ` +
        'connect to that one, or if it is gone, have the owner call moveGroup');
    }
    if (theirs !== undefined && equal(theirs.id, group.roster!.id)) return undefined;
    const reason = theirs === undefined ? notAMember() : new SottoError('expired', "the relay's roster is outdated");
    const error = whole() === undefined ? reason : await submit(link, whole()!, true);
    if (error !== undefined && error.code !== 'expired' && error.code !== 'not-in-room') throw error;
    return error && reason;
  }

  /**
   * Takes a roster unless it is older than the group's, with its key if that is known. It returns false if
   * it does not. The caller stores the group.
   */
  async adopt(group: Group, roster: SignedRoster, known?: GroupKey): Promise<boolean> {
    const { key: self } = this.options.identity;
    const own = group.roster;
    if (own !== undefined && isOlder(roster, own)) return false;
    if (self !== roster.owner && !roster.members.has(self)) {
      await group.end();
      return true;
    }
    const isSame = own !== undefined && equal(own.id, roster.id);
    const whole = isSame && own.keyBlock.length > 0 ? own : roster;
    await this.install(group, [...whole.members.keys()], whole, known ?? (await this.keyIn(whole)));
    return true;
  }

  /** Opens this client's frame of a key block. */
  async keyIn(roster: SignedRoster): Promise<GroupKey | undefined> {
    try {
      const frame = framesIn(roster).find((f) => recipientOf(f) === this.options.identity.key);
      const { type, data } = await this.options.open(decodeFrame(frame ?? new Uint8Array(0)));
      const key = new GroupKey(data);
      return type === ContentType.roster && key.id === roster.group && key.epoch === roster.epoch ? key : undefined;
    } catch (err) {
      if (err instanceof SottoError) return undefined; // a letter may bring the key; until then logs report that it is missing
      throw err;
    }
  }

  /** Sets the members and the key, and notes who has to be told. */
  private async install(group: Group, members: Key[], roster: SignedRoster | undefined, key: GroupKey | undefined): Promise<void> {
    const { key: self } = this.options.identity;
    const old = { members: group.members, roster: group.roster, key: group.usableKeys().at(-1) };
    await this.learnLogKeys(group, roster, key); // first, because logs use the roster as soon as it is set
    group.setMembers(members, roster);
    if (key !== undefined && key.epoch >= group.epoch) group.add(key);
    const gone = old.members.filter((m) => !group.has(m));
    // A roster of an earlier epoch comes from a restored relay, and may list removed members.
    if ((roster?.epoch ?? Infinity) >= group.epoch) group.removed = [...group.removed.filter((m) => !group.has(m)), ...gone].slice(-maxMembers);
    const [isOwner, isSigner] = [self === group.owner, self === roster?.signer];
    if (!isOwner && !isSigner) return;
    group.mustTell(gone, false);
    if (roster !== undefined && !(old.roster && equal(old.roster.id, roster.id))) {
      group.mustTell(isSigner && group.hosted ? [group.owner, ...members].filter((m) => m !== self) : group.informed, false);
    }
    if (!isOwner) return;
    // The marker of a key letter tells whether there is a roster.
    const toAll = old.key === undefined || !equal(old.key.encode(), group.latest.encode()) || !old.roster !== !roster;
    const before = new Set(old.members);
    group.mustTell(members.filter((m) => toAll || !before.has(m)), true);
  }

  /** An invitation is a GROUP_KEY letter, in case the member has returned to an older release. */
  private share(group: Group, { add }: Change): void {
    if (add === undefined) return;
    group.informed = group.informed.filter((m) => !add.includes(m));
    group.mustTell(add, true);
  }

  /** Derives the log key of a hosted roster's epoch, if the group key is known, and opens the earlier ones. */
  async learnLogKeys(group: Group, roster: SignedRoster | undefined, known?: GroupKey): Promise<void> {
    const key = [known, ...group.usableKeys()].find((k) => k?.epoch === roster?.epoch);
    if (!roster?.relay || key === undefined) return;
    const current = await key.logKey();
    let earlier: [number, Bytes][] = [];
    try {
      if (roster.keyBlock.length > 0) earlier = [...await openLogKeys(current, await groupAddress(group.owner, group.id), decodeKeyBlock(roster.keyBlock).earlier)];
    } catch {
      this.options.onError(malformed(`the roster signed by ${roster.signer} has invalid log keys, so earlier entries may be unreadable`));
    }
    group.logKeys = new Map([...earlier.filter(([epoch]) => epoch < key.epoch), ...group.logKeys, [key.epoch, current]]);
  }

  /** Returns the successor of the group's roster. With a relay it is hosted. */
  private async sign(group: Group, change: Change, key: GroupKey, relay?: Key): Promise<SignedRoster> {
    const { identity } = this.options;
    const old = group.roster;
    const members = membersAfter(group, change, key.epoch);
    for (const m of group.removed) if (!change.add?.includes(m) && !(change.admins ?? group.admins).includes(m)) members.delete(m);
    if (members.size > maxMembers) throw new SottoError('quota', `a group with logs or admins can have ${maxMembers} members; remove some first`);
    const keys = change.admins ?? group.admins.filter((k) => k !== change.remove);
    let { admins, serial = 0 } = old ?? {};
    if (admins === undefined || change.admins !== undefined || keys.length !== admins.keys.length || serial === lastSerial) {
      if (identity.key !== group.owner) throw new SottoError('denied', 'only the owner of the group can make this change');
      admins = await signAdmins(identity, group.id, (admins?.serial ?? 0) + 1, keys);
      serial %= lastSerial;
    }
    const keyBlock = relay === undefined ? new Uint8Array(0) : await this.keyBlock(group, [group.owner, ...members.keys()], key, change.add);
    return signRoster(identity, { admins, serial: serial + 1, epoch: key.epoch, previous: old?.id ?? new Uint8Array(16), relay, members, keyBlock });
  }

  private async keyBlock(group: Group, recipients: Key[], key: GroupKey, renewed: Key[] = []): Promise<Bytes> {
    const reused = new Map(group.roster?.epoch === key.epoch ? framesIn(group.roster).map((f) => [recipientOf(f), f]) : []);
    const earlier = new Map([...group.logKeys].filter(([epoch]) => epoch < key.epoch));
    const frames = await Promise.all(recipients.map((to) => (!renewed.includes(to) && reused.get(to)) ||
      this.options.seal(to, { type: ContentType.roster, data: key.encode() }).catch((err: unknown) => this.options.onError(asError(err)))));
    return encodeKeyBlock({
      earlier: await sealLogKeys(await key.logKey(), await groupAddress(group.owner, group.id), earlier),
      frames: frames.filter((f) => f !== undefined),
    });
  }

  private alone<T>(group: Group, f: () => Promise<T>): Promise<T> {
    return exclusively(`roster/${this.options.identity.key}/${placeOf(group)}`, f, tabPatience);
  }
}

function isOlder(a: SignedRoster, b: SignedRoster): boolean {
  if (!a.relay !== !b.relay) return !a.relay;
  // An owner that was restored from a backup repeats serials, but not epochs.
  return ((a.relay ? 0 : a.epoch - b.epoch) || compareRosters(a, b)) < 0;
}

/** Returns the members after a change, with the epochs in which they joined. */
function membersAfter(group: Group, { add = [], remove }: Change, epoch: number): Map<Key, number> {
  const members = new Map(group.members.map((m) => [m, group.roster?.members.get(m) ?? 1]));
  for (const key of add) if (!members.has(key)) members.set(key, epoch);
  for (const key of [remove ?? '', group.owner]) members.delete(key);
  return members;
}

/** Returns the frames of a roster's key block, or none if that is missing or invalid. */
function framesIn(roster: SignedRoster): Bytes[] {
  try {
    return decodeKeyBlock(roster.keyBlock).frames;
  } catch {
    return [];
  }
}

const recipientOf = (frame: Bytes): Key => hex(frame.subarray(headerSize, headerSize + 32));

/** Returns the relay's refusal, if any. */
async function submit(link: LogLink, roster: SignedRoster, repair: boolean): Promise<SottoError | undefined> {
  const payload = concat(Uint8Array.of(repair ? 1 : 0), roster.encoded, roster.keyBlock);
  return (await link.call(newFrame(Type.roster, { id: newID(), payload }))).error;
}
