// Records what a release's SDK exports and stores, in test/released.
// After `npm test`: node build/test/releasedrecord.js COMMIT

import { rmSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { loadFullSDK } from './bundle.js';
import { PushService } from './pushservice.js';
import { describeAPI } from './releasedapi.js';
import { writeBatchRecords } from './releasedbatches.js';
import { guestFlags, writeDeviceRecords } from './releaseddevices.js';
import { writeRefusedEdits } from './releasededits.js';
import { writeMoveRecords } from './releasedmoves.js';
import { writePoolRecords } from './releasedpools.js';
import { startReleasedRelay } from './releasedprograms.js';
import { pushFlags, writeRecords } from './releasedwriter.js';

const commit = process.argv[2];
if (commit === undefined) throw new Error('usage: node build/test/releasedrecord.js COMMIT');
const pathOf = (name: string) => fileURLToPath(new URL(`../../test/released/${name}`, import.meta.url));

writeFileSync(pathOf('api.d.ts'), describeAPI(commit));

/** Records the storages that a writer leaves in a directory, and what it returns. */
async function record(name: string, write: (dir: string) => Promise<unknown>): Promise<void> {
  rmSync(pathOf(`storage-${name}`), { recursive: true, force: true });
  const written = await write(pathOf(`storage-${name}`));
  writeFileSync(pathOf(`written-${name}.json`), `${JSON.stringify(written, undefined, 2)}\n`);
}

const sdk = await loadFullSDK(commit);
const service = await PushService.start();
const writers = [
  { name: commit, write: writeRecords, flags: [] },
  { name: `devices-${commit}`, write: writeDeviceRecords, flags: guestFlags() },
  { name: `batches-${commit}`, write: writeBatchRecords, flags: [] },
  { name: `pools-${commit}`, write: writePoolRecords, flags: [] },
  { name: `edits-${commit}`, write: writeRefusedEdits, flags: [] },
];
for (const { name, write, flags } of writers) {
  const relay = await startReleasedRelay(commit, [...pushFlags(service), ...flags]);
  await record(name, (dir) => write(sdk, relay, service, dir));
  await relay.stop();
}
service.close();

const former = await startReleasedRelay(commit);
const destination = await startReleasedRelay(commit);
await record(`moves-${commit}`, (dir) => writeMoveRecords(sdk, former, destination, dir));
await former.stop();
await destination.stop();
