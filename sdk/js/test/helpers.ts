// Storages, sockets and waiting, for several tests.

import assert from 'node:assert/strict';
import { mock, type TestContext } from 'node:test';
import type { Bytes } from '../src/util/bytes.js';
import { ContentType } from '../src/crypto/content.js';
import { Groups, type GroupsOptions } from '../src/groups/groups.js';
import { type Client, type ClientEvents, type ClientOptions, type Identity, MemoryStorage, type Storage } from '../src/index.js';
import { type Frame, Type } from '../src/wire/frame.js';
import { RecordTable } from '../src/identityrecords/table.js';
import { LogLinks } from '../src/session/loglinks.js';
import { Pacer } from '../src/session/pacer.js';
import { Patience } from '../src/util/patience.js';
import { Requests } from '../src/session/requests.js';
import { type Behaviour, FakeRelay } from './fakerelay.js';

/** A storage that claims to last, so that cards get random keys. */
export class Disk extends MemoryStorage {
  override readonly persistent: boolean = true;
}

/** Returns a list that grows with each event. */
export function collect<K extends keyof ClientEvents>(client: Client, name: K): ClientEvents[K][] {
  const values: ClientEvents[K][] = [];
  client.on(name, (value) => values.push(value));
  return values;
}

/** Returns a fake relay and a client that is not yet connected. */
export async function withFakeRelay(t: TestContext, behave: Behaviour = {}, options: Partial<ClientOptions> = {}) {
  const relay = await FakeRelay.start(behave);
  const client = await relay.client(options);
  t.after(async () => {
    client.disconnect(); // so that it waits for no receipts
    await client.close();
    mock.timers.reset();
  });
  return { relay, client };
}

/** Returns the fields of a REQUEST, and none for other frames. */
export function requestIn(f: Frame): Record<string, string> {
  return f.type === Type.request ? JSON.parse(Buffer.from(f.payload).toString()) : {};
}

export const turn = () => new Promise((resolve) => setImmediate(resolve));

/** Returns a promise, and the function that resolves it. */
export function gate(): { opened: Promise<void>; open(): void } {
  let open!: () => void;
  const opened = new Promise<void>((resolve) => (open = resolve));
  return { opened, open };
}

export function mockTime(): void {
  mock.timers.enable({ apis: ['Date', 'setInterval', 'setTimeout'], now: Date.now() });
}

/** Advances the mocked time, second by second. */
export async function pass(seconds: number): Promise<void> {
  for (let s = 0; s < seconds; s++) {
    await turn();
    mock.timers.tick(1000);
  }
  await turn();
}

/** Waits for a condition without timers, which may be mocked. */
export async function settled(holds: () => boolean): Promise<void> {
  for (const start = performance.now(); !holds(); await turn()) {
    if (performance.now() - start > 60_000) throw new Error(`still false: ${holds}`);
  }
}

/** Returns the groups of a client that has no relay, and whose letters go nowhere. */
export function offlineGroups(identity: Identity, storage: Storage, options: Partial<GroupsOptions> = {}): Groups {
  const records = new RecordTable({ identity, storage, links: new LogLinks(new Pacer()), requests: new Requests(() => {}), onError: assert.fail });
  return new Groups({
    online: async () => AbortSignal.abort(), retry: () => Promise.reject(new Error('there is no relay')),
    records, patience: new Patience(0), isShared: false, hasStorage: true, cardPrefix: 'lasting/',
    identity, storage, prefix: 'group/', accept: () => true, seal: () => assert.fail(), open: () => assert.fail(), ask: () => assert.fail(),
    send: async () => {}, expireCard: async () => {}, clear: async () => {}, isSecondary: () => false, login: () => undefined, onEpoch: async () => {}, emit() {},
    hasNoCard: async () => false, onError: assert.fail, ...options,
  });
}

/** Passes a key letter from an owner that keeps no roster. */
export function takeKey(groups: Groups, owner: string, data: Bytes): Promise<void> {
  return groups.receive(owner, new Uint8Array(16), { type: ContentType.groupKey, data });
}
