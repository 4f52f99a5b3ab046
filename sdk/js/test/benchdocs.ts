// Compares SottoProvider with y-websocket, and prints the medians as a Markdown table.
//
//     npm run bench:docs -- --rounds 5
//
// Each round starts a new server for each side, as a separate process on loopback. The relay has --data and the
// default limits; y-websocket's server neither encrypts nor stores. All clients run in this process.

import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { setImmediate as yieldToIO, setTimeout as wait } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { WebSocket as Socket } from 'ws';
import { WebsocketProvider } from 'y-websocket';
import * as Y from 'yjs';
import type { WebSocketClass } from '../src/index.js';
import { SottoProvider } from '../src/yjs/index.js';
import { closeClients, freePort, newClient, scratch, startRelay, until } from './relay.js';

interface Provider {
  readonly doc: Y.Doc;
  readonly synced: boolean;
  destroy(): void;
}

type Opener = (name: string) => Provider;

/** A running server. */
interface Service {
  /** Adds a user, who is ready to open documents. */
  addUser(): Promise<Opener>;
  stop(): Promise<void>;
}

const settleTime = 3000; // ms between the last edit and a newcomer
let users = 0;
let downloaded = 0;

/** Returns a new user's WebSocket class. What the latest user receives is added to `downloaded`. */
function countingSocket(): unknown {
  const user = ++users;
  return class extends Socket {
    override emit(event: string, ...args: unknown[]): boolean {
      if (event === 'message' && user === users) downloaded += (args[0] as ArrayBuffer).byteLength;
      return super.emit(event, ...args);
    }
  };
}

async function startSotto(): Promise<Service> {
  const relay = await startRelay(['--data', scratch()]);
  const owner = await newClient(relay);
  const group = await owner.createGroup();
  // Opening the first log hands the roster to the relay, after which the owner is not involved.
  close(await open((name) => new SottoProvider(owner, group, name, new Y.Doc()), 'first'));
  return {
    async addUser() {
      const client = await newClient(relay, { acceptGroup: () => true, WebSocket: countingSocket() as WebSocketClass });
      client.on('error', (err) => console.error(err.message));
      await owner.invite(group, client.key);
      await until(() => client.groups.length > 0);
      return (name) => new SottoProvider(client, client.groups[0]!, name, new Y.Doc());
    },
    stop: () => closeClients().then(() => relay.stop()),
  };
}

async function startYWebsocket(): Promise<Service> {
  const port = await freePort();
  const script = fileURLToPath(new URL('../../node_modules/@y/websocket-server/src/server.js', import.meta.url));
  const server = spawn(process.execPath, [script], { env: { HOST: '127.0.0.1', PORT: String(port) }, stdio: ['ignore', 'pipe', 'inherit'] });
  process.once('exit', () => server.kill());
  await once(server.stdout, 'data');
  return {
    async addUser() {
      const options = { WebSocketPolyfill: countingSocket() as typeof WebSocket, disableBc: true };
      return (name) => new WebsocketProvider(`ws://127.0.0.1:${port}`, name, new Y.Doc(), options);
    },
    stop: async () => void server.kill(),
  };
}

/** Resolves at the first update of the document after which the condition holds. */
function reaches(doc: Y.Doc, holds: () => boolean): Promise<void> {
  return new Promise((resolve, reject) => {
    const late = setTimeout(() => reject(new Error('an edit has not arrived within a minute')), 60_000);
    const check = (): void => {
      if (!holds()) return;
      clearTimeout(late);
      doc.off('update', check);
      resolve();
    };
    doc.on('update', check);
    check();
  });
}

/** Waits until a reader has all that the writer has inserted. Each history ends with an insertion. */
function catchesUp({ doc }: Provider, { doc: source }: Provider): Promise<void> {
  return reaches(doc, () => Y.getState(doc.store, source.clientID) === Y.getState(source.store, source.clientID));
}

async function open(user: Opener, name: string): Promise<Provider> {
  const provider = user(name);
  await until(() => provider.synced);
  return provider;
}

function close(...providers: Provider[]): void {
  for (const provider of providers) {
    provider.destroy();
    provider.doc.destroy();
  }
}

async function duration(f: () => Promise<unknown>): Promise<number> {
  const began = performance.now();
  await f();
  return performance.now() - began;
}

