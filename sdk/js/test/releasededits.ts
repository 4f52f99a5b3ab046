// Lets a release, from 68a70bdd on, write the edits of a shared document that were refused.

import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import * as Y from 'yjs';
import type { FullSDK } from './bundle.js';
import type { PushService } from './pushservice.js';
import { type Relay, until, WebSocket } from './relay.js';

/**
 * Each has a FileStorage of that name, has edited the document offline, and was then dismissed and promoted again. The name says
 * whether the document was open at the dismissal. If it was, the edit's own record is marked, and otherwise a list names it.
 */
export const editors = ['open', 'closed'] as const;
export type Editor = (typeof editors)[number];

export type WrittenByEditors = Awaited<ReturnType<typeof writeRefusedEdits>>;

export async function writeRefusedEdits(sdk: FullSDK, relay: Relay, _: PushService, dir: string) {
  const owner = new sdk.Client({ url: relay.url, WebSocket, identity: await sdk.Identity.generate() });
  await owner.connect();
  const group = await owner.createGroup({ readOnly: true });
  await sdk.openLog(owner, group, 'chat');

  const admins: string[] = [];
  for (const editor of editors) {
    mkdirSync(join(dir, editor), { recursive: true, mode: 0o700 });
    const storage = await sdk.FileStorage.open(join(dir, editor));
    const identity = await sdk.loadOrCreateIdentity(storage, { extractable: true });
    const create = () => new sdk.Client({ url: relay.url, WebSocket, identity, storage, acceptGroup: () => true });
    let client = create();
    const canWrite = () => client.group(group.name).canWrite;
    const promote = async () => {
      await owner.setAdmins(group, [...admins, client.key]);
      await until(canWrite);
    };
    await client.connect();
    await owner.invite(group, client.key);
    await until(() => client.group(group.name).members.includes(client.key));
    await promote();

    const doc = new Y.Doc();
    const provider = new sdk.SottoProvider(client, client.group(group.name), 'notes', doc);
    provider.on('error', () => undefined); // the refusal is reported
    await until(() => provider.synced);
    client.disconnect();
    await until(() => !provider.synced);
    doc.getMap('edits').set(editor, 'edited');
    if (editor === 'closed') {
      provider.destroy();
      await client.close(); // or the provider would still try to send the edit
      client = create();
    }

    await owner.setAdmins(group, admins);
    await client.connect();
    await until(() => client.group(group.name).members.includes(client.key) && !canWrite());
    await promote();
    admins.push(client.key);
    provider.destroy();
    await client.close();
    await storage.close();
  }
  await owner.close();
  return { time: Date.now(), group: group.name };
}
