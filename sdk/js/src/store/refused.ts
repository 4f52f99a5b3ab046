// Keeps what a client has left unsent from going out by itself after a promotion or a new invitation. A log or a document that
// is open notices a refusal on its own, but most are not open when the client learns of a dismissal or a removal.

import { groupAddress } from '../crypto/roster.js';
import type { Key } from '../crypto/identity.js';
import type { Group } from '../groups/group.js';
import { hex } from '../util/bytes.js';
import type { Storage } from './storage.js';

/** Marks the stored edits and entries of a group in which the client may not write. */
export async function markRefused(storage: Storage, self: Key, group: Group): Promise<void> {
  const address = hex(await groupAddress(group.owner, group.id)); // with which the id of each of its logs begins
  const kinds = [{ prefix: `edits/${self}/${group.name}/`, version: 2 }, { prefix: `append/${self}/${address}`, version: 4 }];
  for (const { prefix, version } of kinds) {
    for (const [name, record] of await storage.list(prefix)) {
      if (!isRefused(record)) await storage.set(name, { ...(record as object), version, refused: true });
    }
  }
}

export function isRefused(record: unknown): boolean {
  return (record as { refused?: boolean }).refused === true;
}
