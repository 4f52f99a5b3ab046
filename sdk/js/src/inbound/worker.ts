// A worker of a pool asks the relay for jobs, and starts them as its places become free (spec pools.md).

import type { Acks } from './acks.js';
import { type Bytes, hex } from '../util/bytes.js';
import { asError, SottoError } from '../errors.js';
import type { JobRunner, PoolJob } from './jobrunner.js';
import { Recent } from '../util/recent.js';
import type { Session } from '../session/session.js';
import type { Frame } from '../wire/frame.js';
import { decodeJob, type JobInfo, Operation, workFrame } from '../wire/work.js';
import type { Gate } from '../work.js';

/** The size of the relay's window. The limits on waiting jobs and their bytes are reached only if a relay exceeds its window. */
const maxJobs = 256;
const maxBytes = 32 << 20;

export interface WorkerOptions {
  concurrency: number;
  mayRepeat: number;
  acks: Acks;
  runner: JobRunner;
  /** Counts the jobs that have begun, so that `shutdown` waits for their answers. */
  unanswered: Gate;
  /** Reports whether a job would reach the listeners at once. Each change must be followed by `update`. */
  isReady(): boolean;
  onError(err: SottoError): void;
}

export class Worker {
  private session: Session | undefined;
  /** This is how many jobs at a time the session has asked for. */
  private asked = 0;
  private announced = new Recent<string, JobInfo>(maxJobs);
  private readonly waiting: PoolJob[] = [];
  /** These are the session's unanswered letters that are not passed to a listener. */
  private readonly aside = new Set<PoolJob>();
  /** The running jobs are listed by name. Some may be from earlier sessions. */
  private readonly running = new Map<string, PoolJob>();

  constructor(private readonly options: WorkerOptions) {}

  get busy(): boolean {
    return this.running.size > 0;
  }

  /** Begins a session, which ends when the signal is aborted. */
  connect(session: Session, signal: AbortSignal): void {
    this.session = session;
    this.asked = 0;
    this.announced = new Recent(maxJobs);
    signal.addEventListener('abort', () => {
      this.session = undefined;
      this.waiting.length = 0;
      this.aside.clear();
      const reason = new SottoError('disconnected', 'the connection has ended, so another worker may have this job');
      for (const job of this.running.values()) job.stop.abort(reason);
    });
  }

  /** Takes a JOB frame. */
  announce(f: Frame): void {
    const { sender, ...info } = decodeJob(f.payload);
    this.announced.set(nameOf(sender, f.id), info);
  }

  receive(frame: Frame, session: Session): void {
    const name = nameOf(frame.sender, frame.id);
    const info = this.announced.peek(name) ?? { attempt: 1, isDiscarded: false };
    this.announced.delete(name);
    if (session !== this.session || this.isFull) return session.send(workFrame(Operation.return, 0, frame));
    this.waiting.push({ ...info, name, frame, session, stop: new AbortController() });
    this.update();
  }

  private get isFull(): boolean {
    const jobs = [...this.waiting, ...this.aside];
    return jobs.length >= maxJobs || jobs.reduce((bytes, { frame }) => bytes + frame.payload.length, 0) >= maxBytes;
  }

  /** Tells the relay how many jobs are wanted, and starts or returns the waiting ones. */
  update(): void {
    const { session } = this;
    if (session === undefined) return;
    const { concurrency, acks } = this.options;
    const wanted = this.wanted;
    if (wanted !== this.asked) session.send(workFrame(Operation.take, wanted));
    this.asked = wanted;
    // ACKs are batched only while the window has enough jobs to keep the listeners busy.
    if (2 * acks.unsent > wanted - this.aside.size - concurrency) acks.flush();
    if (wanted > 0) return this.startWaiting();
    for (const job of this.waiting.splice(0)) session.send(workFrame(Operation.return, 0, job.frame));
  }

  /** The number of unanswered jobs that the present session should have. */
  private get wanted(): number {
    const { concurrency, mayRepeat } = this.options;
    const stale = [...this.running.values()].filter((job) => job.session !== this.session);
    if (!this.options.isReady() || stale.length >= concurrency) return 0;
    // Jobs from earlier sessions still occupy slots. The relay does not count them, unless it has handed them over again.
    const unknown = stale.filter(({ name }) => !this.waiting.some((job) => job.name === name)).length;
    return Math.min(Math.max(concurrency, mayRepeat) - unknown + this.aside.size, maxJobs);
  }

  private startWaiting(): void {
    while (this.running.size < this.options.concurrency) {
      // A job that has come again waits for the outcome of its earlier run.
      const next = this.waiting.findIndex(({ name }) => !this.running.has(name));
      if (next < 0) return;
      void this.run(this.waiting.splice(next, 1)[0]!);
    }
  }

  private async run(job: PoolJob): Promise<void> {
    const { runner, unanswered, onError } = this.options;
    this.running.set(job.name, job);
    const setAside = (handled: Promise<void>): Promise<void> => this.setAside(job, handled);
    await unanswered.run(() => runner.run(job, setAside)).catch((err: unknown) => onError(asError(err)));
    this.running.delete(job.name);
    this.update();
  }

  private async setAside(job: PoolJob, handled: Promise<void>): Promise<void> {
    if (job.session === this.session) this.aside.add(job);
    await handled;
    this.aside.delete(job);
    // This must come before the answer, or the relay would hand over a job for which there is no place.
    this.update();
  }
}

function nameOf(sender: Bytes, id: Bytes): string {
  return hex(sender) + hex(id);
}
