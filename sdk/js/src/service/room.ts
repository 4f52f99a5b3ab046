// Counts the undelivered answers of a Service, and decides whether a request may start.

import { Condition } from '../channel/waiting.js';
import type { Key } from '../crypto/identity.js';

const minAnswerCost = 8 << 10;

/** How long a request waits for room while no answer is delivered, in ms. It holds up other keys' requests meanwhile. */
const stallTime = 5000;

/** The process that waits for an answer. */
export interface Destination {
  key: Key;
  process: string;
  deadline: number;
}

/** A bound on some of the answers that have not been delivered. */
interface Account {
  name: string;
  limit: number; // in bytes
}

/**
 * Returns the accounts that an answer counts against. The limit for one process is lower than the limit for its key, so that a
 * crashed process leaves room for the key's other replicas.
 */
function accountsOf({ key, process }: Destination): Account[] {
  return [
    { name: key + process, limit: 16 << 20 },
    { name: key, limit: 48 << 20 },
    { name: 'all', limit: 128 << 20 },
  ];
}

interface Load {
  bytes: number;
  changed: number; // by performance.now
}

export class Room {
  private readonly loads = new Map<string, Load>(); // by account
  private readonly changed = new Condition();

  /** Counts an answer, or with a sign of -1 subtracts it. */
  add(to: Destination, answer: Uint8Array, sign: 1 | -1): void {
    const cost = sign * Math.max(answer.length, minAnswerCost);
    const changed = performance.now();
    for (const { name } of accountsOf(to)) {
      const bytes = (this.loads.get(name)?.bytes ?? 0) + cost;
      if (bytes === 0) this.loads.delete(name);
      else this.loads.set(name, { bytes, changed });
    }
    this.changed.notify();
  }

  /** Returns the load that keeps a request from starting. */
  obstacle(to: Destination): Load | undefined {
    for (const { name, limit } of accountsOf(to)) {
      const load = this.loads.get(name);
      if (load !== undefined && load.bytes >= limit) return load;
    }
    return undefined;
  }

  /**
   * Waits for room, and reports whether a request may start. It keeps waiting as long as the answers that fill the room make
   * progress.
   */
  async await(to: Destination, signal: AbortSignal): Promise<boolean> {
    for (let full = this.obstacle(to); full !== undefined && !signal.aborted; full = this.obstacle(to)) {
      const left = full.changed + stallTime - performance.now();
      if (left <= 0) return false;
      await this.changed.wait(signal, left).catch(() => undefined);
    }
    return !signal.aborted;
  }
}
