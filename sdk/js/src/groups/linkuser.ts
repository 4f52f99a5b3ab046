import type { Bytes } from '../util/bytes.js';
import type { Key } from '../crypto/identity.js';
import type { Delivery } from '../inbound/inbox.js';

/** What a client needs of the entry point for invitation links. Groups are given by their names. */
export interface LinkUser {
  /** Resolves once `wants` knows the stored requests. */
  loaded: Promise<void>;
  /** Reports whether a request to join waits for a group, or for any. */
  wants(group?: string): boolean;
  /** Returns the groups that `wants` holds for. */
  wanted(): string[];
  /** Handles a letter about a link. It must call `delivery.proceed`. */
  receive(delivery: Delivery, data: Bytes): Promise<void>;
  /** Called when the relay has sent a group's roster for an epoch. The relay sends a roster only to the keys that it lists. */
  listed(group: string, epoch: number): void;
  /** A "leave" signal has arrived. It is acknowledged when this has resolved. */
  left(from: Key, address: Bytes, epoch: number, id: Bytes): Promise<void>;
  /** This client has replaced an epoch only because a member left. */
  departed(group: string, from: number, to: number): Promise<void>;
}
