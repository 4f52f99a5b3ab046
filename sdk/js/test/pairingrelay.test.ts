// Pairing by a code, through a relay.

import assert from 'node:assert/strict';
import { createHmac } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { after, before, test } from 'node:test';
import { type Bytes, concat } from '../src/util/bytes.js';
import { allowAll, type Channel, Channels } from '../src/channel/index.js';
import { type Client, Identity } from '../src/index.js';
import { type Code, exchangeContacts, invite, join } from '../src/pairing/index.js';
import { closeClients, GoClient, idleClient, newClient, type Relay, scratch, startRelay, until } from './relay.js';

let relay: Relay;

before(async () => {
  relay = await startRelay();
});

after(async () => {
  await closeClients();
  await relay.stop();
});

const two = (): Promise<[Client, Client]> => Promise.all([newClient(relay), newClient(relay)]);
const nameOf = (code: Code): string => `sotto/pair/1/${code.number}`;
const hello = (role: number): Bytes => concat(Uint8Array.of(1, role), new Uint8Array(16));
const mistyped = (code: string): string => code.replace(/-[a-z]+/, (word) => (word === '-zoo' ? '-zebra' : '-zoo'));
const wrong = { code: 'refused', message: /the code was wrong, or somebody else tried it/ };

/** Returns two clients, the one with the lower key first. */
async function ordered(): Promise<[Client, Client]> {
  const [a, b] = await two();
  return a.key < b.key ? [a, b] : [b, a];
}

/** Meets whoever waits on the number of a code, without running the exchange. */
async function meet(client: Client, code: Code): Promise<Channel> {
  const channels = new Channels(client);
  const listener = await channels.listen(nameOf(code), allowAll);
  const peer = await client.findMatch(nameOf(code));
  return (client.key < peer ? channels.dial(peer, nameOf(code)) : listener.accept()).finally(() => listener.close());
}

/** Returns the verbs that the relay has answered for a client from now on. */
function answered(client: Client): string[] {
  const { requests } = client.channelPort;
  const [verbs, ask] = [[] as string[], requests.ask.bind(requests)];
  requests.ask = (verb, ...rest) => ask(verb, ...rest).finally(() => verbs.push(verb));
  return verbs;
}

async function checkPaired(a: Client, b: Client, waiting: Promise<Channel>, joining: Promise<Channel>): Promise<void> {
  const [ofA, ofB] = await Promise.all([waiting, joining]);
  assert.deepEqual([ofA.peer, ofB.peer], [b.key, a.key]);
  const [contactA, contactB] = [a, b].map((c) => ({ pairing: { key: c.key, url: relay.url }, name: `<${c.key}>` }));
  assert.deepEqual(await Promise.all([exchangeContacts(ofA, contactA!), exchangeContacts(ofB, contactB!)]), [contactB, contactA]);
}

test('either key can invite, and pairings leave no endpoints behind', async (t) => {
  const clients = await two();
  const asked = t.mock.method(clients[0].channelPort.requests, 'ask');
  const told = t.mock.method(clients[0].channelPort.requests, 'tell');
  for (let n = 0; n < 6; n++, clients.reverse()) {
    const [a, b] = clients;
    const invitation = invite(a, { purpose: 'contact', relay: relay.url });
    await checkPaired(a, b, invitation.wait(), join(b, String(invitation.code), { purpose: 'contact' }));
  }
  const count = (method: typeof asked | typeof told, verb: string): number => method.mock.calls.filter((call) => call.arguments[0] === verb).length;
  assert.equal(count(told, 'unbind'), 6);
  assert.ok(count(asked, 'bind') <= 6 + 2, 'only the endpoints for dialing and accepting remain');
});

test('a wrong code fails on both sides, and the invitation is dead', async () => {
  const [a, b] = await two();
  const invitation = invite(a);
  await Promise.all([assert.rejects(invitation.wait(), wrong), assert.rejects(join(b, mistyped(String(invitation.code))), wrong)]);
  await assert.rejects(invitation.wait(), /only once/);
  await assert.rejects(join(b, invitation.code, { timeout: 200 }), { code: 'not-found' });
});

test('equal roles and invalid HELLOs cost no guess', async () => {
  const [a, b] = await two();
  const invitation = invite(a);
  const waiting = invitation.wait();
  for (const message of [hello(1), hello(2).with(0, 2)]) {
    const channel = await meet(await newClient(relay), invitation.code);
    assert.equal((await channel.receive())?.[1], 1);
    await channel.send(message);
    await assert.rejects(channel.receive(), { code: 'aborted' });
  }
  await checkPaired(a, b, waiting, join(b, invitation.code));
});

