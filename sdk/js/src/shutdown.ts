// Flushing, and stopping without losing work.

import { anySignal, untilAborted } from './util/abort.js';
import { asError, SottoError } from './errors.js';
import type { Warning } from './warnings.js';
import type { Queued, Work } from './work.js';

/** How long `close` waits for queued messages, in ms. */
const closePatience = 5000;

/**
 * Says what `Client.shutdown` could not finish, with the code and detail of the cause. A message without a receipt may have
 * arrived all the same.
 */
export class ShutdownError extends SottoError {
  /** The listeners, handlers and calls such as `send` that had not returned, or else the callers that lacked an answer. */
  readonly running: number;
  /** The messages without a receipt that the next client with the same storage will send. */
  readonly stored: number;
  /** The other messages without a receipt, and those that the relay has refused. */
  readonly dropped: number;

  /** @internal */
  constructor({ running, stored, dropped }: Left, cause: unknown) {
    const unfinished = `unfinished listeners, calls and answers: ${running}`;
    const counts = `${unfinished}, messages left in the storage: ${stored}, dropped: ${dropped}`;
    const { code, message, detail } = asError(cause);
    super(cause instanceof SottoError ? code : 'aborted', `incomplete shutdown (${counts}): ${message}`, false, detail);
    this.running = running;
    this.stored = stored;
    this.dropped = dropped;
    this.cause = cause;
  }
}

type Left = Pick<ShutdownError, 'running' | 'stored' | 'dropped'>;

interface Parts {
  /** Queues the letters that an earlier client has left. */
  load(): Promise<void>;
  /** Stops the client without waiting for queued messages. */
  stop(): Promise<unknown>;
  warn(warning: Warning): void;
}

/** Implements `flush` and `shutdown` of a Client, and the wait of `close`. */
export class Finisher {
  /** How many accepted messages were lost when the client stopped. */
  dropped = 0;
  private readonly life = new AbortController();
  private flushedFailures = 0;
  private shuttingDown: Promise<void> | undefined;
  private leftAtStop: Left | undefined;

  constructor(private readonly work: Work, private readonly parts: Parts) {}

  async flush(signal?: AbortSignal): Promise<void> {
    const reported = this.flushedFailures;
    const stop = this.whileRunning(signal);
    const [stalled] = await Promise.all([this.flushQueue(stop), untilAborted(this.flushDocuments(), stop)]);
    const { count, latest } = this.work.queue.failures;
    this.flushedFailures = count;
    if (count === reported && stalled === undefined) return;
    if (count === reported) throw stalled;
    const { code, message, byRelay, detail } = latest!;
    const also = stalled === undefined ? '' : `; and ${stalled.message}`;
    const summary = `${count - reported} of the queued messages failed, the latest with: ${message}${also}`;
    throw new SottoError(code, summary, byRelay, detail);
  }

  /** Whether the end of the client would drop messages that the relay can be expected to accept soon. */
  get hasUnstored(): boolean {
    return [...this.work.queue.items].some(isWorthSending);
  }

  /** Waits briefly for the messages that `hasUnstored` reports, unless the connection ends. New sends are refused meanwhile. */
  async sendUnstored(connection: AbortSignal): Promise<void> {
    const { sends, queue } = this.work;
    void sends.drain();
    const late = new AbortController();
    const timer = setTimeout(() => late.abort(), closePatience);
    const stop = anySignal([late.signal, connection]);
    while (this.hasUnstored && !stop.aborted) await queue.waitWhile(isWorthSending, stop).catch(() => undefined);
    clearTimeout(timer);
  }

  /** A further call shares the result of the first. */
  shutdown(signal?: AbortSignal): Promise<void> {
    if (this.shuttingDown !== undefined) return untilAborted(this.shuttingDown, signal);
    this.shuttingDown = this.finish(this.whileRunning(signal));
    return this.shuttingDown;
  }

  /** Must be called when the client stops, before its queued messages fail. */
  stopped(reason: SottoError): void {
    this.leftAtStop = this.left();
    this.life.abort(reason);
    const { items } = this.work.queue;
    this.dropped = [...items].filter(wouldBeLost).length;
    items.clear();
    if (this.dropped === 0 || this.shuttingDown !== undefined) return;
    const message = `the client has stopped, and dropped queued messages (${this.dropped}); flush and shutdown wait for them`;
    this.parts.warn({ kind: 'dropped', message, error: reason });
  }

  private async finish(stop: AbortSignal): Promise<void> {
    const { handlers, sends, callers, queue } = this.work;
    const before = this.flushedFailures;
    let cause: unknown;
    try {
      await untilAborted(handlers.drain(), stop);
      cause = await untilAborted(this.flushDocuments().catch(asError), stop);
      await untilAborted(sends.drain(), stop);
      await untilAborted(callers.drain(), stop);
      const stalled = await this.flushQueue(stop);
      cause ??= stalled;
    } catch (err) {
      cause = err;
    }
    const left = this.leftAtStop ?? this.left();
    const failed = queue.failures.count - before;
    if (failed > 0) cause ??= queue.failures.latest;
    await this.parts.stop();
    if (cause !== undefined) throw new ShutdownError({ ...left, dropped: left.dropped + failed }, cause);
  }

  private left(): Left {
    const { handlers, sends, callers, queue } = this.work;
    const stored = [...queue.items].filter((item) => item.isStored()).length;
    const running = (handlers.running + sends.running) || callers.running;
    return { running, stored, dropped: queue.items.size - stored };
  }

  /**
   * Waits for the queued messages, except those for a stalled inbox. If there are such messages, it returns an error that counts
   * them.
   */
  private async flushQueue(stop: AbortSignal): Promise<SottoError | undefined> {
    stop.throwIfAborted();
    await untilAborted(this.parts.load(), stop);
    const left = await this.work.queue.waitWhile(isWorthFlushing, stop);
    const stalled = left.filter((item) => isAccepted(item) && !item.isFleeting);
    const refusal = stalled[0]?.lane?.noRoom;
    if (refusal === undefined) return undefined;
    // The refusal's own text is not used, because it would advise sending the messages again.
    const message = `${stalled.length} of the queued messages wait for room in an inbox that stays full; ` +
      'they stay queued until the client ends, and then in its storage, so send again only if it has dropped some';
    return new SottoError(refusal.code, message, true, 'waiting');
  }

  private async flushDocuments(): Promise<void> {
    await Promise.all([...this.work.documents].map((flush) => flush()));
  }

  private whileRunning(signal?: AbortSignal): AbortSignal {
    return signal ? anySignal([signal, this.life.signal]) : this.life.signal;
  }
}

/** Reports whether a message has been accepted by a call that no longer waits for it. */
function isAccepted(item: Queued): boolean {
  return item.unattended || (Boolean(item.isOwn) && !item.isFleeting);
}

function wouldBeLost(item: Queued): boolean {
  return isAccepted(item) && !item.isStored();
}

function isWorthSending(item: Queued): boolean {
  return wouldBeLost(item) && !item.isFleeting && item.lane?.noRoom === undefined;
}

function isWorthFlushing({ lane, isFleeting }: Queued): boolean {
  return lane?.noRoom === undefined || (!lane.isStalled && !isFleeting);
}
