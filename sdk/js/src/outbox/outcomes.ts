// The relay deletes a letter only after its sender has heard that it was read or discarded. Until then, it would drop a repeat
// as a duplicate, and no second answer would come. So the sender remembers these outcomes for a while, and answers repeats
// itself (spec native.md, "Idempotency keys").

import { type Bytes, hex } from '../util/bytes.js';
import type { SottoError } from '../errors.js';

/** An outcome is remembered for so many ms. */
const outcomeTime = 120_000;
const maxOutcomes = 4096;

/** Why a letter was discarded, or that it was read. */
type Outcome = SottoError | 'read';

export class Outcomes {
  /** The outcomes are listed by recipient and id, oldest first. */
  private readonly recent = new Map<string, { outcome: Outcome; expires: number }>();

  note(to: string, id: Bytes, outcome: Outcome): void {
    const name = to + hex(id);
    this.recent.delete(name);
    this.recent.set(name, { outcome, expires: Date.now() + outcomeTime });
    if (this.recent.size > maxOutcomes) this.recent.delete(this.recent.keys().next().value!);
  }

  find(to: string, id: Bytes): Outcome | undefined {
    const entry = this.recent.get(to + hex(id));
    return entry !== undefined && Date.now() < entry.expires ? entry.outcome : undefined;
  }
}
