// Finds the groups that hold an identity's device logs, and makes one if the relay has none.

import type { Client } from '../client.js';
import { asError } from '../errors.js';
import { isDeviceGroup, newDeviceGroupID } from '../groups/devicegroup.js';
import type { Group } from '../groups/group.js';
import { parseGroupName } from '../groups/name.js';
import { type Log, openLog } from '../history/log.js';
import { Turns } from '../util/turns.js';

/** Keeps the logs of one client from making a group each. */
const turns = new WeakMap<Client, Turns>();

/** Reports whether an error only says that this group cannot be used here: it is at another relay, or has expired. */
export function isUnusable(err: unknown): boolean {
  return ['not-here', 'not-in-room', 'not-found', 'unknown-key'].includes(asError(err).code);
}

/**
 * Returns the identity's device groups, in the same order on every device. There are several if it uses several relays, or if two
 * devices have each made one at the same moment. It waits for a connection.
 */
export async function listDeviceGroups(client: Client, signal?: AbortSignal): Promise<Group[]> {
  const { accepted, table } = client.groupKeys;
  const recorded = (await accepted.list(signal)).map(([name]) => name);
  const names = [...new Set([...recorded, ...table.list().map((group) => group.name)])].sort();
  return names.map(parseGroupName).filter((name) => isDeviceGroup(name, client.key)).map((name) => table.handle(name));
}

/** Opens a log in the first device group that works at this relay, or else in a new one. */
export function openForWriting(client: Client, name: string): Promise<{ group: Group; log: Log }> {
  if (!turns.has(client)) turns.set(client, new Turns());
  return turns.get(client)!.run('', async () => {
    for (const group of await listDeviceGroups(client)) {
      try {
        return await openRecorded(client, group, name);
      } catch (err) {
        if (!isUnusable(err)) throw err;
      }
    }
    return openRecorded(client, await client.groupKeys.create(newDeviceGroupID()), name);
  });
}

/** The other devices find a group by the identity's record, so nothing may be written before that lists it. */
async function openRecorded(client: Client, group: Group, name: string): Promise<{ group: Group; log: Log }> {
  const log = await openLog(client, group, name);
  await client.groupKeys.accepted.flush(group.ending);
  return { group, log };
}
