// Linking a device, within the SDK and with the program.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { after, before, test } from 'node:test';
import { concat, utf8 } from '../src/util/bytes.js';
import { type Client, formatRecoveryKey, Identity, parseRecoveryKey } from '../src/index.js';
import {
  type Code, type Confirm, devicePurpose, invite, join, offerIdentity, type Question, receiveIdentity, UnconfirmedError,
} from '../src/pairing/index.js';
import { collect, Disk } from './helpers.js';
import { closeClients, GoClient, idleClient, newClient, type Relay, startRelay, until } from './relay.js';

let relay: Relay;

before(async () => {
  relay = await startRelay();
});

after(async () => {
  await closeClients();
  await relay.stop();
});

const agree: Confirm = () => true;
const decline: Confirm = () => false;
const hesitate: Confirm = ({ signal }) => once(signal, 'abort').then(() => true);
const unasked: Confirm = () => assert.fail('the user was asked');
const unstored = async (): Promise<void> => assert.fail('the identity was stored');
const store = async (): Promise<void> => undefined;

/** Returns the clients of an old and a new device. The identity has a separate X25519 key. */
async function devices(): Promise<{ identity: Identity; old: Client; fresh: Client }> {
  const identity = await (await Identity.generate({ extractable: true })).withX25519(new Uint8Array(32).fill(7));
  return { identity, old: await newClient(relay, { identity }), fresh: await newClient(relay) };
}

function offer(client: Client, confirm: Confirm): [Code, Promise<void>] {
  const { code, handOver } = offerIdentity(client, { confirm, relay: relay.url });
  return [code, handOver()];
}

function recording(asked: Question[]): Confirm {
  return (question) => asked.push(question) > 0;
}

test('both devices show the same words, and the old one succeeds after the new one has stored the identity', async () => {
  const { identity, old, fresh } = await devices();
  const asked: Question[] = [];
  let stored: Identity | undefined;
  const keep = async (id: Identity): Promise<void> => void (stored = id);
  const [code, handing] = offer(old, recording(asked));
  const [received] = await Promise.all([
    receiveIdentity(fresh, String(code), { confirm: recording(asked), extractable: true, store: keep }),
    handing.then(() => assert.ok(stored)),
  ]);
  assert.equal(await received.export(), await identity.export());
  assert.match(asked[0]!.words, /^(\w+ ){5}\w+$/);
  assert.deepEqual(asked.map((q) => [q.words, q.identity]), [0, 1].map(() => [asked[0]!.words, identity.key]));
  assert.ok(asked.some((q) => q.warning.includes('for good')));
});

test('either user can decline, which ends the question of the other', async () => {
  const { old, fresh } = await devices();
  const truthy = (() => 'no') as never;
  for (const [atOld, atNew] of [[decline, agree], [agree, decline], [decline, hesitate], [hesitate, decline], [truthy, agree]]) {
    const [code, handing] = offer(old, atOld!);
    await Promise.all([
      assert.rejects(handing, { code: 'cancelled' }),
      assert.rejects(receiveIdentity(fresh, code, { confirm: atNew!, store: unstored }), { code: 'cancelled' }),
    ]);
  }
});

test('a wrong code, or one of another purpose, asks nobody', async () => {
  const { old, fresh } = await devices();
  const options = { confirm: unasked, store: unstored };
  const [code, handing] = offer(old, unasked);
  await assert.rejects(join(fresh, code, { purpose: 'contact' }), { purpose: devicePurpose });
  const wrong = String(code).replace(/-[a-z]+/, (word) => (word === '-zoo' ? '-zebra' : '-zoo'));
  await Promise.all([handing, receiveIdentity(fresh, wrong, options)].map((p) => assert.rejects(p, { code: 'refused' })));

  const invitation = invite(old, { purpose: 'share' });
  const stop = new AbortController();
  const waiting = assert.rejects(invitation.wait(stop.signal));
  await assert.rejects(receiveIdentity(fresh, invitation.code, options), { purpose: 'share' });
  stop.abort();
  await waiting;
  await assert.rejects(receiveIdentity(fresh, '4821-hrabor-corn', options), (err: Error) => !/hrabor|harbor/.test(err.message));
});

