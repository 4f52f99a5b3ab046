// Compares channels with letters, between two clients in this process, through `sotto serve
// --limits off` over a loopback WebSocket. Run it with `npm run bench [-- SECONDS]`.

import { allowAll, Channels } from '../src/channel/index.js';
import { closeClients, newClient, startRelay } from './relay.js';

const seconds = Number(process.argv[2] ?? 3);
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

const relay = await startRelay(['--limits', 'off']);
const [ann, ben] = await Promise.all([newClient(relay), newClient(relay)]);
const [dialer, listener] = [new Channels(ann), new Channels(ben)];
const small = new Uint8Array(128);
const large = new Uint8Array(64 << 10);

async function letters(): Promise<number> {
  let received = 0;
  ben.on('message', () => received++);
  await ben.cardSerial();
  await ann.send(ben.key, small, { until: 'read' }); // fetches the card
  return rate(64, () => ann.send(ben.key, small), async (count) => {
    const missing = () => count + 1 - received;
    while (missing() > 0) await new Promise((resolve) => setTimeout(resolve, 1));
  });
}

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

const show = (what: string, n: number, unit: string) => console.log(`${what.padEnd(36)}${n.toFixed(0).padStart(10)} ${unit}`);
const base = await letters();
show('letters, 128 B, pipelined', base, 'per second');
const fast = await messages(small);
show('channel messages, 128 B, pipelined', fast, `per second, ${(fast / base).toFixed(0)} times the letters`);
show('channel messages, 64 KiB', ((await messages(large)) * large.length) / 1e6, 'MB/s');
show('calls, 128 B, one at a time', await calls(), 'per second');
await closeClients();
await relay.stop();
