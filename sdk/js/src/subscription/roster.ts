// Who is in a room (spec native.md, "Presence").

import { check, oneOf } from '../util/check.js';
import type { Key } from '../crypto/identity.js';
import type { SottoError } from '../errors.js';
import type { Off } from '../util/events.js';
import { Followers } from '../util/followers.js';
import type { Presence } from './presence.js';
import type { Answer } from '../session/requests.js';

const maxPresent = 1000;

/** The events of a room. A new listener first gets the current state. */
export interface RoomEvents {
  /** A visible key has joined or left. */
  presence: Presence;
  /** The number of members has changed. */
  members: number;
}

/** The last known members of one room. */
export class Roster {
  /** The number of sessions in the room, or 0 until the relay has told it. */
  members = 0;
  private keys = new Set<Key>();
  private readonly followers: Followers;

  constructor(onError: (err: SottoError) => void) {
    this.followers = new Followers(onError);
  }

  get present(): Key[] {
    const keys = [...this.keys];
    keys.sort();
    return keys;
  }

  on<K extends keyof RoomEvents>(name: K, f: (value: RoomEvents[K]) => unknown): Off {
    check('the event of a room', name, oneOf('presence', 'members'));
    if (name === 'members') return this.followers.addForValue(() => this.members, f as (members: number) => unknown);
    const told = new Set<Key>();
    return this.followers.add(() => this.differences(told), f as (p: Presence) => unknown);
  }

  /** Takes the number of members from an answer or notice, and reports whether it has a valid one. */
  count({ members }: Answer): boolean {
    if (typeof members !== 'number' || !Number.isSafeInteger(members) || members < 1) return false;
    this.members = members;
    this.followers.changed();
    return true;
  }

  /** Applies a `roster` notice. It ignores a malformed notice, invalid keys, and keys beyond the limit. */
  apply(notice: Answer): void {
    const { whole, joined = [], left = [] } = notice;
    if (!Array.isArray(joined) || !Array.isArray(left) || !this.count(notice)) return;
    if (whole === true) this.keys = new Set();
    for (const key of left) this.keys.delete(key);
    for (const key of joined) {
      if (this.keys.size < maxPresent && typeof key === 'string' && /^[0-9a-f]{64}$/.test(key)) this.keys.add(key);
    }
  }

  /** Empties the list, because the current relay will not keep it up to date. */
  forgetKeys(): void {
    this.keys = new Set();
    this.followers.changed();
  }

  close(): void {
    this.keys = new Set();
    this.followers.close();
  }

  /** Yields the changes that bring `told` up to date. The list may change between two of them. */
  private *differences(told: Set<Key>): Iterable<Presence> {
    for (const key of new Set([...told, ...this.keys])) {
      const online = this.keys.has(key);
      if (online === told.has(key)) continue;
      if (online) told.add(key);
      else told.delete(key);
      yield { key, online };
    }
  }
}
