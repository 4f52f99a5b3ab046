const interval = 1000;
const askAfter = 2000; // of silence after something was sent
const answerTime = 10_000; // on a fast link
const askBytes = 4 << 10; // unconfirmed bytes that are followed by a question even without silence
const slowRate = 4; // bytes per ms: half of 64 kbit/s

// An upload is taken to continue at half its rate if an answer of at most sampleAge ago has confirmed sampleBytes.
const sampleBytes = 256 << 10;
const sampleAge = 5000;

const maxUnanswered = 1024;

/** The connection that a Watchdog watches. */
export interface Watched {
  /** Sends a question, which it reports with `asked`. */
  ask(): void;
  /** Returns how large the message may be that is arriving, or Infinity if nothing is known. */
  incoming(): number;
  lost(): void;
}

interface Question {
  bytes: number; // sent since the question before
  since: number; // when that one was asked
  at: number;
}

/**
 * Notices soon that a connection is lost if something was sent that no answer has confirmed yet, or if the
 * relay has a keepalive (spec brep.md, "Timeouts"). It counts its own checks instead of time, so a page that
 * slept does not blame the relay.
 */
export class Watchdog {
  private readonly unanswered: Question[] = [];
  private unasked = 0;
  private askedAt = Date.now();
  private expecting = false; // something that needs an answer was sent after the last question
  private silence = 0; // while an answer is expected
  private keepalive = Infinity; // the time between the signs of life that the relay has announced
  private quiet = 0; // the silence that counts against the keepalive
  private heard = false;
  private sample = { rate: 0, at: 0 };
  private timer: ReturnType<typeof setInterval> | undefined;

  /** `roundTrip` is the duration of the handshake, in ms. */
  constructor(private readonly connection: Watched, private roundTrip: number) {}

  sent(bytes: number): void {
    this.unasked += bytes;
  }

  /** Notes that somebody waits for the relay. */
  expectAnswer(): void {
    this.expecting = true;
    this.start();
  }

  /** Notes that the relay sends a sign of life every so many ms. */
  expectKeepalive(ms: number): void {
    this.keepalive = Math.max(ms, interval);
    this.start();
  }

  private start(): void {
    if (this.timer !== undefined) return;
    this.silence = this.quiet = 0;
    this.heard = false;
    this.timer = setInterval(() => this.check(), interval);
  }

  /** Something was heard. */
  beat(): void {
    this.heard = true;
  }

  asked(): void {
    const at = Date.now();
    if (this.unanswered.length < maxUnanswered) this.unanswered.push({ bytes: this.unasked, since: this.askedAt, at });
    this.unasked = 0;
    this.askedAt = at;
    this.expecting = false;
  }

  /** Notes the answer to the oldest open question. */
  answered(): void {
    const question = this.unanswered.shift();
    if (question === undefined) return;
    const at = Date.now();
    this.roundTrip = Math.max(0, at - Math.max(question.at, this.sample.at) - question.bytes / slowRate);
    if (question.bytes >= sampleBytes) this.sample = { rate: question.bytes / Math.max(at - question.since, interval) / 2, at };
  }

  stop(): void {
    clearInterval(this.timer);
    this.timer = undefined;
  }

  private check(): void {
    const waiting = this.expecting || this.unanswered.length > 0;
    if (!waiting && this.keepalive === Infinity) return this.stop();
    this.silence = this.heard || !waiting ? 0 : this.silence + interval;
    this.quiet = this.heard ? 0 : this.quiet + interval;
    this.heard = false;
    const due = this.silence >= askAfter || (waiting && this.unasked >= askBytes) || this.quiet > 2 * this.keepalive;
    if (this.unanswered.length === 0 && due) this.connection.ask();
    const [oldest] = this.unanswered;
    if (oldest === undefined) return;
    const rate = Math.max(slowRate, oldest.at - this.sample.at <= sampleAge ? this.sample.rate : 0);
    const allowance = this.connection.incoming() / slowRate + 2 * this.roundTrip;
    const whole = (ms: number): number => Math.floor(ms / interval) * interval;
    const unanswered = this.silence >= askAfter + answerTime + whole(oldest.bytes / rate + allowance);
    if (unanswered || this.quiet >= 3 * this.keepalive + whole(allowance)) this.connection.lost(); // no upload delays a keepalive
  }
}
