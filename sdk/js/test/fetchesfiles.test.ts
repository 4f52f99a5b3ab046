// The flag by which an application says that it fetches stored files.

import assert from 'node:assert/strict';
import { after, afterEach, before, test } from 'node:test';
import { Identity } from '../src/index.js';
import { Disk } from './helpers.js';
import { closeClients, newClient, type Relay, startRelay, until } from './relay.js';

let relay: Relay;
before(async () => (relay = await startRelay()));
after(() => relay.stop());
afterEach(closeClients);

test('an upgraded application sets fetchesFiles with its old card, and a secondary client leaves it', async () => {
  const sender = await newClient(relay);
  const device = { identity: await Identity.generate(), storage: new Disk() };
  const { key } = device.identity;
  assert.equal(await sender.fetchesFiles(key), false, 'without a card');
  const older = await newClient(relay, device);
  const serial = await older.cardSerial();
  await older.close();
  assert.equal(await sender.fetchesFiles(key), false);

  const upgraded = await newClient(relay, { ...device, fetchesFiles: true });
  assert.equal(await upgraded.cardSerial(), serial);
  await upgraded.close();
  assert.equal(await sender.fetchesFiles(key), true);

  const worker = await newClient(relay, { ...device, secondary: true });
  assert.equal(await sender.fetchesFiles(key), true);
  await worker.erase();
  assert.equal(await sender.fetchesFiles(key), false);
});

test('of several devices, the one that reads the letters decides about fetchesFiles', async () => {
  const sender = await newClient(relay);
  const shared = { identity: await Identity.generate(), sharedIdentity: true };
  const newer = await newClient(relay, { ...shared, storage: new Disk(), fetchesFiles: true });
  const older = await newClient(relay, { ...shared, storage: new Disk() });
  assert.equal(await sender.fetchesFiles(newer.key), true);
  for (const device of [older, newer]) {
    let isPrimary = false;
    device.on('connected', () => (isPrimary = !device.secondary));
    await device.claimPrimary();
    await until(() => isPrimary);
    assert.equal(await sender.fetchesFiles(device.key), device === newer);
  }
});
