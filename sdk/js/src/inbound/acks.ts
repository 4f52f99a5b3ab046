// Acknowledgements, several in a frame.

import { type Bytes, concat, equal, isZero, utf8 } from '../util/bytes.js';
import type { Identity } from '../crypto/identity.js';
import type { Session } from '../session/session.js';
import { Flag, type Frame, newFrame, Type } from '../wire/frame.js';
import { ackToSign, encodeAck } from '../wire/payload.js';

const together = 64;
/** An acknowledgement waits so many ms for others, with which it can be sent together. */
const patience = 5;

const sealedMarker = utf8('seal');

/** Returns id with the marker of a sealed message, or without it (spec native.md, "Delivery"). */
export function markID(id: Bytes, sealed: boolean): Bytes {
  return concat(id.subarray(0, 12), sealed ? sealedMarker : new Uint8Array(4));
}

/** Reports whether a frame has the id of a sealed message, but is not sealed. A relay can forge such a frame. */
export function isSubstitute(f: Frame): boolean {
  return f.type !== Type.sealed && equal(f.id.subarray(12), sealedMarker);
}

/** Returns the frame to acknowledge if nothing was read under its id. */
export function unsigned(f: Frame): Frame {
  return { ...f, flags: f.flags & ~Flag.receipt };
}

export class Acks {
  private waiting: Bytes[] = [];
  private session: Session | undefined;
  private timer: ReturnType<typeof setTimeout> | undefined;

  constructor(private readonly identity: Identity) {}

  /**
   * Acknowledges a frame that arrived in a session, if the relay keeps the frame until it is acknowledged. `token` is the receipt
   * token from the frame's letter.
   */
  async add(f: Frame, session: Session, token?: Bytes): Promise<void> {
    if (session.legacy || !isKept(f)) return;
    const wanted = (f.flags & Flag.receipt) !== 0 && !isSubstitute(f);
    const signature = new Uint8Array(64);
    if (wanted && token !== undefined && session.takesReceiptTokens) signature.set(token);
    else if (wanted) signature.set(await this.identity.sign(ackToSign(f.sender, f.id)));
    if (session !== this.session) this.flush();
    this.session = session;
    this.waiting.push(encodeAck(f.sender, f.id, signature));
    if (this.waiting.length >= together) this.flush();
    else this.timer ??= setTimeout(() => this.flush(), patience);
  }

  /** Leaves a message in the inbox until the next login, and frees its place in the window. */
  skip(f: Frame, session: Session): void {
    if (session.legacy || !isKept(f)) return;
    this.flush(); // if the ACK of a repeat came after the SKIP, it could delete the skipped message
    session.send(newFrame(Type.skip, { payload: concat(f.sender, f.id) }));
  }

  /** How many acknowledgements wait. */
  get unsent(): number {
    return this.waiting.length;
  }

  /** Sends what waits. */
  flush(): void {
    clearTimeout(this.timer);
    this.timer = undefined;
    if (this.waiting.length > 0) this.session!.send(newFrame(Type.ack, { payload: concat(...this.waiting) }));
    this.waiting = [];
  }
}

/** Says whether a relay that has written a frame to an extended session keeps it until it is acknowledged. */
export function isKept(f: Frame): boolean {
  return !isZero(f.id) && (f.flags & Flag.ephemeral) === 0;
}
