// The options and events of a Client.

import type { Bytes } from './util/bytes.js';
import type { ClockSkew } from './session/capabilities.js';
import type { ExtraHeaders, Token } from './session/credentials.js';
import type { Identity, Key } from './crypto/identity.js';
import type { SottoError } from './errors.js';
import type { AcceptFile, FileProgress } from './transfer/filereceive.js';
import type { Group } from './groups/group.js';
import type { RelayInfo } from './session/handshake.js';
import type { Letter } from './letter.js';
import type { Gap } from './subscription/publications.js';
import type { Unreadable } from './inbound/receiver.js';
import type { Receipt } from './outbox/sender.js';
import type { Server } from './session/servers.js';
import type { WebSocketClass } from './session/session.js';
import type { Storage } from './store/storage.js';
import type { Warning } from './warnings.js';

/** The configuration of a Client. */
export interface ClientOptions {
  identity: Identity;
  /**
   * The ws:// or wss:// URL of the relay, or a list of relays with optional pinned keys. One is
   * used at a time: the first, unless another has been selected.
   */
  url: string | { url: string; key?: Key }[];
  /** Pins the key of the relay, if `url` is a string. Default: trust on first use. */
  relay?: Key;
  /**
   * Stores pending messages, the ids of received ones, and the keys of cards, groups and relays.
   * Default: in memory.
   */
  storage?: Storage;
  /**
   * Keeps the client from giving up on a full inbox. Queueing a message, `flush` and `shutdown` then wait for room until their
   * signal is aborted, instead of giving up after 2 minutes without progress. `retryTimeout` does not apply to queued messages
   * and log entries. This option requires `storage`. Default: false.
   */
  durable?: boolean;
  /**
   * A secondary client sends, publishes and subscribes, but receives no direct messages and does
   * not replace the identity's primary session. By default a client is secondary only while
   * another running browser tab uses the same identity and relay. With false it takes over.
   */
  secondary?: boolean;
  /**
   * Makes the client primary whenever the identity has no other primary session at the relay, and secondary otherwise. It
   * replaces nobody, and stays connected when another client takes the role; see `claimPrimary`. Messages that it has not
   * acknowledged then go to that client, including one whose listener is running. Default: false.
   */
  standby?: boolean;
  /**
   * Says that other devices use this identity too, and implies `standby`. Whichever device gets a message can open it, because
   * the client publishes only keys that are derived from the identity. Messages to it then have no forward secrecy. Set it on
   * every device. Default: false.
   */
  sharedIdentity?: boolean;
  /**
   * Makes the client one of up to 64 workers that share this identity's inbox, and implies `sharedIdentity`. The relay gives
   * each message to one worker at a time, in no order, and counts its attempts. A worker gets messages only while it has a
   * `message` listener, and needs no storage. This option cannot be combined with `secondary`, `acceptFile` or `allowLegacy`.
   * Default: false.
   */
  pool?: boolean;
  /** How many messages a worker of a pool passes to its listeners at a time. From 1 to 256. Default: 1. */
  concurrency?: number;
  /** After this many failed attempts, a worker of a pool sets a message aside; see `deadLetters`. Default: 10. */
  maxAttempts?: number;
  /** Lets others at the relay see that this identity is online, and in which of their rooms. Default: false. */
  visible?: boolean;
  /**
   * Confirms files, and sealed letters that have waited at the relay, with a small message of their own. Unlike the relay's
   * receipt, it waits for a sender who is away. Default: false.
   */
  lateReceipts?: boolean;
  /**
   * Tells senders at this relay that the application fetches a stored file when a letter refers to one. The client
   * itself fetches nothing. Senders ask with `Client.fetchesFiles`. Default: false.
   */
  fetchesFiles?: boolean;
  /**
   * Passes messages that are not sealed to the listeners too. A relay can make up an unsigned message from any sender, and can
   * replay a signed message, so check `Letter.protection`. By default, unsealed messages stay at the relay, unless `x25519` or
   * `allowLegacy` admits them. Each message that stays causes an `error` event with the detail `not-sealed`.
   */
  acceptUnsealed?: boolean;
  /**
   * Deletes every message that is not sealed, even if other options admit it. Each causes an `error` event with the detail
   * `not-sealed`. Default: false.
   */
  sealedOnly?: boolean;
  /**
   * Deletes the messages that the event `unreadable` reports, instead of leaving them at the relay. Set it only if no other
   * device has keys of this identity. Default: false.
   */
  discardUnreadable?: boolean;
  /**
   * Accepts that up to so many messages, including those being handled, reach the listeners again after a crash or in another
   * tab. The ids of handled messages are then stored in batches, which is much faster. From 1 to 10,000. By default, each
   * id is stored before its message is acknowledged. A worker of a pool stores no ids, and instead prefetches up to this many
   * messages.
   */
  mayRepeat?: number;
  /** The WebSocket class. Default: the global one, which Node has from version 22 on. */
  WebSocket?: WebSocketClass;
  /**
   * Allows relays that support only handshake v1. They are not authenticated and cannot carry
   * sealed messages, so all messages from such a relay reach the listeners.
   */
  allowLegacy?: boolean;
  /**
   * The access token for a private relay. It is sent in the URL's query, and only to the relays in `url`.
   * A function is called with the relay's URL for every connection, and again after a token has expired.
   */
  token?: Token;
  /**
   * Presents the token to added and discovered relays too. Set it in a private mesh that no stranger can link with, or if
   * `token` is a function that returns a separate token for each relay. Default: false.
   */
  shareToken?: boolean;
  /** Extra HTTP headers for a proxy in front of the relays in `url`. In a browser, the constructor throws. */
  headers?: ExtraHeaders;
  /**
   * Returns a contact's separate X25519 key (32 bytes), as MERK-BREP users exchange by hand.
   * Messages to that contact are then `encrypted` instead of `sealed`, and its `signed` and `encrypted` messages reach the
   * listeners. Return undefined for all other contacts.
   */
  x25519?(contact: Key): Bytes | undefined;
  /** Decides whether to accept a file sent with `sendFile`. Default: 'later'. */
  acceptFile?: AcceptFile;
  /**
   * Decides whether to accept an invitation to a group. Default: refuse all. The inviter is the owner or an admin: the one
   * who added this client, or if its letter was lost, the one who last changed the members. A promise may take long, and holds
   * up nothing else; beyond 256 open decisions, or 64 for one inviter, invitations are refused. A refusal is not final:
   * the invitation comes again, when this client logs in or gets the primary role, or the owner repeats it. To refuse for
   * good, first `await client.leaveGroup(client.group({ owner, id }))`.
   */
  acceptGroup?(owner: Key, id: string, inviter: Key): boolean | Promise<boolean>;
  /**
   * The delay before reconnect attempt n (from 0) is random, up to min·2ⁿ ms and at most max ms.
   * Above min, it is also at most half as long as the client has been trying. Defaults: 500 and 30,000.
   * After a session that has ended with `internal`, it is at least 4·min ms, within max.
   */
  backoff?: { min?: number; max?: number };
  /**
   * How long, in ms, the client repeats an operation that the relay refuses with `internal` or `overloaded`. This applies to
   * publications, `append`, reading a log, and restoring subscriptions, rooms and watches. Time without a connection does not
   * count. With 0, the client repeats nothing. Default: 2 minutes.
   *
   * Queued messages and log entries are repeated for 7 days instead. Queued messages are also repeated while their recipient has
   * no room. If you set this option without `durable`, it shortens these 7 days too.
   */
  retryTimeout?: number;
  /**
   * Limits on pending outgoing messages, beyond which `send` waits. Defaults: 1,024 messages and 32 MiB. Messages that are held
   * after a refusal have separate limits: four times as many messages, and twice as many bytes.
   */
  pending?: { messages?: number; bytes?: number };
}

