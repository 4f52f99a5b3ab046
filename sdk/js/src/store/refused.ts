// Keeps what a client has left unsent from going out by itself after a promotion or a new invitation. A log or a document that
// is open notices a refusal on its own, but most are not open when the client learns of a dismissal or a removal.

import { groupAddress } from '../crypto/roster.js';
import type { Key } from '../crypto/identity.js';
import { withUnknownOutcome } from '../errors.js';
import { formatGroupName, type GroupName } from '../groups/name.js';
import { hex } from '../util/bytes.js';
import type { Storage } from './storage.js';

/**
 * Marks the stored edits and entries of a group in which the client may not write. The marks are a record of their own, because
 * a writer may delete the others at any time. No name of an edit or an entry is used twice.
 */
export async function markRefused(storage: Storage, self: Key, group: GroupName): Promise<void> {
  const groupName = formatGroupName(group);
  const address = hex(await groupAddress(group.owner, group.id)); // with which the id of each of its logs begins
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
