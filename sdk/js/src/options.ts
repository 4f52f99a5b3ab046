// The options and events of a Client.

import type { Bytes } from './bytes.js';
import type { Identity, Key } from './crypto/identity.js';
import type { SottoError } from './errors.js';
import type { AcceptFile, FileProgress } from './filereceive.js';
import type { Group } from './groups.js';
import type { RelayInfo } from './handshake.js';
import type { Letter } from './letter.js';
import type { Gap } from './publications.js';
import type { Receipt } from './sender.js';
import type { Server } from './servers.js';
import type { WebSocketClass } from './session.js';
import type { Storage } from './storage.js';

/** Who a client is and how it reaches its relay. */
export interface ClientOptions {
  identity: Identity;
  /** The relay, or several of which one is selected: the first, until another one is. */
  url: string | { url: string; key?: Key }[];
  /** The key that the relay at a single url must have. Not given: the one that it had when first reached there. */
  relay?: Key;
  /** Where messages on their way, keys of cards and keys of relays are kept. Not given: in memory. */
  storage?: Storage;
  /** Not given: that of the platform, which Node has from version 22 on. */
  WebSocket?: WebSocketClass;
  /** Allows a relay that speaks handshake v1 only. It proves nothing, and carries no sealed messages. */
  allowLegacy?: boolean;
  /** A token for the relay's policy; a function is asked for every connection. */
  token?: string | (() => string | Promise<string>);
  /** Returns the X25519 key of a contact that was given by hand; who has none gets SEALED. */
  x25519?(contact: Key): Bytes | undefined;
  /** Decides about files that others offer. Not given: all are refused. */
  acceptFile?: AcceptFile;
  /** Says whether a group of somebody's is wanted, whose first key has come. Not given: none is. */
  acceptGroup?(owner: Key, id: string): boolean;
  /** Before attempt n to reconnect, from 0, it waits a random time of at most min·2ⁿ and max ms (500 and 30,000). */
  backoff?: { min?: number; max?: number };
  /** What may be on its way: beyond that `send` waits (1,024 messages, 32 MiB). */
  pending?: { messages?: number; bytes?: number };
}

/** What a client tells. */
export interface ClientEvents {
  /** After each login. */
  connected: RelayInfo & { url: string };
  /** A connection has ended, or an attempt failed. Another is made after retryIn ms; undefined: none, the client has ended. */
  disconnected: { error: SottoError; retryIn: number | undefined };
  /** The relay is not on this machine, and the connection is not encrypted. */
  insecure: { url: string };
  /** A message. It is acknowledged when the listeners have returned, and promises they returned are fulfilled; if one
   * throws, it comes again after the next login. Without a listener it waits. */
  message: Letter;
  /** A message that was sent has come further. */
  receipt: Receipt;
  /** The relay has refused a message, or it expired. `send` throws the same, if it still waits. */
  refused: Receipt & { error: SottoError };
  /** A step of a file that comes in. */
  file: FileProgress;
  /** The key of a group came from its owner: it is new, or begins another epoch. */
  group: Group;
  /** Publications were missed. */
  gap: Gap;
  /** Something went wrong that no call reports. Without a listener it is passed over. */
  error: Error;
  /** The list of servers, or the selected one, is another. */
  serversChanged: Server[];
}
