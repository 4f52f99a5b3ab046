// The benchmarks of letters in Node and in browsers, and of jobs and files in Node, for any version of the SDK.

import type * as sdk from '../src/index.js';
import type { Browser } from './benchbrowsers.js';
import { bundleSDK, type FullSDK, loadFullSDK } from './bundle.js';
import { newClient, type Relay, scratch, WebSocket } from './relay.js';

/** The results of one round, by the names of the table's rows. Null stands for what cannot be measured. */
export type Figures = Record<string, number | null>;

interface Timing<T = unknown> {
  result: T;
  ms: number;
  /** The longest task in ms, or 0 if none took 50 ms. It is null if the browser does not report tasks, like Firefox. */
  longest: number | null;
}

// The next three functions are sent to a page as text, so they may use only their arguments.

/**
 * Connects two clients and warms them up. The result's `send` sends batches of letters from one to
 * the other for so many seconds, each until it is acknowledged, and returns the number of letters.
 */
async function connectPair(sotto: typeof sdk, options: { url: string; WebSocket?: sdk.WebSocketClass }, batch: number, seconds: number) {
  const ann = new sotto.Client({ ...options, identity: await sotto.Identity.generate() });
  const ben = new sotto.Client({ ...options, identity: await sotto.Identity.generate() });
  ben.on('message', () => undefined);
  await Promise.all([ann.connect(), ben.connect()]);
  await ann.promiseCard(ben.key, await ben.cardSerial()); // a letter fails unless it is sealed with X-Wing
  const send = async () => {
    let count = 0;
    for (const start = performance.now(); performance.now() - start < 1000 * seconds; count += batch) {
      await Promise.all(Array.from({ length: batch }, () => ann.send(ben.key, new Uint8Array(128), { until: 'read' })));
    }
    return count;
  };
  await send();
  return { send, close: () => Promise.all([ann.close(), ben.close()]) };
}

/** Logs in, and receives so many letters. It returns the client. */
async function receive(sotto: typeof sdk, url: string, seed: number[], indexedDB: boolean, count: number, mayRepeat?: number) {
  const storage = indexedDB ? new sotto.IndexedDBStorage(seed.join()) : new sotto.MemoryStorage();
  const client = new sotto.Client({ url, storage, mayRepeat, identity: await sotto.Identity.fromSeed(Uint8Array.from(seed)) });
  const received = new Promise<void>((resolve, reject) => {
    client.on('message', () => --count === 0 && resolve());
    client.on('error', reject);
    if (count === 0) resolve();
  });
  await Promise.all([client.connect(), received]);
  return client;
}

/** Runs f in a task of the page, and measures it. */
async function timed<T>(f: () => Promise<T>): Promise<Timing<T>> {
  const tasks: PerformanceEntry[] = [];
  const observer = new PerformanceObserver((list) => tasks.push(...list.getEntries()));
  observer.observe({ type: 'longtask' });
  await new Promise((resolve) => setTimeout(resolve));
  const start = performance.now();
  const result = await f();
  const ms = performance.now() - start;
  await new Promise((resolve) => setTimeout(resolve, 20)); // the last task is reported after its end
  const longest = Math.max(0, ...[...tasks, ...observer.takeRecords()].map((task) => task.duration));
  return { result, ms, longest: PerformanceObserver.supportedEntryTypes.includes('longtask') ? longest : null };
}

/** Repeats a step for the given seconds, after a warm-up of the same length, and returns the CPU time of one step in ms. */
async function cpuTimeOf(seconds: number, step: () => Promise<unknown>): Promise<number> {
  const repeat = async () => {
    let count = 0;
    for (const start = performance.now(); performance.now() - start < 1000 * seconds; count++) await step();
    return count;
  };
  await repeat();
  const before = process.cpuUsage();
  const count = await repeat();
  const { user, system } = process.cpuUsage(before);
  return (user + system) / 1000 / count;
}

/** The SDK of a commit, or of the working tree. */
export class Version {
  private constructor(private readonly relay: Relay, private readonly module: FullSDK, private readonly script: string) {}

  static async build(relay: Relay, commit?: string): Promise<Version> {
    return new Version(relay, await loadFullSDK(commit, 'node'), await bundleSDK(commit));
  }

  async lettersInNode(batch: number, seconds: number): Promise<Figures> {
    const pair = await connectPair(this.module, { url: this.relay.url, WebSocket }, batch, seconds);
    const [start, before] = [performance.now(), process.cpuUsage()];
    const count = await pair.send();
    const [ms, { user, system }] = [performance.now() - start, process.cpuUsage(before)];
    await pair.close();
    return { 'Node, letters per second': (1000 * count) / ms, 'Node, CPU ms per letter': (user + system) / 1000 / count };
  }

