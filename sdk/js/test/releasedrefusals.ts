// Lets a release, from 68a70bdd on, write the record through which a device passes on the refusal of another device's request.

import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import type { FullSDK } from './bundle.js';
import type { PushService } from './pushservice.js';
import { next, type Relay, WebSocket } from './relay.js';

/** The device that asks to join has the FileStorage `asker`. It is closed before the refusal, which only the relay keeps. */
export async function writePassedRefusal(sdk: FullSDK, relay: Relay, _: PushService, dir: string): Promise<void> {
  const maker = new sdk.Client({ url: relay.url, WebSocket, identity: await sdk.Identity.generate() });
  const makersLinks = new sdk.Links(maker);
  await maker.connect();
  const group = await maker.createGroup();
  const link = await makersLinks.create(group, { approval: true });

  mkdirSync(join(dir, 'asker'), { recursive: true, mode: 0o700 });
  const storage = await sdk.FileStorage.open(join(dir, 'asker'));
  const identity = await sdk.loadOrCreateIdentity(storage, { extractable: true });
  const shared = { url: relay.url, WebSocket, identity, sharedIdentity: true };
  const asker = new sdk.Client({ ...shared, storage });
  const askersLinks = new sdk.Links(asker);
  await asker.connect();
  const asked = next((f) => makersLinks.on('request', f));
  await askersLinks.join(link);
  await asked;
  await asker.close();
  await storage.close();

  const other = new sdk.Client(shared);
  void new sdk.Links(other); // it takes the refusal
  await other.connect();
  await makersLinks.decline(group, identity.key);

  // A letter from the maker is handled after the refusal, which has then been passed on and acknowledged.
  other.on('message', () => undefined);
  await maker.send(identity.key, 'after the refusal', { until: 'read' });
  await other.shutdown();
  await maker.close();
}
