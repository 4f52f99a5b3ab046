// Measures what a page loads for each import, minified and gzipped, and fails if that is more
// than docs/platforms.md says, or if a page loads code for logs, pairing or stored files that it has not imported.

import { readFileSync } from 'node:fs';
import { gzipSync } from 'node:zlib';
import { build } from 'esbuild';

const client = "export { Client, IndexedDBStorage, loadOrCreateIdentity } from './src/index.ts';";
const imports = {
  '`Client`, with a storage and an identity': client,
  'the same with `Channels`': `${client} export * from './src/channel/index.ts';`,
  'the same with `Service`': `${client} export * from './src/service/index.ts';`,
  'the same with pairing by a code': `${client} export * from './src/pairing/index.ts';`,
  'the same with `openLog`': `${client} export * from './src/history/index.ts';`,
  'the same with `putFile` and `openFile`': `${client} export * from './src/files/index.ts';`,
  'the same with `openChat`': `${client} export * from './src/chat/index.ts';`,
  'the same with `SharedMap` and `DeviceLog`': `${client} export * from './src/devices/index.ts';`,
  'the same with `SottoProvider`, without Yjs itself': `${client} export * from './src/yjs/index.ts';`,
  'the same with `fingerprint`': `${client} export { fingerprint } from './src/index.ts';`,
  'the same with `Links`': `${client} export * from './src/links/index.ts';`,
  'the same with `enablePush`': `${client} export { disablePush, enablePush, resumePush, updatePush } from './src/push/index.ts';`,
  '`handlePush`, with a storage': "export { IndexedDBStorage } from './src/index.ts'; export { handlePush } from './src/push/index.ts';",
  'the same with `connectWhenNeeded`':
    "export { IndexedDBStorage } from './src/index.ts'; export { connectWhenNeeded, handlePush } from './src/push/index.ts';",
  'the same with `admitNewcomers` too': "export { IndexedDBStorage } from './src/index.ts';" +
    "export { admitNewcomers, connectWhenNeeded, handlePush } from './src/push/index.ts';",
  '`JsonClient`': "export * from './src/json/index.ts';",
};
const rows = readFileSync('docs/platforms.md', 'utf8').split('\n');

for (const [name, contents] of Object.entries(imports)) {
  const { outputFiles, metafile } = await build({
    stdin: { contents, resolveDir: '.' }, bundle: true, minify: true, format: 'esm', target: 'es2022', write: false, legalComments: 'none',
    external: ['yjs', 'y-protocols'], metafile: true,
  });
  const kib = gzipSync(outputFiles[0].contents, { level: 9 }).length / 1024;
  const stated = Number(rows.find((row) => row.startsWith(`| ${name} |`))?.split('|')[2]);
  console.log(`${kib.toFixed(1).padStart(5)} KiB  ${name}`);
  if (!(kib <= stated * 1.05)) {
    console.error(`docs/platforms.md says ${stated} KiB; make it smaller, or correct that page`);
    process.exitCode = 1;
  }
  const bundled = Object.entries(Object.values(metafile.outputs)[0].inputs).filter(([, { bytesInOutput }]) => bytesInOutput > 0).map(([path]) => path);
  if (name.includes('handlePush') && bundled.some((path) => /src\/(client|session\/(connection|session|tabs))\.ts/.test(path))) {
    console.error('without connectWhenNeeded, a service worker must load nothing that connects or takes locks');
    process.exitCode = 1;
  }
  if (name.includes('connectWhenNeeded') && bundled.some((path) => /src\/links\/(book|desk|passes|record)\.ts/.test(path))) {
    console.error('without admitNewcomers, a service worker must load nothing that answers requests to join');
    process.exitCode = 1;
  }
  for (const optional of [/src\/(chat|devices|history|yjs|push)\//, /src\/pairing\//, /src\/(chat|files)\//, /src\/(links|push)\//]) {
    const unwanted = !optional.test(contents) && Object.keys(metafile.inputs).find((path) => optional.test(path));
    if (!unwanted) continue;
    console.error(`this must not import ${unwanted}`);
    process.exitCode = 1;
  }
}
