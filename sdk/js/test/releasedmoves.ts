// Lets a release, from 0536fc56 on, write an owner's record of whom a move has taken along.

import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import type { FullSDK } from './bundle.js';
import { next, type Relay, until, WebSocket } from './relay.js';

export type WrittenByMove = Awaited<ReturnType<typeof writeMoveRecords>>;

/**
 * Moves a group without announcing the move. The owner, whose FileStorage is named mover, then adds a newcomer at the new relay,
 * while its other device removes a member at the former relay.
 */
export async function writeMoveRecords(sdk: FullSDK, former: Relay, destination: Relay, dir: string) {
  const register = async (relay: Relay) => {
    const client = new sdk.Client({ url: relay.url, WebSocket, identity: await sdk.Identity.generate() });
    await client.connect();
    await client.shutdown();
    return client.key;
  };
  const keys = { kept: await register(former), removed: await register(former), newcomer: await register(destination) };

  mkdirSync(join(dir, 'mover'), { recursive: true, mode: 0o700 });
  const storage = await sdk.FileStorage.open(join(dir, 'mover'));
  const identity = await sdk.loadOrCreateIdentity(storage, { extractable: true });
  const mover = new sdk.Client({ url: former.url, WebSocket, identity, storage });
  await mover.connect();
  const group = await mover.createGroup();
  await sdk.openLog(mover, group, 'chat');
  await mover.invite(group, [keys.kept, keys.removed]);

  const connected = next((f) => mover.on('connected', f));
  await mover.addServer(destination.url);
  await mover.selectServer(destination.url);
  await connected;
  await mover.moveGroup(group);
  await mover.invite(group, keys.newcomer);
  await mover.shutdown();
  await storage.close();

  const other = new sdk.Client({ url: former.url, WebSocket, identity });
  await other.connect();
  await until(() => other.groups.length > 0);
  await other.expel(other.group(group.name), keys.removed);
  await other.shutdown();
  return { time: Date.now(), group: group.name, formerRelay: former.key, serial: group.state!.roster!.admins.serial, keys };
}
