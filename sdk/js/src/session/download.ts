import { maxPayload } from '../wire/frame.js';

const largeFrame = 64 << 10;
const firstGuess = 1 << 20;

/** A guess is dropped after this many ms of traffic without a large frame. */
const guessTime = 20 * 60_000;

/**
 * Estimates the size of the frame that is arriving, across the sessions of one client. A relay
 * announces large frames with INCOMING. With an older relay, a session that fell silent may have
 * been receiving one, so the estimate grows each time that happens.
 */
export class Download {
  private announced = 0;
  private announces = false;
  private guess = 0;
  private guessed = 0; // when the guess was last needed

  get bytes(): number {
    return Math.min(this.announces ? this.announced : this.guess, maxPayload);
  }

  /** Starts a session. */
  begin(): void {
    this.announced = 0;
    this.announces = false;
    this.guessed = Date.now();
  }

  /** Notes that the relay announces large frames, and that so many more bytes follow. */
  announce(bytes: number): void {
    this.announces = true;
    this.announced += bytes;
  }

  received(bytes: number): void {
    this.announced = Math.max(0, this.announced - bytes);
    if (bytes >= largeFrame) this.guessed = Date.now();
    else if (Date.now() - this.guessed > guessTime) this.guess = 0;
  }

  timedOut(): void {
    if (!this.announces) this.guess = this.guess === 0 ? firstGuess : maxPayload;
  }
}
