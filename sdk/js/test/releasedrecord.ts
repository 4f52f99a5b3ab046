// Records what a release's SDK exports and stores, in test/released.
// After `npm test`: node build/test/releasedrecord.js COMMIT

import { rmSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { loadFullSDK } from './bundle.js';
import { PushService } from './pushservice.js';
import { scratch, startRelay } from './relay.js';
import { describeAPI } from './releasedapi.js';
import { writeBatchRecords } from './releasedbatches.js';
import { guestFlags, writeDeviceRecords } from './releaseddevices.js';
import { releasedProgram } from './releasedprograms.js';
import { pushFlags, writeRecords } from './releasedwriter.js';

const commit = process.argv[2];
if (commit === undefined) throw new Error('usage: node build/test/releasedrecord.js COMMIT');
const pathOf = (name: string) => fileURLToPath(new URL(`../../test/released/${name}`, import.meta.url));

writeFileSync(pathOf(`api-${commit}.ts`), describeAPI(commit));

const service = await PushService.start();
const writers = [
  { name: commit, write: writeRecords, flags: [] },
  { name: `devices-${commit}`, write: writeDeviceRecords, flags: guestFlags() },
  { name: `batches-${commit}`, write: writeBatchRecords, flags: [] },
];
for (const { name, write, flags } of writers) {
  const relay = await startRelay(['--data', scratch(), ...pushFlags(service), ...flags], 0, await releasedProgram(commit));
  rmSync(pathOf(`storage-${name}`), { recursive: true, force: true });
  const written = await write(await loadFullSDK(commit), relay, service, pathOf(`storage-${name}`));
  writeFileSync(pathOf(`written-${name}.json`), `${JSON.stringify(written, undefined, 2)}\n`);
  await relay.stop();
}
service.close();
