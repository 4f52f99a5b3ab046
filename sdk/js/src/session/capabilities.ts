// What a relay says about its limits and its clock (spec native.md, "Frame types" and "Clocks").

import type { Answer, Ask } from './requests.js';

const toleratedSkew = 5 * 60_000;

/** A difference between this device's clock and the relay's. */
export interface ClockSkew {
  /** How far this device is ahead of the relay, in ms. Negative if it is behind. */
  skew: number;
  /** A sentence for the user, with the remedy. */
  message: string;
}

/** How long a relay keeps things, in ms. A value is undefined if the relay lacks the feature. */
export interface Lifetimes {
  /** A letter that waits for its recipient. Infinity if there is no limit. */
  letters: number;
  /** An entry of a group's log, such as a message in a chat. */
  logs: number | undefined;
  /** A stored file, at most. */
  files: number | undefined;
}

export function lifetimesOf(answer: Answer): Lifetimes {
  const ifTold = (name: string): number | undefined =>
    (limitOf(answer, name) < Infinity ? limitOf(answer, name) * 1000 : undefined);
  return { letters: limitOf(answer, 'inbox_seconds') * 1000, logs: ifTold('log_seconds'), files: ifTold('file_seconds') };
}

/** Returns a limit from an answer to `capabilities`, or Infinity if there is none. */
export function limitOf(answer: Answer, name: string): number {
  const limit = (answer.limits as Answer | undefined)?.[name];
  return typeof limit === 'number' && limit > 0 ? limit : Infinity;
}

/** The latest answer to `capabilities`. It is empty if the relay has refused the request. */
export class Capabilities {
  /** How far the local clock is ahead of the relay's at least, in ms. */
  skew = 0;
  answer: Answer = {};
  /** False from a login until its answer, which has the relay's time. Letters can arrive in between. */
  hasTime = false;
  private setKnown!: () => void;
  private readonly known = new Promise<void>((resolve) => (this.setKnown = resolve));
  private origin = -Infinity; // the relay's time when performance.now() was 0

  constructor(private readonly onAnswer: (answer: Answer) => void) {}

  /** Returns the first request after a login, which also starts the notices of rosters (spec logs.md, "Notices"). */
  request(): Ask {
    const asked = Date.now();
    this.hasTime = false;
    return { verb: 'capabilities', fields: {}, settle: (answer) => this.adopt(answer ?? {}, asked) };
  }

  private adopt(answer: Answer, asked: number): void {
    const { time } = answer;
    // The relay read its clock at some moment between the request and the answer.
    this.skew = typeof time === 'number' ? Math.round(Math.min(Math.max(time, asked), Date.now()) - time) : 0;
    this.origin = typeof time === 'number' ? time - performance.now() : -Infinity;
    this.answer = answer;
    this.hasTime = true;
    this.setKnown();
    this.onAnswer(answer);
  }

  /** Releases those who wait for an answer that will not come. */
  giveUp(): void {
    this.setKnown();
  }

  /** Returns the ms until a deadline, by the later of the local clock and the relay's. */
  timeUntil(deadline: Date | undefined): number {
    if (deadline === undefined) return Infinity;
    return deadline.getTime() - Math.max(Date.now(), this.origin + performance.now());
  }

  /** Returns the size of the largest file that a sender can leave at the relay, or 0 if that is not possible. */
  async fileRoom(): Promise<number> {
    await this.known;
    if (this.answer.ok !== true) return 0; // the session is a legacy one, or the request was refused
    const overhead = 1.04; // padding and sealing of a full part
    return limitOf(this.answer, 'inbox_sender_bytes') / overhead;
  }

  /** What the relay stores from one sender for one recipient. */
  get senderQuota(): { messages: number; bytes: number } {
    const messages = limitOf(this.answer, 'inbox_sender_messages'); // absent if it is 1,000
    return { messages: messages === Infinity ? 1000 : messages, bytes: limitOf(this.answer, 'inbox_sender_bytes') };
  }

  /** The difference between the clocks, if it is large enough to report. */
  get wrongClock(): ClockSkew | undefined {
    const { skew } = this;
    if (Math.abs(skew) <= toleratedSkew) return undefined;
    const difference = `${duration(Math.abs(skew))} ${skew > 0 ? 'ahead of' : 'behind'}`;
    return { skew, message: `this device's clock is ${difference} the relay's; check the date and time settings` };
  }
}

function duration(ms: number): string {
  const minutes = Math.round(ms / 60_000);
  if (minutes < 120) return `${minutes} minutes`;
  return minutes < 48 * 60 ? `${Math.round(minutes / 60)} hours` : `${Math.round(minutes / (24 * 60))} days`;
}