test('the new device takes only the identity that it has talked to, and only with consent', async () => {
  const { identity, old, fresh } = await devices();
  const other = await Identity.generate({ extractable: true });
  for (const [text, confirm, message] of [
    [await identity.export(), decline, /declined on this device/],
    [await other.export(), agree, /another identity than its own/],
    ['nothing', agree, /invalid identity/],
  ] as const) {
    const invitation = invite(old, { purpose: devicePurpose });
    const sent = invitation.wait().then((channel) => channel.send(concat(Uint8Array.of(2), utf8(text))));
    const late: Confirm = (question) => sent.then(() => confirm(question));
    await assert.rejects(receiveIdentity(fresh, invitation.code, { confirm: late, store: unstored }), { message });
  }
});

test('the old device learns that an identity was sent, but not reported as stored', async () => {
  const { old, fresh } = await devices();
  for (const failing of [async () => false, () => Promise.reject(new Error('full'))]) {
    const [code, handing] = offer(old, agree);
    const receiving = receiveIdentity(fresh, code, { confirm: agree, store: failing });
    await Promise.all([assert.rejects(handing, UnconfirmedError), assert.rejects(receiving)]);
  }
  const [code, handing] = offer(old, agree);
  await Promise.all([
    assert.rejects(handing, UnconfirmedError),
    receiveIdentity(fresh, code, { confirm: agree, store: async () => void (await old.close()) }),
  ]);
});

test('there is no code for an identity that is not extractable, or without a question', async () => {
  const { old, fresh } = await devices();
  const locked = await newClient(relay, { identity: await Identity.generate() });
  assert.throws(() => offerIdentity(locked, { confirm: agree }), { code: 'identity', message: /not extractable/ });
  for (const options of [undefined, {}, { confirm: true }, { confirm: agree, purpose: 'contact' }]) {
    assert.throws(() => offerIdentity(old, options as never), { code: 'malformed' });
  }
  await assert.rejects(receiveIdentity(fresh, '1-zoo-zoo', { confirm: agree } as never), /the option store/);
});

test('the program is the other side in either role', async () => {
  const { identity, old, fresh } = await devices();
  const go = new GoClient(relay);
  const asked: Question[] = [];
  const [code, handing] = offer(old, recording(asked));
  const [joined] = await Promise.all([go.start('device join', String(code), '--yes'), handing]);
  assert.ok(joined.stderr.includes(asked[0]!.words));
  assert.equal(readFileSync(go.path('identity'), 'utf8'), await identity.export());

  for (const confirm of [recording(asked), decline]) {
    const run = go.start('device link', '--yes', '--json');
    const [line] = await once(createInterface(run.child.stdout!), 'line');
    const receiving = receiveIdentity(fresh, JSON.parse(line).code, { confirm, store, extractable: true });
    if (confirm === decline) {
      await Promise.all([assert.rejects(receiving, { code: 'cancelled' }), assert.rejects(run, /the other device has declined/)]);
    } else {
      assert.equal(await (await receiving).export(), await identity.export());
      assert.ok((await run).stdout.includes(asked[1]!.words));
    }
  }
});

test('the program reads and prints the recovery keys of the SDK', async () => {
  const key = await formatRecoveryKey(await Identity.generate({ extractable: true }));
  const go = new GoClient(relay);
  const restoring = go.start('device restore');
  restoring.child.stdin!.end(key);
  await restoring;
  assert.equal(await go.run('device recovery-key'), `${key}\n`);
});

test("the program opens a letter for the SDK's former card", async () => {
  const [identity, storage, friend] = [await Identity.generate({ extractable: true }), new Disk(), await newClient(relay)];
  await (await newClient(relay, { identity, storage })).close();
  await friend.send(identity.key, 'to the former card');
  await friend.close();
  const phone = await newClient(relay, { identity, storage, sharedIdentity: true });
  assert.notEqual(phone.recordTable.cached('cards').length, 0, 'connect waits until the relay has the keys');
  await phone.close();

  const go = new GoClient(relay);
  const restoring = go.start('device restore');
  restoring.child.stdin!.end(await formatRecoveryKey(identity));
  await restoring;
  assert.match(await go.run('recv'), /to the former card/);
});

test("the SDK opens a letter for the program's former card", async () => {
  const [go, friend] = [new GoClient(relay), await newClient(relay)];
  const key = await go.key();
  await go.run('recv', '--state');
  await friend.send(key, 'first');
  const identity = await parseRecoveryKey(await go.run('device recovery-key'));
  await go.run('recv');
  await friend.send(key, 'to the former card');
  await friend.close();

  const laptop = idleClient(relay, { identity, sharedIdentity: true });
  const letters = collect(laptop, 'message');
  await laptop.connect();
  await until(() => letters.length > 0);
  assert.equal(letters[0]!.text, 'to the former card');
});
