import type { Key } from '../crypto/identity.js';
import { SottoError } from '../errors.js';

export function listenerBusy(): SottoError {
  return new SottoError('overloaded', 'the listener has reached its maxChannels or maxChannelsPerPeer; close some channels, or try again later');
}

/** Counts something that is limited in total and for each peer. */
export class Quota {
  total = 0;
  private readonly byPeer = new Map<Key, number>();

  constructor(private readonly max: number, private readonly maxPerPeer: number) {}

  /** Reports whether n more would be within both limits. */
  fits(peer: Key, n = 1): boolean {
    return this.total + n <= this.max && this.fitsPeer(peer, n);
  }

  fitsPeer(peer: Key, n = 1): boolean {
    return (this.byPeer.get(peer) ?? 0) + n <= this.maxPerPeer;
  }

  /** Adds n, which is negative to give back. */
  add(peer: Key, n: number): void {
    const count = (this.byPeer.get(peer) ?? 0) + n;
    if (count === 0) this.byPeer.delete(peer);
    else this.byPeer.set(peer, count);
    this.total += n;
  }
}

const refusalsPerSecond = 32;

/** Limits the refusals that strangers can make us send, since they count towards our rate at the relay. */
export class RateLimit {
  private since = -Infinity;
  private count = 0;

  allow(now: number): boolean {
    if (now - this.since >= 1000) {
      this.since = now;
      this.count = 0;
    }
    return ++this.count <= refusalsPerSecond;
  }
}
