// What goes into the state machine, and what comes out.

import type { Bytes } from '../../util/bytes.js';
import type { GroupKey } from '../../crypto/group.js';
import type { Key } from '../../crypto/identity.js';
import type { LogKeys } from '../../crypto/logkeys.js';
import type { Draft, Removal, SignedRoster } from '../../crypto/roster.js';
import type { MovedError, SottoError } from '../../errors.js';
import type { Membership } from './state.js';

/** The client's surroundings at the time of an event. */
export interface Env {
  /** By the local clock, in ms since 1970. */
  now: number;
  /** By the clock of the latest relay, or zero if none has told it. */
  relayNow: number;
  /** Counts the connections. */
  login: number;
  /** It is `connecting` after a login, until the relay has said what it can do. The later fields are set while it is `online`. */
  status: 'offline' | 'connecting' | 'online';
  relay?: Key;
  /** The relay keeps rosters. */
  logs?: boolean;
  /** Its reason if it does not, or empty. */
  whyNoLogs?: string;
  /** Its list of the client's groups is on its way. */
  listing?: boolean;
}

/**
 * With `host`, the owner gives the relay the roster, and a member asks the owner to. `leave` also refuses an invitation, and
 * `compare` also repairs the relay's roster. `reseal` seals the key block to the lasting cards that the driver has found.
 */
export type Op = 'create' | 'add' | 'remove' | 'setAdmins' | 'share' | 'host' | 'move' | 'leave' | 'compare' | 'reseal';

/** A member that could not be given something. */
export interface Failure {
  peer: Key;
  err: SottoError;
}

/** The last of these is the matter of the Resealer, and never reaches a machine. */
export type SignalKind =
  'askSignal' | 'changedSignal' | 'removedSignal' | 'leaveSignal' | 'hostSignal' | 'needKeySignal' | 'needFrameSignal';

/** A message between two clients about the group. A `supply` answers a `needKeySignal`. */
export interface Letter {
  kind: SignalKind | 'keyLetter' | 'rosterLetter' | 'supply' | 'evidence';
  /** The sender or the recipient. */
  peer: Key;
  /** Of a signal. */
  epoch?: number;
  /** Of a key letter, a roster letter or a supply. */
  key?: GroupKey;
  /** The sender of a key letter keeps a roster. */
  marked?: boolean;
  /** A received key letter is about a hosted group. */
  hosted?: boolean;
  /** Of a roster letter or evidence. */
  roster?: SignedRoster;
  /** Of evidence. */
  removals?: Removal[];
  /** Of an outgoing letter: it is the first that tells a newcomer, and causes a push. */
  push?: boolean;
}

/** A request of the application. It is answered by Done. */
export interface Call {
  type: 'call';
  token: number;
  op: Op;
  keys: Key[];
  /**
   * Makes an `add` fail with `newEpoch` if the group has left this epoch, or has to. It then cannot follow a removal, as it
   * would if it were repeated after one.
   */
  epoch?: number;
  /**
   * Lets a change start an epoch although the client lacks the current key. The log keys that it does not have are then lost
   * to it, and to all newcomers.
   */
  acceptsLoss?: boolean;
  /** The id of the roster whose key block a `reseal` is to replace. The call does nothing if there is another by then. */
  roster?: Bytes;
  /** Makes `setAdmins` raise the admin serial even if the list stays the same. */
  signsAgain?: boolean;
}

/** An authentic letter. It is answered by Done. */
export interface Received {
  type: 'received';
  token: number;
  letter: Letter;
  /** That of the key in a roster letter. */
  logKeys: LogKeys;
}

/** The group's row in the relay's list. */
export interface Listed {
  type: 'listed';
  /** Undefined if an invitation that was postponed is due. */
  roster?: Bytes;
  used?: boolean;
  /** The relay remembers that the client's key has left. */
  left?: boolean;
}

/** The relay's notice of a new roster. Without any of the optional fields, any roster may have changed. */
export interface Noticed {
  type: 'noticed';
  roster?: Bytes;
  epoch?: number;
  /** The roster lacks the client, so the other fields are not set. */
  removed?: boolean;
}

/** What a machine needs of a signed move that its driver has verified. */
export interface Forward {
  serial: number;
  err: MovedError;
}

