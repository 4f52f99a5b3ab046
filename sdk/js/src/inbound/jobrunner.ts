// Opens one job of a pool, hands it over, and gives the relay the outcome (spec pools.md).

import { untilAborted } from '../util/abort.js';
import { type Acks, unsigned } from './acks.js';
import { hex } from '../util/bytes.js';
import type { Capabilities } from '../session/capabilities.js';
import { ContentType } from '../crypto/content.js';
import { asError, SottoError } from '../errors.js';
import { isDispensable } from '../groups/letters.js';
import type { Delivery, Inbox, Opening, Outcome } from './inbox.js';
import type { Opened } from '../letter.js';
import type { Notices } from '../e2ee/notices.js';
import type { Receiver } from './receiver.js';
import { Recent } from '../util/recent.js';
import type { Session } from '../session/session.js';
import { type Frame, Type, wantsReply } from '../wire/frame.js';
import { Burial, type JobInfo, Operation, workFrame } from '../wire/work.js';

const maxBackoff = 3600_000;

/** How many finished jobs are remembered. When a session ends, the answers for a whole window of 256 jobs can be lost. */
const maxFinished = 4096;

export interface PoolJob extends JobInfo {
  /** The sender and the id. */
  name: string;
  frame: Frame;
  session: Session;
  /** Aborted when the job's session ends. */
  stop: AbortController;
}

/** Frees a letter's slot: the worker asks for one more job until `handled` resolves. The result resolves after `handled`. */
type SetAside = (handled: Promise<void>) => Promise<void>;

export interface JobRunnerOptions {
  maxAttempts: number;
  acks: Acks;
  inbox: Pick<Inbox, 'isClosed' | 'track'>;
  notices: Notices;
  receiver: Receiver;
  relay: Capabilities;
  /** Called when a job has used up its attempts. */
  onDead(err: SottoError): void;
  onError(err: SottoError): void;
}

export class JobRunner {
  private readonly finished = new Recent<string, 'take' | 'discard'>(maxFinished);

  constructor(private readonly options: JobRunnerOptions) {}

  /**
   * Resolves when the job no longer needs its slot. By then the relay has been told the outcome, unless the job was set aside.
   */
  async run(job: PoolJob, setAside: SetAside): Promise<void> {
    const { acks, receiver, maxAttempts, onError } = this.options;
    const { frame, session } = job;
    let opened: Opening;
    try {
      opened = await receiver.open(frame, session, (reason) => answer(job, Operation.bury, reason));
    } catch (err) {
      onError(asError(err));
      // An error that is not a SottoError comes from a storage, so the job itself may be valid.
      return err instanceof SottoError ? this.remove(job) : this.fail(job);
    }
    if (opened === undefined) return; // it is buried
    if (opened === 'discard') return this.remove(job);
    if ('notice' in opened) return (await opened.notice) ? this.remove(job) : acks.skip(frame, session);
    if (opened.content.type > ContentType.file) return void this.runControl(job, opened, setAside);
    const earlier = job.isDiscarded ? 'discard' : this.finished.peek(keyOf(job));
    if (earlier === 'take') return acks.add(frame, session, opened.token);
    if (earlier === 'discard') return this.discard(job, frame.type === Type.sealed ? await receiver.discardAgain(frame) : {});
    if (job.attempt > maxAttempts) return this.giveUp(job, opened);
    return this.runLetter(job, opened, setAside);
  }

  private async runLetter(job: PoolJob, opened: Opened, setAside: SetAside): Promise<void> {
    const { inbox, receiver, onError } = this.options;
    const delivery = deliveryOf(job);
    try {
      await receiver.deliver(delivery, opened);
    } catch (err) {
      onError(asError(err));
    }
    if (delivery.isLate) return void inbox.track(this.discardLate(job, delivery.notice!, setAside));
    await inbox.track(this.report(job, opened, delivery));
  }

  /**
   * Discards a late job, and frees its slot while the notice is sent. If it kept the slot, a late job would take longer than
   * other jobs, and a backlog of late jobs might never end.
   */
  private async discardLate(job: PoolJob, notice: Promise<boolean>, setAside: SetAside): Promise<void> {
    this.finished.set(keyOf(job), 'discard');
    await setAside(awaitNotice(job, notice));
    answer(job, Operation.discard);
  }

