// The protection of records and the key updates (docs/spec/channel.md, "Keys"), without I/O or timers.

import { type AESKey, importAES } from '#aes';
import { type Bytes, concat, utf8, view } from '../util/bytes.js';
import { symmetric } from '../crypto/symmetric.js';
import {
  type ChannelFrame, decodeRecordHeader, encodePayload, headerSize, Kind, recordHeaderSize, type Route, setU64,
} from './wire.js';

const epochTime = 60_000;
const epochRecords = 2 ** 22;

/** The keys of one direction in one epoch. */
class Epoch {
  private constructor(
    readonly number: number, readonly key: AESKey, private readonly iv: Bytes, private readonly nextSecret: Bytes,
  ) {}

  /** Derives the keys from a secret, and erases it. */
  static async derive(number: number, secret: Bytes): Promise<Epoch> {
    // One block of HKDF-Expand is enough for each.
    const expand = (name: string) => symmetric.hmac(secret, utf8(`sotto channel ${name}\x01`));
    const [raw, iv, nextSecret] = [expand('key'), expand('iv'), expand('update')];
    const key = await importAES(raw);
    raw.fill(0);
    secret.fill(0);
    return new Epoch(number, key, iv.slice(0, 12), nextSecret);
  }

  /** Derives the next epoch. It may be called only once. */
  next(): Promise<Epoch> {
    return Epoch.derive(this.number + 1, this.nextSecret);
  }

  nonceOf(header: Bytes): Bytes {
    const iv = this.iv.slice();
    for (let i = 1; i <= 8; i++) iv[iv.length - i]! ^= header[recordHeaderSize - i]!;
    return iv;
  }

  /** Erases what a script can erase. The AES key itself goes with the last reference to it. */
  erase(): void {
    this.nextSecret.fill(0);
  }
}

/** Seals the records of one direction. Calls must not overlap, and their record numbers must increase. */
export class Sealer {
  private first = 1; // the number of the first record of the epoch

  private constructor(private readonly route: Route, private epoch: Epoch, private since: number) {}

  static async create(route: Route, secret: Bytes, now: number): Promise<Sealer> {
    return new Sealer(route, await Epoch.derive(0, secret), now);
  }

  /** Returns the payload of a RECORD. `peerSeen` is the highest record number that the peer has reported. */
  async seal(number: number, plaintext: Bytes, peerSeen: number, now: number): Promise<Bytes> {
    if (peerSeen >= this.first && (now - this.since >= epochTime || number - this.first >= epochRecords)) {
      this.epoch = await this.epoch.next();
      this.first = number;
      this.since = now;
    }
    const header = encodePayload(this.route, Kind.record, new Uint8Array(recordHeaderSize - headerSize));
    view(header).setUint32(headerSize, this.epoch.number);
    setU64(view(header), headerSize + 4, number);
    return concat(header, ...(await this.epoch.key.encrypt(this.epoch.nonceOf(header), plaintext, header)));
  }

  /** No call of `seal` may be running or follow. */
  erase(): void {
    this.epoch.erase();
  }
}

/** Opens the records of one direction. Calls must not overlap. */
export class Opener {
  private next: Epoch | undefined;

  private constructor(private epoch: Epoch) {}

  static async create(secret: Bytes): Promise<Opener> {
    return new Opener(await Epoch.derive(0, secret));
  }

  /** Returns the contents of a RECORD, or undefined unless it is authentic and its number is above `seen`. */
  async open(f: ChannelFrame, seen: number): Promise<{ number: number; plaintext: Bytes } | undefined> {
    const header = decodeRecordHeader(f);
    if (header === undefined || header.number <= seen) return undefined;
    const epoch = header.epoch === this.epoch.number + 1 ? (this.next ??= await this.epoch.next()) : this.epoch;
    if (header.epoch !== epoch.number) return undefined;
    let plaintext: Bytes;
    try {
      const aad = f.payload.subarray(0, recordHeaderSize);
      plaintext = await epoch.key.decrypt(epoch.nonceOf(aad), f.payload.subarray(recordHeaderSize), aad);
    } catch {
      return undefined;
    }
    if (epoch === this.next) {
      this.epoch = epoch;
      this.next = undefined;
    }
    return { number: header.number, plaintext };
  }

  /** The results of running and later calls of `open` must be ignored. */
  erase(): void {
    this.epoch.erase();
    this.next?.erase();
  }
}
