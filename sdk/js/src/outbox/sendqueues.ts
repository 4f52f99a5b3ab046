// Recognizes the sends that a message listener makes. The listener's own letter is not acknowledged
// until it returns, so they must not wait behind thousands of others.

import type { Admission } from './admission.js';
import { builtinModule } from '../util/builtin.js';
import type { ListenerCall } from './message.js';
import { Turns } from '../util/turns.js';
import type { Turn } from './waitbudget.js';

/**
 * An answer waits behind up to this many letters. It overtakes them if there are more, or if one of them waits for the recipient.
 */
const shortQueue = 32;

interface AsyncLocalStorage {
  run<T>(store: ListenerCall, f: () => T): T;
  getStore(): ListenerCall | undefined;
}

/** The sends to one recipient that are not in the outbox yet. */
interface Queue {
  ordinary: number;
  answers: number;
  /** The first answer, while it waits for earlier ordinary sends. */
  behind?: { caller: ListenerCall | undefined; pass(): void };
}

/** Runs the sends to each recipient one after another. */
export class SendQueues {
  private readonly turns = new Turns();
  private readonly queues = new Map<string, Queue>();
  /** These are the running calls of listeners. A pool's worker can have several. */
  private readonly listeners = new Set<ListenerCall>();
  /** These are the running calls that `context` does not follow. */
  private readonly unfollowed = new Set<ListenerCall>();
  /** This is the call that has not reached its first await, if there is one. */
  private calling: ListenerCall | undefined;
  // It follows a listener across awaits where the platform can. That slows all promises in older
  // versions of Node, so it is made only once a queue is long or a letter has had to wait.
  private context: AsyncLocalStorage | undefined;

  constructor(private readonly admission: Admission) {}

  /** Calls the message listeners through f, for a letter from this sender. */
  async listen(from: string, f: () => Promise<unknown>): Promise<void> {
    const listener: ListenerCall = { from };
    this.listeners.add(listener);
    if (this.admission.hasBlocked) this.context ??= newContext();
    if (this.context === undefined) this.unfollowed.add(listener);
    this.calling = listener;
    const done = this.context === undefined ? f() : this.context.run(listener, f);
    this.calling = undefined;
    await done.finally(() => {
      listener.endedAt = Date.now();
      this.listeners.delete(listener);
      this.unfollowed.delete(listener);
    });
  }

  /** The running call that the present code is known to belong to. */
  private get listener(): ListenerCall | undefined {
    const followed = this.context?.getStore();
    return this.calling ?? (followed !== undefined && this.listeners.has(followed) ? followed : undefined);
  }

  /** See `Turn.caller`. */
  private callerOf(to: string, isInBatch: boolean): ListenerCall | undefined {
    return this.listener ?? (isInBatch ? undefined : [...this.unfollowed].find(({ from }) => from === to));
  }

  /**
   * Calls f after the earlier ones for this recipient, except that an answer passes those that wait for
   * the recipient to read.
   */
  async run<T>(to: string, f: (turn: Turn) => Promise<T>, isInBatch = false): Promise<T> {
    const queue = this.queues.get(to) ?? { ordinary: 0, answers: 0 };
    this.queues.set(to, queue);
    const isAnswer = this.listener !== undefined;
    const caller = this.callerOf(to, isInBatch);
    const isLong = queue.ordinary > shortQueue || this.admission.isBlocked(to);
    if (isLong) this.context ??= newContext();
    const [line, otherLine] = isAnswer ? (['answers', 'ordinary'] as const) : (['ordinary', 'answers'] as const);
    const followsOthers = queue[otherLine] > 0 && !(isAnswer && isLong);
    const others = followsOthers ? this.turns.run(`${otherLine} ${to}`, async () => undefined) : undefined;
    queue[line]++;
    try {
      return await this.turns.run(`${line} ${to}`, async () => {
        if (!isAnswer) await others;
        else if (others !== undefined && !this.admission.isBlocked(to)) await stayBehind(others, queue, caller);
        return f({ caller, holdsUp: () => queue.behind?.caller ?? caller, giveWay: () => queue.behind?.pass() });
      });
    } finally {
      queue[line]--;
      if (queue.ordinary + queue.answers === 0) this.queues.delete(to);
    }
  }
}

/** Makes an answer wait until the earlier ordinary sends are done, or one of them gives way. */
async function stayBehind(earlier: Promise<void>, queue: Queue, caller: ListenerCall | undefined): Promise<void> {
  await new Promise<void>((pass) => {
    queue.behind = { caller, pass };
    void earlier.then(pass);
  });
  delete queue.behind;
}

function newContext(): AsyncLocalStorage | undefined {
  const hooks = builtinModule<{ AsyncLocalStorage: new () => AsyncLocalStorage }>('node:async_hooks');
  return hooks && new hooks.AsyncLocalStorage();
}
