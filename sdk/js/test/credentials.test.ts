import assert from 'node:assert/strict';
import { createHmac } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { after, before, test, type TestContext } from 'node:test';
import { inspect } from 'node:util';
import { WebSocket as Socket } from 'ws';
import { Client, type ClientOptions, Identity, MemoryStorage, type WebSocketClass } from '../src/index.js';
import { JsonClient } from '../src/json/index.js';
import type { Servers } from '../src/session/servers.js';
import { FakeRelay } from './fakerelay.js';
import { collect, requestIn } from './helpers.js';
import { type Relay, scratch, startRelay, until, WebSocket } from './relay.js';

const token = 's3cret-0123456789abcdef';
const jwtSecret = 'Xq4vLm8tRz2kWd6nHc9sBf3yPg7jUa5e';
let relay: Relay;

before(async () => {
  const [tokens, secret] = [join(scratch(), 'tokens'), join(scratch(), 'secret')];
  writeFileSync(tokens, token, { mode: 0o600 });
  writeFileSync(secret, jwtSecret, { mode: 0o600 });
  relay = await startRelay(['--tokens', tokens, '--jwt-secret', secret]);
});

after(() => relay.stop());

/** A wrapper that passes only the URL on. */
class URLOnly extends Socket {
  constructor(url: string) {
    super(url, { perMessageDeflate: false });
  }
}

const kinds = [[Client, '/brep'], [JsonClient, '/json']] as const;

async function open(t: TestContext, Kind: typeof Client | typeof JsonClient, url: string, options: Partial<ClientOptions>): Promise<Client> {
  const client = new Kind({ identity: await Identity.generate(), WebSocket, backoff: { min: 5, max: 50 }, ...options, url }) as Client;
  t.after(() => client.close());
  return client;
}

/** Starts a server that records requests and refuses them. */
async function recorder(t: TestContext): Promise<{ url: string; firstOf(client: Client): Promise<IncomingMessage> }> {
  const requests: IncomingMessage[] = [];
  const server = createServer((request, response) => {
    requests.push(request);
    response.writeHead(503).end();
  }).listen(0, '127.0.0.1');
  t.after(() => server.close());
  await once(server, 'listening');
  return {
    url: `ws://127.0.0.1:${(server.address() as AddressInfo).port}/`,
    async firstOf(client) {
      const ends = collect(client, 'disconnected');
      requests.length = 0;
      client.connect().catch(() => undefined);
      await until(() => ends.length > 0);
      await client.close();
      assert.doesNotMatch(inspect(ends), /s3cret/);
      return requests[0]!;
    },
  };
}

test('a private relay admits a pasted token and refuses others for good, and nothing shows them', async (t) => {
  for (const [Kind, path] of kinds) {
    for (const Class of [WebSocket, URLOnly as unknown as WebSocketClass]) {
      const member = await open(t, Kind, relay.url + path, { token: ` "Bearer ${token}"\n`, WebSocket: Class });
      await member.connect();
      assert.doesNotMatch(inspect(member, { depth: Infinity, showHidden: true }), /s3cret/);
    }
    for (const options of [{}, { token: 's3cret-but-wrong' }]) {
      const stranger = await open(t, Kind, relay.url + path, options);
      await assert.rejects(stranger.connect(), (err: Error) => /token/.test(err.message) && !inspect(err).includes('s3cret'));
    }
  }
});

test('a client gets a new token when its own has expired', async (t) => {
  const part = (value: object) => Buffer.from(JSON.stringify(value)).toString('base64url');
  await Promise.all(kinds.map(async ([Kind, path]) => {
    let life = 3;
    const jwt = async () => {
      const signed = `${part({ alg: 'HS256' })}.${part({ exp: Math.floor(Date.now() / 1000) + life, padding: 'x'.repeat(4000) })}`;
      return `${signed}.${createHmac('sha256', jwtSecret).update(signed).digest('base64url')}`;
    };
    const client = await open(t, Kind, relay.url + path, { token: jwt });
    const logins = collect(client, 'connected');
    await client.connect();
    life = 3600;
    await until(() => logins.length === 2);
  }));
});

