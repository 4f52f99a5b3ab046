// The scenarios that the Go client is tested with too. relay/client/scenarios_test.go describes their steps.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { mock, test, type TestContext } from 'node:test';
import { ContentType } from '../src/crypto/content.js';
import { encodeDeadline } from '../src/crypto/deadline.js';
import { decodeNotice } from '../src/crypto/notice.js';
import { derivedOpenKey, derivedSealKey, openSealed, seal } from '../src/crypto/seal.js';
import { markID } from '../src/inbound/acks.js';
import { type Client, Identity, type Letter } from '../src/index.js';
import { type Bytes, fromUTF8, hex, isZero, utf8 } from '../src/util/bytes.js';
import { Flag, type Frame, Type } from '../src/wire/frame.js';
import { ReceiptStatus } from '../src/wire/payload.js';
import { type FakeConn, FakeRelay } from './fakerelay.js';
import { Disk, mockTime, requestIn, turn } from './helpers.js';
import { root } from './vectors.js';

interface Scenario {
  rule: string;
  standby?: boolean;
  steps: { do: string; want?: string[]; sdk?: string[]; because?: string }[];
}

const { differences, scenarios }: { differences: Record<string, string>; scenarios: Scenario[] } =
  JSON.parse(readFileSync(new URL('relay/client/testdata/scenarios.json', root), 'utf8'));

const retryDelay = 5000;
const ackSize = 32 + 16 + 64;
const deadlines: Record<string, number> = { old: -60_000, urgent: 2000 };
const [sender, identity, relayIdentity] = await Promise.all([Identity.generate(), Identity.generate(), Identity.generate()]);

const results: Record<string, (worker: Client, letter: Letter) => void> = {
  done: () => undefined,
  retry: (worker, letter) => worker.retryAfter(letter, retryDelay),
  later: (worker, letter) => worker.skip(letter),
  discard: (worker, letter) => worker.discard(letter),
  error: () => assert.fail('the listener has failed'),
};

const nameOf = (id: Bytes) => fromUTF8(id.subarray(0, 12))!.replaceAll('\0', '');

/** Returns a letter whose text and id are its name. */
async function sealLetter(name: string, lifetime?: number): Promise<Partial<Frame>> {
  const id = markID(utf8(name.padEnd(12, '\0')), true);
  const text = { type: ContentType.text, data: utf8(name) };
  const content = lifetime === undefined ? text : encodeDeadline(Date.now() + lifetime, text);
  const sealed = await seal(sender, derivedSealKey(identity.public), id, content);
  return { id, sender: sender.public, flags: Flag.receipt, ...sealed };
}

/**
 * Mocks the time, and returns a function that lets so many ms pass. Time passes only while no call of WebCrypto is running. The
 * client waits for nothing else here, so a step has had all its effects afterwards, however slow the machine is.
 */
function simulateTime(t: TestContext): (ms: number) => Promise<void> {
  mockTime();
  const running = new Set<Promise<unknown>>();
  const subtle = Object.getPrototypeOf(crypto.subtle) as Record<string, (...args: unknown[]) => Promise<unknown>>;
  for (const name of Object.keys(subtle)) {
    const original = subtle[name]!;
    t.mock.method(subtle, name, (...args: unknown[]) => {
      const call = original.apply(crypto.subtle, args).finally(() => running.delete(call));
      running.add(call);
      return call;
    });
  }
  const idle = async () => {
    for (await turn(); running.size > 0; await turn()) await Promise.allSettled(running);
  };
  return async (ms) => {
    for (let i = 0; i < 10; i++) {
      await idle();
      mock.timers.tick(ms / 10);
    }
    await idle();
  };
}

/** A worker and its scripted relay. */
class Scene {
  readonly events: string[] = [];
  private readonly relay: FakeRelay;
  private readonly storage = new Disk();
  private readonly letters = new Map<string, Partial<Frame>>();
  private readonly notices = new Set<string>();
  private worker!: Client;
  private giveResult: ((name: string) => void) | undefined;

