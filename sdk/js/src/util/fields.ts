import { type Bytes, view } from './bytes.js';

/** Takes fields from bytes, and throws the error from `truncated` at their end. Numbers are big-endian. */
export class FieldReader {
  at = 0;

  constructor(private readonly b: Bytes, private readonly truncated: () => Error) {}

  get hasMore(): boolean {
    return this.at < this.b.length;
  }

  next(size: number): Bytes {
    if (this.at + size > this.b.length) throw this.truncated();
    return this.b.slice(this.at, (this.at += size));
  }

  u16(): number {
    return view(this.next(2)).getUint16(0);
  }

  u32(): number {
    return view(this.next(4)).getUint32(0);
  }
}
