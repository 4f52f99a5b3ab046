// Measures how Chromium reads a feed from its end, through `sotto serve --limits off` over a loopback WebSocket, and
// prints the medians as a Markdown table. It needs `npm ci` in the directory demo.
//
//   npm run bench:history -- [--entries 100000] [--page 50] [--rounds 3] [-- FLAGS OF SOTTO SERVE]
//
// `npm run bench:history:firefox` takes the same arguments, and prints a second table for Firefox.
// Four writers fill the feeds with items of 100 bytes. Each measurement has a new page and a new device.

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { build } from 'esbuild';
import * as history from '../src/history/index.js';
import type * as core from '../src/index.js';
import { type Browser, browserNames, withBrowser } from './benchbrowsers.js';
import { buildProgram, closeClients, newClient, startRelay } from './relay.js';

const { values: flags, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    entries: { type: 'string', default: '100000' },
    page: { type: 'string', default: '50' },
    rounds: { type: 'string', default: '3' },
    firefox: { type: 'boolean', default: false },
  },
});
const [entries, pageSize, rounds] = (['entries', 'page', 'rounds'] as const).map((name) => {
  if (!/^[1-9]\d*$/.test(flags[name])) throw new Error(`--${name} must be a positive integer`);
  return Number(flags[name]);
});
const small = 100;
if (entries <= small) throw new Error(`--entries must be more than ${small}`);
const samples = 5; // of the latest 50 in each round, which take only milliseconds

type Task = 'latest' | 'backwards' | 'forwards';

/** Bytes are those of WebSocket messages in both directions. The totals begin before the connection. */
type Result = Record<'count' | 'ms' | 'bytes' | 'totalMs' | 'totalBytes', number>;

/**
 * Makes a device that has published its card and is offline. The result's `run` connects it, accepts the invitation that
 * waits for it, and reads. This function is sent to a page as text, so it may use only its arguments.
 */
async function newDevice(sotto: typeof core & typeof history, url: string) {
  let bytes = 0;
  class CountingSocket extends WebSocket {
    constructor(...args: ConstructorParameters<typeof WebSocket>) {
      super(...args);
      this.addEventListener('message', ({ data }) => (bytes += data.byteLength));
    }

    override send(data: Uint8Array<ArrayBuffer>): void {
      bytes += data.byteLength;
      super.send(data);
    }
  }
  const options = {
    url, identity: await sotto.Identity.generate(), storage: new sotto.MemoryStorage(), acceptGroup: () => true,
    WebSocket: CountingSocket as unknown as core.WebSocketClass,
  };
  const first = new sotto.Client(options);
  await first.connect();
  await first.close();

  const run = async (name: string, task: Task, n: number): Promise<Result> => {
    bytes = 0;
    const connecting = performance.now();
    const client = new sotto.Client(options);
    const [group] = await Promise.all([new Promise<core.Group>((resolve) => client.once('group', resolve)), client.connect()]);
    const log = await sotto.openLog(client, group, name);
    const [start, before] = [performance.now(), bytes];
    let count = 0;
    if (task === 'forwards') {
      for await (const entry of log.read()) {
        count += entry.items.length;
        if (entry.caughtUp) break;
      }
    } else {
      for (let page = await log.latest(n); ; page = await page.earlier(n)) {
        count += page.entries.length;
        if (task === 'latest' || !page.more) break;
      }
    }
    const end = performance.now();
    const result = { count, ms: end - start, bytes: bytes - before, totalMs: end - connecting, totalBytes: bytes };
    await client.close();
    return result;
  };
  return { key: first.key, run };
}

const cwd = fileURLToPath(new URL('../..', import.meta.url));
const relay = await startRelay(['--limits', 'off', '--log-level', 'error', ...positionals]);
const owner = await newClient(relay);
const group = await owner.createGroup();

async function fill(): Promise<void> {
  const args = [relay.url, ...group.name.split('/'), String(small), String(entries)];
  const filler = spawn(await buildProgram('internal/test/testdata/sdk/logfill'), args, { stdio: ['pipe', 'pipe', 'inherit'] });
  const exited = once(filler, 'exit');
  await history.openLog(owner, group, String(small)); // hands the roster to the relay
  for await (const line of createInterface(filler.stdout)) {
    for (const key of line.trim().split(' ')) await owner.invite(group, key);
    filler.stdin.end();
  }
  if ((await exited)[0] !== 0) throw new Error('the feeds could not be filled');
}

await fill();
const { outputFiles } = await build({
  stdin: { contents: "export * from './src/index.ts'; export * from './src/history/index.ts';", resolveDir: cwd },
  bundle: true, format: 'iife', globalName: 'sotto', write: false,
});

async function measure(browser: Browser, task: Task, size: number): Promise<Result> {
  const page = await browser.open(outputFiles[0]!.text);
  const key = await page.evaluate<string>(`(${newDevice})(sotto, '${relay.url}').then((d) => (globalThis.device = d).key)`);
  await owner.invite(group, key);
  const result = await page.evaluate<Result>(`device.run('${size}', '${task}', ${task === 'latest' ? 50 : pageSize})`);
  await page.close();
  await owner.expel(group, key); // so that each device finds a group of the same size
  const wanted = task === 'latest' ? 50 : size;
  if (result.count !== wanted) throw new Error(`${task}: got ${result.count} entries instead of ${wanted}`);
  return result;
}

const alternate = <T>(i: number, ...pair: T[]): T[] => (i % 2 === 0 ? pair : pair.toReversed());

type Results = Record<'long' | 'short' | 'backwards' | 'forwards', Result[]>;

async function measureAll(browser: Browser): Promise<Results> {
  const results: Results = { long: [], short: [], backwards: [], forwards: [] };
  for (let i = 0; i < rounds * samples; i++) {
    for (const size of alternate(i, small, entries)) {
      results[size === small ? 'short' : 'long'].push(await measure(browser, 'latest', size));
    }
  }
  for (let i = 0; i < rounds; i++) {
    console.error(`${browser.name}, round ${i + 1} of ${rounds}`);
    for (const task of alternate(i, 'forwards' as const, 'backwards' as const)) {
      results[task].push(await measure(browser, task, entries));
    }
  }
  return results;
}

function median(of: Result[], figure: keyof Result): number {
  const sorted = of.map((result) => result[figure]).sort((a, b) => a - b);
  return (sorted[(sorted.length - 1) >> 1] + sorted[sorted.length >> 1]) / 2;
}

const format = (n: number) => n.toLocaleString('en', { maximumSignificantDigits: 3 });
function printRow(name: string, figure: keyof Result, measured: Result[], against: Result[], goal: string): void {
  const [a, b] = [median(measured, figure), median(against, figure)];
  console.log(`| ${name} | ${format(a)} | ${format(b)} | ${(a / b).toFixed(2)} | ${goal} |`);
}

for (const name of browserNames(flags.firefox)) {
  const { long, short, backwards, forwards } = await withBrowser(name, measureAll);
  console.log(`\n| in ${name} | measured | against | ratio | goal |\n|---|--:|--:|--:|---|`);
  printRow(`the latest 50 of ${entries.toLocaleString('en')} entries, against a log of ${small}, ms`, 'ms', long, short, '1.5 times');
  printRow('the same, bytes', 'bytes', long, short, '1.5 times');
  printRow('the same from connecting, ms', 'totalMs', long, short, '');
  printRow('the same from connecting, bytes', 'totalBytes', long, short, '50 KB');
  printRow(`paging back by ${pageSize} through the whole log, against reading it forwards, ms`, 'ms', backwards, forwards, '2 times');
}
await closeClients();
await relay.stop();
