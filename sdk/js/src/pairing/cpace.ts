// CPace (draft-irtf-cfrg-cpace) with ristretto255 and SHA-512, for an initiator and a responder.

import { ristretto255, ristretto255_hasher } from '@noble/curves/ed25519.js';
import { bytesToNumberLE } from '@noble/curves/utils.js';
import { sha512 } from '@noble/hashes/sha2.js';
import { type Bytes, concat, utf8 } from '../util/bytes.js';

const { Point } = ristretto255;
const domain = 'CPaceRistretto255';

/** One party's side of one run. */
export class CPace {
  readonly share: Uint8Array;
  readonly #scalar: bigint;

  /** `secret` is 64 random bytes. */
  constructor(password: Uint8Array, channelID: Uint8Array, private readonly sessionID: Uint8Array, secret: Uint8Array) {
    // The padding fills the hash's first block, so that the password shares it with nothing variable.
    const padding = new Uint8Array(Math.max(0, sha512.blockLen - withLengths(utf8(domain), password).length - 1));
    const generator = ristretto255_hasher.deriveToCurve!(sha512(withLengths(utf8(domain), password, padding, channelID, sessionID)));
    this.#scalar = Point.Fn.create(bytesToNumberLE(secret));
    this.share = generator.multiply(this.#scalar).toBytes();
  }

  /** Returns the key ISK, or undefined if the peer's share is invalid. `data` is ADa and ADb. */
  finish(peerShare: Uint8Array, isInitiator: boolean, data: Uint8Array[] = []): Uint8Array | undefined {
    const point = decode(peerShare);
    if (point === undefined || point.is0()) return undefined;
    const shares = isInitiator ? [this.share, peerShare] : [peerShare, this.share];
    const transcript = shares.map((share, i) => withLengths(share, data[i] ?? new Uint8Array()));
    return sha512(concat(withLengths(utf8(`${domain}_ISK`), this.sessionID, point.multiply(this.#scalar).toBytes()), ...transcript));
  }
}

function decode(share: Uint8Array): InstanceType<typeof Point> | undefined {
  try {
    return Point.fromBytes(share);
  } catch {
    return undefined;
  }
}

/** Concatenates fields, each preceded by its length in LEB128. */
function withLengths(...fields: Uint8Array[]): Bytes {
  return concat(...fields.flatMap((field) => {
    const length: number[] = [];
    let rest = field.length;
    for (; rest >= 0x80; rest >>= 7) length.push(0x80 | (rest & 0x7f));
    return [Uint8Array.of(...length, rest), field];
  }));
}