test('the token is in the query, and leaves the Authorization header to a proxy', async (t) => {
  const server = await recorder(t);
  const basic = { Authorization: 'Basic cHJveHk=' };
  for (const [options, authorization, url] of [
    [{}, undefined, `/?access_token=${token}`],
    [{ headers: basic }, basic.Authorization, `/?access_token=${token}`],
    [{ WebSocket: URLOnly as unknown as WebSocketClass }, undefined, `/?access_token=${token}`],
  ] as const) {
    const request = await server.firstOf(await open(t, Client, server.url, { token, ...options }));
    assert.deepEqual([request.headers.authorization, request.url], [authorization, url]);
  }
});

test('headers are sent, or there is an error', async (t) => {
  const server = await recorder(t);
  for (const [Kind] of kinds) {
    for (const headers of [{ 'X-List': 'a, b' }, new Headers({ 'X-List': 'a, b' }), [['X-List', 'a'], ['x-list', 'b']] as const]) {
      assert.equal((await server.firstOf(await open(t, Kind, server.url, { headers }))).headers['x-list'], 'a, b');
    }
    for (const headers of ['X-Key: s3cret', { 'X-Key': 's3cret\r\nX: y' }, { 'X Key': 's3cret' }, { 'X-Key': undefined }, ['s3cret']]) {
      await assert.rejects(open(t, Kind, server.url, { headers: headers as never }), (err: Error) => /option headers/.test(err.message) && !/s3cret/.test(err.message));
    }
    const dropping = await open(t, Kind, server.url, { headers: { 'X-Key': 's3cret' }, WebSocket: URLOnly as unknown as WebSocketClass });
    await assert.rejects(dropping.connect(), /option headers needs a WebSocket/);
  }
});

test('a discovered relay gets no headers, and a token function can refuse it the token', async (t) => {
  const server = await recorder(t);
  const storage = new MemoryStorage();
  await storage.set('servers', { others: [{ url: server.url, discovered: true }], selected: server.url });
  const tokenFor = (url: string) => (url === server.url ? undefined : token);
  const options = { storage, token: tokenFor, shareToken: true, headers: { 'X-Key': 's3cret' } };
  const request = await server.firstOf(await open(t, Client, relay.url, options));
  assert.doesNotMatch(`${request.url} ${request.rawHeaders.join()}`, /s3cret/);
});

/** Connects a client to a fake relay, which every URL leads to, and records the URLs. */
async function roaming(t: TestContext, options: Partial<ClientOptions>) {
  const fake = await FakeRelay.start({
    onFrame(f, conn) {
      if (requestIn(f).t === 'auth') conn.respond(f, {});
    },
  });
  const urls: URL[] = [];
  class Recording extends fake.WebSocket {
    constructor(url: string) {
      super(url);
      urls.push(new URL(url));
    }
  }
  const client = await fake.client({ ...options, WebSocket: Recording });
  t.after(() => client.close());
  await client.connect();
  const select = async (url: string) => {
    const connected = new Promise((resolve) => client.once('connected', resolve));
    await client.selectServer(url);
    await connected;
    return urls.at(-1)!.searchParams.get('access_token');
  };
  const renewals = () => fake.conns.flatMap((conn) => conn.got).filter((f) => requestIn(f).t === 'auth').length;
  return { fake, client, select, renewals };
}

test('a token goes only to the relays in the option url, unless shareToken is set', async (t) => {
  for (const options of [{ token }, { token: () => token }, { token, shareToken: true }]) {
    const { fake, client, select } = await roaming(t, options);
    const expected = 'shareToken' in options ? token : null;
    const [discovered, moved, sameHost] = ['ws://discovered.example/', 'ws://moved.example/', `${fake.url}other`];
    await (client as unknown as { known: Servers }).known.discover([{ address: discovered }]);
    await client.addServer(moved);
    await client.addServer(sameHost);
    for (const url of [discovered, moved, sameHost]) assert.equal(await select(url), expected, url);
    assert.equal(await select(fake.url), token);
  }
});

test('a renewal does not follow the client to another relay', async (t) => {
  const { client, renewals } = await roaming(t, { token });
  await client.authorize(token);
  client.disconnect();
  const refusal = { code: 'denied', message: /shareToken/ };
  const waiting = assert.rejects(client.authorize(token), refusal);
  await client.addServer('ws://moved.example/');
  await client.selectServer('ws://moved.example/');
  await client.connect();
  await waiting;
  await assert.rejects(client.authorize(token), refusal);
  assert.equal(renewals(), 1);
});
