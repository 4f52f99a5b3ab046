// The congestion window and the round-trip time (docs/spec/channel.md, "Loss"). Times are in ms.

const minWindow = 8 << 10;
const maxWindow = 2 << 20;
const growthAfterLoss = 16 << 10; // per window
const toleratedDelay = 500;
const assumedRoundTrip = 300; // until one has been measured

export class Congestion {
  /** How many bytes may be in flight. */
  window = 32 << 10;
  /** The size of the letters in flight on the same connection. A smaller window would get less than an equal share. */
  competing = 0;
  private hadLoss = false;
  private smoothed: number | undefined;
  private shortest = Infinity;
  private latest = 0;

  get roundTrip(): number {
    return this.smoothed ?? assumedRoundTrip;
  }

  /** How long an answer may take before it is overdue. */
  get patience(): number {
    return 2 * this.roundTrip + 200;
  }

  measured(roundTrip: number): void {
    this.latest = roundTrip;
    this.shortest = Math.min(this.shortest, roundTrip);
    this.smoothed = this.smoothed === undefined ? roundTrip : (7 * this.smoothed + roundTrip) / 8;
  }

  /** Notes that `bytes` of the `inFlight` bytes have been acknowledged. */
  acknowledged(bytes: number, inFlight: number): void {
    const delayed = this.latest > 2 * this.shortest + toleratedDelay;
    if (delayed && this.window > this.competing) this.resize(this.window - bytes / 2);
    else if (inFlight >= this.window / 2) this.resize(this.window + (this.hadLoss ? (growthAfterLoss * bytes) / this.window : bytes));
  }

  lost(): void {
    this.hadLoss = true;
    this.resize(this.window / 2);
  }

  private resize(window: number): void {
    this.window = Math.min(maxWindow, Math.max(minWindow, window));
  }
}
