// Recognizes the sends that a message listener makes. The listener's own letter is not acknowledged
// until it returns, so they must not wait behind thousands of others.

import { builtinModule } from './builtin.js';
import type { Lanes } from './lanes.js';
import { Turns } from './turns.js';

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
}

/** Runs the sends to each recipient one after another. */
export class SendQueues {
  private readonly turns = new Turns();
  private readonly queues = new Map<string, Queue>();
  private listener: object | undefined; // stands for the running call of the listeners
  private calling = false; // they have not reached their first await
  // It follows a listener across awaits where the platform can. That slows all promises in older
  // versions of Node, so it is made only once a queue is long.
  private context: AsyncLocalStorage | undefined;

  constructor(private readonly lanes: Lanes) {}

  /** Calls the message listeners through f. */
  async listen(f: () => Promise<unknown>): Promise<void> {
    const listener = (this.listener = {});
    this.calling = true;
    const done = this.context === undefined ? f() : this.context.run(listener, f);
    this.calling = false;
    await done.finally(() => (this.listener = undefined));
  }

  /**
   * Calls f after the earlier ones for this recipient, except that an answer passes those that wait for
   * the recipient to read. f can ask whether an answer depends on it.
   */
  async run<T>(to: string, f: (isAnswer: () => boolean) => Promise<T>): Promise<T> {
    const queue = this.queues.get(to) ?? { ordinary: 0, answersInLine: 0, answersAhead: 0 };
    this.queues.set(to, queue);
    const isAnswer = this.calling || (this.listener !== undefined && this.context?.getStore() === this.listener);
    const isLong = queue.ordinary > shortQueue || this.lanes.isBlocked(to);
    if (isLong) this.context ??= newContext();
    const ahead = isAnswer && queue.answersInLine === 0 && (isLong || queue.answersAhead > 0);
    const count = (n: number): void => {
      queue[ahead ? 'answersAhead' : 'ordinary'] += n;
      if (isAnswer && !ahead) queue.answersInLine += n;
    };
    const earlierAnswers = !ahead && queue.answersAhead > 0 ? this.turns.run(`answers ${to}`, async () => undefined) : undefined;
    count(1);
    try {
      return await this.turns.run(ahead ? `answers ${to}` : to, async () => {
        await earlierAnswers;
        return f(() => ahead || queue.answersInLine > 0);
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