  /** Connects a client that has a FileStorage. */
  private async clientOnDisk(url: string, options: Partial<sdk.ClientOptions> = {}) {
    const storage = await this.module.FileStorage.open(scratch());
    const identity = await this.module.loadOrCreateIdentity(storage);
    const client = new this.module.Client({ url, WebSocket, storage, identity, ...options });
    await client.connect();
    await client.cardSerial();
    await client.capabilities(); // is answered after the card is published
    return { client, close: () => client.close().then(() => storage.close()) };
  }

  /**
   * Measures jobs with idempotency keys, each awaited until the relay has stored it, once with their worker online and once
   * without it.
   */
  async jobsInNode(url: string, seconds: number): Promise<Figures> {
    const [producer, worker] = [await this.clientOnDisk(url), await this.clientOnDisk(url)];
    worker.client.on('message', () => undefined);
    let count = 0;
    const send = () =>
      producer.client.send(worker.client.key, new Uint8Array(128), { idempotencyKey: `job ${count++}`, until: 'stored' });
    const handled = await cpuTimeOf(seconds, send);
    await worker.close();
    const stored = await cpuTimeOf(seconds, send);
    await producer.close();
    return { 'Node, CPU ms per awaited job': stored, 'Node, CPU ms per awaited job, with its worker': handled };
  }

  /** Measures both ends of a file of 4 MiB. */
  async filesInNode(url: string, seconds: number): Promise<Figures> {
    const [ann, ben] = [await this.clientOnDisk(url), await this.clientOnDisk(url, { acceptFile: () => true })];
    const file = new Blob([new Uint8Array(4 << 20)]);
    const sent = await cpuTimeOf(seconds, () => ann.client.sendFile(ben.client.key, file, { name: 'file' }));
    const stored = await cpuTimeOf(seconds, async () => {
      const ref = await this.module.putFile(ann.client, file);
      await (await this.module.openFile(ben.client, String(ref))).blob();
      await this.module.eraseFile(ann.client, ref);
    });
    await Promise.all([ann.close(), ben.close()]);
    return { 'Node, CPU ms per sent file of 4 MiB': sent, 'Node, CPU ms per stored file of 4 MiB': stored };
  }

  async lettersIn(browser: Browser, batch: number, seconds: number): Promise<Figures> {
    const page = await browser.open(this.script);
    await page.evaluate(`(${connectPair})(sotto, { url: '${this.relay.url}' }, ${batch}, ${seconds}).then((pair) => void (globalThis.pair = pair))`);
    const before = await browser.cpuTime();
    const { ms, longest, result: count } = await page.evaluate<Timing<number>>(`(${timed})(pair.send)`);
    const cpu = (await browser.cpuTime()) - before;
    await page.close();
    return {
      [`${browser.name}, letters per second`]: (1000 * count) / ms,
      [`${browser.name}, CPU ms per letter`]: cpu / count,
      [`${browser.name}, longest task, ms`]: longest,
    };
  }

  /** Measures a new page from the creation of its client to the last of the letters that were stored for it. */
  async backlog(
    browser: Browser, count: number, storage: 'MemoryStorage' | 'IndexedDBStorage', mayRepeat?: number,
  ): Promise<Figures> {
    const seed = [...crypto.getRandomValues(new Uint8Array(32))];
    const login = (letters: number) =>
      `(${receive})(sotto, '${this.relay.url}', [${seed}], ${storage === 'IndexedDBStorage'}, ${letters}, ${mayRepeat})`;
    let page = await browser.open(this.script);
    const key = await page.evaluate<string>(`${login(0)}.then(async (client) => {
      await client.cardSerial();
      await client.capabilities(); // is answered after the card is published
      await client.close();
      return client.key;
    })`);
    await page.close();
    const sender = await newClient(this.relay);
    await sender.promiseCard(key, 1n);
    await Promise.all(Array.from({ length: count }, () => sender.send(key, new Uint8Array(128), { until: 'stored' })));
    await sender.close();
    page = await browser.open(this.script);
    const { ms, longest } = await page.evaluate<Timing>(`(${timed})(async () => void (await ${login(count)}))`);
    await page.close();
    const option = mayRepeat === undefined ? '' : `, \`mayRepeat: ${mayRepeat}\``;
    const name = `${browser.name}, backlog of ${count.toLocaleString('en')}, \`${storage}\`${option}`;
    return { [`${name}, ms`]: ms, [`${name}, longest task, ms`]: longest };
  }
}