  private async report(job: PoolJob, opened: Opened, delivery: JobDelivery): Promise<void> {
    const { acks, inbox } = this.options;
    const { outcome } = delivery;
    if (outcome === 'skip') return acks.skip(job.frame, job.session);
    if (outcome !== undefined) {
      this.finished.set(keyOf(job), outcome);
      return outcome === 'take' ? acks.add(job.frame, job.session, opened.token) : this.discard(job, delivery);
    }
    // A client that closes refuses what its listeners send, which is not the job's fault.
    if (delivery.isUnhandled || inbox.isClosed) return answer(job, Operation.return);
    return this.fail(job, opened, delivery.retryAfter);
  }

  /** Handles a notice, or a letter about a file, a group or a link. Handling it may wait for a person, or a full inbox. */
  private async runControl(job: PoolJob, opened: Opened, setAside: SetAside): Promise<void> {
    const { inbox, receiver, onError } = this.options;
    const delivery = deliveryOf(job);
    const handled = receiver.deliver(delivery, opened).then(() => {
      delivery.outcome ??= 'take';
    }, (err: unknown) => onError(asError(err)));
    await setAside(handled);
    if (inbox.isClosed) return answer(job, Operation.return);
    const isHandled = delivery.outcome === 'take' || delivery.outcome === 'discard';
    if (isHandled || opened.content.type === ContentType.notice || isDispensable(job.frame.id)) return this.remove(job);
    answer(job, Operation.bury, Burial.unreadable);
  }

  private async fail(job: PoolJob, opened?: Opened, delay = backoffAfter(job.attempt)): Promise<void> {
    const { maxAttempts, relay } = this.options;
    if (job.attempt >= maxAttempts) return this.giveUp(job, opened);
    const untilLate = opened?.deadline === undefined ? Infinity : relay.timeUntil(new Date(opened.deadline)) + 1;
    answer(job, Operation.fail, Math.ceil(Math.max(0, Math.min(delay, untilLate))));
  }

  /** Buries a job that has used up its attempts. The sender is told only if the job is sealed. */
  private async giveUp(job: PoolJob, opened?: Opened): Promise<void> {
    const { notices, onDead } = this.options;
    const { frame, session } = job;
    if (!session.open) return; // another worker may still run the job
    const from = hex(frame.sender);
    if (opened?.protection === 'sealed') {
      await awaitNotice(job, notices.sendBeforeAck(from, frame.id, 'discarded', wantsReply(frame)));
    }
    if (!session.open) return;
    answer(job, Operation.bury, Burial.attempts);
    onDead(new SottoError('cancelled', `the job ${hex(frame.id)} from ${from} has used up its attempts; deadLetters lists it`));
  }

  private async discard(job: PoolJob, { notice }: Pick<Delivery, 'notice'>): Promise<void> {
    if (notice !== undefined) await awaitNotice(job, notice);
    answer(job, Operation.discard);
  }

  /** Deletes a letter at the relay, without having the relay remember it as a finished job. */
  private async remove({ frame, session }: PoolJob): Promise<void> {
    await this.options.acks.add(unsigned(frame), session);
    // The answer is sent at once, since a copy that is sealed again has the same id.
    this.options.acks.flush();
  }
}

/** A delivery that only notes its outcome. */
interface JobDelivery extends Delivery {
  outcome?: Outcome;
}

function deliveryOf({ name, frame, attempt, stop }: PoolJob): JobDelivery {
  const settle = async (outcome: Outcome): Promise<void> => {
    delivery.outcome = outcome;
  };
  const delivery: JobDelivery = { key: name, frame, attempt, stop, waited: Boolean(frame.waited), settle };
  return delivery;
}

/**
 * Waits for a job's notice while the job's session lasts. If the notice fails, the job is still not skipped, since a skipped job
 * would run again.
 */
async function awaitNotice({ stop }: PoolJob, notice: Promise<boolean>): Promise<void> {
  await untilAborted(notice, stop.signal).catch(() => undefined);
}

function answer({ frame, session }: PoolJob, operation: number, value = 0): void {
  session.send(workFrame(operation, value, frame));
}

/**
 * Returns the key under which a finished job is remembered. It includes the signature, because a relay can make up an unsealed
 * letter under the id of a real letter.
 */
function keyOf({ name, frame }: PoolJob): string {
  return name + hex(frame.signature);
}

/** Returns the delay before the next attempt, in ms, after the given attempt has failed. */
export function backoffAfter(attempt: number): number {
  return Math.min(1000 * 4 ** (attempt - 1), maxBackoff);
}
