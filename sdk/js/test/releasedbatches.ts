// Lets a release, from fa4b8bfe on, write batches, deadlines, and the signed move of a renamed read-only group.

import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import type { Client, Key } from '../src/index.js';
import type { FullSDK } from './bundle.js';
import type { PushService } from './pushservice.js';
import { next, scratch, startRelay, WebSocket } from './relay.js';
import type { ReleasedRelay } from './releasedprograms.js';

/** Each has a FileStorage of that name. The producer has letters in its outbox, and the consumer a batch of seen keys. */
export type Party = 'producer' | 'consumer';

export type WrittenInBatches = Awaited<ReturnType<typeof writeBatchRecords>>;

/** Returns the letters that the consumer has handled. */
export function handledLetters(to: Key) {
  return ['a', 'b', 'c'].map((idempotencyKey) => ({ to, body: 'handled', idempotencyKey }));
}

export async function writeBatchRecords(sdk: FullSDK, relay: ReleasedRelay, _: PushService, dir: string) {
  const start = async (party: Party) => {
    mkdirSync(join(dir, party), { recursive: true, mode: 0o700 });
    const storage = await sdk.FileStorage.open(join(dir, party));
    const identity = await sdk.loadOrCreateIdentity(storage, { extractable: true });
    const client = new sdk.Client({ url: relay.url, WebSocket, identity, storage, mayRepeat: 100 });
    await client.connect();
    return { storage, client };
  };
  const consumer = await start('consumer');
  const producer = await start('producer');
  const to = consumer.client.key;
  const moved = await writeMovedGroup(sdk, relay, consumer.client);

  const letters = handledLetters(to);
  const handled = next((f) => consumer.client.on('message', f), letters.length);
  await producer.client.sendBatch(letters);
  await handled;
  await consumer.client.shutdown();

  const hour = 3_600_000;
  const early = Date.now() + hour;
  const late = early + hour;
  await producer.client.send(to, 'at the relay', { deadline: new Date(late), until: 'stored' });
  await producer.client.flush();
  producer.client.disconnect();
  const [, urgent] = await producer.client.sendBatch([
    { to, body: 'first' },
    { to, body: 'urgent', deadline: new Date(early) },
    { to, body: 'third' },
  ]);
  await producer.client.send(to, 'single', { deadline: new Date(late), until: 'queued' });

  await producer.client.close();
  await producer.storage.close();
  await consumer.storage.close();
  return { time: Date.now(), deadlines: { early, late }, urgentID: urgent!.id, ...moved };
}

async function writeMovedGroup(sdk: FullSDK, relay: ReleasedRelay, reader: Client) {
  const options = { url: relay.url, WebSocket, identity: await sdk.Identity.generate() };
  const owner = new sdk.Client(options);
  await owner.connect();
  const group = await owner.createGroup({ readOnly: true });
  const chat = await sdk.openChat(owner, group, { title: 'Drafts' });
  await chat.post('before the move');
  await chat.rename('News');
  await owner.invite(group, reader.key);
  await sdk.openChat(reader, reader.group(group.name));

  const target = await startRelay(['--data', scratch()], 0, relay.program);
  const connected = next((f) => owner.on('connected', f));
  await owner.addServer(target.url);
  await owner.selectServer(target.url);
  await connected;
  await owner.moveGroup(group);
  const former = new sdk.Client(options);
  await former.connect();
  await owner.announceMove(group, former, target.url);

  await former.close();
  await owner.close();
  await target.stop();
  return { group: group.name, title: chat.title, move: { url: target.url, relayKey: target.key } };
}
