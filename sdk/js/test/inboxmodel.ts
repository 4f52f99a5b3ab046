// A producer of jobs, and a model of its worker's inbox.

import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { type Client, type ClientOptions, Identity } from '../src/index.js';
import { hex, u16 } from '../src/util/bytes.js';
import { Flag, type Frame, Type } from '../src/wire/frame.js';
import { ackToSign, ReceiptStatus } from '../src/wire/payload.js';
import type { FakeConn } from './fakerelay.js';
import { collect, Disk, mockTime, pass, requestIn, withFakeRelay } from './helpers.js';

export const worker = await Identity.generate();
export const codes = { quota: 9, inboxFull: 10, storageFull: 11, denied: 17, goingAway: 19, internal: 24 };
export const quota = 8;

/** The worker's inbox at a fake relay. */
class Inbox {
  readonly stored: Frame[] = [];
  /** The ids of all letters that were stored, in that order. */
  readonly accepted: string[] = [];
  attempts = 0;
  /** Returns the code with which a letter is refused, if any. */
  refusal: (f: Frame) => number | undefined = () => undefined;
  conn!: FakeConn;

  onFrame(f: Frame, conn: FakeConn): void {
    this.conn = conn;
    if (requestIn(f).t === 'capabilities') conn.respond(f, { limits: { inbox_sender_messages: quota } });
    if (f.type !== Type.sealed) return;
    if (hex(f.payload.subarray(0, 32)) !== worker.key) return conn.receipt(f.id, ReceiptStatus.stored);
    this.attempts++;
    assert.ok(f.flags & Flag.storeFirst);
    const isRepeat = this.accepted.includes(hex(f.id));
    const code = this.refusal(f) ?? (this.stored.length < quota || isRepeat ? undefined : codes.quota);
    if (code !== undefined) return conn.receipt(f.id, ReceiptStatus.refused, u16(code));
    if (!isRepeat) {
      this.stored.push(f);
      this.accepted.push(hex(f.id));
    }
    conn.receipt(f.id, ReceiptStatus.stored);
  }

  /** Lets the worker read until so many letters have been stored. */
  async drain(total: number): Promise<void> {
    for (let seconds = 0; this.accepted.length < total; seconds++) {
      assert.ok(seconds < 600, `only ${this.accepted.length} of ${total} letters were stored`);
      for (const f of this.stored.splice(0)) {
        this.conn.receipt(f.id, ReceiptStatus.acknowledged, worker.public, await worker.sign(ackToSign(f.sender, f.id)));
      }
      await this.conn.seen();
      await pass(1);
    }
  }
}

/** Returns a client that sends to that inbox, by default with the option `durable`. From then on, the time is mocked. */
export async function producer(t: TestContext, options: Partial<ClientOptions> = {}, durable = true) {
  const inbox = new Inbox();
  const settings = { identity: await Identity.generate(), storage: new Disk(), durable: true, ...options };
  const { relay, client } = await withFakeRelay(t, { durable, onFrame: (f, conn) => inbox.onFrame(f, conn) }, settings);
  const [errors, refused] = [collect(client, 'error'), collect(client, 'refused')];
  client.on('warning', () => undefined); // of the letters that a test leaves queued
  await client.connect();
  mockTime();
  const restart = async (): Promise<Client> => {
    const next = await relay.client(settings);
    t.after(() => next.close());
    next.on('error', () => undefined);
    await next.connect();
    return next;
  };
  return { inbox, client, errors, refused, restart };
}

export async function queue(client: Client, count: number): Promise<string[]> {
  const ids = [];
  for (let i = 0; i < count; i++) ids.push((await client.send(worker.key, 'job', { until: 'queued' })).id);
  return ids;
}

export const batchOf = (count: number) => Array.from({ length: count }, (_, i) => ({ to: worker.key, body: `${i}` }));
