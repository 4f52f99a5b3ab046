// Runs the primitives on seeded inputs, so that what a browser answers can be compared with what Node does.
// It is bundled for pages, and so uses nothing of Node.

import { ED25519_TORSION_SUBGROUP, ed25519 } from '@noble/curves/ed25519.js';
import { bytesToNumberLE, numberToBytesLE } from '@noble/curves/utils.js';
import { sha512 } from '@noble/hashes/sha2.js';
import { shake256 } from '@noble/hashes/sha3.js';
import { type Bytes, concat, fromHex, hex, own, sha256, utf8 } from '../src/util/bytes.js';
import { Identity } from '../src/crypto/identity.js';
import { symmetric } from '../src/crypto/symmetric.js';
import { isSigned } from '../src/crypto/verify.js';
import { exchangeUnreduced, importPair } from '../src/crypto/x25519.js';
import { formatRecoveryKey } from '../src/e2ee/recovery.js';

const { Point } = ed25519;

export function seeded(name: string, length: number): Bytes {
  return own(shake256(utf8(name), { dkLen: length }));
}

/** Returns 32 bytes. Most have, at one end, a value that libraries mistake for padding, a sign or a prefix. */
function awkward(name: string): Bytes {
  const bytes = seeded(name, 32);
  const [kind, count] = seeded(`${name} kind`, 2);
  const length = 1 + (count! % 3);
  const value = [0, 0, 0x04, 0x40, 0x80, 0xff][kind! % 7];
  if (value === undefined) return bytes;
  return count! < 128 ? bytes.fill(value, 0, length) : bytes.fill(value, -length);
}

export interface Signed {
  pub: Bytes;
  msg: Bytes;
  sig: Bytes;
}

/**
 * Returns a signature whose key and commitment may each have a component of small order, as only a dishonest signer's do.
 * Every such signature passes a check that multiplies by the cofactor, and about one in eight passes Go's.
 */
export function mixedOrderSignature(name: string, length: number): Signed {
  const scalar = (part: string): bigint => bytesToNumberLE(seeded(`${name} ${part}`, 64)) % Point.Fn.ORDER;
  const point = (part: string): Bytes => {
    const torsion = Point.fromHex(ED25519_TORSION_SUBGROUP[seeded(`${name} ${part} torsion`, 1)[0]! % 8]!);
    return own(Point.BASE.multiply(scalar(part)).add(torsion).toBytes());
  };
  const [pub, commitment, msg] = [point('key'), point('nonce'), seeded(name, length)];
  const challenge = bytesToNumberLE(sha512(concat(commitment, pub, msg)));
  const response = (scalar('nonce') + challenge * scalar('key')) % Point.Fn.ORDER;
  return { pub, msg, sig: concat(commitment, numberToBytesLE(response, 32)) };
}

/** The X25519 keys of low order, and those that are not reduced. */
const edgeKeys = [
  '00'.repeat(32),
  `01${'00'.repeat(31)}`,
  `09${'00'.repeat(31)}`,
  'e0eb7a7c3b41b8ae1656e3faf19fc46ada098deb9c32b1fd866205165f49b800',
  '5f9c95bca3508c24b1d0b1559c83ef5b04445cc4581c8e86d8224eddd09f1157',
  ...['ec', 'ed', 'ee', 'ef', 'f6', 'ff'].map((first) => `${first}${'ff'.repeat(30)}7f`),
].map((text) => fromHex(text, 32)!);

const lengths = [0, 1, 15, 16, 60_000, 60_001, 65_535, 65_536, 100_000];

async function signs(identity: Identity, msg: Bytes): Promise<string> {
  const sig = await identity.sign(msg);
  const byNoble = ed25519.verify(sig, msg, identity.public);
  return `${byNoble} ${await isSigned(identity.public, msg, sig)} ${await isSigned(identity.public, concat(msg, sig), sig)}`;
}

const checks: Record<string, (name: string, round: number) => Promise<unknown>> = {
  async 'an identity from a seed'(name) {
    const identity = await Identity.fromSeed(awkward(name), { extractable: true });
    const file = await (await identity.withX25519(awkward(`${name} separate`))).export();
    return [await formatRecoveryKey(identity), await (await Identity.import(file)).cardSecret(1n).then(hex), file];
  },
  async 'a short signature'(name, round) {
    return signs(await Identity.fromSeed(awkward(name)), round % 2 === 0 ? awkward(`${name} message`) : new Uint8Array(round % 3));
  },
  async 'a signature of any length'(name, round) {
    if (round >= 2 * lengths.length) return 'skipped';
    const identity = await Identity.fromSeed(awkward(name), { extractable: round % 2 === 0 });
    return signs(identity, seeded(name, lengths[round % lengths.length]!));
  },
  async 'a key of mixed order'(name, round) {
    const { pub, msg, sig } = mixedOrderSignature(name, round % 8 === 0 ? 70_000 : 10);
    return isSigned(pub, msg, sig);
  },
  async 'a signature that is noise'(name) {
    return isSigned(awkward(name), seeded(name, 10), concat(awkward(`${name} R`), awkward(`${name} S`).fill(0, 31)));
  },
  async 'an exchange'(name, round) {
    const pair = await importPair('X25519', awkward(name), false);
    return [hex(pair.public), hex(await exchangeUnreduced(pair.private, edgeKeys[round] ?? awkward(`${name} peer`)))];
  },
  async 'a cipher and a hash'(name, round) {
    const [key, nonce, text] = [awkward(name), awkward(`${name} nonce`).slice(0, 12), seeded(name, lengths[round] ?? round % 40)];
    const sealed = await symmetric.encrypt(key, nonce, text);
    const opensNoise = await symmetric.decrypt(key, nonce, text).then(() => true, () => false);
    return [hex(await sha256(sealed)), hex(await sha256(await symmetric.decrypt(key, nonce, sealed))), opensNoise];
  },
};

/** Returns one line for each check and round, which is the same on every correct platform. */
export async function runPrimitives(seed: string, rounds: number): Promise<string[]> {
  const lines: string[] = [];
  for (const [title, run] of Object.entries(checks)) {
    for (let round = 0; round < rounds; round++) {
      const name = `${seed} ${title} ${round}`;
      const result = await run(name, round).catch((err: Error & { code?: unknown }) => `rejected with ${String(err.code)}`);
      lines.push(`${name}: ${String(result)}`);
    }
  }
  return lines;
}
