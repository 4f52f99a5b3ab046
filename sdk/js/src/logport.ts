// The boundary between a client and its logs and stored files, which are separate entry points (spec logs.md and files.md).
// Nothing here outlives a connection: callers repeat on the next LogLink what was not answered.

import type { Bytes } from './util/bytes.js';
import type { Identity, Key } from './crypto/identity.js';
import type { MovedError, SottoError } from './errors.js';
import type { Patience } from './util/patience.js';
import type { Storage } from './store/storage.js';
import type { Frame } from './wire/frame.js';
import type { Work } from './work.js';

/** The payload of a LOG_REPLY frame. */
export interface LogReply {
  last: boolean;
  caughtUp: boolean;
  snapshotWanted: boolean;
  /** The reply begins a feed whose earlier entries, if it had any, have expired or were lost. */
  outlived?: boolean;
  /** The relay claims that the group has moved. */
  moved?: boolean;
  /** The id of the relay's roster, or zeros if this client is not on it. */
  roster: Bytes;
  /** Set in a refusal, which is always the last reply. A malformed reply counts as one. */
  error?: SottoError;
  entries: { seq: bigint; frame: Bytes }[];
  /** The id of a document's snapshot, in a reply that only reports it. */
  snapshotID?: Bytes;
}

/** One connection to a relay. */
export interface LogLink {
  /** Aborted when the connection ends. */
  readonly signal: AbortSignal;
  /** The relay's key, unless it is a legacy relay. */
  readonly relay?: Key;
  /** The size of the largest payload that the relay accepts. */
  readonly maxPayload: number;
  /** Gets the FILE_REPLY frames. */
  onFileReply?: (f: Frame) => void;
  /** Sends a frame at the relay's pace and in the order of the calls. Rejects with `disconnected`. */
  write(f: Frame): Promise<void>;
  /** Reports whether the relay lists a feature in its capabilities. */
  offers(feature: string): boolean;
  /** Returns the relay's reason for not offering a feature, or ''. Pass it to `unsupported`. */
  whyNot(feature: string): string;
  /**
   * Sends a frame that has a random id, at the relay's pace and in the order of the calls. Until the last reply or
   * a call of `forget`, onReply gets the replies. Rejects with `disconnected`, with `too-large`, or with
   * `unsupported-version` if the relay keeps no logs.
   */
  send(f: Frame, onReply?: (reply: LogReply) => void): Promise<void>;
  forget(id: Bytes): void;
  /** Sends a frame and resolves with its first reply, which may be a refusal. Rejects as `send` does. */
  call(f: Frame, signal?: AbortSignal): Promise<LogReply>;
}

/** A roster and its keys. It is not modified. */
export interface RosterView {
  readonly epoch: number;
  /** The owner, the members, and the former members that the client knows of. */
  readonly keys: Key[];
  /** The signed list of admins. */
  readonly admins: Bytes;
  /** Reports whether key is the owner or an admin. */
  isAdmin(key: Key): boolean;
  /** Reports whether key is the owner or a member, and not a reader. */
  canWrite(key: Key): boolean;
  /** Returns the log key of the roster's epoch, for AES-GCM. It rejects if that is not safe to write with. */
  writeKey(): Promise<CryptoKey>;
  /** Returns the log keys of an epoch. Rosters that have forked can give it several. */
  readKeys(epoch: number): Promise<CryptoKey>[];
}

/** What logs need of a client. */
export interface LogPort {
  readonly identity: Identity;
  readonly storage: Storage;
  readonly patience: Patience;
  readonly work: Work;
  /** The client waits for these before it closes. They must not reject. */
  readonly beforeClose: Set<() => Promise<void>>;
  /** Returns why the client has stopped, if it has. */
  stopped(): SottoError | undefined;
  /** Reports whether the client is waiting for a connection. */
  isOffline(): boolean;
  /** Reports something invalid that was discarded. */
  onError(err: SottoError): void;
  /**
   * Calls f with one connection after another, for as long as it rejects with `disconnected`, and waits while the
   * client is offline. Rejects when the client has stopped, or with the signal's reason.
   */
  retry<T>(f: (link: LogLink) => Promise<T>, signal?: AbortSignal): Promise<T>;
  /** Returns a signal that is aborted when this client's present membership ends. */
  ending(group: { owner: Key; id: string }): AbortSignal;
  /**
   * Makes sure that the relay has the group's roster. The owner submits it; a member asks the owner to, and waits. It joins
   * a group that lists the client, and waits briefly for a key that is missing.
   */
  host(link: LogLink, group: { owner: Key; id: string }, signal?: AbortSignal): Promise<void>;
  /**
   * Returns the current view of a hosted group. It first compares rosters with the relay, unless that has been done on
   * this link and `seen` is undefined, the id of the client's roster, or an id that was already compared. Rejects with
   * `not-in-room` if the client is not a member, and with `unknown-key` if it lacks the current key.
   */
  view(link: LogLink, group: { owner: Key; id: string }, seen?: Bytes): Promise<RosterView>;
  /** Compares rosters with the relay, and returns its move of the group, if it has one. Rejects if that is forged or outdated. */
  moved(link: LogLink, group: { owner: Key; id: string }): Promise<MovedError | undefined>;
}
