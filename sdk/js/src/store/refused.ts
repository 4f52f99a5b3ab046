// Keeps unsent edits and entries from being sent automatically after a promotion or a new invitation. An open log or document
// notices a refusal on its own, but most are not open when the client learns of a dismissal or a removal.

import { groupAddress } from '../crypto/roster.js';
import type { Key } from '../crypto/identity.js';
import { withUnknownOutcome } from '../errors.js';
import { formatGroupName, type GroupName } from '../groups/name.js';
import { hex } from '../util/bytes.js';
import type { Storage } from './storage.js';

/**
 * Marks the stored edits and entries of a group in which the client may not write. The marks are kept in a separate record,
 * because a writer may delete the records of edits and entries at any time. No name of an edit or an entry is used twice.
 */
export async function markRefused(storage: Storage, self: Key, group: GroupName): Promise<void> {
  const groupName = formatGroupName(group);
  const address = hex(await groupAddress(group.owner, group.id)); // the id of each of the group's logs begins with this address
  try {
    const edits = await storage.list(`edits/${self}/${groupName}/`);
    const entries = await storage.list(`append/${self}/${address}`);
    const names = [...edits, ...entries].map(([name]) => name);
    if (names.length > 0) await storage.set(`refused/${self}/${groupName}`, { version: 1, names });
  } catch (err) {
    throw withUnknownOutcome(err, 'unsent entries and edits may go out once this client can write again');
  }
}

/** Returns the names of the records that are marked. */
export async function refusedNames(storage: Storage, self: Key): Promise<Set<string>> {
  const marks = await storage.list(`refused/${self}/`);
  return new Set(marks.flatMap(([, mark]) => (mark as { names: string[] }).names));
}
