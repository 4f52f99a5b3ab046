import { SottoError } from '../errors.js';
import { onEvents } from '../util/events.js';

const askTime = 30_000;
const silenceTime = 75_000;
const probeTime = 10_000; // for an answer, when the connection may have been lost

/** An upload is interleaved with a question after this many bytes, so that its progress is heard. */
export const askBytes = 256 << 10;

const maxUnanswered = 1024;

/** Returns the time in ms that is allowed for a transfer: enough for 44 kbit/s. */
function transferTime(bytes: number): number {
  return Math.floor(bytes / (16 << 10)) * 3000;
}

/**
 * Notices that a connection is lost when the socket does not. A browser shows neither unanswered
 * pings nor partly transferred messages, so the timeouts grow with the bytes that are under way.
 */
export class Heartbeat {
  private heard = Date.now();
  private readonly unanswered: number[] = []; // for each open question, the bytes sent ahead of it
  private unasked = 0; // bytes sent since the last question
  private probing: ReturnType<typeof setTimeout> | undefined;
  private readonly asking = setInterval(() => this.check(), askTime);
  // With another network, or when a page wakes up, a connection may be lost, of which nobody tells us.
  private readonly stopListening = onEvents(['online', 'offline', 'visibilitychange'], () => this.probe());

  /**
   * question has the other side say something; lost is called when it has been silent for too
   * long; incoming returns how large the message may be that is arriving.
   */
  constructor(
    private readonly question: () => void, private readonly lost: (err: SottoError) => void,
    private readonly incoming: () => number,
  ) {}

  /** Something was heard. */
  beat(): void {
    this.heard = Date.now();
    clearTimeout(this.probing);
    this.probing = undefined;
  }

  /** Counts bytes that were given to the socket. */
  sent(bytes: number): void {
    this.unasked += bytes;
    if (this.unasked >= askBytes) this.ask();
  }

  /** Asks the question now. */
  ask(): void {
    if (this.unanswered.length < maxUnanswered) this.unanswered.push(this.unasked);
    this.unasked = 0;
    this.question();
  }

  /** Notes the answer to the oldest open question, and returns whether there was one. */
  answered(): boolean {
    return this.unanswered.shift() !== undefined;
  }

  stop(): void {
    clearInterval(this.asking);
    clearTimeout(this.probing);
    this.stopListening();
  }

  private get allowance(): number {
    return transferTime((this.unanswered[0] ?? this.unasked) + this.incoming());
  }

  private check(): void {
    this.heard = Math.min(this.heard, Date.now()); // the clock may be put back
    if (Date.now() - this.heard <= silenceTime + this.allowance) this.ask();
    else this.lost(new SottoError('disconnected', 'the relay has been silent for too long; check the network'));
  }

  private probe(): void {
    this.probing ??= setTimeout(() => this.lost(new SottoError('disconnected', 'the relay has stopped answering; check the network')), probeTime + this.allowance);
    this.ask();
  }
}
