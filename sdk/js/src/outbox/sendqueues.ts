// Recognizes the sends that a message listener makes. The listener's own letter is not acknowledged
// until it returns, so they must not wait behind thousands of others.

import type { Admission } from './admission.js';
import { builtinModule } from '../util/builtin.js';
import type { ListenerCall } from './message.js';
import { Turns } from '../util/turns.js';
import type { Turn } from './waitbudget.js';

/** So many letters can wait for their turn without endangering an answer behind them. */
const shortQueue = 32;

interface AsyncLocalStorage {
  run<T>(store: object, f: () => T): T;
  getStore(): object | undefined;
}

/** The sends to one recipient that are not in the outbox yet. */
interface Queue {
  ordinary: number;
  answersInLine: number; // among the ordinary ones
  answersAhead: number;
  answering?: ListenerCall; // the call that made the last of answersInLine
}

/** Runs the sends to each recipient one after another. */
export class SendQueues {
  private readonly turns = new Turns();
  private readonly queues = new Map<string, Queue>();
  private listener: ListenerCall | undefined; // the running call
  private calling = false; // they have not reached their first await
  private followed = false; // they run in the context
  // It follows a listener across awaits where the platform can. That slows all promises in older
  // versions of Node, so it is made only once a queue is long or a letter has had to wait.
  private context: AsyncLocalStorage | undefined;

  constructor(private readonly admission: Admission) {}

  /** Calls the message listeners through f, for a letter from this sender. */
  async listen(from: string, f: () => Promise<unknown>): Promise<void> {
    const listener: ListenerCall = (this.listener = { from });
    if (this.admission.hasBlocked) this.context ??= newContext();
    this.followed = this.context !== undefined;
    this.calling = true;
    const done = this.context === undefined ? f() : this.context.run(listener, f);
    this.calling = false;
    await done.finally(() => {
      listener.endedAt = Date.now();
      this.listener = undefined;
    });
  }

  private get inListener(): boolean {
    return this.calling || (this.listener !== undefined && this.context?.getStore() === this.listener);
  }

  /** See `Turn.caller`. */
  private callerOf(to: string, isInBatch: boolean): ListenerCall | undefined {
    const mayBeCaller = !this.followed && !isInBatch && this.listener?.from === to;
    return this.inListener || mayBeCaller ? this.listener : undefined;
  }

  /**
   * Calls f after the earlier ones for this recipient, except that an answer passes those that wait for
   * the recipient to read.
   */
  async run<T>(to: string, f: (turn: Turn) => Promise<T>, isInBatch = false): Promise<T> {
    const queue = this.queues.get(to) ?? { ordinary: 0, answersInLine: 0, answersAhead: 0 };
    this.queues.set(to, queue);
    const isAnswer = this.inListener;
    const caller = this.callerOf(to, isInBatch);
    const isLong = queue.ordinary > shortQueue || this.admission.isBlocked(to);
    if (isLong) this.context ??= newContext();
    const ahead = isAnswer && queue.answersInLine === 0 && (isLong || queue.answersAhead > 0);
    const count = (n: number): void => {
      queue[ahead ? 'answersAhead' : 'ordinary'] += n;
      if (isAnswer && !ahead) queue.answersInLine += n;
    };
    const earlierAnswers = !ahead && queue.answersAhead > 0 ? this.turns.run(`answers ${to}`, async () => undefined) : undefined;
    count(1);
    if (isAnswer && !ahead) queue.answering = caller;
    try {
      return await this.turns.run(ahead ? `answers ${to}` : to, async () => {
        await earlierAnswers;
        return f({
          caller,
          holdsUp: () => (!ahead && queue.answersInLine > 0 ? queue.answering : caller),
        });
      });
    } finally {
      count(-1);
      if (queue.ordinary + queue.answersAhead === 0) this.queues.delete(to);
    }
  }
}

function newContext(): AsyncLocalStorage | undefined {
  const hooks = builtinModule<{ AsyncLocalStorage: new () => AsyncLocalStorage }>('node:async_hooks');
  return hooks && new hooks.AsyncLocalStorage();
}
