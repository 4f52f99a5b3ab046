// Letters wait for a year at real relays, whose clocks the test advances.

import assert from 'node:assert/strict';
import { before, describe, test, type TestContext } from 'node:test';
import { WebSocket as Socket } from 'ws';
import { type ClientOptions, Identity, MemoryStorage, type WebSocketClass } from '../src/index.js';
import { decodeFrame, Type } from '../src/wire/frame.js';
import { collect, Disk } from './helpers.js';
import {
  buildFastForward, closeClients, freePort, idleClient, newClient, type Relay, scratch, startRelay, until,
} from './relay.js';

type Device = Partial<ClientOptions> & { identity: Identity };

/** A socket whose acknowledgements never arrive. */
class LosingSocket extends Socket {
  override send(data: Uint8Array<ArrayBuffer>): void {
    if (decodeFrame(data).type !== Type.ack) super.send(data);
  }
}

let program: string;

async function newDevice(options: Partial<ClientOptions> = { storage: new Disk() }): Promise<Device> {
  return { identity: await Identity.generate(), ...options };
}

async function setUp(t: TestContext, relayCount = 1) {
  const ports = await Promise.all(Array.from({ length: relayCount }, freePort));
  const url = (n: number) => `ws://127.0.0.1:${ports[n]}/`;
  const relays = await Promise.all(ports.map((port, n) => {
    const mesh = ['--mesh', 'open', '--mesh-private-addresses', '--advertise', url(n), '--peer', url(1 - n)];
    const args = ['--data', scratch(), '--log-level', 'error'];
    return startRelay(relayCount === 1 ? args : [...args, ...mesh], port, program);
  }));
  const realNow = Date.now;
  let skipped = 0;
  Date.now = () => realNow() + skipped;
  t.after(async () => {
    await closeClients();
    await Promise.all(relays.map((relay) => relay.stop()));
    Date.now = realNow;
  });
  const pass = async (days: number): Promise<void> => {
    await closeClients();
    // The first relay's clock is advanced last, since that relay announces its mail again when its clock has moved.
    for (const relay of [...relays].reverse()) await relay.skip!(days * 86_400);
    skipped += days * 86_400_000;
  };
  return { relays, relay: relays[0]!, pass };
}

async function write(relay: Relay, to: Device, text: string): Promise<void> {
  const sender = await newClient(relay);
  await sender.send(to.identity.key, text);
  await sender.shutdown();
}

/** Logs a device in and out, without handling a letter. */
async function visit(relay: Relay, device: Device): Promise<void> {
  const client = await newClient(relay, device);
  await client.close();
}

/**
 * Returns all letters that a device is handed. A newly sent letter marks the end of the letters that have waited at this relay.
 */
async function read(relay: Relay, device: Device, atLeast = 0): Promise<string[]> {
  const client = idleClient(relay, device);
  const [letters, unreadable] = [collect(client, 'message'), collect(client, 'unreadable')];
  await client.connect();
  await until(() => letters.length + unreadable.length >= atLeast);
  await write(relay, device, 'end');
  await until(() => letters.at(-1)?.text === 'end');
  await client.shutdown();
  assert.deepEqual(unreadable, []);
  return letters.slice(0, -1).map(({ text }) => text!);
}

describe('a letter that has waited for a year opens, and is handled once', { skip: process.platform !== 'linux' }, () => {
  before(async () => {
    program = await buildFastForward();
  });

  test('with random keys, derived keys, a lost ACK, and on a second device', async (t) => {
    const { relay, pass } = await setUp(t);
    const random = await newDevice();
    const derived = await newDevice({ storage: new MemoryStorage() });
    const unlucky = await newDevice();
    const first = await newDevice({ storage: new Disk(), sharedIdentity: true });
    for (const recipient of [random, derived, unlucky, first]) {
      await visit(relay, recipient);
      await write(relay, recipient, 'hello');
    }
    assert.deepEqual(await read(relay, { ...unlucky, WebSocket: LosingSocket as unknown as WebSocketClass }), ['hello']);
    await pass(365);

    for (const recipient of [random, derived, { ...first, storage: new Disk() }]) {
      assert.deepEqual(await read(relay, recipient), ['hello']);
    }
    for (const recipient of [random, derived, unlucky, first]) assert.deepEqual(await read(relay, recipient), []);
  });

  test('if it is sealed to the previous card, to one from before the identity was shared, or is left unhandled', async (t) => {
    const { relay, pass } = await setUp(t);
    const [renewing, sharing, idle] = await Promise.all([newDevice(), newDevice(), newDevice()]);
    for (const recipient of [renewing, sharing]) await visit(relay, recipient);
    await pass(45); // both cards are due for renewal
    await visit(relay, idle);
    const sender = await newClient(relay);
    for (const { identity } of [renewing, sharing]) await sender.send(identity.key, 'first');
    const second = { ...sharing, storage: new Disk(), sharedIdentity: true };
    assert.deepEqual(await read(relay, renewing), ['first']);
    assert.deepEqual(await read(relay, { ...sharing, sharedIdentity: true }), ['first']);
    assert.deepEqual(await read(relay, second), []);
    for (const { identity } of [renewing, sharing, idle]) await sender.send(identity.key, 'hello'); // to the cards that it knows
    await pass(365);

    for (const recipient of [renewing, second]) assert.deepEqual(await read(relay, recipient), ['hello']);
    for (let i = 0; i < 2; i++) {
      await visit(relay, idle);
      await pass(20);
    }
    assert.deepEqual(await read(relay, idle), ['hello']);
  });

  test('at another relay of a mesh', async (t) => {
    const { relays: [a, b], pass } = await setUp(t, 2);
    const derived = await newDevice({ storage: new MemoryStorage() });
    await visit(a!, derived);
    await write(a!, derived, 'hello');
    await pass(365);
    assert.deepEqual(await read(b!, derived, 1), ['hello']);
    assert.deepEqual(await read(a!, { ...derived, storage: new MemoryStorage() }), []);
  });
});
