// An outgoing message, and the state of its delivery.

import type { Content } from '../crypto/content.js';
import { hex } from '../util/bytes.js';
import type { SottoError } from '../errors.js';
import { Flag, type Frame, headerSize, isLetter } from '../wire/frame.js';
import type { Lane } from './lane.js';
import { decodePublication } from '../wire/payload.js';
import type { Queued } from '../work.js';

/**
 * The delivery status of an outgoing message, in ascending order. Steps may be skipped.
 *
 * - `queued`: waiting in this client
 * - `written`: sent to a legacy relay, which gives no receipts
 * - `handed`: passed to a connection of the recipient, according to the relay
 * - `stored`: stored for the recipient, according to the relay
 * - `read`: acknowledged by the recipient's client, with a verified signature
 */
export type Status = 'queued' | 'written' | 'handed' | 'stored' | 'read';

export const statuses: Status[] = ['queued', 'written', 'handed', 'stored', 'read'];

/** Says whether a status is as good as another one. A legacy session has nothing better than `written`. */
export function reaches(status: Status, wanted: Status): boolean {
  return status === 'written' || statuses.indexOf(status) >= statuses.indexOf(wanted);
}

/** A `letter` is worth keeping for days. Publications, controls and the parts of files are `transient`. */
export type Kind = 'letter' | 'transient' | 'ephemeral';

/**
 * The progress of a message on the current connection. A `held` message waits in its lane, where it delays no other recipient. A
 * `kept` message has a receipt, and waits for a receipt with a higher status. An `absent` message is not in the outbox.
 */
export type Stage = 'absent' | 'queued' | 'held' | 'inFlight' | 'kept';

/** One call of the message listeners. */
export interface ListenerCall {
  from: string; // the sender of its letter
  endedAt?: number;
}

/** What the sender of a message says about it. */
export interface Traits {
  kind: Kind;
  reported?: boolean; // sent by the application, which gets events for it
  isAwaited?: boolean; // the application's call of `send` waits for its receipt
  awaitedBy?: ListenerCall; // the listener that waits for its receipt
  deadline?: number; // ms since 1970
  isKeyed?: boolean; // it has an idempotency key, or may have one because it comes from the storage
  sealing?: Sealing;
  /** Whether a relay without a disk may be trusted with it, so that it takes no room here for days. */
  expendable?: boolean;
}

/** What it takes to seal a message again. The content is never stored. */
export interface Sealing {
  content?: Content; // dropped when memory is short
  serial: bigint; // of the card that was used; 0 for none
  resealed: boolean;
}

/** A message on its way. */
export interface Pending extends Traits {
  frame: Frame; // without a sender
  id: string; // the frame's id, in hex
  made: number; // ms since 1970
  number?: number; // its place in the storage, if it is to be kept there
  isPostponed?: boolean; // its write has not begun; see Writes
  saved?: Promise<void>; // the write to the storage, once it has begun
  isUnsaved?: boolean; // the write failed when the letter was already on its way, so the letter goes on without a record

  lane?: Lane<Pending>; // once it has been in the outbox
  place: number; // in the order of sending
  stage: Stage;
  transmissions: number; // how many copies may have reached the relay, including copies from an earlier client
  sentAt?: number; // its latest transmission, by performance.now
  wasRefused?: boolean; // the relay has refused it, and has not accepted it since
  wasDeferred?: boolean; // it was refused out of turn on this connection, which a relay does only once
  followsOwnCopy?: boolean; // it was sealed again while in flight, so its first receipt may be about the earlier frame
  isParked?: boolean; // see Outbox.park
  isOnTrial?: boolean; // the lanes were too full to hold it when it was added; see Sender.awaitTrial
  cancelDeadline?: () => void;

  status: Status;
  error?: SottoError; // why it ended
  watchers: Set<() => void>; // called when status or error is another
  requeued?: Queued; // see Sender.noteHeld
  isAnsweredHere?: boolean; // a repeat whose outcome was known, so that it was never queued
  isShared?: boolean; // several calls have sent it, with one idempotency key
  readWaits?: number; // how many calls wait for it to be read
  /** Set while a resealed frame has no receipt. These are called when it gets one, or fails. */
  awaitingReceipt?: (() => void)[];
}

export function newPending(frame: Frame, traits: Traits): Pending {
  return {
    frame, id: hex(frame.id), made: Date.now(), place: 0, stage: 'absent', transmissions: 0, status: 'queued',
    watchers: new Set(), ...traits,
  };
}

/** Says whether a relay keeps such a message until somebody has acknowledged it. */
export function isLasting(f: Frame): boolean {
  return isLetter(f.type) && (f.flags & Flag.ephemeral) === 0;
}

export const recipientOf = (f: Frame): string => hex(f.payload.subarray(0, 32));

/** Returns the size of a frame as a relay's quota counts it. */
export const sizeOf = (f: Frame): number => headerSize + f.payload.length;

export function isPublication(p: Pending): boolean {
  return !isLetter(p.frame.type);
}

/**
 * Returns the name of a message's lane. A letter's lane is named after its recipient. A resealed letter has a lane of its own,
 * because it replaces an unreadable copy, and so may make the room that other letters are waiting for.
 */
export function laneName({ frame, id, kind, sealing }: Pending): string {
  if (!isLetter(frame.type)) return `${frame.type} ${decodePublication(frame.payload).name}`;
  if (sealing?.resealed) return `resealed ${id}`;
  return kind === 'letter' ? recipientOf(frame) : `${kind} ${recipientOf(frame)}`;
}
