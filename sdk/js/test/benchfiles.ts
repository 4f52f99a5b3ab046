// Measures Node's peak memory for an upload and a download of a stored file, and prints it as a Markdown table.
//
//   npm run bench:files
//
// Each size has a process of its own. The content is generated and counted, so that no disk is involved.

import { execFileSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { openFile, putFile } from '../src/files/index.js';
import { closeClients, newClient, scratch, startRelay } from './relay.js';

async function* zeros(mebibytes: number): AsyncGenerator<Uint8Array> {
  const block = new Uint8Array(1 << 20);
  for (let i = 0; i < mebibytes; i++) yield block;
}

async function measure(mebibytes: number): Promise<void> {
  const relay = await startRelay(['--data', scratch(), '--limits', 'off']);
  const client = await newClient(relay);
  const { stream } = await openFile(client, await putFile(client, zeros(mebibytes)));
  let size = 0;
  await stream.pipeTo(new WritableStream({ write: (part) => void (size += part.length) }));
  if (size !== mebibytes * 2 ** 20) throw new Error(`the download has ${size} bytes`);
  console.log(`| ${mebibytes} MiB | ${Math.round(process.resourceUsage().maxRSS / 1024)} |`);
  await closeClients();
  await relay.stop();
}

if (process.argv[2] === undefined) {
  console.log('| file | peak resident memory, MiB |\n|---|--:|');
  for (const size of ['64', '256', '1024']) execFileSync(process.execPath, [fileURLToPath(import.meta.url), size], { stdio: 'inherit' });
} else {
  await measure(Number(process.argv[2]));
}
