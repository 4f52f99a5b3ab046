// The secrets that encrypt a group's logs (spec groups.md, "Rosters").

import { type Bytes, concat, equal, random, u32, view } from '../util/bytes.js';
import { malformed } from '../errors.js';
import type { GroupKey } from './group.js';
import { openGCM } from './hpke.js';

/** In the order of their epochs. Rosters that have forked can give an epoch several. */
export type LogKeys = { epoch: number; key: Bytes }[];

const entrySize = 36;
const maxLogKeys = 2048;
/** This bounds the attempts to decrypt an entry. */
const maxEpochKeys = 4;
/** How many earlier log keys a key block has at most. */
const maxBlockKeys = 1023;

export const logKeyOf = async (key: GroupKey): Promise<LogKeys> => [{ epoch: key.epoch, key: await key.logKey() }];

/**
 * Returns keys and more together. The last of more is the current key. Only that one can displace another, so a key block
 * full of invented keys destroys no real ones.
 */
export function withLogKeys(keys: LogKeys, more: LogKeys): LogKeys {
  const all = [...keys];
  for (let i = more.length - 1; i >= 0; i--) {
    const k = more[i]!;
    const same = all.filter(({ epoch }) => epoch === k.epoch);
    const isFull = same.length >= maxEpochKeys || all.length >= maxLogKeys;
    if (same.some(({ key }) => equal(key, k.key)) || (isFull && i < more.length - 1)) continue;
    if (isFull) all.splice(same.length === maxEpochKeys ? all.indexOf(same.at(-1)!) : 0, 1);
    const later = all.findIndex(({ epoch }) => epoch > k.epoch);
    all.splice(later < 0 ? all.length : later, 0, k);
  }
  return all;
}

export const encodeLogKeys = (keys: LogKeys): Bytes => concat(...keys.flatMap(({ epoch, key }) => [u32(epoch), key]));

export function decodeLogKeys(b: Bytes, most = maxLogKeys): LogKeys {
  if (b.length % entrySize !== 0 || b.length > most * entrySize) throw malformed('the log keys are truncated, or too many');
  const keys: LogKeys = [];
  for (let at = 0; at < b.length; at += entrySize) keys.push({ epoch: view(b).getUint32(at), key: b.slice(at + 4, at + entrySize) });
  keys.sort((x, y) => x.epoch - y.epoch);
  return keys;
}

export function importLogKey(key: Bytes): Promise<CryptoKey> {
  return crypto.subtle.importKey('raw', key, 'AES-GCM', false, ['encrypt', 'decrypt']);
}

/** Encrypts the latest of keys that do not follow the current one, for a key block. */
export async function sealLogKeys(current: GroupKey, address: Bytes, keys: LogKeys): Promise<Bytes> {
  const [iv, secret] = [random(12), await current.logKey()];
  const earlier = keys.filter(({ epoch, key }) => epoch <= current.epoch && !equal(key, secret)).slice(-maxBlockKeys);
  const sealed = await crypto.subtle.encrypt({ name: 'AES-GCM', iv, additionalData: address }, await importLogKey(secret), encodeLogKeys(earlier));
  return concat(iv, new Uint8Array(sealed));
}

/** Returns the log keys of a key block, of which the last is that of current. It fails if the block was made with another key. */
export async function openLogKeys(current: GroupKey, address: Bytes, sealed: Bytes): Promise<LogKeys> {
  const key = await current.logKey();
  const earlier = decodeLogKeys(await openGCM(await importLogKey(key), sealed.subarray(0, 12), sealed.subarray(12), address), maxBlockKeys + 1);
  return [...earlier.filter(({ epoch }) => epoch <= current.epoch), { epoch: current.epoch, key }];
}
