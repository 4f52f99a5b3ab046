// Turning notifications on and off, at a relay that answers as the test says.

import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { base64url, random } from '../src/util/bytes.js';
import { keyBytes } from '../src/crypto/identity.js';
import { Identity } from '../src/index.js';
import { disablePush, enablePush, pushState, resumePush, updatePush } from '../src/push/index.js';
import { FakeRelay } from './fakerelay.js';
import { collect, Disk, requestIn } from './helpers.js';
import { fakeRegistration, fakeUser, scope } from './pushkit.js';
import { until } from './relay.js';

async function setUp(t: TestContext) {
  const state = { key: base64url(random(65)), refusals: [] as string[], requests: [] as Record<string, string>[], made: 0 };
  const relay = await FakeRelay.start({
    onFrame(f, conn) {
      const request = requestIn(f);
      const capabilities = state.key ? { features: ['push'], push_key: state.key } : { unavailable: { push: 'by choice' } };
      if (request.t === 'capabilities') conn.respond(f, capabilities);
      if (!request.t?.endsWith('_push')) return;
      state.requests.push(request);
      conn.respond(f, state.refusals.length > 0 ? { ok: false, code: state.refusals.shift() } : {});
    },
  });
  const options = { identity: await Identity.generate(), storage: new Disk() };
  const load = async () => {
    const client = await relay.client(options);
    t.after(() => client.close());
    return client;
  };
  return { state, load, ...fakeRegistration(() => ({ endpoint: `endpoint ${++state.made}`, keys: { p256dh: 'p', auth: 'a' } })) };
}

test('the choice survives a reload, and is renewed after each login, afresh if necessary', async (t) => {
  const [{ state, load, registration, endpoint }, user] = [await setUp(t), fakeUser('granted')];
  let client = await load();
  await client.connect();
  await updatePush(client, registration, { title: 'ignored' });
  const logs = [{ group: `${client.key}/${'0'.repeat(32)}`, name: 'chat' }];
  const enabled = enablePush(client, registration, { title: 'Hi', logs: [...logs, ...logs] });
  assert.equal(user.asked, 1, 'it asks before any await');
  await enabled;
  const { logs: ids, device, req: _req, ...fields } = state.requests.shift()!;
  assert.equal(device!.length, 22);
  assert.deepEqual([fields, ids!.length], [{ t: 'put_push', endpoint: 'endpoint 1', p256dh: 'p', auth: 'a', title: 'Hi', url: scope, muted: '' }, 43]);
  await client.close();

  client = await load();
  const errors = collect(client, 'error');
  await updatePush(client, registration, { muted: [client.key] });
  assert.deepEqual(await resumePush(client, registration), { status: 'on', logs, muted: [client.key] });
  const logIn = async (requests: number) => {
    client.disconnect();
    await until(() => !client.connected);
    await client.connect();
    await until(() => state.requests.length === requests);
    return state.requests.splice(0).map((r) => [r.device, r.endpoint, r.title, r.logs, r.muted]);
  };
  const put = (n: number) => [device, `endpoint ${n}`, 'Hi', ids, base64url(keyBytes(client.key))];
  assert.deepEqual(await logIn(1), [put(1)]);
  state.refusals = ['expired'];
  assert.deepEqual(await logIn(2), [put(1), put(2)]);
  state.key = base64url(random(65));
  assert.deepEqual(await logIn(1), [put(3)]);
  state.refusals = ['quota'];
  await logIn(1);
  await until(() => errors.length === 1);
  assert.equal((await pushState(client, registration)).status, 'failed');
  assert.equal((await resumePush(client, registration)).status, 'on');

  await disablePush(client, registration);
  assert.equal(state.requests.at(-1)!.device, device);
  assert.deepEqual([state.requests.at(-1)!.t, endpoint(), await resumePush(client, registration)], ['delete_push', undefined, { status: 'off', logs: [], muted: [] }]);
});

test('a failure names its cause and changes nothing', async (t) => {
  const { state, load, registration, endpoint } = await setUp(t);
  const client = await load();
  await client.connect();
  const fails = async (options: object, error: RegExp, status: string, at = registration) => {
    await assert.rejects(enablePush(client, at, options), error);
    assert.deepEqual([endpoint(), await pushState(client, at)], [undefined, { status, logs: [], muted: [] }]);
  };
  let user = fakeUser('denied');
  for (const options of [{ title: 'é'.repeat(33) }, { url: 'javascript:0' }, { logs: ['chat'] }, { logs: [null] }, { muted: ['bob'] }]) await fails(options, /malformed/, 'off');
  await fails({}, /unsupported-version: this browser has no Web Push/, 'unsupported', { scope, unregister() {} } as never);
  assert.equal(user.asked, 0);
  await fails({}, /denied: notifications are not permitted/, 'blocked');
  fakeUser('granted');
  state.refusals = ['denied'];
  await fails({}, /denied: the relay refuses this browser's push service/, 'off');

  await enablePush(client, registration);
  state.refusals = ['quota'];
  await assert.rejects(updatePush(client, registration, { muted: [client.key] }), /quota/);
  assert.deepEqual([endpoint(), await pushState(client, registration)], ['endpoint 2', { status: 'on', logs: [], muted: [] }]);

  client.disconnect();
  await until(() => !client.connected);
  await disablePush(client, registration);
  [state.key, user] = ['', fakeUser('granted')];
  await client.connect();
  await fails({}, /unsupported-version: the relay sends no notifications; it says "by choice"/, 'unsupported');
  assert.equal(user.asked, 0);
});
