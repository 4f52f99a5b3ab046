// Lets a release, from d6342203 on, write what the devices of a shared identity and the guest of a private relay store.

import assert from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { utf8 } from '../src/util/bytes.js';
import type { Client, ClientOptions, Storage } from '../src/index.js';
import type { HandlePushOptions } from '../src/push/index.js';
import type { FullSDK } from './bundle.js';
import { fakeRegistration, fakeUser } from './pushkit.js';
import type { PushService } from './pushservice.js';
import { next, type Relay, scratch, until, WebSocket } from './relay.js';

/** Each has a FileStorage of that name. Only the phone subscribes to pushes, and the laptop has changes that it has not sent. */
export type Device = 'phone' | 'laptop';

export type WrittenByDevices = Awaited<ReturnType<typeof writeDeviceRecords>>;

export const token = 's3cret-0123456789abcdef';

export function guestFlags(): string[] {
  const tokens = join(scratch(), 'tokens');
  writeFileSync(tokens, token, { mode: 0o600 });
  return ['--tokens', tokens, '--guests', '--limit', 'brep-connect-rate=1000'];
}

export async function writeDeviceRecords(sdk: FullSDK, relay: Relay, service: PushService, dir: string) {
  const identity = await sdk.Identity.generate({ extractable: true });
  const openStorage = async (device: Device) => {
    mkdirSync(join(dir, device), { recursive: true, mode: 0o700 });
    const storage = await sdk.FileStorage.open(join(dir, device));
    await sdk.saveIdentity(storage, identity);
    return storage;
  };
  const create = (options: Partial<ClientOptions>) => new sdk.Client({ url: relay.url, WebSocket, identity, token, ...options });
  const start = async (options: Partial<ClientOptions>) => {
    const client = create(options);
    const links = new sdk.Links(client);
    client.on('message', (letter) => client.skip(letter));
    await client.connect();
    return { client, links };
  };
  const phone = await openStorage('phone');
  const laptop = await openStorage('laptop');

  // The identity is not shared yet, so the guest seals its letter to a card whose keys only the phone has.
  const single = await start({ storage: phone });
  const group = await single.client.createGroup();
  const chat = await sdk.openChat(single.client, group, { name: 'Ann', title: 'Family' });
  await chat.post('one');
  const link = await single.links.create(group, { uses: 2 });
  const guestIdentity = await sdk.Identity.generate({ extractable: true });
  const guest = await start({ identity: guestIdentity, token: sdk.passOf(link) });
  const admitted = next((f) => single.links.on('admitted', f));
  const request = await guest.links.join(link);
  const guestsChat = await sdk.openChat(guest.client, await request.wait(), { name: 'Guest' });
  await guestsChat.postFile(new Blob(['attached']), { name: 'a.txt' });
  await admitted;
  await single.client.close();
  await guest.client.send(identity.key, 'to the former card', { quiet: true, until: 'stored' });

  const { client } = await start({ storage: phone, sharedIdentity: true });
  await client.setGroupAlias(client.group(group.name), 'home');
  await writeSharedData(sdk, client, phone);
  fakeUser('granted');
  const { registration } = fakeRegistration((key) => service.subscribe(key));
  await sdk.enablePush(client, registration);
  await client.close();

  const offline = create({ storage: laptop, sharedIdentity: true });
  const map = await sdk.SharedMap.open(offline, 'settings');
  await map.set('unsent', true);
  await sdk.updatePush(offline, fakeRegistration(() => assert.fail()).registration, { muted: [guest.client.key] });
  await offline.close();

  // Only the phone's service worker learns of the guest's group.
  const fetched = await guest.client.createGroup();
  const fetchedLog = await sdk.openLog(guest.client, fetched, 'chat');
  const invitation = await pushOf(service, () => guest.client.invite(fetched, identity.key));
  const connect = sdk.connectWhenNeeded({ url: relay.url, token, WebSocket, logs: () => ['chat'], acceptGroup: () => true });
  await runWorker(sdk.handlePush, { storage: phone, connect }, registration, invitation);
  const push = await pushOf(service, () => fetchedLog.append('pushed'));

  await guest.client.close();
  await phone.close();
  await laptop.close();
  return {
    time: Date.now(),
    recoveryKeys: { owner: await sdk.formatRecoveryKey(identity), guest: await sdk.formatRecoveryKey(guestIdentity) },
    group: group.name,
    link: link.url,
    pass: sdk.passOf(link),
    cursor: guestsChat.end,
    push,
  };
}

async function writeSharedData(sdk: FullSDK, client: Client, storage: Storage): Promise<void> {
  await client.records.update('note', () => utf8('noted'));
  const map = await sdk.SharedMap.open(client, 'settings');
  await map.set('theme', { dark: true });
  await map.set('deleted', undefined);
  await map.flush();

  const log = new sdk.DeviceLog(client, 'copies');
  await log.append('taken');
  const following = new AbortController();
  log.follow(() => undefined, following.signal);
  for (let attempt = 0; (await storage.list('devicecursor/')).length === 0; attempt++) {
    assert.ok(attempt < 6000, 'the phone has not read the log');
    await wait(10);
  }
  following.abort();
  await log.append('not taken');
}

/** Returns the plaintext of the first push after the start of an action. */
export async function pushOf(service: PushService, act: () => Promise<unknown>): Promise<string> {
  service.pushes.length = 0;
  await act();
  await until(() => service.pushes.length > 0);
  return service.pushes[0]!.plaintext;
}

/** Hands a push to a service worker that may connect, and returns the texts that it has shown when all its work is done. */
export async function runWorker(
  handlePush: FullSDK['handlePush'], options: Omit<HandlePushOptions, 'show'>,
  registration: ServiceWorkerRegistration, push: string,
) {
  const texts: (string | undefined)[] = [];
  const listeners = new Map<string, (event: object) => void>();
  Object.assign(registration, { showNotification: async (_: string, { body }: NotificationOptions) => texts.push(body) });
  Object.assign(globalThis, { registration, addEventListener: listeners.set.bind(listeners) });
  handlePush({ ...options, show: ({ text }) => ({ body: text }) });
  Reflect.deleteProperty(globalThis, 'addEventListener'); // or clients would take Node for a browser
  const work: Promise<unknown>[] = [];
  listeners.get('push')!({ data: { json: () => JSON.parse(push) }, waitUntil: (p: Promise<unknown>) => work.push(p) });
  for (const p of work) await p;
  return texts;
}
