// Keeps the client's groups and the identity's record of them in step, so that each of its devices follows the others into
// and out of groups (spec groups.md, "Several devices").

import { type Bytes, utf8 } from '../util/bytes.js';
import type { Key } from '../crypto/identity.js';
import { malformed, SottoError } from '../errors.js';
import { NoRecords, type RecordTable } from '../identityrecords/table.js';
import { sleep } from '../util/timers.js';
import {
  type AcceptedRecord, decodeAccepted, emptyEntry, encodeAccepted, type Entry, isAccepted, isRequested, mergeAccepted, wasJoined,
} from './acceptedrecord.js';
import { membershipOf, mergeMemberships } from './machine/membership.js';
import { hasEnded, isActive, isHosted, isJoined, type Membership } from './machine/state.js';
import { formatGroupName, type GroupName, parseGroupName } from './name.js';
import type { GroupTable } from './table.js';

const recordName = 'groups';
const maxAlias = 255;

/** The pause in which changes of many groups collect, and the one after the record could not be written. */
const collectPause = 20;
const failurePause = 60_000;

export interface AcceptedOptions {
  self: Key;
  table: GroupTable;
  records: RecordTable;
  life: AbortSignal;
  isSecondary(): boolean;
  /** See Login.now. */
  now(): number;
  /** Passes what the devices have recorded to a group's machine. */
  feed(group: GroupName, membership: Membership): Promise<void>;
  onError(err: unknown): void;
}

export class Accepted {
  private copy: { data: Bytes; record: AcceptedRecord } | undefined;
  private followed: AcceptedRecord | undefined;
  private isDue = false;
  private isRunning = false;

  constructor(private readonly options: AcceptedOptions) {
    options.records.merges.set(recordName, mergeAccepted);
    options.records.onChange((name) => name === recordName && this.wake());
  }

  /** Returns the membership in the record, if one of the identity's devices has ever joined the group. */
  recorded(group: GroupName): Membership | undefined {
    const entry = this.current().get(formatGroupName(group)) ?? emptyEntry;
    return wasJoined(entry) ? entry : undefined;
  }

  /** Reports whether one of the identity's devices has accepted a group, and none has left it since. */
  includes(group: GroupName): boolean {
    const entry = this.current().get(formatGroupName(group)) ?? emptyEntry;
    return wasJoined(entry) && isActive(this.withOwn(group, entry));
  }

  /** Reports whether the identity owns a group, and this device or another has ended it. */
  hasEnded(group: GroupName): boolean {
    const { self, table } = this.options;
    return group.owner === self && (hasEnded(table.get(group)?.stored) || this.hasLeft(group));
  }

  /** Reports whether the record shows that the identity's membership of a group has ended. */
  hasLeft(group: GroupName): boolean {
    const entry = this.current().get(formatGroupName(group)) ?? emptyEntry;
    return wasJoined(entry) && !this.includes(group);
  }

  /** Reports whether one of the identity's devices still waits to join a group, or any. */
  hasRequest(name?: string): boolean {
    const record = this.current();
    return name === undefined ? [...record.values()].some(isRequested) : isRequested(record.get(name) ?? emptyEntry);
  }

  /** Reports whether any device has recorded a membership of a group, which devices do only for hosted groups. */
  wasHosted(name: string): boolean {
    return wasJoined(this.current().get(name) ?? emptyEntry);
  }

  /**
   * Reports whether any device has ever asked to join a group. Ended requests count too, because another request may still be
   * waiting.
   */
  wasRequested(name: string): boolean {
    return (this.current().get(name)?.requests ?? 0) > 0;
  }

  /**
   * Tells the other devices that this one has asked to join a group, or waits no longer. Whichever of them gets the invitation
   * then accepts it. If this fails, only the device that has asked does.
   */
  async setRequested(name: string, waits: boolean, signal: AbortSignal): Promise<void> {
    if (!waits && !this.hasRequest(name)) return;
    await this.update((record) => {
      const entry = record.get(name) ?? emptyEntry;
      if (isRequested(entry) !== waits) record.set(name, { ...entry, requests: entry.requests + 1 });
    }, signal).catch(() => undefined);
  }

  /** Notes the groups that the record has at the start, which the relay's list will bring. */
  start(): void {
    this.followed ??= this.current();
    this.wake();
  }

  /** Must be called when a group has changed. */
  wake(): void {
    this.isDue = true;
    if (!this.isRunning && this.followed !== undefined) void this.run();
  }

  /**
   * Gets what other devices have recorded, and ends the memberships that they have ended. If that fails, the application is
   * asked about their groups.
   */
  async refresh(signal: AbortSignal): Promise<void> {
    await this.options.records.refresh(signal).catch(() => undefined);
    await this.follow(this.current());
  }

  /** Whether this device has joined or left a group that the record does not show yet. */
  get isBehind(): boolean {
    return this.addOwn(new Map(this.current()));
  }

  /** Records the groups that this device has joined or left. If there are any, it waits for a connection. */
  async flush(signal: AbortSignal): Promise<void> {
    if (!this.isBehind) return;
    await this.update(() => undefined, signal).catch((err: unknown) => {
      if (!(err instanceof NoRecords)) throw err;
    });
  }

