// The option `durable`. Most tests use a model of an inbox and mocked time, and the last ones a real relay.

import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { Client, Identity, type Letter, ShutdownError } from '../src/index.js';
import { type Frame, Type } from '../src/wire/frame.js';
import { ackToSign, ReceiptStatus } from '../src/wire/payload.js';
import type { FakeConn } from './fakerelay.js';
import { collect, Disk, pass, settled, turn } from './helpers.js';
import { batchOf, codes, producer, queue, quota, worker } from './inboxmodel.js';
import { closeClients, newClient, scratch, startRelay, until, WebSocket } from './relay.js';

after(closeClients);

test('durable requires a storage', async () => {
  const options = { identity: await Identity.generate(), url: 'ws://relay.example', WebSocket, durable: true };
  assert.throws(() => new Client(options), { code: 'malformed', message: /requires the option storage/ });
});

test('a batch outlasts an absent worker, and the wait is reported once', async (t) => {
  const { inbox, client, errors, refused } = await producer(t);
  const sent = client.sendBatch(batchOf(3 * quota));
  await settled(() => errors.length > 0);
  await pass(600);
  assert.ok(inbox.attempts < quota + 80, `${inbox.attempts} attempts`);
  assert.deepEqual(errors.map((err) => /wait until the relay accepts/.test(err.message)), [true]);
  await inbox.drain(3 * quota);
  assert.deepEqual(inbox.accepted, (await sent).map((r) => r.id));
  await client.flush();
  assert.deepEqual(refused, []);
});

for (const name of ['internal', 'goingAway', 'storageFull', 'inboxFull'] as const) {
  test(`queued letters outlast ${name}, whatever retryTimeout says`, async (t) => {
    const { inbox, client, refused } = await producer(t, { retryTimeout: 0 });
    inbox.refusal = () => codes[name];
    const ids = await queue(client, name.endsWith('Full') ? 1 : 5);
    await pass(300);
    inbox.refusal = () => undefined;
    await pass(60);
    await client.flush();
    assert.deepEqual([inbox.accepted, refused], [ids, []]);
  });
}

test('a call that waits gets its own refusal, and a denied letter is not repeated', async (t) => {
  const { inbox, client, refused } = await producer(t);
  for (let i = 0; i < quota; i++) assert.equal((await client.send(worker.key, 'job')).status, 'stored');
  await assert.rejects(client.send(worker.key, 'too many'), (err: Error) => !/unknown/.test(err.message));
  inbox.refusal = () => codes.internal;
  await assert.rejects(client.send(worker.key, 'job'), { code: 'internal' });
  inbox.refusal = () => codes.denied;
  await assert.rejects(queue(client, 1).then(() => client.flush()), { code: 'denied' });
  await pass(60);
  assert.equal(inbox.attempts, quota + 3);
  assert.deepEqual(refused.map((r) => r.error.code), ['quota', 'internal', 'denied']);
});

test('a refusal after a reconnect says that the outcome is unknown', async (t) => {
  const { inbox, client } = await producer(t);
  inbox.refusal = () => {
    inbox.refusal = () => codes.quota;
    inbox.conn.end();
    return codes.quota;
  };
  const rejected = assert.rejects(client.send(worker.key, 'job'), { code: 'quota', message: /outcome is unknown/ });
  await settled(() => inbox.attempts === 1);
  await pass(5);
  await rejected;
});

test('a full queue makes the sender wait, and its letters stay in the storage', async (t) => {
  const { inbox, client, errors, restart } = await producer(t);
  const ids = await queue(client, quota + 1);
  await settled(() => errors.length > 0);
  const giveUp = new AbortController();
  const rejected = assert.rejects(client.send(worker.key, 'too many', { until: 'queued', signal: giveUp.signal }), /given up/);
  await pass(120);
  await client.send((await Identity.generate()).key, 'others are not held up');
  giveUp.abort(new Error('given up'));
  await rejected;

  const stop = new AbortController();
  const incomplete = assert.rejects(client.shutdown(stop.signal), (err) => err instanceof ShutdownError && err.stored === 1);
  await pass(60);
  stop.abort();
  await pass(2);
  await incomplete;

  // The relay repeats a refusal once in each session, even if there is room by then.
  inbox.stored.length = 0;
  inbox.refusal = () => {
    inbox.refusal = () => undefined;
    return codes.quota;
  };
  const next = await restart();
  const later = queue(next, 3);
  await inbox.drain(quota + 4);
  assert.deepEqual(inbox.accepted, [...ids, ...(await later)]);
});

