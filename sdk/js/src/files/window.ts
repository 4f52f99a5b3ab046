// How much of a connection's traffic in one direction may be unanswered (spec files.md, "Pacing").
// The Go client has the same rules in relay/client/files/window.go.

import { chunkSize } from './format.js';

const minWindow = 64 << 10;
const maxWindow = 4 << 20;
const lateAfter = 150; // ms

export class Window {
  size = minWindow;
  inFlight = 0;
  private fastest = Infinity;

  /** Accounts for the reply to a request of n bytes, which took so many ms. */
  answered(n: number, took: number): void {
    this.fastest = Math.min(this.fastest, took);
    const late = took > this.fastest + lateAfter;
    if (late && this.size === minWindow) this.fastest += (took - this.fastest) / 4; // the path itself has become slower
    else if (late) this.size = Math.max(this.size - (n >> 1), minWindow);
    else if (2 * this.inFlight >= this.size) this.size = Math.min(this.size + (n >> 1), maxWindow); // an unused window is untested
    this.inFlight -= n;
  }

  /** Accounts for DATA that will get no reply, from which the window could have learned that it is too large. */
  unanswered(n: number): void {
    this.inFlight -= n;
    this.size = minWindow;
  }

  get hasRoom(): boolean {
    return this.inFlight < this.size;
  }

  get segments(): number {
    return Math.min(1 + Math.floor(this.size / (256 << 10)), 6);
  }

  get dataBytes(): number {
    return Math.min(this.size >> 2, 60 << 10);
  }

  get readChunks(): number {
    return Math.max(Math.floor(this.size / 8 / chunkSize), 1);
  }
}