  constructor(private readonly standby: boolean, private readonly pass: (ms: number) => Promise<void>) {
    this.relay = new FakeRelay(relayIdentity, { standby, onFrame: (f, conn) => this.serve(f, conn) });
  }

  async start(): Promise<void> {
    this.worker = await this.relay.client({ identity, storage: this.storage, standby: this.standby });
    this.worker.on('error', () => undefined); // late letters and failing listeners are reported here
    this.worker.on('message', async (letter) => {
      this.events.push(`handle ${letter.text} ${letter.attempt}`);
      const name = await new Promise<string>((resolve) => (this.giveResult = resolve));
      this.giveResult = undefined;
      results[name]!(this.worker, letter);
    });
    await this.worker.connect();
  }

  async stop(): Promise<void> {
    await Promise.all([this.worker.close(), this.pass(50)]);
  }

  /** Performs a step, and lets the worker do all that follows from it. */
  async do(step: string): Promise<void> {
    const conn = this.relay.conns.at(-1)!;
    const [verb, name = ''] = step.split(' ');
    switch (verb) {
      case 'deliver':
        if (!this.letters.has(name)) this.letters.set(name, await sealLetter(name, deadlines[name]));
        conn.send(Type.sealed, this.letters.get(name));
        break;
      case 'reseal':
        conn.send(Type.sealed, await sealLetter(name));
        break;
      case 'wait':
        await this.pass(retryDelay);
        break;
      case 'reconnect':
        conn.end();
        break;
      case 'restart':
        await this.stop();
        await this.start();
        break;
      case 'lose':
      case 'get':
        conn.role(verb === 'get');
        break;
      default:
        assert.ok(step in results, `unknown step ${step}`);
        assert.ok(this.giveResult, `${step}: no listener is running`);
        this.giveResult(step);
    }
    await this.pass(50);
  }

  /** Answers and records a frame of the worker. Like the Go test's relay, it takes the worker's card, and knows no other verb. */
  private serve(f: Frame, conn: FakeConn): boolean {
    switch (f.type) {
      case Type.request:
        conn.respond(f, requestIn(f).t === 'put_card' ? {} : { ok: false, code: 'unknown-verb' });
        break;
      case Type.ack:
        for (let rest = f.payload; rest.length > 0; rest = rest.subarray(ackSize)) {
          const kind = isZero(rest.subarray(48, ackSize)) ? 'unsigned' : 'ack';
          this.events.push(`${kind} ${nameOf(rest.subarray(32))}`);
        }
        break;
      case Type.skip:
        this.events.push(`skip ${nameOf(f.payload.subarray(32))}`);
        break;
      case Type.sealed:
        conn.receipt(f.id, ReceiptStatus.stored);
        void this.recordNotice(f);
    }
    return true;
  }

  private async recordNotice(f: Frame): Promise<void> {
    if (this.notices.has(hex(f.id))) return;
    this.notices.add(hex(f.id));
    const content = await openSealed(sender.public, identity.public, f.id, f.signature, f.payload, [derivedOpenKey(sender)]);
    const { id, reason } = decodeNotice(content.data);
    this.events.push(`notice ${nameOf(id)} ${reason}`);
  }
}

for (const { rule, standby = false, steps } of scenarios) {
  test(rule, async (t) => {
    const scene = new Scene(standby, simulateTime(t));
    t.after(async () => {
      await scene.stop();
      mock.timers.reset();
    });
    await scene.start();
    for (const [i, step] of steps.entries()) {
      if (step.sdk) assert.ok(differences[step.because!], 'a difference needs a reason');
      await scene.do(step.do);
      const got = scene.events.splice(0).toSorted();
      const want = (step.sdk ?? step.want ?? []).toSorted();
      assert.deepEqual(got, want, `step ${i + 1}, ${step.do}: got [${got}], want [${want}]`);
    }
  });
}
