// A service that answers from its listener is not held up by askers who read slowly.

import assert from 'node:assert/strict';
import { after, afterEach, before, test } from 'node:test';
import { setTimeout as wait } from 'node:timers/promises';
import type { Client, ClientOptions, SendOptions, SottoError } from '../src/index.js';
import { WaitBudget } from '../src/outbox/waitbudget.js';
import { collect, turn } from './helpers.js';
import { closeClients, newClient, type Relay, startRelay, until } from './relay.js';

let relay: Relay;
let modest: Relay;
let small: Relay;

const quota = process.env.TEST_FULL_SIZE ? 1000 : 100;

before(async () => {
  relay = await startRelay(['--log-level', 'error']);
  modest = await startRelay(['--log-level', 'error', '--limit', `brep-inbox-per-sender=${quota}`]);
  const limits = ['brep-inbox-per-sender=10', 'brep-inbox-messages=20', 'outbox-messages=2', 'window-messages=2'];
  small = await startRelay(['--log-level', 'error', ...limits.flatMap((limit) => ['--limit', limit])]);
});
afterEach(closeClients);
after(() => Promise.all([relay.stop(), modest.stop(), small.stop()]));

const clear = { protection: 'clear' } as const;

/** Returns a client that answers each letter, and the errors of its answers. */
async function newService(at: Relay, how: { send?: SendOptions; client?: Partial<ClientOptions>; awaitsFirst?: boolean } = {}) {
  const [client, failed] = [await newClient(at, { ...how.client, acceptUnsealed: true }), [] as SottoError[]];
  client.on('message', async (letter) => {
    if (how.awaitsFirst) await turn();
    await client.send(letter.from, 'answer', { ...clear, ...how.send }).catch((err: SottoError) => failed.push(err));
  });
  return { client, failed };
}

/** Returns a client that has asked questions, and takes `ms` for each answer. */
async function newAsker(at: Relay, service: Client, questions: number, ms: number) {
  const asker = { client: await newClient(at, { acceptUnsealed: true }), ms, answers: 0 };
  asker.client.on('message', async () => {
    if (asker.ms > 0) await wait(asker.ms);
    asker.answers++;
  });
  await Promise.all(Array.from({ length: questions }, () => asker.client.send(service.key, 'question', clear)));
  return asker;
}

/** Waits until a new user, whose question is behind all others, has an answer. */
async function askOnce(at: Relay, service: Client): Promise<void> {
  const user = await newAsker(at, service, 1, 0);
  await until(() => user.answers === 1);
}

function assertTooSlow(failed: SottoError[], code: string): void {
  assert.ok(failed.length > 0, 'the listener has waited for every answer');
  for (const err of failed) {
    assert.equal(err.code, code);
    assert.match(err.message, /reads too slowly.*after the listener has returned/);
  }
}

for (const awaitsFirst of [false, true]) {
  test(`one who reads an answer a second does not stall a listener that answers ${awaitsFirst ? 'after an await' : 'at once'}`, async () => {
    const { client, failed } = await newService(modest, { awaitsFirst, send: { protection: 'sealed' } });
    const questions = quota + 400;
    const slow = await newAsker(modest, client, questions, 1000);
    await askOnce(modest, client);
    assertTooSlow(failed, 'quota');
    assert.ok(questions - failed.length - slow.answers <= quota, 'the relay could not store all unread answers');
    slow.ms = 0;
    await until(() => slow.answers + failed.length === questions);
  });
}

test('nor one whose answers are refused and wait for another attempt', async () => {
  const { client, failed } = await newService(small, { send: { until: 'stored' } });
  const slow = await newAsker(small, client, 0, 1000);
  for (const stranger of await Promise.all([1, 2, 3, 4].map(() => newClient(small)))) {
    for (let i = 0; i < 5; i++) await stranger.send(slow.client.key, 'filler', { ...clear, until: 'stored' });
  }
  for (let i = 0; i < 9; i++) await slow.client.send(client.key, 'question', clear);
  await askOnce(small, client);
  assertTooSlow(failed, 'inbox-full');
});

test('several keys cannot stall a listener by filling its outbox', async () => {
  const { client, failed } = await newService(relay, { client: { pending: { messages: 50 } } });
  const refused = collect(client, 'refused');
  const keys = [];
  for (let i = 0; i < 4; i++) keys.push(await newAsker(relay, client, 150, 1000));
  await askOnce(relay, client);
  for (const key of keys) key.ms = 0;
  for (const key of keys) await until(() => key.answers === 150);
  assert.deepEqual([...failed, ...refused], []);
});

test('a fast reader gets all answers, although they exceed the quota by 1,500', async () => {
  const { client, failed } = await newService(modest);
  const questions = quota + 1500;
  const fast = await newAsker(modest, client, questions, 1);
  await until(() => fast.answers + failed.length === questions);
  assert.deepEqual(failed, []);
});

test('recipients have 2 s each and 4 s together, and earn time by reading', async (t) => {
  t.mock.timers.enable({ apis: ['Date', 'setTimeout'] });
  const budget = new WaitBudget();
  const timeFor = async (to: string): Promise<number> => {
    const start = Date.now();
    const spent = (async () => {
      while (await budget.wait(to, { from: to }, () => new Promise(() => {})));
      return true;
    })();
    while (!(await Promise.race([spent, turn()]))) t.mock.timers.tick(10);
    return Date.now() - start;
  };
  assert.equal(await timeFor('a'), 2000);
  assert.equal(await timeFor('a'), 0);
  budget.credit('a', 10, 0);
  assert.equal(await timeFor('a'), 50);
  assert.equal(await timeFor('b'), 2000);
  await timeFor('c');
  assert.ok((await timeFor('d')) < 150);
});
