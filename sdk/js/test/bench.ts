// Measures letters in Node and in Chromium, and jobs, files and channels in Node, through `sotto serve --limits off`
// over a loopback WebSocket, and prints a Markdown table. It needs `npm ci` in the directory demo.
//
//   npm run bench -- [--against COMMIT] [--node] [--rounds 3] [--batch 100] [--backlog 1000] [SECONDS]
//
// `npm run bench:firefox` takes the same arguments, and measures Firefox too.
// With --node, no browser is measured, and demo needs no packages.
// With --against, the letters, jobs and files of that commit's SDK are measured too, in alternation. SECONDS is
// the duration of each measurement of a rate, and of the warm-up before that of letters.

import { parseArgs } from 'node:util';
import { allowAll, Channels } from '../src/channel/index.js';
import { browserNames, withBrowser } from './benchbrowsers.js';
import { type Figures, Version } from './benchletters.js';
import { closeClients, newClient, scratch, startRelay } from './relay.js';

const { values: flags, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    against: { type: 'string' },
    firefox: { type: 'boolean', default: false },
    node: { type: 'boolean', default: false },
    rounds: { type: 'string', default: '3' },
    batch: { type: 'string', default: '100' },
    backlog: { type: 'string', default: '1000' },
  },
});
const [rounds, batch, backlog] = (['rounds', 'batch', 'backlog'] as const).map((name) => {
  if (!/^[1-9]\d*$/.test(flags[name])) throw new Error(`--${name} must be a positive integer`);
  return Number(flags[name]);
});
const seconds = Number(positionals[0] ?? 2);
if (!(seconds > 0)) throw new Error('the argument must be the number of seconds for each measurement');

/** Returns how often per second `step` completes, with so many at once, counting the time that `drain` takes. */
async function rate(parallel: number, step: () => Promise<unknown>, drain?: (count: number) => Promise<unknown>): Promise<number> {
  const start = performance.now();
  let count = 0;
  await Promise.all(Array.from({ length: parallel }, async () => {
    for (; performance.now() - start < seconds * 1000; count++) await step();
  }));
  await drain?.(count);
  return count / ((performance.now() - start) / 1000);
}

const relay = await startRelay(['--limits', 'off', '--log-level', 'error']);
const [ann, ben] = await Promise.all([newClient(relay), newClient(relay)]);
const [dialer, listener] = [new Channels(ann), new Channels(ben)];
const small = new Uint8Array(128);
const large = new Uint8Array(64 << 10);

async function messages(message: Uint8Array): Promise<number> {
  const sink = await listener.listen('sink', allowAll);
  const channel = await dialer.dial(ben.key, 'sink');
  const accepted = await sink.accept();
  sink.close();
  const received = (async () => {
    let count = 0;
    while ((await accepted.receive()) !== undefined) count++;
    return count;
  })();
  return rate(1, () => channel.send(message), async (count) => {
    await channel.close();
    if ((await received) !== count) throw new Error('messages were lost');
  });
}

async function calls(): Promise<number> {
  void (await listener.listen('echo', allowAll)).serve((body) => body);
  const call = () => dialer.call(ben.key, 'echo', small);
  await call(); // dials
  return rate(1, call);
}

/** Returns the results of all rounds for each row, first of the working tree and then of the other commit. */
async function measureLetters(): Promise<Map<string, number[][]>> {
  const versions = [await Version.build(relay)];
  if (flags.against !== undefined) versions.push(await Version.build(relay, flags.against));
  const rows = new Map<string, number[][]>();
  const record = (version: Version, figures: Figures) => {
    for (const [name, value] of Object.entries(figures)) {
      if (value === null) continue;
      if (!rows.has(name)) rows.set(name, versions.map(() => []));
      rows.get(name)![versions.indexOf(version)].push(value);
    }
  };
  const measure = async (...workloads: ((v: Version) => Promise<Figures>)[]) => {
    for (let round = 0; round < rounds; round++) {
      for (const workload of workloads) {
        for (const version of round % 2 === 0 ? versions : versions.toReversed()) {
          record(version, await workload(version));
        }
      }
    }
  };
  await measure((v) => v.lettersInNode(batch, seconds));
  const roomForJobs = ['messages=1000000', 'per-sender=1000000'].flatMap((limit) => ['--limit', `brep-inbox-${limit}`]);
  const onDisk = await startRelay(['--data', scratch(), '--limits', 'off', ...roomForJobs, '--log-level', 'error']);
  await measure((v) => v.jobsInNode(onDisk.url, seconds), (v) => v.filesInNode(onDisk.url, seconds));
  await onDisk.stop();
  for (const name of flags.node ? [] : browserNames(flags.firefox)) {
    await withBrowser(name, (browser) => measure(
      (v) => v.lettersIn(browser, batch, seconds),
      (v) => v.backlog(browser, backlog, 'MemoryStorage'),
      (v) => v.backlog(browser, backlog, 'IndexedDBStorage'),
      (v) => v.backlog(browser, backlog, 'IndexedDBStorage', 100),
    ));
  }
  return rows;
}

function median(values: number[]): number {
  const sorted = values.toSorted((a, b) => a - b);
  return (sorted[(sorted.length - 1) >> 1] + sorted[sorted.length >> 1]) / 2;
}

/** Browsers do not report tasks of less than 50 ms, which are recorded as 0. */
const format = (n: number) => (n === 0 ? 'under 50' : n.toLocaleString('en', { maximumSignificantDigits: 3 }));
const columns = ['workload', 'this version', ...(flags.against === undefined ? [] : [flags.against, 'ratio'])];
const printRow = (...cells: string[]) => console.log(`| ${columns.map((_, i) => cells[i] ?? '').join(' | ')} |`);

const rows = await measureLetters();
printRow(...columns);
printRow(...columns.map(() => '---'));
for (const [name, results] of rows) {
  const medians = results.map(median);
  printRow(name, ...medians.map(format), medians.includes(0) ? '' : (medians[0] / medians[1]).toFixed(2));
}
printRow('Node, channel messages of 128 B per second', format(await messages(small)));
printRow('Node, channel messages of 64 KiB, MB/s', format(((await messages(large)) * large.length) / 1e6));
printRow('Node, calls of 128 B per second, one at a time', format(await calls()));
await closeClients();
await relay.stop();
