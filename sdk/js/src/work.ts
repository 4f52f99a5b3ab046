// What a client has accepted and not finished. `flush` and `shutdown` wait for it.

import { untilAborted } from './util/abort.js';
import { Changes } from './util/changes.js';
import { SottoError } from './errors.js';

/** Counts running work of one kind. */
export class Gate {
  running = 0;
  private readonly closing = new AbortController();
  private readonly changes = new Changes();

  /** Aborted when no new work is to begin. */
  get closed(): AbortSignal {
    return this.closing.signal;
  }

  /** Runs f, unless the gate is closed. */
  async enter<T>(f: () => Promise<T>): Promise<T> {
    this.closed.throwIfAborted();
    return this.run(f);
  }

  /** Runs f, which belongs to work that has already been accepted. */
  async run<T>(f: () => T | Promise<T>): Promise<T> {
    this.running++;
    try {
      return await f();
    } finally {
      this.running--;
      if (this.running === 0) this.changes.notify();
    }
  }

  /** Closes the gate, and resolves when nothing runs. */
  async drain(): Promise<void> {
    this.closing.abort(new SottoError('closed', 'the client is shutting down'));
    while (this.running > 0) await this.changes.next();
  }
}

/** A letter, publication or log entry that the relay has not answered. */
export interface Queued {
  /** Reports whether the next client with the same storage would send it. */
  isStored(): boolean;
  /** It is the application's, and no call is waiting that would report its failure. */
  unattended: boolean;
  /** The client has sent it on its own behalf, and copes with its failure. */
  isOwn?: boolean;
  /**
   * Whether the message is ephemeral, a control, a publication or a part of a file, or its loss does not concern the application.
   */
  isFleeting?: boolean;
  /** Says why the recipient has no room, and whether that has lasted so long that nobody waits for it. */
  lane?: { readonly noRoom: SottoError | undefined; readonly isStalled: boolean };
}

export class Queue {
  /** How many messages have failed unattended, or while a flush was waiting, and the latest error. */
  failures: { count: number; latest?: SottoError } = { count: 0 };
  /** How many of the `failures` were unattended. */
  unattendedFailures = 0;
  readonly items = new Set<Queued>();
  private readonly watchers = new Set<() => void>();

  add(): Queued {
    const item = { isStored: () => false, unattended: false };
    this.items.add(item);
    return item;
  }

  end(item: Queued | undefined, err?: SottoError): void {
    if (item === undefined || !this.items.delete(item)) return;
    const counts = item.unattended || (this.watchers.size > 0 && !item.isOwn);
    if (err !== undefined && err.code !== 'aborted' && counts) {
      this.failures = { count: this.failures.count + 1, latest: err };
      if (item.unattended) this.unattendedFailures++;
    }
    this.review();
  }

  /** Must be called when a lane has come to lack room, or has stalled. */
  review(): void {
    for (const watch of this.watchers) watch();
  }

  /** Waits until none of the present items is worth waiting for, and returns those that have not ended. */
  async waitWhile(isWorthWaiting: (item: Queued) => boolean, signal: AbortSignal): Promise<Queued[]> {
    const present = [...this.items];
    const blocks = (item: Queued): boolean => this.items.has(item) && isWorthWaiting(item);
    let next = 0; // the items before this index were not blocking when they were last checked
    let watch!: () => void;
    const over = new Promise<void>((resolve) => (watch = () => {
      while (next < present.length && !blocks(present[next]!)) next++;
      if (next < present.length) return;
      const first = present.findIndex(blocks);
      if (first >= 0) {
        next = first;
        return;
      }
      this.watchers.delete(watch);
      resolve();
    }));
    this.watchers.add(watch);
    watch();
    await untilAborted(over, signal).finally(() => this.watchers.delete(watch));
    return present.filter((item) => this.items.has(item));
  }
}

export class Work {
  /** The application's listeners for letters and publications, and its handlers of calls. */
  readonly handlers = new Gate();
  /** The application's calls that send something. */
  readonly sends = new Gate();
  /** Counts the channels whose callers may still wait for an answer, and a pool's jobs whose outcome the relay waits for. */
  readonly callers = new Gate();
  readonly queue = new Queue();
  /** Each of these flushes a shared document that has unsaved edits. */
  readonly documents = new Set<() => Promise<void>>();
}
