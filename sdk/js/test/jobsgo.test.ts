// Deadlines and idempotency keys between this client and Go's.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { hex, random } from '../src/util/bytes.js';
import { Identity } from '../src/index.js';
import { goClient } from './gomember.js';
import { collect } from './helpers.js';
import { buildPeer, closeClients, newClient, type Relay, startRelay, until } from './relay.js';

let relay: Relay;
let program: string;
before(async () => void ([relay, program] = await Promise.all([startRelay(), buildPeer()])));
after(() => closeClients().then(() => relay.stop()));

const hour = 3600_000;

test('a letter from Go has its deadline and the same derived id, and Go hears when it is late', async (t) => {
  const seed = random(32);
  const go = await goClient(t, program, relay, hex(seed));
  const worker = await newClient(relay);
  const letters = collect(worker, 'message');
  const deadline = Date.now() + hour;
  assert.equal(await go.call(`job ${worker.key} größe ${deadline}`), 'read');

  const twin = await newClient(relay, { identity: await Identity.fromSeed(seed), secondary: true });
  const { id } = await twin.send(worker.key, 'repeat', { idempotencyKey: 'größe' });

  t.mock.method(worker.relay, 'timeUntil', () => 0);
  assert.equal(await go.call(`job ${worker.key} other ${deadline}`), 'late');
  assert.deepEqual(letters.map((l) => [l.id, l.text, l.deadline?.getTime()]), [[id, 'größe', deadline]]);
});

test('Go reads a deadline, and reports a late letter', async (t) => {
  const go = await goClient(t, program, relay);
  await go.call('work');
  const producer = await newClient(relay);
  const answers = collect(producer, 'message');
  const deadline = new Date(Date.now() + hour);
  await producer.send(go.key, 'unlock', { deadline });
  await until(() => answers.length > 0);
  assert.equal(answers[0]!.text, `unlock ${deadline.getTime()}`);

  const { now } = Date;
  t.mock.method(Date, 'now', () => now() - 120_000);
  const slow = await newClient(relay);
  const late = slow.send(go.key, 'late', { deadline: new Date(now()), until: 'read' });
  await assert.rejects(late, { detail: 'deadline', message: /the recipient discarded/ });
});
