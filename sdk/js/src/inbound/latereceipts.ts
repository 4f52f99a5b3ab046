// Receipts that wait for an absent sender, which the relay's own do not (spec native.md, "Late receipts").

import { type Bytes, hex } from '../util/bytes.js';
import { encodeControl, type FileControl } from '../crypto/filepart.js';
import type { Key } from '../crypto/identity.js';
import { inverted, reasonControl } from '../transfer/filereason.js';
import type { Sender } from '../outbox/sender.js';

const taken = 0xffffffff;

/** For one sender in one session: half of what its inbox takes from us by default, so that answers still fit. */
const mostForOne = 500;

export class LateReceipts {
  private readonly counts = new Map<Key, number>();

  constructor(private readonly sender: Sender) {}

  /** Begins a new session. */
  rewind(): void {
    this.counts.clear();
  }

  /** Tells a sender, in the background, that its letter or file has been taken. */
  send(to: Key, id: Bytes): void {
    const count = this.counts.get(to) ?? 0;
    if (count >= mostForOne) return;
    if (this.counts.size >= 10_000) this.rewind();
    this.counts.set(to, count + 1);
    this.sender.send(to, encodeControl(reasonControl(id, taken)), { until: 'queued' }, { keep: false, expendable: true })
      .catch(() => undefined); // the client has stopped
  }
}

/** Returns the id in hex that a control confirms, if it is a late receipt. */
export function lateReceiptIn(c: FileControl): string | undefined {
  return c.op === 'have' && c.have === taken ? hex(inverted(c.transfer)) : undefined;
}
