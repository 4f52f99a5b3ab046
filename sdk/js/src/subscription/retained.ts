import { hex } from '../util/bytes.js';
import { Flag, type Frame } from '../wire/frame.js';

const maxKnown = 1 << 17; // more than a relay retains by default

/**
 * The retained values that a subscriber has had in this session (spec native.md, "Retained values").
 * A replay does not say which subscription it is for, so each subscriber takes what is new to it.
 */
export class KnownValues {
  private readonly signatures = new Map<string, string>(); // the first 16 bytes of each value's signature, by topic

  /** Records a MESSAGE. It returns false for the replay of a value that the subscriber has had. */
  admit(f: Frame, topic: string, clears: boolean): boolean {
    if ((f.flags & (Flag.retain | Flag.retains)) === 0) return true;
    const signature = hex(f.signature.subarray(0, 16));
    const known = this.signatures.get(topic);
    if (clears) this.signatures.delete(topic);
    else if (known !== undefined || this.signatures.size < maxKnown) this.signatures.set(topic, signature);
    return known !== signature || (f.flags & Flag.retain) === 0;
  }

  reset(): void {
    this.signatures.clear();
  }
}