function median(values: number[]): number {
  const sorted = values.toSorted((a, b) => a - b);
  return (sorted[(sorted.length - 1) >> 1]! + sorted[sorted.length >> 1]!) / 2;
}

/** Makes 100,000 edits of one character. In each 500 the cursor jumps once, and a fifth are backspaces. */
async function burst(text: Y.Text): Promise<void> {
  for (let i = 0, cursor = 0; i < 100_000; i++) {
    if (i % 500 === 0) cursor = (i * 7919) % (text.length + 1);
    if (i % 50 >= 30 && i % 50 < 40) text.delete(--cursor, 1);
    else text.insert(cursor++, String.fromCodePoint(97 + (i % 26)));
    if (i % 100 === 99) await yieldToIO();
  }
}

/** Returns one value for each row of the table. */
async function measure(service: Service): Promise<Record<string, number>> {
  const [writer, reader] = [await service.addUser(), await service.addUser()];

  /** Edits a document while another member watches, and then lets a newcomer open it. */
  const history = async (name: string, edit: (doc: Y.Doc, seen: () => Promise<void>) => Promise<void>) => {
    const [source, watcher] = [await open(writer, name), await open(reader, name)];
    const newcomer = await service.addUser();
    await wait(500);
    const editing = await duration(() => edit(source.doc, () => catchesUp(watcher, source)).then(() => catchesUp(watcher, source)));
    await wait(settleTime);
    downloaded = 0;
    let copy!: Provider;
    const opening = await duration(() => catchesUp((copy = newcomer(name)), source));
    await until(() => copy.synced);
    const overhead = downloaded / Y.encodeStateAsUpdate(source.doc).length;
    close(source, watcher, copy);
    return { editing, opening, overhead };
  };

  const latencies: number[] = [];
  const note = await history('note', async (doc, seen) => {
    for (let i = 0; i < 450; i++) {
      const isSample = i >= 400; // these are typed at a person's pace
      if (isSample) await wait(150);
      const latency = await duration(() => (doc.getText().insert(i, 'Buy milk and bread. '[i % 20]!), seen()));
      if (isSample) latencies.push(latency);
    }
  });
  const paper = await history('paper', (doc) => burst(doc.getText()));
  const picture = await history('picture', async (doc, seen) => {
    for (let i = 0; i <= 25; i++) {
      doc.getMap().set('picture', new Uint8Array(randomBytes(1 << 20)));
      await seen();
    }
  });

  const names = Array.from({ length: 80 }, (_, i) => `small ${i}`);
  const sources = await Promise.all(names.map((name) => open(writer, name)));
  for (const { doc } of sources) doc.getText().insert(0, 'Call the dentist.');
  await wait(settleTime);
  const copies: Provider[] = [];
  const many = await duration(() => Promise.all(names.map((name, i) => catchesUp((copies[i] = reader(name)), sources[i]!))));
  close(...sources, ...copies);

  return {
    'a keystroke, until another member sees it (ms)': median(latencies),
    'a burst of 100,000 edits (ms)': paper.editing,
    'a newcomer opens that document (ms)': paper.opening,
    '80 small notes open (ms)': many,
    'bytes to open, against the size: a note of 450 keystrokes': note.overhead,
    'the same: the burst of 100,000 edits': paper.overhead,
    'the same: a picture of 1 MiB, replaced 25 times': picture.overhead,
  };
}

const rounds = Number(parseArgs({ options: { rounds: { type: 'string', default: '5' } } }).values.rounds);
if (!Number.isInteger(rounds) || rounds < 1) throw new Error('--rounds must be a positive integer');
process.setMaxListeners(0); // each WebsocketProvider listens for the exit

const sides = [startSotto, startYWebsocket].map((start) => ({ start, results: [] as Record<string, number>[] }));
for (let round = 1; round <= rounds; round++) {
  console.error(`round ${round} of ${rounds}`);
  for (const { start, results } of round % 2 === 1 ? sides : sides.toReversed()) {
    const service = await start();
    results.push(await measure(service));
    await service.stop();
  }
}

console.log('| lower is better | sotto | y-websocket | ratio |\n|---|--:|--:|--:|');
for (const row of Object.keys(sides[0]!.results[0]!)) {
  const [ours, theirs] = sides.map(({ results }) => median(results.map((result) => result[row]!)));
  console.log(`| ${row} | ${ours.toFixed(1)} | ${theirs.toFixed(1)} | ${(ours / theirs).toFixed(2)} |`);
}
