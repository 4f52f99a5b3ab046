// What the service worker has fetched of groups. It is kept apart from the page's records of them, so that the page still
// joins each group, and learns of each change, by itself (spec push.md, "The service worker").

import type { Bytes } from '../util/bytes.js';
import type { Key } from '../crypto/identity.js';
import { decodeLogKeys, encodeLogKeys, type LogKeys, withLogKeys } from '../crypto/logkeys.js';
import { decodeRoster, type SignedRoster } from '../crypto/roster.js';
import { accepts, adoptRoster, day, hasEnded, isJoined, mayRejoin, newState, type State } from '../groups/machine/state.js';
import { formatGroupName, parseGroupName } from '../groups/name.js';
import { decodeRecord, type GroupRecord } from '../groups/record.js';
import type { Storage } from '../store/storage.js';
import type { SubscribedLog } from './record.js';

interface FetchedRecord {
  version: 1;
  /** An epoch in which the identity was a member. */
  epoch: number;
  logs: SubscribedLog[];
  /** Without its key block. It is absent until the group is hosted. */
  roster?: Bytes;
  logKeys?: Bytes;
  /** When a page has first found this record without having the group. */
  noticed?: number;
}

/** A page that has not joined a group after so long has refused it, or the user has been removed. */
const joinTime = day;

export class FetchedGroups {
  private readonly prefix: string;

  constructor(private readonly storage: Storage, private readonly self: Key) {
    this.prefix = `pushgroup/${self}/`;
  }

  /** Returns the logs of all fetched groups. */
  async logs(): Promise<SubscribedLog[]> {
    return (await this.list()).flatMap(([, record]) => record.logs);
  }

  /** Returns a group as the page has stored it. */
  async stateInPage(group: string): Promise<State | undefined> {
    const record = (await this.storage.get(`group/${this.self}/${group}`)) as GroupRecord | undefined;
    return record && decodeRecord(record, parseGroupName(group).owner);
  }

  /** Returns the page's state with the fetched roster and keys, or undefined if there are none that the page would take. */
  async state(group: string): Promise<State | undefined> {
    const record = await this.load(group);
    if (record?.roster === undefined || record.logKeys === undefined) return undefined;
    const roster = await decodeRoster(record.roster);
    const inPage = await this.stateInPage(group);
    if (!this.mayFollow(inPage, roster)) return undefined;
    const state = isJoined(inPage) ? inPage! : newState(roster.owner);
    adoptRoster(state, this.self, roster, undefined, decodeLogKeys(record.logKeys), Date.now());
    return state;
  }

  /** Notes that the worker has accepted an invitation. */
  async accept(group: string, epoch: number, logs: SubscribedLog[]): Promise<void> {
    await this.storage.set(this.prefix + group, { version: 1, epoch, logs } satisfies FetchedRecord);
  }

  /** Stores a verified roster and its keys, unless it is outdated or the user has left the group. */
  async adopt(roster: SignedRoster, keys: LogKeys, logs: SubscribedLog[]): Promise<void> {
    const group = formatGroupName({ owner: roster.owner, id: roster.group });
    const known = (await this.state(group)) ?? (await this.stateInPage(group));
    if (!this.mayFollow(known, roster)) return;
    const logKeys = encodeLogKeys(withLogKeys(known?.logKeys ?? [], keys));
    const record: FetchedRecord = { version: 1, epoch: roster.epoch, logs, roster: roster.encoded, logKeys };
    await this.storage.set(this.prefix + group, { ...(await this.load(group)), ...record });
  }

  /** Deletes the groups that the page has joined, left or refused, and returns the names of the others. A page calls it. */
  async prune(): Promise<string[]> {
    const unseen: string[] = [];
    for (const [group, record] of await this.list()) {
      const inPage = await this.stateInPage(group);
      const isSeen = isJoined(inPage) || (inPage !== undefined && inPage.ended >= record.epoch);
      const { noticed = Date.now() } = record;
      if (isSeen || Date.now() - noticed > joinTime) {
        await this.storage.delete(this.prefix + group);
        continue;
      }
      if (record.noticed === undefined) await this.storage.set(this.prefix + group, { ...record, noticed });
      unseen.push(group);
    }
    return unseen;
  }

  async clear(): Promise<void> {
    for (const [group] of await this.list()) await this.storage.delete(this.prefix + group);
  }

  private mayFollow(state: State | undefined, roster: SignedRoster): boolean {
    if (state === undefined) return true;
    return hasEnded(state) ? mayRejoin(state, this.self, roster) : accepts(state, roster);
  }

  private async load(group: string): Promise<FetchedRecord | undefined> {
    return (await this.storage.get(this.prefix + group)) as FetchedRecord | undefined;
  }

  private async list(): Promise<[group: string, record: FetchedRecord][]> {
    const records = await this.storage.list(this.prefix);
    return records.map(([name, record]) => [name.slice(this.prefix.length), record as FetchedRecord]);
  }
}
