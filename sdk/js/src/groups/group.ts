// The application's handle for a group, which shows what its machine has stored.

import type { Bytes } from '../util/bytes.js';
import type { GroupKey, Names } from '../crypto/group.js';
import type { Key } from '../crypto/identity.js';
import { asError, type MovedError, SottoError } from '../errors.js';
import { admins, errorOf, has, hasEnded, isAdmin, isJoined, keyEpoch, latest, type State, usableKeys } from './machine/state.js';
import { formatGroupName } from './name.js';
import { hasReaders } from './readers.js';

export function notAMember(consequence = 'ask its owner or an admin for an invitation'): SottoError {
  return new SottoError('not-in-room', `this client is no longer a member of the group; ${consequence}`);
}

/** The options of `invite`, `expel`, `setAdmins` and `moveGroup`. */
export interface ChangeOptions {
  /**
   * Lets the change go ahead although this client lacks the current key, as it does when it has only its identity and no other
   * member has been online since. The entries of logs whose keys it lacks are then lost to it and to all later members, for good.
   *
   * Otherwise, a change of a group with logs or admins waits 10 s for another member to supply the key, and then rejects with
   * `unknown-key`. A secondary client cannot be given the key, and rejects at once.
   */
  acceptLoss?: boolean;
}

/** A set of clients that share a key for sealed topics and rooms. Its owner and admins control the membership. */
export class Group {
  #state: State | undefined; // with secrets, shown by no inspection
  #moved: MovedError | undefined;
  readonly #self: Key;
  readonly #ending = new AbortController();

  constructor(
    /** The key of the owner. */
    readonly owner: Key,
    /** 32 hexadecimal digits. Unique only among the groups of one owner. */
    readonly id: string,
    self: Key = '',
  ) {
    this.#self = self;
  }

  /** The owner and the id as text, for `client.group` and `parseGroupName`. It is the same for all members, and is not secret. */
  get name(): string {
    return formatGroupName(this);
  }

  /** Returns the name. */
  toString(): string {
    return this.name;
  }

  /** The number of the current key, or 0 until one has arrived. Blinded names change with it, and subscriptions follow automatically. */
  get epoch(): number {
    return keyEpoch(this.#state) || (this.#state?.ended ?? 0);
  }

  /**
   * The members, excluding the owner. A member learns them shortly after it has joined, unless there
   * are over 256.
   */
  get members(): Key[] {
    const s = this.#state;
    return (s?.members ?? []).filter((key) => s!.roster === undefined || has(s, key));
  }

  /** The members that may invite and remove others, as the owner may. */
  get admins(): Key[] {
    return [...admins(this.#state)];
  }

  /** Whether only the owner and the admins can write in the group's logs, chat and documents. It never changes. */
  get readOnly(): boolean {
    return hasReaders(this.id);
  }

  /**
   * Whether this client is a member, and in a `readOnly` group also the owner or an admin. It does not ask the relay. The event
   * `groupMembers` reports a promotion or demotion.
   */
  get canWrite(): boolean {
    return isJoined(this.#state) && (!this.readOnly || isAdmin(this.#state, this.#self));
  }

  /** Says where the group is, once a log or a change has met its move on the current connection. Check it after `openLog`. */
  get moved(): MovedError | undefined {
    return this.#moved;
  }

  /** @internal */
  showMove(moved: MovedError | undefined): void {
    this.#moved = moved;
  }

  /** @internal Undefined until the client has joined. */
  get state(): State | undefined {
    return this.#state;
  }

  /** @internal */
  set state(s: State | undefined) {
    this.#state = s;
    if (hasEnded(s)) this.#ending.abort(notAMember());
  }

  /** @internal Aborted when the membership ends. */
  get ending(): AbortSignal {
    return this.#ending.signal;
  }

  /** @internal */
  has(key: Key): boolean {
    return has(this.#state, key);
  }

  /** @internal Returns the name of a topic or filter for relays. */
  async blind(name: string, names: Names, isFilter: boolean): Promise<string> {
    const key = latest(this.#state);
    if (key !== undefined) return key.blind(name, names, isFilter);
    if (names !== 'clear' || hasEnded(this.#state)) throw errorOf(this.#state);
    return name;
  }

  /** @internal Encrypts for the members. */
  async seal(name: string, data: Bytes): Promise<Bytes> {
    const err = errorOf(this.#state);
    if (err !== undefined) throw err;
    return latest(this.#state)!.seal(name, data);
  }

  /** @internal Decrypts what a member has sealed. A fork can give an epoch two keys. */
  async open(name: string, sealed: Bytes): Promise<{ key: GroupKey; data: Bytes }> {
    let failure: SottoError | undefined;
    const keys = this.usableKeys().filter((key) => key.fits(sealed));
    for (let key; (key = keys.pop()) !== undefined;) {
      try {
        return { key, data: await key.open(name, sealed) };
      } catch (err) {
        failure = asError(err);
      }
    }
    throw failure ?? new SottoError('unknown-key', 'the publication is sealed with an unknown group key; ask the owner for an invitation');
  }

  /** @internal Returns the keys that have not expired, the oldest first. */
  usableKeys(): GroupKey[] {
    return usableKeys(this.#state, Date.now()).map(({ key }) => key);
  }

  /** @internal Keeps Vue from wrapping it in a proxy; see Emitter. */
  get [Symbol.toStringTag](): string {
    return 'Group';
  }
}
