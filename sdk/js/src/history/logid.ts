// The ids of logs (spec logs.md).

import { type Bytes, concat, sha256, utf8 } from '../util/bytes.js';
import { groupAddress } from '../crypto/roster.js';
import type { GroupName } from '../groups/name.js';
import { Kind } from './source.js';

const addresses = new WeakMap<GroupName, Promise<Bytes>>();

/** Returns the id of a log, or of one of a document's overflow logs. */
export async function logID(group: GroupName, name: string, document: boolean, overflow?: number): Promise<Bytes> {
  if (!addresses.has(group)) addresses.set(group, groupAddress(group.owner, group.id));
  const prefix = concat(await addresses.get(group)!, Uint8Array.of(document ? Kind.document : Kind.feed));
  const suffix = Uint8Array.from(overflow === undefined ? [] : [0xff, overflow]);
  return concat(prefix, await sha256(concat(utf8('sotto log v1\x00'), prefix, utf8(name), suffix))).slice(0, 32);
}