test('a letter that was overtaken is still sent', async (t) => {
  const { inbox, client, refused } = await producer(t);
  const { onFrame } = inbox;
  const arrived: [Frame, FakeConn][] = [];
  inbox.onFrame = (f, conn) => (f.type === Type.sealed ? void arrived.push([f, conn]) : onFrame.call(inbox, f, conn));
  const ids = await queue(client, 2);
  await settled(() => arrived.length === 2);
  inbox.onFrame = onFrame;
  inbox.refusal = () => (inbox.attempts === 1 ? codes.inboxFull : undefined);
  for (const [f, conn] of arrived) inbox.onFrame(f, conn);
  await pass(5);
  assert.deepEqual([inbox.accepted, refused], [ids.toReversed(), []]);
});

test('letters go one at a time while those of an earlier run are being read', async (t) => {
  const { inbox, client, restart } = await producer(t);
  await queue(client, 2);
  await client.shutdown();
  const next = await restart();
  const [older] = inbox.stored;
  inbox.conn.receipt(older!.id, ReceiptStatus.acknowledged, worker.public, await worker.sign(ackToSign(older!.sender, older!.id)));
  await inbox.conn.seen();
  const arrived: Frame[] = [];
  const { onFrame } = inbox;
  inbox.onFrame = (f, conn) => (f.type === Type.sealed ? void arrived.push(f) : onFrame.call(inbox, f, conn));
  await queue(next, 2);
  await settled(() => arrived.length > 0);
  await inbox.conn.seen();
  assert.equal(arrived.length, 1);
  inbox.conn.receipt(arrived[0]!.id, ReceiptStatus.stored);
  await settled(() => arrived.length === 2);
});

test('a read receipt that overtakes stored keeps the pace, even after the deadline of its letter', async (t) => {
  const { inbox, client } = await producer(t);
  const arrived: Frame[] = [];
  const { onFrame } = inbox;
  inbox.onFrame = (f, conn) => (f.type === Type.sealed ? void arrived.push(f) : onFrame.call(inbox, f, conn));
  await client.send(worker.key, 'job', { until: 'queued', deadline: new Date(Date.now() + 1000) });
  await settled(() => arrived.length === 1);
  await pass(2);
  const [late] = arrived;
  inbox.conn.receipt(late!.id, ReceiptStatus.acknowledged, worker.public, await worker.sign(ackToSign(late!.sender, late!.id)));
  await inbox.conn.seen();
  await queue(client, 2);
  await settled(() => arrived.length === 3);
});

test('a held letter ends at its deadline', async (t) => {
  const { inbox, client } = await producer(t);
  inbox.refusal = () => codes.quota;
  await client.send(worker.key, 'job', { until: 'queued', deadline: new Date(Date.now() + 60_000) });
  await pass(61);
  await assert.rejects(client.flush(), { detail: 'deadline' });
  inbox.refusal = () => undefined;
  assert.equal((await client.send(worker.key, 'next')).status, 'stored');
});

test('at a relay in memory, the client warns once and keeps letters until they are read', async (t) => {
  const { inbox, client, errors } = await producer(t, {}, false);
  const { id } = await client.send(worker.key, 'job');
  inbox.accepted.length = 0;
  inbox.conn.end();
  await pass(2);
  await settled(() => inbox.accepted.length > 0);
  assert.deepEqual(inbox.accepted, [id]);
  assert.deepEqual(errors.map((err) => /in memory/.test(err.message)), [true]);
});

