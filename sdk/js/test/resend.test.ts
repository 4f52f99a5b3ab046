// The relay delivers a letter again that has not been handled yet. No answer may delete its only copy.

import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { Acks, markID } from '../src/inbound/acks.js';
import { random, utf8 } from '../src/util/bytes.js';
import { ContentType } from '../src/crypto/content.js';
import { encrypt } from '../src/crypto/encrypted.js';
import { derivedSealKey, seal } from '../src/crypto/seal.js';
import { Identity } from '../src/index.js';
import type { Session } from '../src/session/session.js';
import { Flag, type Frame, newFrame, Type } from '../src/wire/frame.js';
import { collect, withFakeRelay } from './helpers.js';

const peer = await Identity.generate();
const job = { type: ContentType.text, data: utf8('job') };

async function setUp(t: TestContext) {
  const identity = await Identity.generate();
  const { relay, client } = await withFakeRelay(t, {}, { identity, acceptUnsealed: true });
  await client.connect();
  const conn = await relay.conn();
  const id = markID(random(16), true);
  const sealed = await seal(peer, derivedSealKey(identity.public), id, job);
  const deliver = async (flags = 0) => {
    conn.send(Type.sealed, { id, sender: peer.public, flags: Flag.receipt | flags, ...sealed });
    await conn.seen();
  };
  const finalAnswers = async () => {
    await client.close(); // which sends the acknowledgements that wait
    return conn.got.map((f) => f.type).filter((type) => type === Type.ack || type === Type.skip);
  };
  return { client, conn, identity, deliver, finalAnswers };
}

test('the repeat of a skipped letter is skipped too', async (t) => {
  const { client, conn, deliver, finalAnswers } = await setUp(t);
  client.on('message', (letter) => client.retryAfter(letter, 3600_000));
  await deliver();
  await conn.frame(Type.skip);
  await deliver();
  assert.deepEqual(await finalAnswers(), [Type.skip, Type.skip]);
});

for (const isHandled of [false, true]) {
  test(`the kept repeat of an ephemeral letter is acknowledged only with that letter, handled=${isHandled}`, async (t) => {
    const { client, conn, deliver, finalAnswers } = await setUp(t);
    await deliver(Flag.ephemeral);
    await deliver();
    if (isHandled) {
      const letters = collect(client, 'message');
      await conn.frame(Type.ack);
      assert.equal(letters.length, 1);
    }
    assert.deepEqual(await finalAnswers(), isHandled ? [Type.ack] : []);
  });
}

test('a skipped ciphertext that comes under another id leaves the window under that id', async (t) => {
  const { client, conn, identity, finalAnswers } = await setUp(t);
  client.on('message', (letter) => client.retryAfter(letter, 3600_000));
  const frame = { sender: peer.public, ...(await encrypt(peer, identity.public, identity.x25519.public, job)) };
  conn.send(Type.encryptedData, { ...frame, id: random(16) });
  await conn.frame(Type.skip);
  const otherID = random(16);
  conn.send(Type.encryptedData, { ...frame, id: otherID });
  await conn.seen();
  assert.deepEqual(await finalAnswers(), [Type.skip, Type.ack]);
  assert.deepEqual((await conn.frame(Type.ack)).payload.slice(32, 48), otherID);
});

test('a skip does not overtake an acknowledgement', async () => {
  const sent: number[] = [];
  const session = { send: (f: Frame) => void sent.push(f.type) } as unknown as Session;
  const frame = newFrame(Type.sealed, { id: random(16), sender: peer.public });
  const acks = new Acks(peer);
  await acks.add(frame, session);
  acks.skip(frame, session);
  assert.deepEqual(sent, [Type.ack, Type.skip]);
});