test('a joiner whose token lists recipients is told why it cannot reach the inviter', async (t) => {
  const [secret, file] = ['Xq4vLm8tRz2kWd6nHc9sBf3yPg7jUa5e', `${scratch()}/secret`];
  writeFileSync(file, secret, { mode: 0o600 });
  const home = await startRelay(['--jwt-secret', file]);
  const unsigned = [{ alg: 'HS256' }, { exp: 4102444800, sotto: { recipients: [] } }]
    .map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.');
  const token = `${unsigned}.${createHmac('sha256', secret).update(unsigned).digest('base64url')}`;
  const clients = await Promise.all([newClient(home, { token }), newClient(home, { token })]);
  t.after(() => Promise.all(clients.map((client) => client.close())).then(() => home.stop()));
  const [joiner, inviter] = clients[0].key < clients[1].key ? clients : [clients[1], clients[0]]; // the lower key dials
  const [invitation, verbs] = [invite(inviter), answered(inviter)];
  invitation.wait().catch(() => undefined);
  await until(() => verbs.includes('find_match'));
  await assert.rejects(join(joiner, invitation.code, { timeout: 3000 }), { detail: 'unreachable', message: /lists recipients/ });
});

test('two joiners do not pair with each other', async () => {
  await Promise.all((await two()).map((c) => assert.rejects(join(c, '1-zoo-zoo', { timeout: 500 }), { code: 'not-found' })));
});

test('a joiner with another purpose learns that of the code, which stays valid', async () => {
  const [a, b] = await two();
  const invitation = invite(a, { purpose: 'share' });
  const waiting = invitation.wait();
  await assert.rejects(join(b, invitation.code, { purpose: 'contact' }), { code: 'not-found', purpose: 'share' });
  await checkPaired(a, b, waiting, join(b, invitation.code, { purpose: 'share' }));
});

test('expiry, an abort and closing the client end the wait', async () => {
  const [a, b] = await two();
  await assert.rejects(invite(a, { timeout: 50 }).wait(), { code: 'expired' });
  const [invitation, verbs, stop] = [invite(a), answered(a), new AbortController()];
  const waiting = invitation.wait(stop.signal);
  await until(() => verbs.includes('find_match'));
  stop.abort(new Error('enough'));
  await assert.rejects(waiting, /enough/);
  await assert.rejects(join(b, invitation.code, { timeout: 200 }), { code: 'not-found' });
  await assert.rejects(join(b, invitation.code, { signal: stop.signal }), /enough/);
  await Promise.all([assert.rejects(invite(a).wait(), { code: 'closed' }), a.close()]);
  b.disconnect();
  await until(() => !b.connected);
  await assert.rejects(join(b, invitation.code, { timeout: 50 }), { code: 'disconnected' });
});

test('an abort during the exchange rejects with its reason, and tells the peer', async () => {
  const [a, b] = await two();
  const [invitation, stop] = [invite(a), new AbortController()];
  const failed = assert.rejects(invitation.wait(stop.signal), /enough/);
  const channel = await meet(b, invitation.code);
  await channel.send(hello(2));
  await channel.receive();
  await channel.receive();
  stop.abort(new Error('enough'));
  await Promise.all([failed, assert.rejects(channel.receive(), { code: 'aborted' })]);
});

test('a peer that vanishes after the share uses up the code', async (t) => {
  const [a, b] = await two();
  const timers = t.mock.method(globalThis, 'setTimeout');
  const invitation = invite(a);
  const failed = assert.rejects(invitation.wait(), wrong);
  const channel = await meet(b, invitation.code);
  await channel.send(hello(2));
  await channel.receive();
  assert.equal((await channel.receive())?.length, 32);
  b.disconnect();
  const expire = timers.mock.calls.findLast((call) => call.arguments[1] === 30_000 && call.stack.stack!.includes('Deadline'))!.arguments[0] as () => void;
  expire(); // the other timers stay real, for the sockets
  await failed;
});

test('a relay in the middle, which passes the messages on under its own keys, fails', async () => {
  const [[a, b], [towardsA, towardsB]] = [await two(), await two()];
  const invitation = invite(a);
  const failures = [assert.rejects(invitation.wait(), wrong)];
  const ends = [await meet(towardsA, invitation.code)];
  failures.push(assert.rejects(join(b, invitation.code), wrong));
  ends.push(await meet(towardsB, invitation.code));
  let passed = 0;
  await Promise.all([...failures, ...ends.map(async (from, i) => {
    try {
      for await (const message of from) await ends[1 - i]!.send(message).then(() => passed++);
    } catch {
      ends[1 - i]!.abort();
    }
  })]);
  assert.equal(passed, 4, 'two HELLOs, SHARE and ANSWER');
});

test('only the matched key is admitted, also if its dial precedes the notice of the match', async (t) => {
  const [[b, a], stranger] = [await ordered(), await newClient(relay)];
  const findMatch = a.findMatch.bind(a);
  const channels = new Channels(a);
  const listen = channels.listen.bind(channels);
  const dialers = new Set<string>();
  t.mock.method(channels, 'listen', (...[service, allow, signal]: Parameters<typeof listen>) => listen(service, (key) => {
    dialers.add(key);
    return allow(key);
  }, signal));
  const searches = t.mock.method(a, 'findMatch', (game: string) => findMatch(game).finally(() => until(() => dialers.has(b.key))));
  const invitation = invite(a, { channels });
  const waiting = invitation.wait();
  await until(() => searches.mock.callCount() > 0);
  const refused = assert.rejects(new Channels(stranger).dial(a.key, nameOf(invitation.code)), { code: 'refused' });
  await until(() => dialers.has(stranger.key));
  await checkPaired(a, b, waiting, join(b, invitation.code));
  await refused;
  assert.equal(searches.mock.callCount(), 1);
});

