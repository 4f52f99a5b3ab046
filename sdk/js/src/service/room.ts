// Counts the undelivered answers of a Service, and decides whether a request may start.

import { Condition } from '../channel/waiting.js';
import type { Key } from '../crypto/identity.js';

const maxWaitingBytes = 128 << 20;
const maxWaitingBytesPerKey = 32 << 20;
const minAnswerCost = 8 << 10;

/** For so many ms a request waits for room while no answer is delivered. It holds up other keys' requests meanwhile. */
const stallTime = 2000;

interface Load {
  bytes: number;
  changed: number; // by performance.now
}

export class Room {
  private total: Load = { bytes: 0, changed: 0 };
  private readonly perKey = new Map<Key, Load>();
  private readonly changed = new Condition();

  /** Counts an answer for a key, or with a sign of -1 subtracts it. */
  add(key: Key, answer: Uint8Array, sign: 1 | -1): void {
    const cost = sign * Math.max(answer.length, minAnswerCost);
    const changed = performance.now();
    const bytes = (this.perKey.get(key)?.bytes ?? 0) + cost;
    this.total = { bytes: this.total.bytes + cost, changed };
    if (bytes === 0) this.perKey.delete(key);
    else this.perKey.set(key, { bytes, changed });
    this.changed.notify();
  }

  /** Returns the load that keeps the requests of a key from starting. */
  obstacle(key: Key): Load | undefined {
    const own = this.perKey.get(key);
    if (own !== undefined && own.bytes >= maxWaitingBytesPerKey) return own;
    return this.total.bytes >= maxWaitingBytes ? this.total : undefined;
  }

  /** Reports whether a request of a key may start. It waits for as long as the answers in its way make progress. */
  async await(key: Key, signal: AbortSignal): Promise<boolean> {
    for (let full = this.obstacle(key); full !== undefined && !signal.aborted; full = this.obstacle(key)) {
      const left = full.changed + stallTime - performance.now();
      if (left <= 0) return false;
      await this.changed.wait(signal, left).catch(() => undefined);
    }
    return !signal.aborted;
  }
}