  /** Names a group on all of the identity's devices. */
  async setAlias(group: GroupName, alias: string, signal?: AbortSignal): Promise<void> {
    if (utf8(alias).length > maxAlias) throw malformed(`an alias can have at most ${maxAlias} bytes`);
    const name = formatGroupName(group);
    await this.update((record) => {
      const entry = record.get(name) ?? emptyEntry;
      if (!wasJoined(entry)) {
        throw new SottoError('denied', 'only a group with logs that you have joined can have an alias; open one of its logs first');
      }
      if (entry.alias === alias) return;
      if (alias !== '' && [...record.values()].some((other) => other.alias === alias && isAccepted(other))) {
        throw new SottoError('denied', "another of the identity's groups has this alias; choose a different one");
      }
      record.set(name, { ...entry, alias, aliasSerial: entry.aliasSerial + 1 });
    }, signal);
  }

  /** Returns the names and aliases of the groups that the identity has accepted and not left, in order. */
  async list(signal?: AbortSignal): Promise<[name: string, alias: string][]> {
    await this.options.records.refresh(signal);
    const record = decodeAccepted(this.options.records.cached(recordName));
    this.addOwn(record);
    return [...record.keys()].sort().filter((name) => isAccepted(record.get(name)!)).map((name) => [name, record.get(name)!.alias]);
  }

  /** Returns the device's copy of the record. One that cannot be decoded counts as empty. */
  private current(): AcceptedRecord {
    const data = this.options.records.cached(recordName);
    if (this.copy?.data !== data) {
      this.copy = { data, record: new Map() };
      try {
        this.copy.record = decodeAccepted(data);
      } catch {
        // The next write reports it.
      }
    }
    return this.copy.record;
  }

  private withOwn(group: GroupName, entry: Entry): Entry {
    return { ...entry, ...mergeMemberships(entry, membershipOf(this.options.table.get(group)?.stored, this.options.self)) };
  }

  private async run(): Promise<void> {
    const { life, onError } = this.options;
    this.isRunning = true;
    while (this.isDue && !life.aborted) {
      this.isDue = false;
      let pause = collectPause;
      try {
        const before = this.followed!;
        this.followed = this.current();
        await this.follow(before);
        await this.flush(life);
      } catch (err) {
        if (!life.aborted) onError(err);
        [pause, this.isDue] = [failurePause, true];
      }
      await sleep(pause, life).catch(() => undefined);
    }
    this.isRunning = false;
  }

  /** Tells the machines of the groups that other devices have left, or have joined since an earlier copy of the record. */
  private async follow(before: AcceptedRecord): Promise<void> {
    const { table, isSecondary, feed } = this.options;
    await Promise.all(this.openEntries(this.current()).filter(([, entry]) => wasJoined(entry)).map(([name, entry]) => {
      const [group, old] = [parseGroupName(name), before.get(name)];
      const [isMember, hasJoined] = [isActive(this.withOwn(group, entry)), isJoined(table.get(group)?.stored)];
      const isNew = old === undefined || old.since !== entry.since || old.admins !== entry.admins;
      return (hasJoined ? !isMember : isMember && isNew && !isSecondary()) ? feed(group, entry) : undefined;
    }));
  }

  /** Returns the entries of the groups that this device has or that a record shows as accepted. All others have ended. */
  private openEntries(record: AcceptedRecord): [name: string, entry: Entry][] {
    const names = new Set(this.options.table.states().map(([group]) => formatGroupName(group)));
    for (const [name, entry] of record) if (isAccepted(entry)) names.add(name);
    return [...names].map((name) => [name, record.get(name) ?? emptyEntry]);
  }

  /** Adds the groups that this device has joined or left to a record, and reports whether there were any. */
  private addOwn(record: AcceptedRecord): boolean {
    let found = false;
    const { self, table, now } = this.options;
    for (const [name, old] of this.openEntries(record)) {
      const group = parseGroupName(name);
      const state = table.get(group)?.stored;
      const merged = this.withOwn(group, old);
      // A full record drops the lowest, and its epoch may be 1.
      if (hasEnded(state) && group.owner === self) merged.ended = Math.max(merged.ended, Math.floor(now() / 1000) >>> 0);
      // Another device may have recorded that the earlier membership has ended.
      const hasReturned = isActive(merged) && merged.since > old.since;
      let entry = (wasJoined(old) ? isActive(merged) !== isActive(old) || hasReturned : isHosted(state)) ? merged : old;
      if (isRequested(entry) && isJoined(state) && isActive(merged)) entry = { ...entry, requests: entry.requests + 1 };
      if (entry === old) continue;
      record.set(name, entry);
      found = true;
    }
    return found;
  }

  private update(change: (record: AcceptedRecord) => void, signal?: AbortSignal): Promise<void> {
    return this.options.records.update(recordName, (old) => {
      const record = decodeAccepted(old);
      this.addOwn(record);
      change(record);
      return encodeAccepted(record);
    }, signal);
  }
}
