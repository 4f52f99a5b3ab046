// Lets a release, from 68a70bdd on, write the jobs of a pool, envelopes, letters with letter keys, and the record of former
// cards.

import assert from 'node:assert/strict';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import type { Client, ClientOptions, Identity } from '../src/index.js';
import { isLetter } from '../src/wire/frame.js';
import type { FullSDK } from './bundle.js';
import { recorded } from './groupsetup.js';
import type { PushService } from './pushservice.js';
import { type Relay, scratch, until, WebSocket } from './relay.js';

/** Each has a FileStorage of that name. The producer's outbox has two letters and a job for the reader. */
export type Peer = 'producer' | 'reader';

export type WrittenWithPools = Awaited<ReturnType<typeof writePoolRecords>>;

export const jobHeaders = { trace: 'abc' };

export async function writePoolRecords(sdk: FullSDK, relay: Relay, _: PushService, dir: string) {
  const start = async (peer: Peer) => {
    mkdirSync(join(dir, peer), { recursive: true, mode: 0o700 });
    const storage = await sdk.FileStorage.open(join(dir, peer));
    const identity = await sdk.loadOrCreateIdentity(storage, { extractable: true });
    const tap = recorded();
    const client = await connect(sdk, relay, { identity, storage, WebSocket: tap.WebSocket });
    return { storage, client, lettersSent: () => tap.sent.filter((f) => isLetter(f.type)).length };
  };
  const producer = await start('producer');
  const pool = await writePool(sdk, relay, producer.client, producer.lettersSent);
  const sharer = await writeFormerCard(sdk, relay, producer.client);

  const reader = await start('reader');
  const to = reader.client.key;
  await reader.client.shutdown();
  await producer.client.send(to, 'first at the relay');
  await producer.client.send(to, 'second at the relay');
  producer.client.disconnect();
  await producer.client.send(to, 'first in the outbox', { until: 'queued' });
  await producer.client.send(to, 'second in the outbox', { until: 'queued' });
  await new sdk.Service(producer.client).submit(to, 'work', 'queued', { headers: jobHeaders, until: 'queued' });

  await producer.client.close();
  await producer.storage.close();
  await reader.storage.close();
  const recoveryKeys = { pool: await sdk.formatRecoveryKey(pool), sharer: await sdk.formatRecoveryKey(sharer) };
  return { time: Date.now(), producer: producer.client.key, recoveryKeys };
}

/** Returns a client whose card the relay has. */
async function connect(sdk: FullSDK, relay: Relay, options: Partial<ClientOptions> & { identity: Identity }): Promise<Client> {
  const client = new sdk.Client({ url: relay.url, WebSocket, ...options });
  await client.connect();
  await client.cardSerial();
  await client.capabilities(); // is answered after the card is published
  return client;
}

/** Leaves a finished, a dead and a waiting job, and a request. The body of each names its state. */
async function writePool(sdk: FullSDK, relay: Relay, producer: Client, lettersSent: () => number): Promise<Identity> {
  const identity = await sdk.Identity.generate({ extractable: true });
  const worker = await connect(sdk, relay, { identity, pool: true, maxAttempts: 1 });
  worker.on('error', () => undefined); // the dead job is reported
  const handlers = new sdk.Service(worker, sdk.allowAll);
  handlers.handle('work', ({ text }) => assert.notEqual(text, 'dead'));
  handlers.run();

  const jobs = new sdk.Service(producer);
  const submit = (body: string, status: 'stored' | 'read') =>
    jobs.submit(identity.key, 'work', body, { headers: jobHeaders, idempotencyKey: body, until: status });
  await submit('finished', 'read');
  await assert.rejects(submit('dead', 'read'), { code: 'cancelled' });
  await worker.shutdown();

  // The request stays at the relay when its caller stops waiting. The relay has it once it has the later job.
  const waiting = new AbortController();
  const options = { timeout: 3_600_000, headers: jobHeaders, signal: waiting.signal };
  const before = lettersSent();
  const request = jobs.request(identity.key, 'work', 'requested', options);
  await until(() => lettersSent() > before);
  await submit('waiting', 'stored');
  waiting.abort();
  await assert.rejects(request, { outcome: 'unknown' });
  return identity;
}

/** Leaves a letter for a card with random keys, which only the relay's record of former cards still has. */
async function writeFormerCard(sdk: FullSDK, relay: Relay, producer: Client): Promise<Identity> {
  const identity = await sdk.Identity.generate({ extractable: true });
  const storage = await sdk.FileStorage.open(scratch());
  const single = await connect(sdk, relay, { identity, storage });
  await single.shutdown();
  await producer.send(identity.key, 'to the former card');
  const shared = await connect(sdk, relay, { identity, storage, sharedIdentity: true });
  await shared.close();
  await storage.close();
  return identity;
}
