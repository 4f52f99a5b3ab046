// Compares the SDK's X-Wing, on whatever this platform provides, with noble's. It runs in Node and in browsers.

import { ml_kem768_x25519 as reference } from '@noble/post-quantum/hybrid.js';
import { type Bytes, concat, fromHex, hex, own } from '../src/util/bytes.js';
import { encapsulate, PrivateKey } from '../src/crypto/xwing.js';

const lowOrder = [
  '00'.repeat(32), '01' + '00'.repeat(31), 'ec' + 'ff'.repeat(30) + '7f',
  'e0eb7a7c3b41b8ae1656e3faf19fc46ada098deb9c32b1fd866205165f49b800', '5f9c95bca3508c24b1d0b1559c83ef5b04445cc4581c8e86d8224eddd09f1157',
];
const unreduced = Array.from({ length: 19 }, (_, i) => (0xed + i).toString(16) + 'ff'.repeat(30) + '7f');
const points = [...lowOrder, ...unreduced].map((digits) => fromHex(digits, 32)!);

function changed(b: Bytes, at: number, ...values: number[]): Bytes {
  const copy = b.slice();
  copy.set(values, at);
  return copy;
}

/** Returns a key or an encapsulation, and copies that have other lengths or unusual parts. */
function variants(b: Bytes): Bytes[] {
  const withPoints = [b, ...points.map((point) => concat(b.subarray(0, -32), point))];
  return [
    ...withPoints, ...withPoints.map((v) => changed(v, v.length - 1, v.at(-1)! | 0x80)),
    // The coefficients 3328, 3329 and 4095. Those of a key must be below 3329.
    changed(b, 0, 0x00, 0x0d), changed(b, 0, 0x01, 0x0d), changed(b, 1080, 0xff, 0xff, 0xff),
    b.slice(1), b.slice(0, -32), concat(b, Uint8Array.of(0)), new Uint8Array(0),
  ];
}

async function outcome(f: () => string | Promise<string>): Promise<string> {
  try {
    return await f();
  } catch (err) {
    return (err as { code?: string }).code ?? 'rejected';
  }
}

/** Returns the SDK's results and the expected ones: a secret, `accepted`, or the code of the error. */
export async function compareXWing(seed: Bytes): Promise<{ got: string[]; want: string[] }> {
  const key = await PrivateKey.fromSeed(seed);
  const { secret, enc } = await encapsulate(key.public);
  const got = [hex(key.public), hex(secret)];
  const want = [hex(reference.getPublicKey(seed)), hex(reference.decapsulate(enc, seed))];
  for (const v of variants(own(reference.encapsulate(key.public).cipherText))) {
    got.push(await outcome(() => key.decapsulate(v).then(hex)));
    want.push((await outcome(() => hex(reference.decapsulate(v, seed)))).replace('rejected', 'unopened'));
  }
  for (const v of variants(key.public)) {
    got.push(await outcome(() => encapsulate(v).then(() => 'accepted')));
    want.push((await outcome(() => reference.encapsulate(v) && 'accepted')).replace('rejected', 'malformed'));
  }
  return { got, want };
}