test('the inviter gets its channel last, so that it may end at once', async () => {
  const [[a, b], order] = [await two(), [] as string[]];
  const invitation = invite(a);
  await Promise.all([invitation.wait().then(() => order.push('inviter')), join(b, invitation.code).then(() => order.push('joiner'))]);
  assert.deepEqual(order, ['joiner', 'inviter']);
});

test('a peer that listens only after the match is dialed again', async (t) => {
  const [a, b] = await ordered();
  const channels = new Channels(a);
  const dials = t.mock.method(channels, 'dial');
  const [invitation, stop] = [invite(a, { channels }), new AbortController()];
  const failed = assert.rejects(invitation.wait(stop.signal), /enough/);
  await b.findMatch(nameOf(invitation.code));
  await until(() => dials.mock.callCount() > 1);
  await (await new Channels(b).listen(nameOf(invitation.code), allowAll)).accept();
  stop.abort(new Error('enough'));
  await failed;
});

test('a client is told when it redeems its own code, or waits for too many', async (t) => {
  const [a, warnings] = [await newClient(relay), t.mock.method(process, 'emitWarning')];
  t.after(() => a.close()); // otherwise a later test's code could have the same number as a code that is still waiting
  const byNumber = new Map<number, ReturnType<typeof invite>>();
  while (byNumber.size < 11) {
    const invitation = invite(a);
    byNumber.set(invitation.code.number, invitation);
  }
  const waits = [...byNumber.values()].map((invitation) => invitation.wait().catch((err: Error) => ({ invitation, err })));
  const first = (await Promise.race(waits)) as { invitation: unknown; err: Error };
  assert.match(first.err.message, /too many codes/);
  await assert.rejects(join(a, [...byNumber.values()].find((i) => i !== first.invitation)!.code), /different identities/);
  assert.deepEqual(warnings.mock.calls.map((call) => String(call.arguments[0])), []);
});

test('an invitation outlasts a reconnect', async () => {
  const [b, a] = await ordered();
  const [invitation, verbs] = [invite(a), answered(a)];
  const waiting = invitation.wait();
  await until(() => verbs.includes('find_match'));
  a.disconnect();
  await until(() => !a.connected);
  await a.connect();
  await checkPaired(a, b, waiting, join(b, invitation.code));
});

test('secondary sessions pair beside their primary, but not with it', async () => {
  const [identity, b] = [await Identity.generate(), await newClient(relay)];
  const [primary, secondary] = [await newClient(relay, { identity }), await newClient(relay, { identity, secondary: true })];
  const invitations = [invite(primary)];
  do invitations[1] = invite(secondary);
  while (invitations[1].code.number === invitations[0]!.code.number);
  const waiting = invitations.map((invitation) => invitation.wait());
  await assert.rejects(join(primary, invitations[1].code, { timeout: 200 }), { code: 'not-found' });
  await checkPaired(primary, b, waiting[0]!, join(b, invitations[0]!.code));
  await checkPaired(secondary, b, waiting[1]!, join(b, invitations[1].code));
});

test('sotto pair is the other side in either role, and fails with us on a wrong code', async () => {
  const [client, go] = [await newClient(relay), new GoClient(relay)];
  const [key, purpose] = [await go.key(), 'contact'];
  const check = async (channel: Promise<Channel>, run: Promise<{ stdout: string }>): Promise<void> => {
    const peer = await exchangeContacts(await channel, { pairing: { key: client.key, url: relay.url }, name: 'Zoë' });
    assert.deepEqual([peer.name, peer.pairing.key, peer.pairing.relay], ['Gus', key, relay.key]);
    assert.match((await run).stdout, /Zoë/);
  };
  const invitation = invite(client, { purpose, relay: relay.url });
  await check(invitation.wait(), go.start('pair', String(invitation.code), '--as', 'Gus', '--json'));

  for (const isRight of [true, false]) {
    const run = go.start('pair', '--as', 'Gus', '--json');
    const { code } = JSON.parse((await once(createInterface(run.child.stdout!), 'line'))[0]);
    if (isRight) await check(join(client, code, { purpose }), run);
    else await Promise.all([assert.rejects(join(client, mistyped(code), { purpose }), wrong), assert.rejects(run, wrong.message)]);
  }
});

test('invalid arguments are malformed', async () => {
  const client = idleClient(relay, { identity: await Identity.generate() });
  for (const options of [{ purpose: 'x'.repeat(65) }, { purpose: 1 }, { timeout: -1 }, { relay: 'ftp://a' }, { channels: {} }, null]) {
    assert.throws(() => invite(client, options as never), { code: 'malformed' });
  }
  assert.throws(() => invite(undefined as never), /the client must be a Client/);
  await assert.rejects(join(client, 4821 as never), /the code must be a string/);
});
