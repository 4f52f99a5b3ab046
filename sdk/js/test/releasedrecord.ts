// Records what a release's SDK stores, in test/released. After `npm test`: node build/test/releasedrecord.js COMMIT

import { rmSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { loadFullSDK } from './bundle.js';
import { PushService } from './pushservice.js';
import { scratch, startRelay } from './relay.js';
import { releasedProgram } from './releasedprograms.js';
import { pushFlags, writeRecords } from './releasedwriter.js';

const commit = process.argv[2];
if (commit === undefined) throw new Error('usage: node build/test/releasedrecord.js COMMIT');
const pathOf = (name: string) => fileURLToPath(new URL(`../../test/released/${name}`, import.meta.url));

const service = await PushService.start();
const relay = await startRelay(['--data', scratch(), ...pushFlags(service)], 0, await releasedProgram(commit));
rmSync(pathOf(`storage-${commit}`), { recursive: true, force: true });
const written = await writeRecords(await loadFullSDK(commit), relay, service, pathOf(`storage-${commit}`));
writeFileSync(pathOf(`written-${commit}.json`), `${JSON.stringify(written, undefined, 2)}\n`);
await relay.stop();
service.close();
