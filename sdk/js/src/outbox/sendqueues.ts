// Recognizes the sends that a message listener makes. The listener's own letter is not acknowledged
// until it returns, so they must not wait behind thousands of others.

import type { Admission } from './admission.js';
import { builtinModule } from '../util/builtin.js';
import type { ListenerCall } from './message.js';
import { Turns } from '../util/turns.js';
import type { Turn } from './waitbudget.js';

/** An answer stays behind up to so many letters, unless one of them waits for the recipient. */
const shortQueue = 32;

interface AsyncLocalStorage {
  run<T>(store: object, f: () => T): T;
  getStore(): object | undefined;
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
    const queue = this.queues.get(to) ?? { ordinary: 0, answers: 0 };
    this.queues.set(to, queue);
    const isAnswer = this.inListener;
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
