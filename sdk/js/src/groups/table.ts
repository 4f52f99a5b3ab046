// The handles of a client's groups, and the events that tell the application of their changes.

import type { Identity, Key } from '../crypto/identity.js';
import { Changes } from '../util/changes.js';
import type { Snapshot } from './driver.js';
import { Group } from './group.js';
import type { Event } from './machine/events.js';
import { hasEnded, isHosted, latest, type State } from './machine/state.js';
import { formatGroupName, type GroupName } from './name.js';

export interface GroupTableOptions {
  identity: Identity;
  /** Called when a group's keys have changed, or its publications need no longer wait. It is awaited before anybody is told. */
  onEpoch(group: Group): Promise<void>;
  emit(event: 'group' | 'groupWaiting' | 'groupMembers' | 'groupRemoved', group: Group): void;
}

export class GroupTable {
  /** Set while stored groups are being read, which is no news. */
  quiet = false;
  // All by name. A handle that has ended stays so, and another invitation makes a new one.
  private readonly handles = new Map<string, Group>();
  private readonly snapshots = new Map<string, Snapshot>();
  private readonly joined = new Map<string, [GroupName, State]>();
  private readonly listed = new Map<string, Group>(); // those that have had a key
  private readonly changes = new Changes();

  constructor(private readonly options: GroupTableOptions) {}

  list(): Group[] {
    return [...this.listed.values()];
  }

  /** Returns the handle for a group, whether or not it has arrived. */
  handle({ owner, id }: GroupName): Group {
    const name = formatGroupName({ owner, id });
    if (!this.handles.has(name)) this.handles.set(name, new Group(owner, id, this.options.identity.key));
    return this.handles.get(name)!;
  }

  isCurrent(group: Group): boolean {
    return this.handles.get(group.name) === group;
  }

  get(group: GroupName): Snapshot | undefined {
    return this.snapshots.get(formatGroupName(group));
  }

  /** Whether the client has never had a group. */
  get isEmpty(): boolean {
    return this.snapshots.size === 0;
  }

  /** Returns the groups whose stored membership has not ended. */
  states(): [GroupName, State][] {
    return [...this.joined.values()];
  }

  /** Waits until a condition on the groups holds. */
  until(holds: () => boolean, signal: AbortSignal): Promise<void> {
    return this.changes.until(holds, signal);
  }

  /** See Surroundings. */
  hold(name: GroupName): void {
    const snapshot = this.get(name);
    if (snapshot !== undefined) this.snapshots.set(formatGroupName(name), { ...snapshot, released: undefined });
  }

  /** See Surroundings. */
  async show(name: GroupName, next: Snapshot, cause?: Event): Promise<void> {
    const [group, old] = [this.handle(name), this.get(name)];
    this.snapshots.set(group.name, next);
    if (hasEnded(next.stored)) this.joined.delete(group.name);
    else this.joined.set(group.name, [name, next.stored]);
    group.showMove(next.moved);
    if (hasEnded(next.state)) this.end(group, next.state);
    else if (next.state !== old?.state) await this.update(group, next.state, hasEnded(old?.state) ? undefined : cause);
    else if (next.released !== old.released) await this.options.onEpoch(group);
    this.changes.notify();
  }

  private async update(group: Group, state: State, cause?: Event): Promise<void> {
    const before = { key: latest(group.state), people: this.listed.has(group.name) ? peopleOf(group) : '/', relay: relayOf(group) };
    const isNew = group.state?.roster === undefined;
    const key = latest((group.state = state));
    if (key === undefined && isNew && isHosted(state)) this.options.emit('groupWaiting', group);
    if (key !== undefined) this.listed.set(group.name, group);
    await this.options.onEpoch(group);
    if (this.quiet || !this.listed.has(group.name)) return;
    const isOwnChange = cause?.type === 'signed' || cause?.type === 'submitted';
    const hasMoved = before.relay !== undefined && relayOf(group) !== before.relay;
    if (!isOwnChange && (key?.equals(before.key) === false || hasMoved)) this.options.emit('group', group);
    if (peopleOf(group) !== before.people) this.options.emit('groupMembers', group);
  }

  private end(group: Group, state: State): void {
    if (group.state === undefined) return; // it waits for another invitation
    group.state = state;
    this.handles.delete(group.name);
    this.listed.delete(group.name);
    this.options.emit('groupRemoved', group);
  }
}

const peopleOf = (group: Group): string => `${group.members.join()}/${group.admins.join()}`;

const relayOf = (group: Group): Key | undefined => group.state?.roster?.relay;
