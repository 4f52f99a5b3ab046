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
  /** It must call `delivery.proceed`. */
  receive(delivery: Delivery, data: Bytes): Promise<void>;
  /** The relay has sent a group's roster of an epoch, which it does only to those on it. */
  listed(group: string, epoch: number): void;
  /** A "leave" signal has arrived. It is acknowledged when this has resolved. */
  left(from: Key, address: Bytes, epoch: number, id: Bytes): Promise<void>;
  /** This client has replaced an epoch only because a member left. */
  departed(group: string, from: number, to: number): Promise<void>;
}
