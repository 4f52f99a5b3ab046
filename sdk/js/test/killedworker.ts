// The worker that TestPoolSurvivesKills in internal/test/cluster starts and kills. It mirrors the Go worker there.

import { writeSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { WebSocket } from 'ws';
import { Client, Identity, type WebSocketClass } from '../src/index.js';

interface Settings {
  url: string;
  identity: string;
  mayRepeat: number;
  isFixed: boolean;
}

interface Job {
  number: number;
  milliseconds: number;
  failures: number;
}

process.stdin.on('end', () => process.exit()).resume();

const settings = JSON.parse(process.env.TEST_POOL_WORKER!) as Settings;
const worker = new Client({
  url: settings.url,
  identity: await Identity.import(settings.identity),
  WebSocket: WebSocket as unknown as WebSocketClass,
  pool: true,
  concurrency: 4,
  maxAttempts: 3,
  mayRepeat: settings.mayRepeat,
});
worker.on('error', (error) => console.error(error.message));
worker.on('message', async (letter) => {
  const job = letter.json() as Job;
  writeSync(1, `begun ${job.number}\n`);
  await sleep(job.milliseconds);
  if (!settings.isFixed && letter.attempt <= job.failures) {
    writeSync(1, `failed ${job.number}\n`);
    throw new Error('a planned failure');
  }
  writeSync(1, `done ${job.number}\n`);
});
await worker.connect();
