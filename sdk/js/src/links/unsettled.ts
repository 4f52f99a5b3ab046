// Lets a key withdraw its requests by leaving the group (spec invitations.md, "Withdrawn requests").

import { type Bytes, equal, hex } from '../util/bytes.js';
import type { Key } from '../crypto/identity.js';
import type { Delivery } from '../inbound/inbox.js';
import type { LinkLetter } from './format.js';

/** The limit on letters that wait to be handled, and also on the keys whose letters are remembered. */
export const maxLetters = 4096;

/** How many requests of one key about one group are remembered. An inbox holds a request and one repeat. */
const maxRequestsOfKey = 4;

/** What one key has written about one group. */
interface Trail {
  requests: OpenLetter[];
  /** The first signal of the key's latest leaving. A former member repeats that signal, even after it has asked to return. */
  leave?: { epoch: number; id: Bytes };
}

/** A letter that is acknowledged once, when it has been handled or a later one has made it void. */
export class OpenLetter {
  isSettled = false;

  constructor(readonly delivery: Delivery, readonly letter: LinkLetter) {}

  async acknowledge(): Promise<void> {
    if (this.isSettled) return;
    this.isSettled = true;
    await this.delivery.settle('take');
  }

  async skip(): Promise<void> {
    if (!this.isSettled) await this.delivery.settle('skip');
  }
}

/** The requests that have not been acknowledged, including those that were left at the relay. */
export class Unsettled {
  private readonly trails = new Map<string, Trail>();

  /** Returns a function that forgets the request. */
  add(key: Key, address: Bytes, request: OpenLetter): () => void {
    const trail = this.trailOf(key, address);
    trail.requests = [...trail.requests, request].slice(-maxRequestsOfKey);
    return () => {
      trail.requests = trail.requests.filter((other) => other !== request);
    };
  }

  /** Takes a "leave" signal, and returns the requests that it makes void, or undefined if it only repeats an earlier signal. */
  leave(key: Key, address: Bytes, epoch: number, id: Bytes): OpenLetter[] | undefined {
    const trail = this.trailOf(key, address);
    if (trail.leave !== undefined && epoch <= trail.leave.epoch && !equal(id, trail.leave.id)) return undefined;
    trail.leave = { epoch, id };
    return trail.requests.splice(0);
  }

  private trailOf(key: Key, address: Bytes): Trail {
    const name = key + hex(address);
    const trail = this.trails.get(name) ?? { requests: [] };
    this.trails.delete(name); // setting it again keeps the map in order of use, with the least recently used trail first
    this.trails.set(name, trail);
    if (this.trails.size > maxLetters) this.trails.delete(this.trails.keys().next().value!);
    return trail;
  }
}
