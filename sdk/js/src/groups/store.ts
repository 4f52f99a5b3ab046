// The groups of a client, as the storage has them. Several tabs may share it.

import { hex } from '../bytes.js';
import type { Key } from '../crypto/identity.js';
import { groupAddress } from '../crypto/roster.js';
import { asError, type SottoError } from '../errors.js';
import { untilAborted } from '../outbox.js';
import type { Storage } from '../storage.js';
import { exclusively, tabChannel } from '../tabs.js';
import { Group, type Kept, notAMember } from './group.js';

export type GroupName = Pick<Group, 'owner' | 'id'>;

export type GroupEvent = 'group' | 'groupMembers' | 'groupRemoved';

export interface GroupStoreOptions {
  storage: Storage;
  prefix: string; // of names in the storage
  /** Called when a group's keys may have changed, and awaited before anybody is told. */
  onEpoch(group: Group): Promise<void>;
  emit(event: GroupEvent, group: Group): void;
  /** A stored group is damaged. */
  onError(err: SottoError): void;
}

/** Changes a group, which is new if its epoch is 0. It returns false if there is nothing to store. */
type Edit = (group: Group, kept: Kept | undefined) => unknown;

export const placeOf = ({ owner, id }: GroupName): string => `${owner}/${id}`;

export class GroupStore {
  private readonly all = new Map<string, Group>(); // by place
  private readonly addresses = new Map<string, string>(); // places by address
  private readonly waiting = new Set<() => void>();
  private channel: BroadcastChannel | undefined; // names the groups that another tab has changed

  constructor(private readonly options: GroupStoreOptions) {}

  /** Reads the groups, and passes those that a released client stored to upgrade. */
  async load(upgrade: (group: Group) => Promise<void>): Promise<void> {
    const { storage, prefix } = this.options;
    const report = (err: unknown) => this.options.onError(asError(err)); // the others serve
    if (this.channel === undefined) {
      this.channel = tabChannel(prefix);
      this.channel?.addEventListener('message', ({ data }) => void this.transact(String(data), () => false).catch(report));
    }
    for (const [name] of await storage.list(prefix)) {
      await this.transact(name.slice(prefix.length), (group, kept) => kept !== undefined && kept.version === undefined && upgrade(group), 'all')
        .catch(report);
    }
  }

  close(): void {
    this.channel?.close();
    this.channel = undefined;
  }

  list(): Group[] {
    return [...this.all.values()];
  }

  /** Returns a group that this client belongs to. */
  get(name: GroupName): Group {
    const group = this.all.get(placeOf(name));
    if (group === undefined) throw notAMember();
    return group;
  }

  at(address: Uint8Array): Group | undefined {
    return this.all.get(this.addresses.get(hex(address)) ?? '');
  }

  /**
   * Reads a group from the storage, edits it while no other tab can, stores it, and reports what has
   * changed. A key that this client has made itself is not reported. edit must not wait for the relay.
   */
  update(name: GroupName, edit: Edit, ownKey = false): Promise<Group> {
    return this.transact(placeOf(name), edit, ownKey ? 'key' : undefined);
  }

  /** Like update, for a group that this client still belongs to. */
  change(name: GroupName, edit: Edit, ownKey = false): Promise<Group> {
    return this.update(name, (group, kept) => {
      if (group.epoch === 0) throw notAMember();
      return edit(group, kept);
    }, ownKey);
  }

  /** Waits until a condition on the groups holds. */
  async until(holds: () => boolean, signal: AbortSignal): Promise<void> {
    while (!holds()) {
      let wake!: () => void;
      await untilAborted(new Promise<void>((resolve) => this.waiting.add((wake = resolve))), signal).finally(() => this.waiting.delete(wake));
    }
  }

  private transact(place: string, edit: Edit, quiet?: 'key' | 'all'): Promise<Group> {
    const { storage, prefix } = this.options;
    return exclusively(prefix + place, async () => {
      const kept = (await storage.get(prefix + place)) as Kept | undefined;
      const known = this.all.get(place);
      if (known !== undefined && kept?.ended !== undefined) {
        await known.restore(kept);
        this.forget(place, known);
      }
      // A Group that has ended stays so. Another invitation makes a new one.
      const group = this.all.get(place) ?? new Group(...(place.split('/') as [Key, string]));
      const before = { epoch: group.epoch, people: peopleOf(group), relay: group.roster?.relay };
      if (kept !== undefined && kept.ended === undefined) await group.restore(kept);
      let stored = group.epoch > 0;
      try {
        if ((await edit(group, kept)) !== false) {
          stored = false;
          await storage.set(prefix + place, group.toKept());
          stored = true;
          this.channel?.postMessage(place);
        }
      } finally {
        // What could not be stored is taken back, so that it is reported when it comes again.
        if (!stored && kept !== undefined) await group.restore(kept);
        if (stored) await this.report(place, group, before, quiet);
      }
      return group;
    });
  }

  private async report(place: string, group: Group, before: { epoch: number; people: string; relay: Key | undefined }, quiet?: 'key' | 'all'): Promise<void> {
    const { emit, onEpoch } = this.options;
    if (group.ended !== undefined) return this.forget(place, group);
    if (!this.all.has(place)) this.addresses.set(hex(await groupAddress(group.owner, group.id)), place);
    this.all.set(place, group);
    await onEpoch(group);
    const hasMoved = before.relay !== undefined && group.roster?.relay !== before.relay;
    if (quiet === undefined && (group.epoch !== before.epoch || hasMoved)) emit('group', group);
    if (quiet !== 'all' && peopleOf(group) !== before.people) emit('groupMembers', group);
    for (const wake of this.waiting) wake();
  }

  private forget(place: string, group: Group): void {
    if (this.all.delete(place)) this.options.emit('groupRemoved', group);
    for (const wake of this.waiting) wake();
  }
}

const peopleOf = (group: Group): string => `${group.members.join()} ${group.admins.join()}`;
