// Public links, against the Go relay.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { erasePublicFile, openFile, openPublicFile, putFile } from '../src/files/index.js';
import { closeClients, newClient, scratch, startRelay } from './relay.js';

const token = 's3cret-0123456789abcdef';
const content = Buffer.alloc(700_000, 'content');

after(closeClients);

function privately(): string[] {
  const tokens = join(scratch(), 'tokens');
  writeFileSync(tokens, token, { mode: 0o600 });
  return ['--tokens', tokens];
}

test('an outsider fetches and erases a link, but no attachment', async (t) => {
  const relay = await startRelay([...privately(), '--public-file-links']);
  t.after(() => relay.stop());
  const member = await newClient(relay, { token });
  const link = await putFile(member, content, { link: true, name: 'notes' });
  const attachment = await putFile(member, content);

  const file = await openPublicFile(`${relay.url.replace('ws', 'http')}/prefix/file/#${link}`, link);
  const interruptions = [() => Promise.reject(new TypeError('failed')), () => new Response('short', { status: 502 })];
  const realFetch = fetch;
  t.mock.method(globalThis, 'fetch', (url: string, init: RequestInit) => interruptions.shift()?.() ?? realFetch(url, init));
  assert.equal(file.name, 'notes');
  assert.ok(content.equals(new Uint8Array(await (await file.blob()).arrayBuffer())));

  await assert.rejects(openPublicFile(relay.url, attachment), { code: 'not-found' });
  await assert.rejects(erasePublicFile(relay.url, attachment), { code: 'not-found' });
  await assert.rejects(erasePublicFile(relay.url, String(link)), /has no token/);
  await erasePublicFile(relay.url, link);
  await assert.rejects(openFile(member, link), { code: 'not-found' });
});

test('a relay without public links stores a link, and gives it to no outsider', async (t) => {
  const relay = await startRelay(privately());
  t.after(() => relay.stop());
  const link = await putFile(await newClient(relay, { token }), content, { link: true });
  await assert.rejects(openPublicFile(relay.url, link), { code: 'unsupported-version' });
});

test('a redirect is named, and not followed', async (t) => {
  const relay = await startRelay([...privately(), '--public-file-links']);
  t.after(() => relay.stop());
  const link = await putFile(await newClient(relay, { token }), content, { link: true });
  const { origin } = new URL(relay.url.replace('ws', 'http'));
  const former = createServer((request, response) => {
    response.writeHead(parseInt(request.url!.slice(1), 10), { location: origin + request.url!.slice('/301'.length) }).end();
  }).listen(0, '127.0.0.1');
  t.after(() => former.close());
  await once(former, 'listening');

  const refusal = { code: 'not-here', message: new RegExp(`redirects to ${origin}/file/[.]{3}, `) };
  for (const status of [301, 302, 303, 307, 308]) {
    const url = `http://127.0.0.1:${(former.address() as AddressInfo).port}/${status}`;
    await assert.rejects(openPublicFile(url, link), refusal);
    await assert.rejects(erasePublicFile(url, link), refusal);
  }
  await erasePublicFile(relay.url, link);
});
