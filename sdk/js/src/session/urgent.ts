// A request whose answer is taken before the frames that precede it, because the handling of one of those frames waits for it.

import { type Bytes, equal, fromUTF8, random, utf8 } from '../util/bytes.js';
import { SottoError } from '../errors.js';
import { refusal, refusalIn } from './refusal.js';
import { decodeFrame, type Frame, newFrame, Type, typeOffset } from '../wire/frame.js';
import { decodeError } from '../wire/payload.js';

type Fields = Record<string, unknown>;

export class UrgentRequest {
  readonly frame: Frame;
  /** Rejects if the relay refuses the request, or the session ends first. */
  readonly answer: Promise<Fields>;
  private resolve!: (answer: Fields) => void;
  private reject!: (err: SottoError) => void;

  constructor(private readonly body: Fields) {
    this.frame = newFrame(Type.request, { id: random(16), payload: utf8(JSON.stringify(body)) });
    this.answer = new Promise((resolve, reject) => {
      this.resolve = resolve;
      this.reject = reject;
    });
  }

  /** Takes a message that has just arrived if it answers the request, and reports whether it does. */
  take(data: Bytes): boolean {
    try {
      if (data[typeOffset] === Type.response) return this.takeResponse(decodeFrame(data));
      return data[typeOffset] === Type.error && this.takeError(decodeFrame(data));
    } catch {
      return false; // the session reports a malformed frame when it comes to it
    }
  }

  abandon(): void {
    this.reject(new SottoError('disconnected', 'the connection ended before the relay answered'));
  }

  private takeResponse(f: Frame): boolean {
    const answer = JSON.parse(fromUTF8(f.payload) ?? '') as Fields;
    if (answer.req !== this.body.req) return false;
    if (answer.ok === true) this.resolve(answer);
    else this.reject(refusalIn(answer));
    return true;
  }

  private takeError(f: Frame): boolean {
    const { id, code, reason } = decodeError(f.flags, f.payload);
    if (id === undefined || !equal(id, this.frame.id)) return false;
    this.reject(refusal(code, reason));
    return true;
  }
}
