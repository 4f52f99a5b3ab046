import { concat, sha256, utf8, view } from '../util/bytes.js';
import { checkWebCrypto } from '../util/platform.js';
import { readKey } from '../util/input.js';
import { type Key, keyBytes } from './identity.js';
import { words } from './words.js';

/**
 * Returns six words, separated by spaces, by which people can compare a key. They encode 66 bits
 * of its hash: enough to resist forging a match for a given key, but too few to serve as an
 * identifier.
 */
export async function fingerprint(key: Key): Promise<string> {
  checkWebCrypto();
  const list = words.split(' ');
  const sum = view(await sha256(concat(utf8('sotto words v1\x00'), keyBytes(readKey(key)))));
  const word = (i: number) => {
    // 11 bits from bit 11·i on lie within the 4 bytes around them.
    const bit = 11 * i;
    return list[(sum.getUint32(bit >> 3) >>> (21 - (bit % 8))) & 0x7ff];
  };
  return Array.from({ length: 6 }, (_, i) => word(i)).join(' ');
}
