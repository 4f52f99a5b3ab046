// The queues in which incoming letters wait for their turn.

import { pauseIfBusy } from '../util/pause.js';

/** A letter that waits in a lane. */
export interface Job {
  lane: string;
  sender: string;
  size: number;
  /** Its place in the order of arrival. */
  place: number;
  run(): Promise<void>;
  /** Called when it has to wait for a retry. It returns false if the letter was dropped instead. */
  setAside(): boolean;
  /** Forgets the letter, if the relay keeps it. */
  drop: (() => void) | undefined;
}

/** One sender's letters in one lane, while the first waits for a retry. */
interface Pause {
  jobs: Job[];
  /** There are several timers if several letters were being handled at the same time. */
  timers: Set<ReturnType<typeof setTimeout>>;
}

/**
 * How far the waiting letters of a sender may exceed its quota. While letters are skipped, a relay accepts up to a window of
 * further letters. It also stores the letters that were on their way when a session ended. All these letters must keep their
 * place too.
 */
const margin = { messages: 4096, bytes: 16 << 20 };

const pauseName = (job: Job): string => job.sender + job.lane;

/** Runs the jobs of each lane one at a time. The Inbox limits their number. */
export class InboxLanes {
  closed = false;
  private readonly lanes = new Map<string, Job[]>();
  private readonly pauses = new Map<string, Pause>();

  /** nextOf returns the index of the job that runs next, among those that wait in a lane. */
  constructor(private readonly nextOf: (jobs: Job[]) => number) {}

  add(job: Job): void {
    const pause = this.pauses.get(pauseName(job));
    const waiting = this.lanes.get(job.lane);
    if (pause !== undefined) {
      if (job.setAside()) pause.jobs.push(job);
    } else if (waiting !== undefined) {
      waiting.push(job);
    } else {
      void this.run(job.lane, [job]);
    }
  }

  /** Runs a job again after so many ms, and holds back the others with its sender and lane until then. */
  pause(job: Job, delay: number): void {
    if (this.closed) return;
    const name = pauseName(job);
    const pause: Pause = this.pauses.get(name) ?? { jobs: [], timers: new Set() };
    this.pauses.set(name, pause);
    // This letter is added first, because the relay stores skipped letters in the order in which they were skipped.
    this.add(job);
    for (const other of this.lanes.get(job.lane)?.splice(0) ?? []) this.add(other);
    const timer = setTimeout(() => {
      pause.timers.delete(timer);
      if (pause.timers.size === 0) this.resume(name, pause);
    }, delay);
    pause.timers.add(timer);
  }

  private resume(name: string, pause: Pause): void {
    for (const timer of pause.timers) clearTimeout(timer);
    this.pauses.delete(name);
    pause.jobs.sort((a, b) => a.place - b.place);
    for (const job of pause.jobs) this.add(job);
  }

  isPaused(job: Job): boolean {
    return this.pauses.has(pauseName(job));
  }

  /** Reports whether a job would join a pause that has more than the relay stores. Ephemeral letters are counted separately. */
  exceeds(job: Job, quota: { messages: number; bytes: number }): boolean {
    const alike = this.pauses.get(pauseName(job))?.jobs.filter((other) => !other.drop === !job.drop) ?? [];
    const bytes = alike.reduce((sum, { size }) => sum + size, 0);
    if (job.drop === undefined) return alike.length >= quota.messages || bytes >= margin.bytes / 2;
    return alike.length >= quota.messages + margin.messages || bytes >= quota.bytes + margin.bytes;
  }

  /** Drops the waiting letters that the relay keeps. The pauses end, since another device may handle what they wait for. */
  dropKept(): void {
    const paused = [...this.pauses.values()].map((pause) => pause.jobs);
    for (const jobs of [...this.lanes.values(), ...paused]) {
      for (const job of jobs.splice(0)) {
        if (job.drop === undefined) jobs.push(job);
        else job.drop();
      }
    }
    for (const [name, pause] of this.pauses) this.resume(name, pause);
  }

  close(): void {
    this.closed = true;
    for (const { timers } of this.pauses.values()) {
      for (const timer of timers) clearTimeout(timer);
    }
  }

  private async run(lane: string, jobs: Job[]): Promise<void> {
    this.lanes.set(lane, jobs);
    while (!this.closed && jobs.length > 0) {
      const [job] = jobs.splice(this.nextOf(jobs), 1);
      await job!.run();
      await pauseIfBusy();
    }
    this.lanes.delete(lane);
  }
}
