// Decides when a session asks the relay for more or fewer publications (spec native.md, "Publication rate").
// A WebSocket cannot be read more slowly, so without this they would pile up in memory.

import type { Bytes } from '../util/bytes.js';
import { Type, typeOffset } from '../wire/frame.js';

const interval = 64; // publications between two checks
const maxFrames = 256;
const maxBytes = 2 << 20;

/** Watches the backlog of one session. */
export class Intake {
  private fast = false;
  private arrivals = 0;

  /** onChange is called with whether the client keeps up. */
  constructor(private readonly onChange: (fast: boolean) => void) {}

  /** Takes a frame that has just arrived, with the number and size of those that wait to be handled. */
  arrived(frame: Bytes, frames: number, bytes: number): void {
    if (frame[typeOffset] !== Type.message && frame[typeOffset] !== Type.roomMessage) return;
    if (++this.arrivals % interval !== 0) return;
    const share = this.fast ? 1 : 1 / 8;
    const fast = frames <= maxFrames * share && bytes <= maxBytes * share;
    if (fast !== this.fast) this.onChange((this.fast = fast));
  }
}
