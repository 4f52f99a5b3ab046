// What a device of a shared identity does while it waits for the record of former cards, and if the relay fails to keep it.

import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { ContentType } from '../src/crypto/content.js';
import { newID } from '../src/crypto/identity.js';
import { derivedSealKey, seal } from '../src/crypto/seal.js';
import { Identity, type SottoError } from '../src/index.js';
import { fromHex, utf8 } from '../src/util/bytes.js';
import { type Frame, Type } from '../src/wire/frame.js';
import { type FakeConn, FakeRelay } from './fakerelay.js';
import { collect, Disk, mockTime, pass, requestIn, settled, withFakeRelay } from './helpers.js';
import { until } from './relay.js';

/** Delivers two letters for an unknown key and a readable letter, and returns once the client has asked for the record. */
async function withWaitingLetters(t: TestContext) {
  const onFrame = (f: Frame, conn: FakeConn) => {
    if (f.type === Type.ping) conn.send(Type.pong, { payload: f.payload });
    return requestIn(f).t === 'get_record'; // the test answers it
  };
  const { relay, client } = await withFakeRelay(t, { standby: true, onFrame }, { sharedIdentity: true });
  const [letters, unreadable] = [collect(client, 'message'), collect(client, 'unreadable')];
  const disconnections = collect(client, 'disconnected');
  await client.connect();
  const [conn, from] = [await relay.conn(), await Identity.generate()];
  const known = derivedSealKey(fromHex(client.key, 32)!);
  const unknown = { ...known, id: new Uint8Array(8).fill(7) };
  for (const key of [unknown, unknown, known]) {
    const id = newID();
    const sealed = await seal(from, key, id, { type: ContentType.text, data: utf8('later') });
    conn.send(Type.sealed, { id, sender: from.public, ...sealed });
  }
  return { conn, letters, unreadable, disconnections, request: await conn.request('get_record') };
}

const refusals: Record<string, (conn: FakeConn, request: Frame) => void> = {
  'an empty answer': (conn, request) => conn.respond(request, {}),
  'a refusal': (conn, request) => conn.respond(request, { ok: false, code: 'denied' }),
  'an error': (conn, request) => conn.error(17, 'denied', request.id),
};

for (const [name, refuse] of Object.entries(refusals)) {
  test(`after ${name}, letters for an unknown key are unreadable, and have cost one request`, async (t) => {
    const { conn, letters, unreadable, request } = await withWaitingLetters(t);
    refuse(conn, request);
    await until(() => letters.length === 1);
    assert.equal(unreadable.length, 2);
    assert.equal(conn.got.filter((f) => requestIn(f).t === 'get_record').length, 1);
  });
}

test('if the connection ends first, the letters are neither unreadable nor overtaken', async (t) => {
  const { conn, letters, unreadable, disconnections } = await withWaitingLetters(t);
  conn.end();
  await until(() => disconnections.length > 0);
  assert.deepEqual([letters, unreadable], [[], []]);
});

const outages: Record<string, (conn: FakeConn, request: Frame) => void> = {
  'a failure of the relay': (conn, request) => conn.respond(request, { ok: false, code: 'internal' }),
  'its rate limit': (conn, request) => conn.error(7, 'slow down', request.id),
};

for (const [name, refuse] of Object.entries(outages)) {
  test(`after ${name}, the letters wait for another request`, async (t) => {
    const { conn, letters, unreadable, request } = await withWaitingLetters(t);
    refuse(conn, request);
    const again = await conn.request('get_record', 1);
    assert.deepEqual([letters, unreadable], [[], []]);
    conn.respond(again, {});
    await until(() => letters.length === 1);
  });
}

test('if the relay fails for two minutes, later letters pass', async (t) => {
  mockTime();
  t.mock.method(performance, 'now', Date.now);
  const { conn, letters, unreadable } = await withWaitingLetters(t);
  const [began, realBegan] = [Date.now(), process.uptime()];
  for (let answered = 0; letters.length === 0; await pass(1)) {
    for (const request of conn.got.filter((f) => requestIn(f).t === 'get_record').slice(answered)) {
      conn.respond(request, { ok: false, code: 'internal' });
      answered++;
    }
    assert.ok(process.uptime() - realBegan < 60, 'the letters still wait');
  }
  assert.ok(Date.now() - began >= 120_000);
  assert.equal(unreadable.length, 2);
});

/** Returns a client whose storage has a card from before the sharing. `onPut` answers its requests to write a record. */
async function aboutToShare(t: TestContext, onPut: (request: Frame, conn: FakeConn) => void) {
  const onFrame = (f: Frame, conn: FakeConn) => {
    const { t: verb } = requestIn(f);
    if (f.type === Type.ping) conn.send(Type.pong, { payload: f.payload });
    if (verb === 'capabilities') conn.respond(f, { features: ['records'] });
    if (verb === 'list_records') conn.respond(f, {});
    if (verb === 'put_record') onPut(f, conn);
  };
  const options = { identity: await Identity.generate(), storage: new Disk() };
  const relay = await FakeRelay.start({ onFrame });
  const first = await relay.client(options);
  await first.connect();
  await first.close();
  relay.behave.standby = true;
  const { client } = await withFakeRelay(t, {}, { ...options, sharedIdentity: true, WebSocket: relay.WebSocket });
  return { client, errors: collect(client, 'error') };
}

test('connect() waits until a relay that has failed stores the former cards', async (t) => {
  let puts = 0;
  const { client } = await aboutToShare(t, (f, conn) => conn.respond(f, ++puts < 3 ? { ok: false, code: 'overloaded' } : {}));
  await client.connect();
  assert.equal(puts, 3);
});

test('connect() reports a relay that never stores the former cards, and resolves', async (t) => {
  mockTime();
  let isAsked = false;
  const { client, errors } = await aboutToShare(t, () => (isAsked = true));
  const connected = client.connect();
  await settled(() => isAsked);
  await pass(130);
  await connected;
  assert.deepEqual(errors.map((err) => (err as SottoError).code), ['timeout']);
});
