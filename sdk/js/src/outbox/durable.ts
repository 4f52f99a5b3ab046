// With the option `durable`, the letters in the storage are held for as long as the relay refuses them for a cause that may
// pass (spec native.md, "Durable letters"). This file has the decisions for one recipient, and Lanes carries them out.

import { SottoError } from '../errors.js';
import type { Pending } from './outbox.js';

const minPause = 1000;
const maxPause = 30_000;

/** So many letters to one recipient may lack a receipt, which leaves most of the outbox to the others. */
const maxUnaccepted = 256;

/** The limit for letters about groups, which are queued even if their recipient has no room. */
const maxAboutGroups = 64;

/** A recipient with no more unread letters than this has caught up. */
const fewLetters = 16;

/** How much a reading recipient may have acknowledged that the relay has not deleted yet. */
const undeleted = { messages: 256, bytes: 8 << 20 };

export interface Load {
  messages: number;
  bytes: number;
}

export function isLackOfRoom({ code }: SottoError): boolean {
  return code === 'quota' || code === 'inbox-full' || code === 'storage-full';
}

export function isOutage({ code }: SottoError): boolean {
  return code === 'internal' || code === 'overloaded' || code === 'going-away' || code === 'rate-limited';
}

/** Adds to a refusal for lack of room that an earlier transmission may have been handled. */
export function qualify(p: Pending, refusal: SottoError): SottoError {
  if (!isLackOfRoom(refusal) || (p.transmissions === 1 && p.status === 'queued')) return refusal;
  const message = `${refusal.message}; the outcome is unknown, because the message may have reached its recipient earlier`;
  return new SottoError(refusal.code, message, true, refusal.detail);
}

/** The state of the durable letters to one recipient. */
export class DurableLane {
  /** The letters that the relay has not stored. */
  readonly unaccepted = new Set<Pending>();
  /** Why a letter was refused that has not been accepted since. */
  wantsRoom: SottoError | undefined;
  /** The recipient's inbox was full, and it has not caught up. */
  wasFull = false;
  /** The inbox may have letters of this sender that the lane has not counted. */
  hasOlder = false;
  /** No letter was accepted on this connection, so the relay may repeat a refusal that it remembers. */
  untried = false;
  private readonly refused = new Set<Pending>(); // those of unaccepted that have been refused
  private nearQuota = false;
  private outagePause = 0; // 0 unless the relay is failing
  private isWaiting = false; // that has been reported

  get hasOutage(): boolean {
    return this.outagePause > 0;
  }

  /** A refused letter is overtaken only if its recipient makes room. */
  private sendsSingly(isReading: boolean): boolean {
    return this.wasFull || this.nearQuota || (this.hasOlder && isReading);
  }

  /** Reports whether the held letters may all be sent at once. */
  isOpen(isReading: boolean): boolean {
    return !this.sendsSingly(isReading) && !this.untried && this.refused.size === 0;
  }

  /** Reports whether a new letter has to wait, or undefined if that depends on the recipient's pace. */
  blocks(isWithinQuota: boolean, online: boolean): boolean | undefined {
    if (this.wantsRoom !== undefined) return true;
    if (this.hasOutage && isWithinQuota) return false;
    return online && this.unaccepted.size >= maxUnaccepted ? true : undefined;
  }

  /** Returns the error for a further letter about a group, if too many are waiting for room. */
  refusalOfOwn(): SottoError | undefined {
    const count = [...this.unaccepted].filter((p) => !p.reported).length;
    return count < maxAboutGroups ? undefined : this.wantsRoom;
  }

  /** Reports whether a letter has to wait for the receipts of earlier ones. One that the relay has had needs no more room. */
  awaitsReceipts(p: Pending, isReading: boolean): boolean {
    return this.untried || this.hasOutage || (this.sendsSingly(isReading) && p.status === 'queued');
  }

  /** Notes whether the relay might refuse the next letter. */
  watchQuota(unread: Load, quota: Load, isReading: boolean): void {
    const limit = (name: keyof Load): number => quota[name] - (isReading ? Math.min(quota[name] / 4, undeleted[name]) : 0);
    this.nearQuota = unread.messages > limit('messages') || unread.bytes > limit('bytes');
  }

  /** Forgets a refusal once the recipient has read nearly all letters. */
  watchCatchUp(unread: Load, quota: Load): void {
    if (!this.wasFull || this.wantsRoom !== undefined || unread.messages > Math.min(fewLetters, quota.messages / 4)) return;
    this.wasFull = false;
    this.isWaiting = false;
  }

  accepted(): void {
    this.untried = false;
    this.wantsRoom = undefined;
    this.outagePause = 0;
    this.isWaiting &&= this.wasFull;
  }

  /** Notes that a letter needs no further attempt. */
  ended(p: Pending): void {
    this.unaccepted.delete(p);
    if (this.refused.delete(p)) this.wantsRoom = undefined;
    if (this.unaccepted.size === 0) this.outagePause = 0;
  }

  /** Notes that a letter is to be sent again. */
  requeued(p: Pending): void {
    this.unaccepted.add(p);
    this.refused.add(p);
  }

  /** Returns the pause in ms after a refusal. `silence` is for how long the recipient has read nothing. */
  pauseAfter(refusal: SottoError, silence: number): number {
    if (isLackOfRoom(refusal)) {
      this.wantsRoom = refusal;
      this.outagePause = 0;
      return Math.min(Math.max(silence / 10, minPause), maxPause);
    }
    this.outagePause = Math.min(Math.max(2 * this.outagePause, minPause), maxPause);
    return this.outagePause * (1 + Math.random()) / 2;
  }

  /** Returns true for the first refusal of a wait. */
  beginWait(): boolean {
    const isFirst = !this.isWaiting;
    this.isWaiting = true;
    return isFirst;
  }
}
