// Lets a release, from b8e068f6 on, write each kind of record that the SDK stores or hands to applications.

import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import type { FullSDK } from './bundle.js';
import { fakeRegistration, fakeUser } from './pushkit.js';
import type { PushService } from './pushservice.js';
import { next, type Relay, until, WebSocket } from './relay.js';

/** Each has a FileStorage of that name. The member has joined by a link, and subscribes to pushes. */
export type Role = 'maker' | 'member' | 'waiting' | 'declined';

export const attachment = 'attached '.repeat(8000);

export const pushFlags = (service: PushService) => ['--push-contact', 'mailto:ops@example.org', '--push-allow', service.host];

/** What an application keeps outside of the storage, and what the storages should hold. */
export type Written = Awaited<ReturnType<typeof writeRecords>>;

export async function writeRecords(sdk: FullSDK, relay: Relay, service: PushService, dir: string) {
  const start = async (role: Role) => {
    mkdirSync(join(dir, role), { recursive: true, mode: 0o700 });
    const storage = await sdk.FileStorage.open(join(dir, role));
    const identity = await sdk.loadOrCreateIdentity(storage, { extractable: true });
    const client = new sdk.Client({ url: relay.url, WebSocket, identity, storage });
    const links = new sdk.Links(client);
    await client.connect();
    return { storage, identity, client, links, key: client.key };
  };
  const maker = await start('maker');
  const member = await start('member');
  const waiting = await start('waiting');
  const declined = await start('declined');

  // The removal begins an epoch, so that the first entry needs an earlier key.
  const group = await maker.client.createGroup();
  const chat = await sdk.openLog(maker.client, group, 'chat');
  await chat.append('one');
  const removed = (await sdk.Identity.generate()).key;
  await maker.client.invite(group, removed);
  await maker.client.expel(group, removed);
  await chat.append('two');
  const { cursor } = await chat.latest(1);
  await chat.append('three');

  const day = 86_400_000;
  const open = await maker.links.create(group, { name: 'Open', uses: 2, lifetime: day });
  const guarded = await maker.links.create(group, { name: 'Guarded', approval: true, lifetime: 2 * day });
  const revoked = await maker.links.create(group, { name: 'Revoked', lifetime: 3 * day });
  await maker.links.revoke(group, revoked.id);
  const membersGroup = await (await member.links.join(open, { name: 'Member' })).wait();
  await maker.client.setAdmins(group, [member.key]);
  await until(() => membersGroup.admins.length === 1);
  for (const [newcomer, name] of [[waiting, 'Waiting'], [declined, 'Declined']] as const) {
    const asked = next((f) => maker.links.on('request', f));
    await newcomer.links.join(guarded, { name });
    await asked;
  }
  const refused = next((f) => declined.links.on('refused', f));
  await maker.links.decline(group, declined.key);
  await refused;

  fakeUser('granted');
  const { registration } = fakeRegistration((key) => service.subscribe(key));
  const logs = [await sdk.openLog(member.client, membersGroup, 'chat')];
  await sdk.enablePush(member.client, registration, { title: 'Something new', logs, muted: [declined.key] });

  const file = await sdk.putFile(maker.client, new Blob([attachment]), { name: 'a.txt', type: 'text/plain' });
  const written = {
    time: Date.now(),
    relay: relay.key,
    keys: { maker: maker.key, member: member.key, waiting: waiting.key, declined: declined.key },
    recoveryKey: await sdk.formatRecoveryKey(member.identity),
    group: group.name,
    epoch: group.epoch,
    links: [open.url, guarded.url, revoked.url],
    cursor,
    file: { ref: file.toStringWithToken(), token: file.token, expires: file.expires },
  };
  for (const { client, storage } of [member, waiting, declined, maker]) {
    await client.close();
    await storage.close();
  }
  return written;
}
