// The owner's statement that a group has left one relay for another (spec groups.md, "Moving").

import { type Bytes, concat, fromHex, hex, isZero, u16, u32, utf8, view } from '../util/bytes.js';
import { malformed, SottoError } from '../errors.js';
import { type Identity, type Key, keyBytes } from './identity.js';
import { verify } from './verify.js';

const label = utf8('sotto move v1\x00');
const urlOffset = 119;
const signatureSize = 64;

export interface Move {
  owner: Key;
  group: string;
  /** The keys of the relays. */
  from: Key;
  to: Key;
  /** The admin serial at the new relay. */
  serial: number;
  url: string;
}

function checkMove({ from, to, url }: Move): void {
  if (to === from || isZero(keyBytes(to))) throw malformed('a move must lead to a relay with another key');
  if (!/^[!-~]{1,512}$/.test(url)) {
    throw malformed('the URL of a move must have 1 to 512 printable ASCII characters, and no spaces');
  }
}

export async function signMove(owner: Identity, m: Move): Promise<Bytes> {
  checkMove(m);
  const signed = concat(
    Uint8Array.of(1), keyBytes(m.owner), fromHex(m.group, 16)!, keyBytes(m.from), keyBytes(m.to),
    u32(m.serial), u16(m.url.length), utf8(m.url),
  );
  return concat(signed, await owner.sign(concat(label, signed)));
}

/** Decodes and verifies a move. */
export async function decodeMove(b: Bytes): Promise<Move> {
  const urlLength = b.length - urlOffset - signatureSize;
  if (b.length > 0 && b[0] !== 1) {
    throw new SottoError('unsupported-version', 'unsupported version of a move; upgrade the client');
  }
  if (urlLength < 0 || view(b).getUint16(urlOffset - 2) !== urlLength) throw malformed('the move has a wrong length');
  const field = (at: number, size: number) => hex(b.subarray(at, at + size));
  const url = new TextDecoder('utf-8', { ignoreBOM: true }).decode(b.subarray(urlOffset, -signatureSize));
  const serial = view(b).getUint32(113);
  const m = { owner: field(1, 32), group: field(33, 16), from: field(49, 32), to: field(81, 32), serial, url };
  checkMove(m);
  await verify(keyBytes(m.owner), concat(label, b.subarray(0, -signatureSize)), b.subarray(-signatureSize));
  return m;
}
