// Flushing, and stopping without losing work.

import { anySignal, untilAborted } from './util/abort.js';
import { asError, SottoError } from './errors.js';
import type { Warning } from './warnings.js';
import type { Work } from './work.js';

/** Says what `Client.shutdown` could not finish. A message without a receipt may have arrived all the same. */
export class ShutdownError extends SottoError {
  /** The listeners, handlers and calls such as `send` that had not returned, or else the callers that lacked an answer. */
  readonly running: number;
  /** The messages without a receipt that the next client with the same storage will send. */
  readonly stored: number;
  /** The other messages without a receipt, and those that the relay has refused. */
  readonly dropped: number;

  /** @internal */
  constructor({ running, stored, dropped }: Left, cause: unknown) {
    const counts = `listeners and calls running: ${running}, messages left in the storage: ${stored}, dropped: ${dropped}`;
    super(cause instanceof SottoError ? cause.code : 'aborted', `incomplete shutdown (${counts}): ${asError(cause).message}`);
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
  close(): Promise<void>;
  warn(warning: Warning): void;
}

/** Implements `flush` and `shutdown` of a Client. */
export class Finisher {
  private readonly life = new AbortController();
  private flushedFailures = 0;
  private shuttingDown: Promise<void> | undefined;
  private leftAtStop: Left | undefined;

  constructor(private readonly work: Work, private readonly parts: Parts) {}

  async flush(signal?: AbortSignal): Promise<void> {
    const reported = this.flushedFailures;
    const stop = this.whileRunning(signal);
    await Promise.all([this.flushQueue(stop), untilAborted(this.flushDocuments(), stop)]);
    const { count, latest } = this.work.queue.failures;
    this.flushedFailures = count;
    if (count === reported) return;
    const { code, message, byRelay, detail } = latest!;
    throw new SottoError(code, `${count - reported} of the queued messages failed, the latest with: ${message}`, byRelay, detail);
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
    const dropped = [...items].filter((item) => item.unattended && !item.isStored()).length;
    items.clear();
    if (dropped === 0 || this.shuttingDown !== undefined) return;
    const message = `the client has stopped, and dropped queued messages (${dropped}); flush and shutdown wait for them`;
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
      await this.flushQueue(stop);
    } catch (err) {
      cause = err;
    }
    const left = this.leftAtStop ?? this.left();
    const failed = queue.failures.count - before;
    if (failed > 0) cause ??= queue.failures.latest;
    await this.parts.close();
    if (cause !== undefined) throw new ShutdownError({ ...left, dropped: left.dropped + failed }, cause);
  }

  private left(): Left {
    const { handlers, sends, callers, queue } = this.work;
    const stored = [...queue.items].filter((item) => item.isStored()).length;
    const running = (handlers.running + sends.running) || callers.running;
    return { running, stored, dropped: queue.items.size - stored };
  }

  private async flushQueue(stop: AbortSignal): Promise<void> {
    stop.throwIfAborted();
    await untilAborted(this.parts.load(), stop);
    let unwatch!: () => void;
    const answered = new Promise<void>((resolve) => (unwatch = this.work.queue.afterPresent(resolve)));
    await untilAborted(answered, stop).finally(unwatch);
  }

  private async flushDocuments(): Promise<void> {
    await Promise.all([...this.work.documents].map((flush) => flush()));
  }

  private whileRunning(signal?: AbortSignal): AbortSignal {
    return signal ? anySignal([signal, this.life.signal]) : this.life.signal;
  }
}
