// Restores retained values that a non-member may have replaced (spec groups.md, "Publications").

import { type Bytes, equal } from '../util/bytes.js';
import type { Key } from '../crypto/identity.js';
import type { Group } from './group.js';

const maxTopics = 64;
const maxBytes = 64 << 10;
const pause = 1000;

interface Value {
  group: Group;
  sealed: Bytes;
  /** Whether this is the last that a member was seen to publish to its topic. */
  isLast: boolean;
  timer?: ReturnType<typeof setTimeout>;
}

export interface KeeperOptions {
  knowsMembers(group: Group): boolean;
  /** Starts or ends a subscription to a topic. Repeated calls have no effect. */
  watch(topic: string, on: boolean): void;
  /** Retains a value again, if it is still wanted when its turn comes. */
  restore(topic: string, sealed: Bytes, isWanted: () => boolean): void;
}

/** Remembers the values that this client has retained for groups under clear names. */
export class ValueKeeper {
  private readonly values = new Map<string, Value>(); // by topic

  constructor(private readonly options: KeeperOptions) {}

  /** Notes a value that is about to be retained. Without a group, or if it is empty, the topic is forgotten. */
  record(topic: string, sealed: Bytes, group?: Group): void {
    if (group === undefined || sealed.length === 0 || sealed.length > maxBytes) return this.forget(topic);
    if (!this.values.has(topic) && this.values.size >= maxTopics) return;
    clearTimeout(this.values.get(topic)?.timer);
    this.values.set(topic, { group, sealed, isLast: false });
    if (this.hasFormerMembers(group)) this.options.watch(topic, true);
  }

  /** Watches a group's topics once it has had a removal. */
  follow(group: Group): void {
    for (const [topic, value] of this.values) if (value.group === group && this.hasFormerMembers(group)) this.options.watch(topic, true);
  }

  /** Takes a publication whose signature has been verified. */
  see(topic: string, from: Key, content: Bytes): void {
    const value = this.values.get(topic);
    if (value === undefined) return;
    if (value.group.has(from) || !this.hasFormerMembers(value.group)) {
      clearTimeout(value.timer);
      value.timer = undefined;
      value.isLast = equal(content, value.sealed);
    } else if (value.isLast) {
      value.timer ??= setTimeout(() => {
        value.timer = undefined;
        this.options.restore(topic, value.sealed, () => this.values.get(topic) === value && value.isLast);
      }, pause);
    }
  }

  /** Forgets the values of a group, by default of all. */
  end(group?: Group): void {
    for (const [topic, value] of this.values) if (value.group === (group ?? value.group)) this.forget(topic);
  }

  private forget(topic: string): void {
    clearTimeout(this.values.get(topic)?.timer);
    if (this.values.delete(topic)) this.options.watch(topic, false);
  }

  private hasFormerMembers(group: Group): boolean {
    return group.epoch > 1 && this.options.knowsMembers(group);
  }
}