/** The events of a Client, and the values passed to their listeners. */
export interface ClientEvents {
  /** The client has logged in and published its card, for the first time, after a reconnect, or after `secondary` has changed. */
  connected: RelayInfo & { url: string };
  /**
   * A connection ended or an attempt failed. The next attempt follows in `retryIn` ms. If that
   * is undefined, the client has stopped permanently. It is Infinity while the client waits for
   * another tab to close, and after `disconnect`. If a client that listens for messages stops by itself, and this
   * event has no listener, the reason goes to `console.warn`.
   */
  disconnected: { error: SottoError; retryIn: number | undefined };
  /** The relay is not on this machine, and the connection is not encrypted. */
  insecure: { url: string };
  /**
   * A message arrived. Messages are delivered one at a time, and wait while there is no
   * listener. A message is acknowledged once all listeners have returned and their promises have
   * resolved. If a listener fails, all listeners are called again after a growing pause, while that sender's later messages wait.
   * After ten attempts, which take about two minutes, the message stays at the relay until the next login.
   *
   * With the option `pool`, `concurrency` messages are delivered at a time, and a message whose listener fails goes back to the
   * relay.
   */
  message: Letter;
  /**
   * The status of an outgoing message advanced. This includes pending messages restored from the storage. With a
   * recipient's `lateReceipts`, `read` may come twice, and its id may be that of a file or of an earlier run's message.
   */
  receipt: Receipt;
  /**
   * The relay refused a message, it expired, or the recipient cannot read it (`unknown-key`) or
   * discarded it (`cancelled`). If `send` is still waiting, it rejects with the same error. The id
   * may be unknown to this client: that of a file, or of a message from an earlier run or another tab.
   */
  refused: Receipt & { error: SottoError };
  /**
   * This client cannot read a message. The message stays at the relay and counts in `unreadableCount`, unless `discardUnreadable`
   * is set. If this event has no listener, the client emits an `error` event instead.
   */
  unreadable: Unreadable;
  /** At a login, the local clock was over 5 minutes off the relay's. Without a listener it is an `error` event. */
  clock: ClockSkew;
  /** An incoming file made progress, completed or failed. */
  file: FileProgress;
  /** A group's owner or an admin sent its key: an accepted invitation, or the start of a new epoch. Or the group has moved. */
  group: Group;
  /** This client belongs to a group whose key it lacks, as after a recovery. `group` follows once another member has been online. */
  groupWaiting: Group;
  /** A group's members or admins have changed. */
  groupMembers: Group;
  /**
   * This client was removed from a group, or has left it. Each of its subscriptions and rooms ends with an `error` event. If
   * only the relay has said so, the keys stay in the storage, and `group` follows with a new Group if it lists the client again.
   */
  groupRemoved: Group;
  /** Publications may have been missed, because of a reconnect, a group's new epoch, or because the relay dropped them. */
  gap: Gap;
  /** The relay is away for long or is back, or queued messages were dropped. Without a listener it goes to `console.warn`. */
  warning: Warning;
  /**
   * An error that no method call reports. If there is no listener, most errors are ignored, but these go to `console.warn`:
   *
   * - the failure of a `message` listener
   * - the first message that is left at the relay because it is not sealed
   * - the first time that sending waits because unread messages fill `pending`
   * - messages that begin to wait after a refusal
   * - the warning that the option `durable` is set, but the relay's inbox is in memory
   * - a job that has used up its attempts
   * - a pool that waits because another client receives the identity's messages
   */
  error: Error;
  /** The list of servers or the selected server changed. */
  serversChanged: Server[];
}