export interface Fetched {
  type: 'fetched';
  /** Undefined if the relay has none that lists the client. */
  roster?: SignedRoster;
  /** Undefined unless it is known to belong to the roster. */
  key?: GroupKey;
  /** That of the key comes last. */
  logKeys: LogKeys;
  /** The log keys include the earlier ones. */
  complete?: boolean;
  /** The whole key block gives the key to nobody but its signer. */
  withheld?: boolean;
  /** Those of the Fetch's `adding` that the roster lists although they have left. */
  left?: Key[];
  /** The keys in the Fetch's `adding` that can open their frame in the key block with their identity alone. */
  framed?: Key[];
  /** Set if the relay has a move. */
  forward?: Forward;
  /** Another of the identity's devices has accepted the group, so the application is not asked. */
  recorded?: boolean;
  err?: SottoError;
}

export interface Signed {
  type: 'signed';
  /** Undefined if there are too many members. */
  roster?: SignedRoster;
  key?: GroupKey;
  /** That of the key. */
  logKeys: LogKeys;
  /** The members without a frame in the key block. */
  unsealed: Failure[];
  err?: SottoError;
}

export type Event =
  | Call | Received | Listed | Noticed | Fetched | Signed
  | { type: 'tick' } // the Env has changed, or the time to wake has come
  | { type: 'cancel'; token: number } // withdraws a Call, which may take effect all the same
  | { type: 'recorded'; membership: Membership } // by the identity's devices
  | { type: 'late' } // a publication cannot be opened yet
  | { type: 'outdated'; member: Key } // it has published under an old key
  | { type: 'decided'; accept: boolean }
  | { type: 'submitted'; err?: SottoError } // `outrun` if the relay has a roster that ours cannot replace
  | { type: 'sent'; failures: Failure[] }; // the letters are in the outbox

/** Reads the relay's roster. The answer has `have` if that is the relay's. */
export interface Fetch {
  type: 'fetch';
  have?: SignedRoster;
  /** With the whole key block. */
  whole: boolean;
  /** The client is a member, not merely invited. */
  joined: boolean;
  /** To try on a whole block, if the client's frame does not open. */
  candidates: GroupKey[];
  /** The keys that are being added. The answer reports on them in `left` and `framed`. */
  adding: Key[];
  /**
   * The application has not asked for the group. The answer may have no roster if the key has left, or if such fetches have
   * cost too much; the driver then reports the group as `listed` later.
   */
  invitation: boolean;
}

/** Makes a roster, and its key block if it is hosted. */
export interface Sign {
  type: 'sign';
  /** The admins need a signature unless their serial is that of the base. The members are in the order of joining. */
  draft: Omit<Draft, 'admins' | 'keyBlock'> & { admins: { serial: number; keys: Key[] } };
  base?: SignedRoster;
  /** Undefined asks for a new one. Otherwise the frames of the base may be reused. */
  key?: GroupKey;
  /** For the key block. */
  logKeys: LogKeys;
  /** The members whose cards are to be looked up again. */
  renew: Key[];
}

/** Gives the relay a roster with its key block. */
export interface Submit {
  type: 'submit';
  roster: SignedRoster;
  repair: boolean;
  /**
   * The admin serial on which the owner has based a repair. The relay refuses it if another of the owner's sessions has made a
   * change meanwhile.
   */
  basis?: number;
}

/** Queues letters. Those to the same peer keep their order. */
export interface Send {
  type: 'send';
  letters: Letter[];
  /** Unless it is zero, the relay is told that the client has left in this epoch. */
  left: number;
}

/**
 * The client has started an epoch in which nobody was removed against their will, so invitation links may outlast it. That
 * must be recorded before the new State is shown.
 */
export interface Departed {
  type: 'departed';
  from: number;
  to: number;
}

/** Ends a Call or a Received. Without an error, a change has been made in spite of the failures. */
export interface Done {
  type: 'done';
  token: number;
  err?: SottoError;
  failures: Failure[];
}

/**
 * At most one fetch, sign or submit is in progress, and at most one send and one decide. Each must be answered. If the
 * connection is lost, the answer's error is `disconnected`.
 */
export type Effect =
  | Fetch | Sign | Submit | Send | Departed | Done
  | { type: 'decide'; inviter: Key } // asks the application whether to join
  | { type: 'report'; err: SottoError }; // an error that no call returns

/** The result of a step. */
export interface Output {
  /** The State has changed, and must be stored before any of the effects. */
  store: boolean;
  effects: Effect[];
  /** When the machine next needs a tick, or zero. */
  wake: number;
}