test('a member without room holds up no group, and gets its key later', async (t) => {
  const { inbox, client, errors } = await producer(t);
  await queue(client, quota + 1);
  await settled(() => errors.length > 0);
  const group = await client.createGroup();
  await client.invite(group, worker.key);
  await turn();
  await inbox.drain(quota + 2);
});

test('with a real relay, a slow worker holds up no producer, and what was refused never runs', async (t) => {
  const relay = await startRelay(['--data', scratch(), '--limit', 'brep-inbox-per-sender=20']);
  t.after(() => closeClients().then(() => relay.stop()));
  const [sender, recipient] = [await newClient(relay, { storage: new Disk(), durable: true }), await newClient(relay)];
  sender.on('error', () => undefined);
  const handled: string[] = [];
  let resume!: () => void;
  const stalled = new Promise<void>((resolve) => (resume = resolve));
  recipient.on('message', (letter) => stalled.then(() => handled.push(letter.text)));
  const jobs = Array.from({ length: 100 }, (_, i) => ({ to: recipient.key, body: `${i}` }));
  await sender.sendBatch(jobs.slice(0, 20));
  await sender.flush();
  await assert.rejects(sender.send(recipient.key, 'refused'), { code: 'quota' });
  const rest = sender.sendBatch(jobs.slice(20));
  resume();
  await rest;
  await until(() => handled.length >= jobs.length);
  assert.deepEqual(handled.toSorted(), jobs.map((job) => job.body).toSorted());
  assert.deepEqual(handled.slice(0, 21), jobs.slice(0, 21).map((job) => job.body));
});

test('with a real relay, a listener fails only its new letter to a recipient without room', async (t) => {
  const relay = await startRelay(['--data', scratch(), '--limit', 'brep-inbox-per-sender=2']);
  t.after(() => closeClients().then(() => relay.stop()));
  const [service, caller] = [await newClient(relay, { storage: new Disk(), durable: true }), await newClient(relay)];
  const errors = collect(service, 'error');
  for (const status of ['stored', 'stored', 'queued'] as const) await service.send(worker.key, 'reply', { until: status });
  await settled(() => errors.length > 0);
  let result: unknown;
  service.on('message', async () => {
    await turn(); // after which the client cannot tell that the listener is sending
    result = await service.send(worker.key, 'reply').catch((err: { code: string }) => err.code);
  });
  await caller.send(service.key, 'request');
  await settled(() => result !== undefined);
  assert.deepEqual([result, errors.map((err) => (err as { detail?: string }).detail)], ['quota', ['waiting']]);
});

test('with a real relay, a worker stops when it may have been replaced', async (t) => {
  const relay = await startRelay(['--data', scratch()]);
  t.after(() => closeClients().then(() => relay.stop()));
  const identity = await Identity.generate();
  const events: string[] = [];
  const replica = async (name: string, work: (letter: Letter) => Promise<void>): Promise<Client> => {
    const client = await newClient(relay, { identity, storage: new Disk(), durable: true, sharedIdentity: true });
    client.on('error', (err) => events.push(err.message));
    client.on('message', async (letter) => {
      await work(letter);
      events.push(`${name}: ${letter.text}`);
    });
    return client;
  };
  let attempts = 0;
  const first = await replica('first', async ({ signal }) => {
    attempts++;
    if (attempts > 2) return;
    await new Promise((resolve) => signal.addEventListener('abort', resolve));
    await until(() => first.connected || events.length > 0);
    signal.throwIfAborted();
  });
  const sender = await newClient(relay, { storage: new Disk(), durable: true });
  await sender.sendBatch(['unlock', 'lock'].map((body) => ({ to: identity.key, body })));

  // The relay delivers the letter again before the listener has failed.
  await until(() => attempts === 1);
  first.disconnect();
  await until(() => !first.connected);
  await first.connect();
  await until(() => attempts === 2);

  await replica('spare', async () => undefined);
  first.disconnect();
  await until(() => events.length === 2);
  await first.connect();
  await first.claimPrimary();
  await sender.send(identity.key, 'again', { until: 'read' });
  assert.deepEqual(events, ['spare: unlock', 'spare: lock', 'first: again']);
});
